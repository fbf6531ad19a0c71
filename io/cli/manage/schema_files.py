"""This module reads a schema from a file, and detects its format from the file's name and content.

It does not validate the schema.
"""

import argparse
import re
import sys
from collections.abc import Iterable

from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.named_files import read_file
from odradek.io.web.registry.errors import InvalidSchema
from odradek.io.web.registry.jsontext import read_json
from odradek.io.web.registry.source import AVRO, JSON, PROTOBUF, SCHEMA_BYTES_MAX, Reference, Source

ENDINGS = {".avsc": AVRO, ".proto": PROTOBUF}
AVRO_TYPES = ("record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
JSON_WORDS = ("$schema", "$ref", "$id", "properties", "oneOf", "anyOf", "allOf", "enum", "const")


def read_source(path: str, kind: str | None, references: Iterable[Reference]) -> Source:
    """Read a schema from a file, or from standard input if `path` is `-`. Without `kind`, its format is detected.
    Raises `Failed` and OSError."""
    data = sys.stdin.buffer.read(SCHEMA_BYTES_MAX + 1) if path == "-" else read_file(path, SCHEMA_BYTES_MAX)
    if len(data) > SCHEMA_BYTES_MAX:
        raise Failed(f"{path} is larger than {SCHEMA_BYTES_MAX} bytes, the limit for a schema")
    text = re.sub(r"\r\n?", "\n", text_of(data, path))
    if not text.strip():
        raise Failed(f"{path} is empty")
    return Source(kind or format_of(path, text), text, tuple(references))


def reference(text: str) -> Reference:
    """A type for argparse: NAME=SUBJECT[:VERSION].  Version -1 is the latest."""
    match = re.fullmatch(r"(.+?)=(.+?)(?::([0-9]{1,9})|:latest)?", text)
    if match is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form NAME=SUBJECT or NAME=SUBJECT:VERSION")
    return Reference(match[1], match[2], int(match[3] or -1))


def format_of(path: str, text: str) -> str:
    """Detect the format of a schema from the name of its file and from its text. Raises `Failed`."""
    for ending, kind in ENDINGS.items():
        if path.lower().endswith(ending):
            return kind
    try:
        document = read_json(text)
    except InvalidSchema as error:
        if not text.lstrip().startswith(("{", "[")) and re.search(r"\b(syntax|edition|message|enum)\b", text):
            return PROTOBUF
        raise Failed(f"{path}: {error}") from None
    if not isinstance(document, dict):
        return JSON if isinstance(document, bool) else AVRO
    if document.get("type") in AVRO_TYPES:
        return AVRO
    if document.get("type") in ("object", "number", "integer") or document.keys() & JSON_WORDS:
        return JSON
    if document.keys() & ("fields", "symbols"):
        return AVRO
    raise Failed(f"{path} could be an Avro schema or a JSON Schema: say which with --type")
