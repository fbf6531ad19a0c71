"""This module validates the keywords of a new JSON Schema, so that the libraries of Confluent's registry can load it.

Those libraries are everit for the drafts 4 to 7, and json-sKema for later drafts. Neither applies a meta-schema: they
read the keywords that they know, in the schemas that they reach. This module likewise checks only the form of each
keyword's value.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.formats.json_patterns import flaw_of
from odradek.io.web.registry.formats.json_references import Documents
from odradek.io.web.registry.jsontext import INT_MAX, Document, write_json

TYPES = ("array", "boolean", "integer", "null", "number", "object", "string")
NOT_IN_URI = re.compile(r'[\x00-\x20"<>\\^`{|}]|%(?![0-9A-Fa-f]{2})')


class Form(NamedTuple):
    """The form that the value of a keyword must have."""

    name: str
    """The description of the form in error messages."""
    fits: Callable[[Any], bool]
    holds: str = ""
    """Whether the keyword's value contains schemas: "one" if it is a schema, "many" if it is an array or object of
    schemas, "either" if it is a schema or an array of them, and empty if it contains none."""


def _is_schema(value: Any) -> bool:
    return isinstance(value, dict | bool)


def _is_number(value: Any) -> bool:
    return type(value) is int or isinstance(value, float)


def _is_names(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(name, str) for name in value)


def _is_uri(value: Any) -> bool:
    return isinstance(value, str) and not NOT_IN_URI.search(value)


def _each(kind: type, fits: Callable[[Any], bool]) -> Callable[[Any], bool]:
    def all_fit(value: Any) -> bool:
        items = value.values() if isinstance(value, dict) else value
        return isinstance(value, kind) and all(map(fits, items))

    return all_fit


_is_schemas, _is_types = _each(list, _is_schema), _each(list, TYPES.__contains__)
TEXT = Form("a string", lambda value: isinstance(value, str))
FLAG = Form("true or false", lambda value: isinstance(value, bool))
NUMBER = Form("a number", _is_number)
COUNT = Form("an integer", lambda value: type(value) is int and abs(value) <= INT_MAX)
URI = Form("a URI", _is_uri)
SCHEMA = Form("a schema", _is_schema, "one")
SCHEMAS = Form("an array of schemas", _is_schemas, "many")
TABLE = Form("an object of schemas", _each(dict, _is_schema), "many")
COUNTS = [f"{end}{what}" for end in ("min", "max") for what in ("Items", "Length", "Properties")]
EXCLUSIVE = ("exclusiveMinimum", "exclusiveMaximum")

COMMON = {
    "$ref": URI,
    "type": Form(f"one or several of {', '.join(TYPES)}", lambda value: value in TYPES or _is_types(value)),
    "enum": Form("an array", lambda value: isinstance(value, list)),
    "required": Form("an array of strings", _is_names),
    "uniqueItems": FLAG,
    **dict.fromkeys(("title", "description", "pattern", "format"), TEXT),
    **dict.fromkeys(("minimum", "maximum"), NUMBER),
    **dict.fromkeys(("not", "additionalProperties"), SCHEMA),
    **dict.fromkeys(("allOf", "anyOf", "oneOf"), SCHEMAS),
    **dict.fromkeys(("properties", "patternProperties"), TABLE),
}
UNTIL_7 = {
    **dict.fromkeys(COUNTS, COUNT),
    "multipleOf": Form("a number other than 0", lambda value: _is_number(value) and value != 0),
    "additionalItems": SCHEMA,
}
ONLY_4 = {
    "id": URI,
    **dict.fromkeys(EXCLUSIVE, FLAG),
    "items": Form(
        "an object or an array of schemas", lambda value: isinstance(value, dict) or _is_schemas(value), "either"
    ),
    "dependencies": Form(
        "an object of objects or arrays", _each(dict, lambda value: isinstance(value, dict) or _is_names(value)), "many"
    ),
}
FROM_6 = {**dict.fromkeys(EXCLUSIVE, NUMBER), **dict.fromkeys(("contains", "propertyNames"), SCHEMA)}
ONLY_6_AND_7 = {
    "$id": URI,
    "items": Form("a schema or an array of schemas", lambda value: _is_schema(value) or _is_schemas(value), "either"),
    "dependencies": Form(
        "an object of schemas or arrays", _each(dict, lambda value: _is_schema(value) or _is_names(value)), "many"
    ),
}
FROM_7 = {**dict.fromkeys(("if", "then", "else"), SCHEMA), **dict.fromkeys(("readOnly", "writeOnly"), FLAG)}
FROM_2019 = {
    **dict.fromkeys(("$id", "$anchor"), Form("a URI", lambda value: not isinstance(value, str) or _is_uri(value))),
    **dict.fromkeys((*COUNTS, "multipleOf"), NUMBER),
    **dict.fromkeys(("items", "unevaluatedItems", "unevaluatedProperties"), SCHEMA),
    **dict.fromkeys(("$defs", "dependentSchemas"), TABLE),
    "prefixItems": SCHEMAS,
    "deprecated": FLAG,
    "dependentRequired": Form("an object of arrays of strings", _each(dict, _is_names)),
}
FORMS = {
    4: COMMON | UNTIL_7 | ONLY_4,
    6: COMMON | UNTIL_7 | FROM_6 | ONLY_6_AND_7,
    7: COMMON | UNTIL_7 | FROM_6 | ONLY_6_AND_7 | FROM_7,
    **dict.fromkeys((2019, 2020), COMMON | FROM_6 | FROM_7 | FROM_2019),
}
BESIDE_REF = ("$ref", "$id", "id", "title", "description", "readOnly", "writeOnly")
"""The keywords that are read in an object that has a `$ref`. Until draft 7, all others are ignored there."""


def check_keywords(root: Any, documents: Documents) -> None:
    """Check the keywords of all schemas that can be reached from `root`. Raises `InvalidSchema`."""
    waiting: list[tuple[str, Any]] = [("#", root)]
    if isinstance(root, dict):
        _check("#", "$schema", root.get("$schema", ""), TEXT)
        if documents.draft > 7 and isinstance(older := root.get("definitions"), dict):
            waiting += [(f"#/definitions/{brief(name)}", json) for name, json in older.items()]
    seen: set[int] = set()
    for path, json in waiting:
        if json and isinstance(json, dict) and id(json) not in seen:
            seen.add(id(json))
            for inner in _inner_schemas(path, json, documents):
                spend(2 + len(path) // 50)
                waiting.append(inner)


def _inner_schemas(path: str, json: Document, documents: Documents) -> Iterator[tuple[str, Any]]:
    forms, draft = FORMS[documents.draft], documents.draft
    for word, value in json.items():
        spend(1 + (len(value) // 4 if isinstance(value, dict | list) else 0))
        if word not in forms or (draft <= 7 and "$ref" in json and word not in BESIDE_REF):
            continue
        if draft > 7 and word in ("then", "else") and "if" not in json:
            continue
        _check(path, word, value, forms[word])
        for pattern in [value] if word == "pattern" else value if word == "patternProperties" else ():
            if why := flaw_of(pattern):
                raise InvalidSchema(f"{path}/{word}: '{brief(pattern)}' is not a regular expression: {why}")
        holds = forms[word].holds
        if word == "$ref":
            yield brief(value, 200), documents.target(json)
        elif holds == "one" or (holds == "either" and not isinstance(value, list)):
            yield f"{path}/{word}", value
        elif holds:
            for name, inner in value.items() if isinstance(value, dict) else enumerate(value):
                yield f"{path}/{word}/{brief(name)}", inner


def _check(path: str, word: str, value: Any, form: Form) -> None:
    if not form.fits(value):
        raise InvalidSchema(f"{path}/{word}: {brief(write_json(value))} is not {form.name}")
