"""This module reads where a dead letter came from, and why, from the headers that a framework has given it.

A *dead letter* is a record that a consumer has failed on, stored in another topic with headers that name its source.
"""

import os
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from odradek.core.records.read import RecordHeader

FIELDS = ("topic", "partition", "offset", "reason", "drop")
"""The names in the text with which a user describes the headers of a framework."""


class Convention(NamedTuple):
    """The names of the headers that one framework gives its dead letters. None stands for a header that it lacks."""

    topic_header: bytes
    partition_header: bytes | None
    offset_header: bytes | None
    reason_header: bytes | None
    """The header that has the error message."""
    prefixes: tuple[bytes, ...]
    """The prefixes of the framework's other headers about the failure, such as a stack trace."""
    may_be_binary: bool = False
    """Whether a number may be big-endian. Otherwise it is always text."""

    def is_about_failure(self, name: bytes) -> bool:
        """Whether the framework has added the header with this name, so that a replay removes it."""
        named = (self.topic_header, self.partition_header, self.offset_header, self.reason_header)
        return name in named or name.startswith(self.prefixes)


def _with_prefix(prefix: bytes, reason_header: bytes) -> Convention:
    return Convention(prefix + b"topic", prefix + b"partition", prefix + b"offset", reason_header, (prefix,))


def _of_spring(prefix: bytes, reason_header: bytes) -> Convention:
    return _with_prefix(prefix, reason_header)._replace(prefixes=SPRING_PREFIXES, may_be_binary=True)


SPRING_PREFIXES = (
    b"kafka_dlt-",
    b"kafka_original-",
    b"kafka_exception-",
    b"kafka_key-exception-",
    b"retry_topic-",
    b"springDeserializerException",
)
SHARE_GROUP = _with_prefix(b"__dlq.errors.", b"__dlq.errors.message")
STREAMS = _with_prefix(b"__streams.errors.", b"__streams.errors.message")
CONVENTIONS = (
    SHARE_GROUP,
    STREAMS,
    _with_prefix(b"__connect.errors.", b"__connect.errors.exception.message"),
    _of_spring(b"kafka_dlt-original-", b"kafka_dlt-exception-message"),
    _of_spring(b"kafka_original-", b"kafka_exception-message"),  # Retry topics.
)


class Source(NamedTuple):
    """Where a dead letter came from, and why."""

    topic: str
    partition: int | None
    offset: int | None
    reason: str
    """The beginning of the error message, or empty."""
    convention: Convention

    def __str__(self) -> str:
        if self.partition is None:
            return self.topic
        return f"{self.topic}:{self.partition}" + ("" if self.offset is None else f"@{self.offset}")


def parse_convention(text: str) -> Convention:
    """Parse a user's description of a framework, such as `topic=dead-letter-topic,drop=dead-letter-`. Only `topic` is
    required, and only `drop` may be repeated. Raises ValueError."""
    headers: dict[str, bytes] = {}
    prefixes = []
    for part in text.split(","):
        field, _, name = map(str.strip, part.partition("="))
        if field not in FIELDS or not name:
            raise ValueError(f"{part[:80]!r} is not FIELD=HEADER with one of the fields {', '.join(FIELDS)}")
        if field in headers:
            raise ValueError(f"{field} is given twice")
        if field == "drop":
            prefixes.append(os.fsencode(name))
        else:
            headers[field] = os.fsencode(name)
    if "topic" not in headers:
        raise ValueError("topic=HEADER is missing: it is the header that names the source")
    if "offset" in headers and "partition" not in headers:
        raise ValueError("offset=HEADER needs partition=HEADER")
    return Convention(
        topic_header=headers["topic"],
        partition_header=headers.get("partition"),
        offset_header=headers.get("offset"),
        reason_header=headers.get("reason"),
        prefixes=tuple(prefixes),
        may_be_binary=True,
    )


def source_of(headers: Iterable[RecordHeader], custom: Sequence[Convention] = ()) -> Source | None:
    """The source that the headers of a record name, or None if it is not a dead letter. The conventions `custom` are
    tried before the known ones."""
    pairs: list[tuple[bytes | None, bytes | None]] = list(headers)
    first = dict(reversed(pairs))  # Spring adds its headers again in each retry topic.
    for convention in (*custom, *CONVENTIONS):
        if topic := first.get(convention.topic_header):
            partition = _number(first.get(convention.partition_header) or b"", convention)
            offset = None if partition is None else _number(first.get(convention.offset_header) or b"", convention)
            reason = (dict(pairs).get(convention.reason_header) or b"")[:300].decode(errors="replace")
            return Source(topic[:250].decode(errors="replace"), partition, offset, reason, convention)
    return None


def _number(data: bytes, convention: Convention) -> int | None:
    if convention.may_be_binary and len(data) in (4, 8) and not data.isdigit():
        return int.from_bytes(data) if data[0] < 0x80 else None
    return int(data) if data.isdigit() and len(data) <= 18 else None
