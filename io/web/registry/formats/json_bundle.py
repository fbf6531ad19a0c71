"""This module joins a JSON Schema and the schemas that it refers to into one document.

Invariant: the document accepts the same values as the schema, and each `$ref` in it is a JSON pointer into it or names
a meta-schema.
"""

from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.json_references import Documents
from odradek.io.web.registry.jsontext import Document, read_json, write_json
from odradek.io.web.registry.source import Imports

DATA_KEYWORDS = ("const", "enum", "default", "examples")
"""The keywords whose values are data, in which `$ref` and `$id` have no meaning."""
NAMING_KEYWORDS = ("properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas")
"""The keywords whose values map names to schemas."""


def bundled(text: str, imports: Imports) -> str:
    """Return the text of a schema that has the referenced schemas under `definitions`. Raises `InvalidSchema`."""
    root = read_json(text)
    if not imports or not isinstance(root, dict):
        return text
    documents = Documents(root, imports)
    own_definitions = root.get("definitions")
    definitions = dict(own_definitions) if isinstance(own_definitions, dict) else {}
    for number, document in enumerate(documents.imported.values(), 1):
        name = f"reference{number}"
        while name in definitions:
            name += "_"
        definitions[name] = document
    root["definitions"] = definitions

    schemas = list(subschemas(root))
    pointers = {id(schema): pointer for pointer, schema in schemas}
    targets = [(schema, documents.target(schema)) for _, schema in schemas if isinstance(schema.get("$ref"), str)]
    for schema, target in targets:
        if isinstance(target, bool):
            name = f"reference_{str(target).lower()}"
            definitions[name] = target
            schema["$ref"] = f"#/definitions/{name}"
        elif id(target) in pointers:
            schema["$ref"] = pointers[id(target)]
    for _, schema in schemas[1:]:  # An inner id would change what the pointers below it mean.
        for keyword in ("id" if documents.draft == 4 else "$id", "$schema"):
            if isinstance(schema.get(keyword), str):
                del schema[keyword]
    return write_json(root)


def subschemas(root: Document) -> Iterator[tuple[str, Document]]:
    """Yield each object that is a schema, with its JSON pointer as a URI fragment. The root comes first."""
    waiting: list[tuple[str, Any, bool]] = [("#", root, False)]
    for pointer, value, has_names in waiting:
        spend(1 + len(pointer) // 100)
        if isinstance(value, list):
            waiting += [(f"{pointer}/{position}", item, False) for position, item in enumerate(value)]
        elif isinstance(value, dict):
            if not has_names:
                yield pointer, value
            for key, item in value.items():
                if isinstance(item, dict | list) and (has_names or key not in DATA_KEYWORDS):
                    step = quote(key.replace("~", "~0").replace("/", "~1"), safe="$", errors="replace")
                    waiting.append((f"{pointer}/{step}", item, not has_names and key in NAMING_KEYWORDS))
