"""Records beyond the committed image."""

import pytest

from odradek.core.controller.state.records import ConfigRecord, MetadataRecord, encode
from odradek.core.metadata.tail import Tail, TailBatch, read
from odradek.core.raft.control import SnapshotFooterRecord, build_control
from odradek.core.records.build import Record, build
from odradek.core.wire.primitives import WireError


def setting(value: str) -> ConfigRecord:
    return ConfigRecord(resource_type=2, resource_name="t", name="retention.ms", value=value)


def metadata_batch(base: int, *records: MetadataRecord) -> bytearray:
    found = [Record(base + at, 0, None, encode(record)) for at, record in enumerate(records)]
    return build(found, base_offset=base)


def test_a_batch_is_read_whole_and_control_records_say_nothing() -> None:
    control = build_control((SnapshotFooterRecord(),), 2, 0, 0)
    batches = metadata_batch(0, setting("1"), setting("2")) + control + metadata_batch(3, setting("3"))

    found = read(memoryview(batches))

    assert found == [
        TailBatch(2, (setting("1"), setting("2")), written_at=0),
        TailBatch(3, (), written_at=0),
        TailBatch(4, (setting("3"),), written_at=0),
    ]


def test_a_record_without_a_value_is_none_of_ours() -> None:
    with pytest.raises(WireError, match="offset 0 has no value"):
        read(memoryview(build([Record(0, 0, None, None)])))


def test_what_is_committed_leaves_in_order_and_what_is_cut_is_forgotten() -> None:
    tail = Tail()
    tail.add(
        [TailBatch(2, (setting("1"),)), TailBatch(3, ()), TailBatch(5, (setting("2"),)), TailBatch(6, (setting("3"),))]
    )

    tail.cut(5)
    taken = list(tail.take(4))

    assert [stretch.end for stretch in taken] == [2, 3]
    assert list(tail) == [setting("2")]
