"""This module rejects the parts of a request to Confluent's API that this registry would otherwise drop silently.

Like Confluent's registry, it accepts fields that it does not know, because clients send back what they have read. But
it rejects a field that is probably a misspelling, and a field that Confluent's registry would have acted on.
"""

from collections.abc import Collection
from difflib import get_close_matches
from typing import Any, NoReturn

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import Code, InvalidSchema, RegistryError, brief
from odradek.io.web.registry.jsontext import Document, member
from odradek.io.web.registry.rules.call import Call
from odradek.io.web.registry.rules.content import RULE_MODES
from odradek.io.web.registry.rules.library import Unit
from odradek.io.web.registry.rules.records import CONFIG_FIELDS, Stored

TAG_EDITS = ("schemaTagsToAdd", "schemaTagsToRemove")
SCHEMA_FIELDS = ("schema", "schemaType", "references", "metadata", "ruleSet", "id", "version", "propagateSchemaTags")
METADATA_SETTINGS = ("defaultMetadata", "overrideMetadata")
RULE_SET_SETTINGS = ("defaultRuleSet", "overrideRuleSet")
SETTINGS = (*CONFIG_FIELDS, "compatibility", *METADATA_SETTINGS, *RULE_SET_SETTINGS)
RULE_FIELDS = ("name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure", "disabled")

SIMILARITY_MIN = 0.88
"""How similar to a known name, from 0 to 1, an unknown name must be to count as its misspelling."""
WRITE_TAGS = "write the tags into the schema, as confluent:tags or in the option confluent.field_meta"


def check_schema_request(body: Document) -> None:
    """Raise `RegistryError` if a request that brings a schema has a field that would be dropped."""
    for name in TAG_EDITS:
        if member(body, name, list):
            raise RegistryError(Code.NOT_PERMITTED, f"The field '{name}' is not supported: {WRITE_TAGS}")
    _check_spelling(body, (*SCHEMA_FIELDS, *TAG_EDITS))
    _check_extras(body, ["metadata"], ["ruleSet"])


def check_config_request(body: Document) -> None:
    """Raise `RegistryError` if a request that sets a config has a field that would be dropped."""
    _check_spelling(body, SETTINGS)
    if body and not body.keys() & SETTINGS:
        raise RegistryError(Code.BAD_REQUEST, f"The field '{brief(next(iter(body)))}' is not a setting")
    _check_extras(body, METADATA_SETTINGS, RULE_SET_SETTINGS)


def check_tags_kept(call: Call, new: Unit, previous: Stored) -> None:
    """Serve `propagateSchemaTags`: raise `RegistryError` unless the new schema has all tags of the previous version."""

    def tags(unit: Unit) -> set[tuple[str, str]]:
        return call.computed(("tags", unit), lambda: call.library.parsed(unit).tags())

    new_tags = tags(new)
    try:
        missing = tags(call.library.unit_of(previous)) - new_tags
    except InvalidSchema as error:
        why = f"version {previous.version} cannot be parsed: {error.why}"
        raise InvalidSchema(f"propagateSchemaTags is set, but {why}") from None
    if missing:
        location, tag = min(missing)
        what = f"Version {previous.version} has the tag '{brief(tag)}' on {brief(location, 300)}"
        raise RegistryError(
            Code.NOT_PERMITTED, f"{what}, and propagateSchemaTags does not add it to the new schema: {WRITE_TAGS}"
        )


def check_no_tag_search(call: Call) -> None:
    if call.text("findTags"):
        raise RegistryError(Code.NOT_PERMITTED, "The parameter findTags is not supported: read the tags in the schema")


def edit_tags(call: Call) -> NoReturn:
    raise RegistryError(Code.NOT_IMPLEMENTED, f"Editing tags is not supported: {WRITE_TAGS}, and register it")


def associations(call: Call) -> NoReturn:
    raise RegistryError(Code.NOT_IMPLEMENTED, "Associations are not supported: name subjects by topic or by record")


def _check_extras(body: Document, metadata_fields: Collection[str], rule_set_fields: Collection[str]) -> None:
    for name in metadata_fields:
        _check_spelling(body.get(name), ("tags", "properties", "sensitive"))
    for name in rule_set_fields:
        rule_set = member(body, name, dict) or {}
        _check_spelling(rule_set, (*RULE_MODES, "enableAt"))
        for group in RULE_MODES:
            for rule in member(rule_set, group, list) or ():
                _check_spelling(rule, RULE_FIELDS)


def _check_spelling(document: Any, known: Collection[str]) -> None:
    spend()
    for name, value in document.items() if isinstance(document, dict) else ():
        if name in known or value is None:
            continue
        spend(20 * len(known))
        by_letters = {field.lower(): field for field in known}
        letters = name[:100].lower().replace("_", "").replace("-", "")
        for similar in get_close_matches(letters, by_letters, 1, SIMILARITY_MIN):
            advice = f"did you mean '{by_letters[similar]}'?"
            raise RegistryError(Code.BAD_REQUEST, f"The field '{brief(name)}' is unknown: {advice}")
