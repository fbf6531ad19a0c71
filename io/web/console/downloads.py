"""This module formats messages for a download, as JSON lines or as CSV.

Invariant: a spreadsheet takes no cell of a CSV file for a formula.
"""

import csv
import io
import json
from base64 import b64encode
from collections.abc import Iterable
from datetime import UTC

from odradek.core.records.read import Record
from odradek.io.client import TopicPartition
from odradek.io.tools.formats.formulas import is_formula
from odradek.io.tools.formats.jsonlines import record_line
from odradek.io.web.console.contents import Content, Message
from odradek.io.web.console.wording import moment

CSV_HEAD = "\ufefftopic,partition,offset,time_utc,key,key_type,value,value_type,headers\r\n".encode()
"""Without the byte order mark, Excel does not read UTF-8."""


def json_lines(topic: str, messages: Iterable[Message]) -> bytes:
    """Return the messages in the format that `odradek consume` writes and `odradek produce` reads.

    A key or value that was decoded with a schema appears twice: as JSON, and as the original bytes for producing it
    again.
    """
    lines = []
    for message in messages:
        headers = tuple((name.data or b"", value.data) for name, value in message.headers)
        record = Record(message.offset, message.timestamp, message.key.data, message.value.data, headers)
        originals = {
            name: part.original for name, part in (("key", message.key), ("value", message.value)) if part.is_substitute
        }
        if not message.complete:
            originals["value"] = None
        lines.append(record_line(TopicPartition(topic, message.partition), record, originals))
    return b"".join(lines)


def csv_lines(topic: str, messages: Iterable[Message]) -> bytes:
    """Return the messages as CSV rows with the columns of `CSV_HEAD`. Binary data is in base64. All text is quoted,
    because some spreadsheets also split at `;`."""
    out = io.StringIO()
    writer = csv.writer(out, quoting=csv.QUOTE_NONNUMERIC)
    for message in messages:
        headers = json.dumps([[name.text, _text(value)] for name, value in message.headers], ensure_ascii=False)
        texts = (
            moment(message.timestamp, UTC),
            _text(message.key),
            message.key.kind,
            _text(message.value),
            message.value.kind,
            headers,
        )
        writer.writerow((_cell(topic), message.partition, message.offset, *(_cell(text or "") for text in texts)))
    return out.getvalue().encode(errors="backslashreplace")


def _text(content: Content) -> str | None:
    if content.data is None:
        return None
    return b64encode(content.data).decode() if content.kind == "binary" else content.text


def _cell(text: str) -> str:
    return f"'{text}" if is_formula(text) else text
