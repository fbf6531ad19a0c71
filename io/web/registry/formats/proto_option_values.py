"""This module reads the value of a Protobuf option as a tree, and prints it as Confluent's normalization does.

An option's value is a constant or a message in Protobuf's text format. The normal form has sorted keys, one list for
all values of a repeated key, strings in double quotes, and decimal numbers.

Invariant: no digit is lost. (Confluent's registry rounds a number to three decimal places.)
"""

import re
from collections.abc import Callable
from decimal import Decimal

from google.protobuf.text_encoding import CEscape

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema
from odradek.io.web.registry.formats.proto_tokens import INTEGER, Tokens

OptionValue = str | list["OptionValue"] | dict[str, "OptionValue"]
"""A constant as it is printed, the values of a repeated field, or the fields of a message."""

FLOAT = re.compile(r"[-+]?(\d{1,40}\.?\d{0,40}|\.\d{1,40})([eE][-+]?\d{1,3})?", re.ASCII)
PLAIN_EXPONENT_MAX = 30
"""A number with a larger exponent keeps its spelling, because it would have too many digits without the exponent."""
CONTROL_ESCAPES = {r"\007": r"\a", r"\010": r"\b", r"\013": r"\v", r"\014": r"\f"}


def read_value(text: str, *, rare_forms: bool = False) -> OptionValue:
    """Parse the value of an option. A value that is not in the text format is returned as one constant.

    So is one with the type URL of an `Any`, or with a space after a minus, unless `rare_forms` is set. The normal form
    keeps the spelling of such a value, except where it must be merged with another.
    """
    try:
        tokens = Tokens(text)
        value = _value(tokens, rare_forms)
    except InvalidSchema:
        return text
    return text if tokens.next else value


def as_list(value: OptionValue) -> list[OptionValue]:
    return value if isinstance(value, list) else [value]


def printed(value: OptionValue, full_key: Callable[[str], str]) -> str:
    """Return the normal form of a value, which may have several lines. `full_key` qualifies the name of a field."""
    spend()
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        items = [printed(item, full_key) for item in value]
        return items[0] if len(items) == 1 else enclosed("[", items, "]")
    fields = {full_key(key): item for key, item in value.items() if item != []}
    return enclosed("{", [f"{key}: {printed(fields[key], full_key)}" for key in sorted(fields)], "}")


def enclosed(opening: str, items: list[str], closing: str) -> str:
    """Put items between brackets, each indented on lines of its own."""
    body = ",\n".join(items)
    spend(1 + len(body) // 100)
    return "\n".join([opening, *(f"  {line}" for line in body.split("\n") if line), closing])


def _value(tokens: Tokens, rare_forms: bool) -> OptionValue:
    if tokens.at_string():
        return _string(tokens.data())
    if tokens.next in ("{", "<"):
        return _message(tokens, "}" if tokens.take() == "{" else ">", rare_forms)
    if tokens.skip("["):
        items = []
        while not tokens.skip("]"):
            items.append(_value(tokens, rare_forms))
            tokens.skip(",")
        return items
    if rare_forms and tokens.skip("-"):
        return _constant(f"-{tokens.take()}")
    if not re.match(r"[-+]?[\w.]", tokens.next):
        tokens.lacks("a value")
    return _constant(tokens.take())


def _message(tokens: Tokens, closing: str, rare_forms: bool) -> OptionValue:
    fields: dict[str, list[OptionValue]] = {}
    while not tokens.skip(closing):
        if tokens.skip("["):
            name = tokens.dotted()
            if rare_forms and tokens.skip("/"):
                name += f"/{tokens.dotted()}"
            key = f"[{name}]"
            tokens.expect("]")
        else:
            key = tokens.name()
        tokens.skip(":")
        fields.setdefault(key, []).extend(as_list(_value(tokens, rare_forms)))
        if tokens.next in (",", ";"):
            tokens.take()
    return dict(fields)


def _string(data: bytes) -> str:
    try:
        data.decode()
    except UnicodeError:
        return f'"{CEscape(data, as_utf8=False)}"'
    escaped = re.sub(
        r"\\(?:\d{3}|.)", lambda found: CONTROL_ESCAPES.get(found[0], found[0]), CEscape(data, as_utf8=True)
    )
    return f'"{escaped}"'


def _constant(token: str) -> str:
    if literal := INTEGER.fullmatch(token):
        return token if token == "-0" else str(int(token, 8 if literal[2] else 0))
    number = token.rstrip("fF")  # The text format allows this suffix.
    if not FLOAT.fullmatch(number) or abs(Decimal(number).adjusted()) > PLAIN_EXPONENT_MAX:
        return token
    digits = f"{Decimal(number):f}"
    return digits.rstrip("0").removesuffix(".") if "." in digits else digits
