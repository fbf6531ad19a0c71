"""This module converts the records of a batch to plain values. Records of users stay as they are; those of the broker's
internal topics are decoded by their schemas.

Invariant: of the metadata it never shows raw bytes, a binary field other than an id, or the value of a setting that is
not known to be harmless. So credentials stay hidden, also in kinds of records that are added later.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from odradek.core.config.broker import BROKER
from odradek.core.config.topic import ACCEPTED
from odradek.core.controller.state import records as metadata
from odradek.core.controller.state.identity import id_text
from odradek.core.controller.state.names import METADATA_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.errors import Refused
from odradek.core.features.groups.stored import schema as groups
from odradek.core.features.groups.stored import state_records
from odradek.core.features.share_partitions import states as shares
from odradek.core.features.share_partitions.state_pages import read_page_key
from odradek.core.features.transactions import schema as txns
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.offline.ports import Row
from odradek.core.raft.control import read_control
from odradek.core.records.read import Record, records
from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import shape, uuid
from odradek.core.wire.structs import decode_embedded
from odradek.io.tools.formats.jsonlines import record_content
from odradek.io.tools.offline.batches import StoredBatch

HIDDEN = "[hidden]"
DECODED_TOPICS = {
    "metadata": METADATA_TOPIC,
    "offsets": OFFSETS_TOPIC,
    "transactions": TRANSACTIONS_TOPIC,
    "shares": SHARE_STATE_TOPIC,
}


def record_rows(batch: StoredBatch, topic: str | None) -> Iterator[Row]:
    """A row for each record.  `topic` is None if it is not known.  Raises `Refused` if the batch cannot be unpacked."""
    decode = _DECODERS.get(topic, record_content)
    for record in records(batch.data):
        try:
            content = _control(batch, record) if batch.header.is_control else decode(record)
        except (Refused, WireError) as error:
            content = {"damage": f"the record cannot be decoded: {error}"}
        yield {"kind": "record", "offset": record.offset, "timestamp": record.timestamp, **content}


def internal_content(topic: str, key: bytes | None, value: bytes | None) -> Row | None:
    """The "type", "key" and "value" of a record of a coordinator's topic, or None if its kind or version is unknown."""
    try:
        content = _DECODERS[topic](Record(0, 0, key, value))
    except Refused, WireError, ValueError:
        return None
    return content if "type" in content else None


def metadata_content(body: object) -> Row:
    """Convert a record of the metadata log, or of its quorum, to a row of output. The values of sensitive and unknown
    settings are hidden."""
    fields = _fields(body, secret=True)
    if isinstance(body, metadata.ConfigRecord) and body.value is not None:
        setting = BROKER.get(body.name) or ACCEPTED.get(body.name)
        if setting is None or setting.sensitive:
            fields["value"] = HIDDEN
    return {"type": type(body).__name__, "value": fields}


def _metadata(record: Record) -> Row:
    return metadata_content(metadata.decode(record.value or b""))


def _of_unknown_topic(record: Record) -> Row:
    """Decode a record whose topic is unknown. Metadata is tried first: the file may be a copy from the metadata log."""
    if record.key is None:
        with suppress(WireError):
            return _metadata(record)
    return record_content(record)


def _control(batch: StoredBatch, record: Record) -> Row:
    outcome = read_marker(batch.data)
    if outcome is not None:
        return {"type": "COMMIT" if outcome.commit else "ABORT", "coordinator_epoch": outcome.coordinator_epoch}
    known = next((control.body for control in read_control(batch.data) if control.offset == record.offset), None)
    return record_content(record) if known is None else metadata_content(known)


def _offsets(record: Record) -> Row:
    key, value = groups.read_key(record.key or b""), record.value
    if isinstance(key, groups.OffsetKey):
        commit = None if value is None else _fields(groups.read_offset(value))
        if commit is not None:
            del commit["tagged_expire_timestamp"]  # It is shown as `expire_timestamp`.
        return {"type": "OffsetCommit", "key": key._asdict(), "value": commit}
    if isinstance(key, groups.GroupKey):
        return {"type": "GroupMetadata", "key": key._asdict(), "value": None if value is None else _group(value)}
    if isinstance(key, state_records.RecordKey):
        row = None if value is None else state_records.decode_record_value(key.kind, bytes(value))
        if value is None or row is not None:
            kind = state_records.RECORD_KINDS[key.kind]
            named = {"group": key.group} | ({"name": key.name} if kind.named else {})
            name = kind.value.rpartition(".")[2].removesuffix("Value")
            return {"type": name, "key": named, "value": None if row is None else _fields(row)}
    return record_content(record)


def _group(value: bytes) -> Row:
    group = groups.read_group(value)
    fields = _fields(group)
    if group.protocol_type == "consumer":
        for member, shown in zip(group.members, fields["members"], strict=True):
            with suppress(WireError):  # Clients choose these bytes.
                shown["subscription"] = _fields(decode_embedded(ConsumerProtocolSubscription, member.subscription))
                shown["assignment"] = _fields(decode_embedded(ConsumerProtocolAssignment, member.assignment))
    return fields


def _transaction(record: Record) -> Row:
    entry = None if record.value is None else txns.read_entry(record.value)
    value = None if entry is None else entry._asdict() | {"state": txns.STATE_NAMES[entry.state]}
    return {"type": "TransactionState", "key": {"transactional_id": txns.read_key(record.key or b"")}, "value": value}


def _share_state(record: Record) -> Row:
    page = read_page_key(bytes(record.key or b""))
    known = shares.read_state_key(record.key or b"") if page is None else (shares.SNAPSHOT, page[0])
    if known is None:
        return record_content(record)
    kind, key = known
    value = None if record.value is None else _fields(shares.read_state_value(kind, record.value))
    name = "ShareSnapshot" if kind == shares.SNAPSHOT else "ShareUpdate"
    named = key._asdict() | {"topic_id": id_text(key.topic_id)}
    if page is not None:
        return {"type": "ShareStatePage", "key": named | {"first_offset": page[1]}, "value": value}
    return {"type": name, "key": named, "value": value}


_DECODERS: dict[str | None, Callable[[Record], Row]] = {
    METADATA_TOPIC: _metadata,
    OFFSETS_TOPIC: _offsets,
    TRANSACTIONS_TOPIC: _transaction,
    SHARE_STATE_TOPIC: _share_state,
    None: _of_unknown_topic,
}


def _fields(body: object, secret: bool = False) -> Row:
    """Convert the fields of a struct of the wire protocol to plain values, by name."""
    declared = shape(type(body)).fields
    return {
        field.name: _plain(getattr(body, field.name), field.kind == "uuid" or field.of is uuid, secret)
        for field in declared
    }


def _plain(value: Any, is_id: bool, secret: bool) -> Any:
    if isinstance(value, tuple | list):
        return [_plain(item, is_id, secret) for item in value]
    if isinstance(value, bytes | bytearray | memoryview):
        return id_text(bytes(value)) if is_id else HIDDEN if secret else b64encode(value).decode()
    return _fields(value, secret) if hasattr(value, "__wire__") else value
