"""This module writes the SQL that turns the columns of a result into text or JSON, with all their digits."""

import re

from duckdb.sqltypes import DuckDBPyType

from odradek.io.tools.values.shapes import identifier

STRING_OR_CONSTANT = re.compile(r'"(?:[^"\\]|\\.)*+"|(NaN|-?Infinity)')
CONSTANTS = {"NaN": '"nan"', "Infinity": '"inf"', "-Infinity": '"-inf"'}


def cell(column: str, kind: DuckDBPyType, as_json: bool) -> str:
    """The expression for the text of a column, or for its JSON text."""
    if kind.id == "decimal":  # DuckDB writes .5 if the type has no digit before the point.
        return rf"regexp_replace({column}::varchar, '^(-?)\.', '\10.')"
    if not as_json:
        return f"{column}::varchar"
    if (as_text := _with_floats_as(kind, "VARCHAR")) != _with_floats_as(kind, "FLOAT"):
        shortest = f"{column}::{as_text}::{_with_floats_as(kind, 'DOUBLE')}"  # `to_json` would give 0.1 17 digits.
    else:
        shortest = column
    if kind.id in ("double", "float"):
        return f"(case when isfinite({column}) then to_json({shortest}) else to_json({column}::varchar) end)::varchar"
    return f"to_json({f'base64({column})' if kind.id == 'blob' else shortest})::varchar"


def _with_floats_as(kind: DuckDBPyType, replacement: str) -> str:
    """The name of a type, with another type in place of each FLOAT in it."""
    if "FLOAT" not in str(kind) or kind.id not in ("float", "list", "map", "struct"):
        return str(kind)
    if kind.id == "float":
        return replacement
    members = [(name, _with_floats_as(member, replacement)) for name, member in children(kind)]
    if kind.id == "struct":
        return f"STRUCT({', '.join(f'{identifier(name)} {member}' for name, member in members)})"
    return f"{members[0][1]}[]" if kind.id == "list" else f"MAP({members[0][1]}, {members[1][1]})"


def children(kind: DuckDBPyType) -> list[tuple[str, DuckDBPyType]]:
    """The members of a struct, the item of a list, or the key and the value of a map."""
    return [(name, member) for name, member in kind.children if isinstance(member, DuckDBPyType)]


def valid_json(text: str | None) -> str | None:
    """Inside of a struct or a list, DuckDB writes NaN and Infinity, which JSON lacks. They become strings."""
    if text is None or ("NaN" not in text and "Infinity" not in text):
        return text
    return STRING_OR_CONSTANT.sub(lambda match: CONSTANTS[match[1]] if match[1] else match[0], text)
