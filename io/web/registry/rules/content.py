"""The content of a schema version is what its id stands for: the schema, its metadata and its rule set.

This module has their JSON forms, and hashes them as Confluent's registry does. The registry only stores rules; clients
run them.

Invariant: equal metadata and equal rule sets have a single canonical form.
"""

import hashlib
from collections.abc import Iterator
from typing import Any, NamedTuple

from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.jsontext import Document, filled, member
from odradek.io.web.registry.source import Source, source_of

RULE_MODES = {
    "migrationRules": ("UPGRADE", "DOWNGRADE", "UPDOWN"),
    "domainRules": ("WRITE", "READ", "WRITEREAD"),
    "encodingRules": ("WRITE", "READ", "WRITEREAD"),
}


class Content(NamedTuple):
    """A schema with its metadata and its rule set.

    None is not the same as empty metadata: a new version without metadata inherits that of the previous version.
    """

    source: Source
    metadata: Document | None = None
    rules: Document | None = None

    def fields(self) -> Document:
        """Return the JSON fields that represent this content in a response or a record."""
        source_fields = self.source.fields()
        extras = {"metadata": self.metadata, "ruleSet": self.rules, "schema": source_fields.pop("schema", "")}
        return source_fields | {name: value for name, value in extras.items() if value is not None}

    def digest(self) -> bytes:
        """Return the MD5 digest of the content, which is the 16 bytes of the schema's guid."""
        md5 = hashlib.md5(self.source.text.encode(errors="replace"), usedforsecurity=False)
        for name, subject, version in self.source.references:
            md5.update((name + subject).encode(errors="replace") + version.to_bytes(4, "big", signed=True))
        for part in (self.metadata, self.rules):
            if part is not None:
                md5.update("".join(["\x01", *_hashed(part)]).encode(errors="replace"))
        return md5.digest()

    def property(self, name: str) -> str | None:
        """Return the property `name` of the schema's metadata, or None if it is absent."""
        value: str | None = (self.metadata or {}).get("properties", {}).get(name)
        return value


def content_of(document: Any) -> Content:
    """The content of a request or a record.  Raises `RegistryError`."""
    return Content(source_of(document), metadata_of(document, "metadata"), rules_of(document, "ruleSet"))


def metadata_of(document: Any, name: str) -> Document | None:
    """Return the metadata in the field `name` of a document, in canonical form, or None if the field is absent."""
    given = member(document, name, dict)
    if given is None:
        return None
    paths = member(given, "tags", dict) or {}
    tags = {path: _words(paths, path) for path in sorted(paths)}
    return filled({"tags": tags, "properties": _table(given, "properties"), "sensitive": _words(given, "sensitive")})


def rules_of(document: Any, name: str) -> Document | None:
    """Return the rule set in the field `name` of a document, in canonical form, or None if the field is absent."""
    given = member(document, name, dict)
    if given is None:
        return None
    groups = {group: [_rule(rule) for rule in member(given, group, list) or ()] for group in RULE_MODES}
    return filled({**groups, "enableAt": member(given, "enableAt", str)})


def check_rules(rules: Document | None) -> None:
    """Raises `RegistryError` unless clients can run the rule set."""
    for group, modes in RULE_MODES.items():
        names = {None}
        for rule in (rules or {}).get(group, ()):
            if rule.get("name") in names or "type" not in rule or rule["mode"] not in modes:
                why = f"it needs a name of its own, a type, and one of the modes {', '.join(modes)}"
                raise RegistryError(Code.BAD_RULES, f"The rule '{brief(rule.get('name', ''))}' is not valid: {why}")
            names.add(rule["name"])


def completed(content: Content, previous: Content, config: Document) -> Content:
    """Return `content` with what it inherits from the previous version, and with the defaults and overrides of the
    config."""
    metadata = previous.metadata if content.metadata is None else content.metadata
    rules = previous.rules if content.rules is None else content.rules
    merged = {
        "metadata": _merged(config.get("defaultMetadata"), metadata, config.get("overrideMetadata")),
        "rules": _merged(config.get("defaultRuleSet"), rules, config.get("overrideRuleSet")),
    }
    return Content(content.source, metadata_of(merged, "metadata"), rules_of(merged, "rules"))


def _merged(*layers: Document | None) -> Document | None:
    merged: Document = {}
    for layer in layers:
        for name, value in (layer or {}).items():
            if name in RULE_MODES:
                value = list({rule.get("name"): rule for rule in (*merged.get(name, ()), *value)}.values())
            elif name in merged and name != "enableAt":
                value = merged[name] + value if name == "sensitive" else merged[name] | value
            merged[name] = value
    return None if all(layer is None for layer in layers) else merged


def _rule(given: Any) -> Document:
    rule: Document = {name: member(given, name, str) for name in ("name", "doc", "kind", "mode", "type")}
    rule |= {"kind": rule["kind"] or "TRANSFORM", "mode": rule["mode"] or "WRITEREAD"}
    rule |= {"tags": _words(given, "tags"), "params": _table(given, "params")}
    rule |= {name: member(given, name, str) for name in ("expr", "onSuccess", "onFailure")}
    return filled(rule | {"disabled": bool(member(given, "disabled", bool))})


def _words(document: Any, name: str) -> list[str]:
    words = member(document, name, list) or []
    if not all(isinstance(word, str) for word in words):
        raise RegistryError(Code.BAD_REQUEST, f"The field '{brief(name)}' must be an array of strings")
    return sorted(set(words))


def _table(document: Any, name: str) -> dict[str, str]:
    table = member(document, name, dict) or {}
    if not all(isinstance(value, str | int | float) for value in table.values()):
        raise RegistryError(Code.BAD_REQUEST, f"The values in the field '{name}' must be strings")
    return {key: value if isinstance(value, str) else str(value).lower() for key, value in sorted(table.items())}


def _hashed(value: Any, keyed: bool = False) -> Iterator[str]:
    """Yield the texts of a schema's metadata or rule set that enter the hash for its guid. The names of the outermost
    fields are not hashed; the keys of the objects inside them are."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield key * keyed
            yield from _hashed(item, keyed=True)
    elif isinstance(value, list):
        for item in value:
            yield from _hashed(item)
    else:
        yield "\x01" * value if isinstance(value, bool) else value
