"""This module chooses what a row in the list of messages shows: the part of a value that differs from row to row, and
the fields that the visitor has picked as columns.

Invariant: it reads only `Content`, which is masked already.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, NamedTuple

from odradek.io.tools.replay.letter_headers import Convention, Source, source_of
from odradek.io.tools.values.model import json_text
from odradek.io.web.console.contents import Content, Message
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.filters import LENGTH_MAX, QUOTED, Condition, field_path

OPERATIONS = {"c": "insert", "u": "update", "d": "delete", "r": "snapshot", "t": "truncate"}
"""The values of `op` in Debezium's change events."""
COLUMNS_MAX = 6
CELL_CHARACTERS_MAX = 120
SUGGESTIONS_MAX = 12
SAMPLE_MESSAGES = 50
SAMPLE_FIELDS = 200
DEPTH_MAX = 3
COLUMN = re.compile(rf"(?:{QUOTED}|[^,])+")


class Gist(NamedTuple):
    """The part of a key or value that its row shows."""

    label: str
    """The operation of a change event, or the type of a CloudEvent; otherwise empty."""
    content: Content


class FieldColumn(NamedTuple):
    """A field that is shown as a column."""

    name: str
    path: Condition

    def cell(self, message: Message) -> str | None:
        """The text of the field in a message, or None if the message lacks it."""
        values = list(islice(self.path.values(message), CELL_CHARACTERS_MAX))
        text = ", ".join(value if isinstance(value, str) else _text(value) for value in values)
        return text[:CELL_CHARACTERS_MAX] + " …" * (len(text) > CELL_CHARACTERS_MAX) if values else None


def gist(content: Content) -> Gist:
    """Look inside the envelopes of Kafka Connect, Debezium and CloudEvents."""
    inner = content.payload or content
    event = inner.document if inner.structured and isinstance(inner.document, dict) else {}
    if "specversion" in event and "data" in event:
        return Gist(str(event.get("type", "CloudEvent"))[:60], _content(event["data"]))
    if "source" in event and event.keys() & {"before", "after"} and (label := OPERATIONS.get(str(event.get("op")))):
        return Gist(label, _content(_row(event.get("before"), event.get("after"))))
    return Gist("", inner)


def letter_source(message: Message, custom: Sequence[Convention]) -> Source | None:
    """The source of a message that is a dead letter."""
    return source_of(((name.data or b"", value.data) for name, value in message.headers), custom)


def field_columns(text: str) -> list[FieldColumn]:
    """Parse paths with commas between them. Raises `Rejected`."""
    names = [name for name in dict.fromkeys(map(str.strip, COLUMN.findall(text[:LENGTH_MAX]))) if name]
    if len(names) > COLUMNS_MAX or len(text) > LENGTH_MAX:
        raise Rejected(f"Choose at most {COLUMNS_MAX} columns, with {LENGTH_MAX} characters in all.")
    return [FieldColumn(name, field_path(name)) for name in names]


def suggestions(messages: Sequence[Message], chosen: Sequence[FieldColumn]) -> list[str]:
    """The paths of fields whose values differ between the messages. Those of an event's content come first."""
    seen: dict[str, set[str]] = {}
    for message in messages[:SAMPLE_MESSAGES] if len(chosen) < COLUMNS_MAX else ():
        for path, value in islice(_leaves((message.value.payload or message.value).document, "$", 0), SAMPLE_FIELDS):
            short = path if re.match(r"\$\.(key|value|headers?|\$)(\W|$)", path) else path.removeprefix("$.")
            seen.setdefault(short, set()).add(str(value)[:CELL_CHARACTERS_MAX])
    taken = {column.name for column in chosen}
    paths = [path for path, values in seen.items() if len(values) > 1 and path not in taken and len(path) <= 60]
    return sorted(paths, key=lambda path: not path.startswith(("after.", "data.")))[:SUGGESTIONS_MAX]


def _row(before: Any, after: Any) -> Any:
    """The row of a change event: first the fields that an update has changed, then the others that are not null."""
    row = before if after is None else after
    if not isinstance(row, dict):
        return row
    changed = {name: value for name, value in row.items() if isinstance(before, dict) and before.get(name) != value}
    return changed | {name: value for name, value in row.items() if value is not None}


def _leaves(value: Any, path: str, depth: int) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and depth < DEPTH_MAX:
        for name, member in value.items():
            step = f".{name}" if re.fullmatch(r"[\w@-]+", name) else f"[{json.dumps(name)}]"
            yield from _leaves(member, path + step, depth + 1)
    elif depth and value is not None and not isinstance(value, dict | list):
        yield path, value


def _content(value: Any) -> Content:
    text = value if isinstance(value, str) else _text(value)
    return Content(b"", text, len(text))


def _text(value: Any) -> str:
    with suppress(RecursionError):
        return json_text(value)
    return "…"
