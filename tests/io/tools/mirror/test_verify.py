"""The comparison of two partitions, on logs that are made to differ."""

from types import SimpleNamespace

import pytest
from crc32c import crc32c

from odradek.core.records.batch import CRC_AT, LZ4
from odradek.core.records.batch import place as stamp
from odradek.core.wire import mirrors as w
from odradek.io.client import TopicPartition
from odradek.io.client.admin.mirrors import alter_mirrors, append_mirrors, describe_mirrors
from odradek.io.tools.mirror import verify
from odradek.io.tools.mirror.verify import Comparison, Differs, Rules, extents
from tests.support.compacting import keyed
from tests.support.lab_sockets import connect
from tests.support.mirrored import ScriptedMirror, in_transaction, source_batch, source_marker

FOREVER = -float("inf")


def log(text):
    """One batch for each word: `k=v`, a tombstone `k`, or `-` for an offset that compaction has removed."""
    batches = {offset: keyed(word) for offset, word in enumerate(text.split()) if word != "-"}
    for offset, batch in batches.items():
        stamp(batch, offset, 0)
    return b"".join(batches.values())


@pytest.fixture
def difference(client, name, monkeypatch):
    """Both logs are topics of one broker; the second is read in place of the first."""

    def compared(source, target, rules, start=0):
        places = [TopicPartition(f"{name}-{side}", 0) for side in "ab"]
        for at, data, begins in zip(places, (source, target), (0, start), strict=True):
            starts, configs = (w.MirrorStart(start_offset=begins),), (w.MirrorSetting(name="retention.ms", value="-1"),)
            change = w.MirrorChange(name=at.topic, owner=b"1" * 16, source_cluster_id="c", num_partitions=1)
            change.partitions, change.configs = starts, configs
            generation = alter_mirrors(client, [change]).checked()[at.topic].generation
            append = w.MirrorAppend(expected_end=begins, records=data)
            assert not append_mirrors(client, {at.topic: generation}, {at: append}).checked()[at].error_code
        sides = extents(client, places)
        with client.twin(100, 100) as other:
            reader = verify._Reader
            monkeypatch.setattr(
                verify, "_Reader", lambda who, _, *rest, **named: reader(who, places[who is other], *rest, **named)
            )
            monkeypatch.setattr(verify, "extents", lambda who, at: {at[0]: sides[places[who is other]]})
            tally = SimpleNamespace(add=lambda *_: None)
            try:
                Comparison((client, other), places[0], tuple(sides.values()), rules, tally).run()
            except Differs as found:
                return str(found)
        return ""

    return compared


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        ("a=1 - b=2 c=3", "a=1 - b=2", ""),
        ("a=1 b=2", "a=1 b=3", "the record at offset 1 differs in its value"),
        ("a=1 b=2", "a=1 c=2", "the record at offset 1 differs in its key"),
        ("a=1 a=2 a=3", "a=1 - a=3", "the copy lacks offset 1"),
        ("- a=2", "a=1 a=2", "the source lacks offset 0"),
    ],
)
def test_every_record_of_a_plain_topic_counts(difference, source, target, expected):
    assert difference(log(source), log(target), Rules(False, FOREVER)) == expected


@pytest.mark.parametrize("keys_max", [1, 1000])
@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        ("- b=1 a=2 b=2", "a=1 - a=2 b=2", ""),
        ("- - c=1", "a=1 a c=1", ""),
        ("- c=1 a=2", "a=1 c=1", ""),
        ("- - c=1", "a=1 - c=1", "the source lacks offset 0"),
        ("a=1 a c=1", "a=1 - c=1", "the source lacks offset 0"),
        ("a=1 a=2 c=1", "a=1 - c=1", "the copy lacks offset 1"),
    ],
)
def test_in_a_compacted_topic_the_last_record_of_each_key_counts(
    difference, monkeypatch, keys_max, source, target, expected
):
    monkeypatch.setattr(verify, "KEYS_MAX", keys_max)

    assert difference(log(source), log(target), Rules(True, FOREVER)).partition(",")[0] == expected


def test_a_transaction_with_another_outcome_is_a_difference(difference):
    source, target = (in_transaction(0, producer=7) + source_marker(1, 7, commit) for commit in (False, True))

    assert difference(source, target, Rules(False, FOREVER)) == "the source does not commit offset 0"


def test_a_tombstone_that_expired_before_it_was_copied_is_named(difference):
    assert "missed a tombstone" in difference(log("- - c=1"), log("a=1 - c=1"), Rules(True, FOREVER))


def test_a_marker_that_expired_before_it_was_copied_is_a_difference(difference):
    source = log("- - c=1")

    found = difference(source, in_transaction(0, producer=7) + source, Rules(True, FOREVER))

    assert found.startswith("the copy has missed the end of the transaction at offset 0")


@pytest.mark.parametrize(("expired_ms", "expected"), [(FOREVER, "the copy lacks offset 0"), (float("inf"), "")])
def test_only_retention_excuses_a_copy_that_begins_later(difference, expired_ms, expected):
    assert difference(log("a=1 b=2"), log("- b=2"), Rules(False, expired_ms), start=1) == expected


def test_a_batch_that_cannot_be_unpacked_does_not_hide_the_other_partitions(monkeypatch):
    mirror = ScriptedMirror(attach=False)
    mirror.attach({"cleanup.policy": "compact"}, num_partitions=2, source_topic_id=bytes(16))
    unreadable = bytearray(source_batch(0))
    unreadable[CRC_AT + 5] |= LZ4  # The attributes name a codec, but the records are not compressed.
    unreadable[CRC_AT : CRC_AT + 4] = crc32c(unreadable[CRC_AT + 4 :]).to_bytes(4)
    for index, records in enumerate((bytes(unreadable), source_batch(0))):
        assert not mirror.append(0, records, partition_index=index).error_code
    client = connect(monkeypatch, mirror.cluster)

    first, second = verify.verify(client, client, describe_mirrors(client), SimpleNamespace(add=lambda *_: None))

    assert first.difference.startswith("it cannot be compared: the batch at offset 0")
    assert (second.records, second.difference) == (1, "")


def test_equal_records_in_another_topic_of_the_same_name_do_not_verify_a_copy(monkeypatch):
    mirror = ScriptedMirror()  # The id of its source is not the id of any topic in this cluster.
    assert not mirror.append(0, source_batch(0)).error_code
    client = connect(monkeypatch, mirror.cluster)

    (verdict,) = verify.verify(client, client, describe_mirrors(client), SimpleNamespace(add=lambda *_: None))

    assert verdict.difference == "the source has another topic of this name"
