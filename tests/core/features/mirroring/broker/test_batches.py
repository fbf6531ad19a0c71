"""What becomes of the batches of another cluster."""

from random import Random

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS
from odradek.core.records.batch import ZSTD, check_crc, pack, parse, seal
from odradek.core.records.build import records
from tests.support.exchanges import TS, fetched_records, listing
from tests.support.mirrored import ScriptedMirror, in_transaction, source_batch, source_marker


def test_a_batch_keeps_its_bytes_whatever_the_limits_of_the_topic():
    mirror = ScriptedMirror(attach=False)
    mirror.attach({"message.timestamp.type": "LogAppendTime", "max.message.bytes": "70", "compression.type": "gzip"})
    sent = source_batch(*range(50), compression=3, producer_id=7, producer_epoch=1, base_sequence=90)
    assert not mirror.append(0, sent).error_code
    assert bytes(mirror.fetch(0).records) == sent


def test_a_gap_above_two_to_the_31_takes_several_fillers():
    mirror, far = ScriptedMirror(3), 5 << 31
    ends = [0]
    while ends[-1] <= far:
        ends.append(mirror.append(ends[-1], source_batch(0), source_batch(far)).end_offset)
    assert ends == [*range(0, far + 1, 1 << 31), far + 1]
    mirror.cluster.kill(mirror.leader)
    assert mirror.offsets() == [0, far]
    assert mirror.append(far + 1, source_batch(1 << 50)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize("cause", ["gaps", "a gap at the end", "wide batches"])
def test_offsets_alone_do_not_let_an_append_begin_many_segments(cause):
    mirror, end = ScriptedMirror(), 300 << 31
    if cause == "gaps":
        position = mirror.append(0, source_batch(150 << 31), source_batch(end - 1))
    elif cause == "wide batches":
        position = mirror.append(0, *[source_batch(at, last_offset=at + 2**31 - 1) for at in range(0, end, 1 << 31)])
    else:
        position = mirror.append(0, fill_to=end)
    assert (position.error_code, position.end_offset, len(mirror.log().segments)) == (0, 1 << 31, 1)


def test_a_delete_horizon_is_cleared_so_that_followers_keep_their_logs():
    mirror = ScriptedMirror(3)
    mirror.append(0, source_batch(0))
    purged = source_batch(2, base=1, last_offset=3, delete_horizon=TS + 9_000_000)
    assert not mirror.append(1, purged).error_code
    data = mirror.fetch(1)
    assert check_crc(data.records)
    assert not parse(data.records).has_delete_horizon
    assert fetched_records(data) == list(records(purged))
    assert not any(lab.noted("log of a replica reset") for lab in mirror.cluster.labs.values())


def test_a_follower_that_cuts_an_uncommitted_filler_keeps_its_log():
    mirror = ScriptedMirror(3)
    mirror.append(0, source_batch(0, 1))
    cluster, old = mirror.cluster, mirror.leader
    state = cluster.labs[old].node.broker.local_leader("copy", 0)
    behind, ahead = [node for node in state.replicas if node != old]
    cluster.cut.add((old, behind))
    assert mirror.append(2, source_batch(9), timeout_ms=100).error_code == ErrorCode.REQUEST_TIMED_OUT
    assert (mirror.log(behind).end, mirror.log(ahead).end) == (2, 10)
    cluster.kill(old)
    assert mirror.leader == behind
    assert cluster.run(5_000, lambda: cluster.labs[ahead].noted("log of a replica cut"))
    assert not cluster.labs[ahead].noted("log of a replica reset")
    assert (mirror.log(ahead).start, mirror.log(ahead).end) == (0, 2)


def with_header(batch, **fields):
    changed = bytearray(batch)
    header = pack(parse(batch)._replace(**fields))
    changed[: len(header)] = header
    seal(changed)
    return bytes(changed)


@pytest.mark.parametrize(
    ("bad", "code"),
    [
        (source_batch(1)[:-1] + b"!", ErrorCode.CORRUPT_MESSAGE),
        (source_batch(1)[:16] + b"\1" + bytes(17), ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT),
        (source_batch(1, transactional=True), ErrorCode.CORRUPT_MESSAGE),
        (in_transaction(1, producer=ALL_PRODUCERS), ErrorCode.CORRUPT_MESSAGE),
        (with_header(source_marker(1, 5, True), count=0, attributes=0x30 | ZSTD), ErrorCode.CORRUPT_MESSAGE),
        (source_batch(1)[:30], ErrorCode.CORRUPT_MESSAGE),
    ],
)
def test_the_batches_before_a_bad_one_are_taken_and_then_it_is_refused(bad, code):
    mirror = ScriptedMirror()
    first = mirror.append(0, source_batch(0), bad)
    assert (first.error_code, first.end_offset) == (0, 1)
    assert mirror.append(1, bad).error_code == code


def test_a_lookup_by_time_stops_at_the_batch_of_a_record_whose_timestamp_overflows():
    mirror, latest = ScriptedMirror(), 2**63 - 1
    mirror.append(0, with_header(source_batch(0, 5), base_timestamp=latest - 3, max_timestamp=latest))
    answer = mirror.request(listing("copy", latest)).topics[0].partitions[0]
    assert (answer.error_code, answer.offset) == (0, 0)


def test_any_header_with_a_right_checksum_is_refused_or_survives_a_restart_and_a_promotion():
    mirror, rng, end = ScriptedMirror(), Random(1), 0
    for _ in range(300):
        made = rng.choice([in_transaction(end, end + 1, producer=rng.randrange(3)), source_marker(end, 1, True)])
        changed = bytearray(made)
        changed[rng.choice([7, *range(12, len(made))])] = rng.choice([0, 1, 0x20, 0x7F, 0x80, 0xFF])
        seal(changed)
        position = mirror.append(end, bytes(changed))
        end = end if position.error_code else position.end_offset
    mirror.cluster.kill(1)
    mirror.start(1)
    assert mirror.log().end == end > 100
    mirror.promote()
    assert mirror.log().last_stable_offset(mirror.log().end) == mirror.log().end
