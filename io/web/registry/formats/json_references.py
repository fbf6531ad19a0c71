"""This module resolves a `$ref` of a JSON Schema, by means of `$id`, anchors and JSON pointers.

It reads no other keyword, so a malformed keyword does not prevent resolution.

Invariant: a `$ref` is resolved only among the given documents and the meta-schemas. Nothing is fetched.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from copy import deepcopy
from typing import Any, NamedTuple
from urllib.parse import unquote, urljoin

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.jsontext import Document, read_json
from odradek.io.web.registry.source import Imports, bounded_name

DRAFTS = {"draft-04": 4, "draft-06": 6, "draft-07": 7, "2019-09": 2019, "2020-12": 2020, "json-schema.org/schema": 4}
META = re.compile(r"https?://json-schema\.org/")
HOMES_MAX = 20


class Home(NamedTuple):
    """The location of a JSON object: its base URI, the nearest enclosing object with an `$id`, its document,
    and the draft in which it is written."""

    base: str
    resource: Any
    document: Any
    draft: int


class Documents:
    """An index of a schema and the schemas that it refers to. A referenced schema is found under the name of its
    reference, also relative to the `$id` of another document."""

    def __init__(self, root: Any, imports: Imports) -> None:
        self.draft = draft_of(root)
        self._homes: dict[int, Home] = {}
        self._found: dict[tuple[str, str], Any] = {}
        """The schemas that have a name, by URI and anchor."""
        self._add("", root)
        named = {name: read_json(text) for name, text in imports}
        self.imported = named
        """The referenced schemas, by the name of their reference."""
        for name, document in named.items():
            self._add(name, document)
        homes = dict.fromkeys(_joined(self._base(schema, ""), "_") for schema in (root, *named.values()))
        for home in [*homes][:HOMES_MAX]:
            for name, document in named.items():
                self._found.setdefault((_joined(home, name).partition("#")[0], ""), document)

    def draft_at(self, schema: Any) -> int:
        """The draft of a subschema. An import that names none has that of the root."""
        return self._homes[id(schema)].draft if id(schema) in self._homes else self.draft

    def has_one_draft(self) -> bool:
        return all(home.draft == self.draft for home in self._homes.values())

    def dynamic_target(self, holder: Document, keyword: str, scope: Sequence[Any]) -> Any:
        """The schema that `$dynamicRef` or `$recursiveRef` names: that with the same anchor in the outermost resource
        of `scope`, which has the schemas through which a value has reached `holder`. Raises `InvalidSchema`."""
        target = self.target(holder, keyword)
        is_recursive = keyword == "$recursiveRef"
        word, anchor = (
            ("$recursiveAnchor", True) if is_recursive else ("$dynamicAnchor", holder[keyword].partition("#")[2])
        )
        if not isinstance(target, dict) or target.get(word) != anchor:
            return target
        spend(len(scope))
        for home in filter(None, (self._homes.get(id(schema)) for schema in (*scope, holder))):
            candidate = home.resource if isinstance(anchor, bool) else self._found.get((home.base, anchor))
            if isinstance(candidate, dict) and candidate.get(word) == anchor:
                return candidate
        return target

    def target(self, holder: Document, keyword: str = "$ref") -> Any:
        """The schema that the `$ref` of this object names.  Raises `InvalidSchema`."""
        reference = holder[keyword]
        address, _, fragment = reference.partition("#")
        spend(2 + len(reference) // 10)
        home = self._homes[id(holder)]
        uri = _joined(home.base, address)
        if (uri, "") not in self._found and META.match(uri):
            self._add_meta_schema(uri)
        if (uri, "") not in self._found and address:
            uri = address.removeprefix("./")
        schema = self._found.get((uri, "")) if address else home.resource  # Copied files may share an `$id`.
        if fragment.startswith("/"):
            schema = _pointed_at(schema, unquote(fragment))
            if schema is None and not address:  # Generators give each property an `$id`, and mean the document.
                schema = _pointed_at(home.document, unquote(fragment))
        elif fragment:
            schema = self._found.get((self._base(schema, uri), fragment))
        if schema is None:
            why = "it is not in this schema or in its references, and URLs are never fetched"
            raise InvalidSchema(f"the $ref '{brief(reference, 200)}' cannot be resolved: {why}")
        if not isinstance(schema, dict | bool):
            raise InvalidSchema(f"the $ref '{brief(reference, 200)}' does not name a schema")
        return schema

    def _base(self, json: Any, otherwise: str) -> str:
        return self._homes[id(json)].base if id(json) in self._homes else otherwise

    def _add(self, name: str, document: Any) -> None:
        self._found.setdefault((name, ""), document)
        waiting = [(Home(name, document, document, self.draft), document)]
        for home, json in waiting:
            inner = self._named(home, json) if isinstance(json, dict) else home
            values = json.values() if isinstance(json, dict) else json if isinstance(json, list) else ()
            spend(1 + len(values) // 4)
            waiting += [(inner, value) for value in values if value and isinstance(value, dict | list)]

    def _named(self, home: Home, json: Document) -> Home:
        """Index an object under its id and its anchors, and return its own `Home`."""
        own_id = json.get("id" if self.draft == 4 else "$id")
        if isinstance(own_id, str) and (json is home.document or self.draft > 7 or "$ref" not in json):
            address, _, anchor = own_id.partition("#")
            if address:
                home = Home(bounded_name(_joined(home.base, address)), json, home.document, home.draft)
            self._found.setdefault((home.base, anchor), json)
            self._found.setdefault((home.base, ""), json)
        for word in ("$anchor", "$dynamicAnchor"):
            if isinstance(json.get(word), str):
                self._found.setdefault((home.base, json[word]), json)
        if json is home.resource and "$schema" in json:
            home = home._replace(draft=draft_of(json))
        self._homes[id(json)] = home
        return home

    def _add_meta_schema(self, uri: str) -> None:
        from jsonschema_specifications import REGISTRY  # type: ignore[import-untyped]  # noqa: PLC0415 - rarely used

        for scheme in ("http:", "https:"):
            if (known := scheme + uri.partition(":")[2]) in REGISTRY:
                self._add(uri, deepcopy(REGISTRY.contents(known)))


def draft_of(root: Any) -> int:
    """Return the draft that a schema names in `$schema`: 4, 6, 7, 2019 or 2020. The default is 7."""
    named = root.get("$schema") if isinstance(root, dict) else None
    return next((draft for name, draft in DRAFTS.items() if isinstance(named, str) and name in named), 7)


def _joined(base: str, address: str) -> str:
    if not address:
        return base
    spend(5 + (len(base) + len(address)) // 10)
    with suppress(ValueError):
        return urljoin(base, address)
    return address


def _pointed_at(document: Any, pointer: str) -> Any:
    """Return the value that a JSON pointer names in the document, or None. As in Confluent's registry, a pointer that
    begins with `$defs` is also looked up in `definitions`."""
    steps = [step.replace("~1", "/").replace("~0", "~") for step in pointer.split("/")[1:]]
    for first in (steps[0], "definitions") if steps[0] == "$defs" else steps[:1]:
        with suppress(LookupError, TypeError, ValueError):
            value = document
            for step in (first, *steps[1:]):
                value = value[int(step) if isinstance(value, list) and step.isdigit() else step]
            return value
    return None
