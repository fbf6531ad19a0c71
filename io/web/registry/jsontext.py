"""This module reads and writes the JSON of schemas and of registry requests. Numbers keep their digits, the depth is
bounded, and the types of fields are checked."""

import json
import math
from decimal import Decimal
from json.encoder import encode_basestring
from typing import Any, NoReturn

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import Code, InvalidSchema, RegistryError

DEPTH_MAX = 200
INT_MAX = 2**31 - 1
DOUBLE_DIGITS = 15
"""A double keeps this many decimal digits of any number in its range."""
WORDS = {None: "null", True: "true", False: "false"}
TYPE_NAMES = {str: "a string", int: "an integer", bool: "true or false", list: "an array", dict: "an object"}

Document = dict[str, Any]


class Digits(float):
    """A float that keeps its original text, so that it is written exactly as it was read. A plain float would round
    0.10000000000000000001."""

    def __init__(self, text: str) -> None:
        self.text = text


def is_number(value: Any) -> bool:
    """Whether a value of JSON is a number."""
    return isinstance(value, int | float | Decimal) and not isinstance(value, bool)


def is_plain_double(value: Any) -> bool:
    """A quick test for the numbers of JSON that a double certainly does not round, as `floats.is_rounded` means it."""
    if type(value) is Digits:
        return len(value.text) <= DOUBLE_DIGITS and (1e-300 < abs(value) < 1e300 or not value.text.strip("-0."))
    return math.isfinite(value) if type(value) is float else type(value) is int and abs(value) < 10**DOUBLE_DIGITS


def exact_number(value: float | str | Decimal) -> Decimal:
    """A number, or the text of one, with the digits that were written. Raises ArithmeticError for other text."""
    return Decimal(value.text if isinstance(value, Digits) else str(value))


def read_json(text: str) -> Any:
    """Parse the JSON text of a schema. Raises `InvalidSchema`."""
    spend(len(text) // 50 + text.count("{") + text.count("[") + text.count("."))
    try:
        return json.loads(text, parse_float=Digits, parse_constant=_no_constant)
    except json.JSONDecodeError as error:
        raise InvalidSchema(f"it is not JSON: line {error.lineno}, column {error.colno}: {error.msg}") from None
    except ValueError:
        raise InvalidSchema("a number has too many digits") from None
    except RecursionError:
        raise InvalidSchema(f"it is nested deeper than {DEPTH_MAX} levels") from None


def write_json(value: Any, *, sort: bool = False, indent: str = "", depth: int = 0) -> str:
    """The text of a value: without blanks, or on many lines with `indent`.  Raises `InvalidSchema`."""
    if isinstance(value, str):
        return encode_basestring(value)
    if type(value) is int or isinstance(value, Decimal):
        return str(value)
    if not value or not isinstance(value, dict | list):
        if value is None or isinstance(value, bool):
            return WORDS[value]
        return value.text if isinstance(value, Digits) else json.dumps(value)
    if depth >= DEPTH_MAX:
        raise InvalidSchema(f"it is nested deeper than {DEPTH_MAX} levels")
    is_object = isinstance(value, dict)
    line, colon = (f"\n{indent * depth}", ": ") if indent else ("", ":")
    spend(1 + len(value) * (2 + len(line) // 20) // 3)
    parts = []
    for item in sorted(value) if is_object and sort else value:
        text = write_json(value[item] if is_object else item, sort=sort, indent=indent, depth=depth + 1)
        parts.append(line + indent + (encode_basestring(item) + colon + text if is_object else text))
    spend(sum(map(len, parts)) // 200)
    return f"{{{','.join(parts)}{line}}}" if is_object else f"[{','.join(parts)}{line}]"


def member[T](document: Any, name: str, kind: type[T]) -> T | None:
    """A field of an object; None if it is absent or null.  Raises `RegistryError` if it has another type."""
    if not isinstance(document, dict):
        raise RegistryError(Code.BAD_REQUEST, f"Expected a JSON object with the field '{name}'")
    value = document.get(name)
    if value is not None and type(value) is not kind:
        raise RegistryError(Code.BAD_REQUEST, f"The field '{name}' must be {TYPE_NAMES[kind]}")
    if type(value) is int and abs(value) > INT_MAX:
        raise RegistryError(Code.BAD_REQUEST, f"The field '{name}' must be at most {INT_MAX}")
    return value


def filled(document: Document) -> Document:
    """The object without its null and empty fields."""
    return {name: value for name, value in document.items() if value or isinstance(value, int)}


def _no_constant(name: str) -> NoReturn:
    raise InvalidSchema(f"it is not JSON: {name} is not a number")
