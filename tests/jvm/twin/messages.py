"""This module represents messages as dicts and lists, so that one description of a request serves all its versions and
both nodes.

It also lists the fields that hold ids which each node generates for itself.
"""

import time
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import HEADER_BYTES, parse
from odradek.core.records.build import build
from odradek.core.records.read import Record, records
from odradek.core.wire.schema import shape

OK = "NONE"
START_MS = int(time.time()) * 1000

IDS = {
    "topic_id": "topic",
    "producer_id": "producer",
    "producer_id_filters": "producer",
    "v3_and_below_producer_id": "producer",
    "member_id": "member",
    "leader": "member",
    "session_id": "session",
    "client_instance_id": "client",
    "subscription_id": "subscription",
}
"""The kind of id in a field, by the field's name."""


class Batch(NamedTuple):
    """The records of a produce request.  `header` has the options of `build`, with Kafka's producer id."""

    records: list[Record]
    header: dict
    copies: int = 1


def as_message(cls, version, values, ids):
    """The message, without the fields that it lacks in this version, and with the node's own `ids` for Kafka's."""
    return cls(
        **{
            field.name: _as_field(field, version, values[field.name], ids)
            for field in shape(cls).fields
            if field.name in values
            and field.carried(version)
            and (values[field.name] is not None or field.is_nullable(version))
        }
    )


def _as_field(field, version, value, ids):
    if isinstance(value, Batch):
        header = {name: _own(name, field_value, ids) for name, field_value in value.header.items()}
        return bytes(build(value.records, **header)) * value.copies
    if isinstance(value, list):
        return [_as_field(field, version, element, ids) for element in value]
    if isinstance(value, dict):
        return as_message(field.of, version, value, ids)
    return _own(field.name, value, ids)


def _own(name, value, ids):
    return ids.get((IDS.get(name, name), value), value)


def as_values(value, version, name=""):
    """An answer as dicts and lists.  Error codes become their names, and records a list of batches."""
    if name == "records":
        return _batches(bytes(value or b""))
    if hasattr(value, "__wire__"):
        names = [field.name for field in shape(value).fields if field.carried(version)]
        made = {name: as_values(getattr(value, name), version, name) for name in names}
        if made.get("aborted_transactions"):  # One that begins after the records means nothing to a client.
            last = max((batch["base_offset"] for batch in made["records"]), default=-1)
            made["aborted_transactions"] = [
                transaction for transaction in made["aborted_transactions"] if transaction["first_offset"] <= last
            ]
        if "acquired_records" in made:
            made["acquired_records"] = _joined(made["acquired_records"])
        return made
    if isinstance(value, tuple):
        return [as_values(element, version) for element in value]
    if name.endswith("error_code"):
        return ErrorCode(value).name
    return bytes(value) if isinstance(value, memoryview) else value


def _joined(ranges):
    """Where a range of acquired records with one delivery count is split means nothing to a client."""
    found = []
    for acquired in ranges:
        if found and (found[-1]["last_offset"] + 1, found[-1]["delivery_count"]) == (
            acquired["first_offset"],
            acquired["delivery_count"],
        ):
            found[-1]["last_offset"] = acquired["last_offset"]
        else:
            found.append(acquired)
    return found


def _batches(data):
    """The whole batches; clients ignore a part of one at the end.  Sizes and checksums depend on the compressor."""
    found = []
    while len(data) >= HEADER_BYTES and (header := parse(data)).size <= len(data):
        batch, data = data[: header.size], data[header.size :]
        content = tuple(
            (record.offset, moment(record.timestamp), record.key, record.value, record.headers)
            for record in records(batch)
        )
        fields = {name: field_value for name, field_value in header._asdict().items() if name not in ("length", "crc")}
        found.append(fields | {"content": content})
    return found


def shift_epochs(value, first_epochs, sign, no_epoch=-1, first=0):
    """Add (`sign` +1) or subtract (-1) each topic's first leader epoch, in all leader epochs of a message."""
    if isinstance(value, list):
        return [shift_epochs(element, first_epochs, sign, no_epoch, first) for element in value]
    if not isinstance(value, dict):
        return value
    for name in ("name", "topic", "topic_name", "topic_id"):
        first = first_epochs.get(value.get(name), first)
    return {
        name: field + sign * first
        if name in ("leader_epoch", "current_leader_epoch") and field > no_epoch
        else shift_epochs(field, first_epochs, sign, no_epoch, first)
        for name, field in value.items()
    }


def moment(ms):
    """A timestamp, or "now" if it is from a node's clock."""
    return "now" if START_MS <= ms <= time.time() * 1000 + 1000 else ms


def error_codes(answer):
    """All error codes of an answer, those of success included; or what became of its connection."""
    if isinstance(answer, list):
        return [code for part in answer for code in error_codes(part)]
    if not isinstance(answer, dict):
        return []
    found = []
    for name, value in answer.items():
        found += [value] if name.endswith(("error_code", "connection")) else error_codes(value)
    return found
