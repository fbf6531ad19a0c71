"""ListOffsets, OffsetForLeaderEpoch."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.wire.offsets import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from tests.support.exchanges import (
    EARLIEST,
    LATEST,
    TS,
    batch,
    booted,
    create,
    delete_records,
    deletion,
    listed,
    listing,
    produce,
)
from tests.support.lab import Client, Lab

VERSIONS = range(12)


def bench(*batches: bytes, **settings: str) -> tuple[Lab, Client]:
    lab, client = booted(limits=Limits(recent_batches=2))
    create(client, "t", 2, **settings)
    for data in batches:
        produce(client, "t", data)
    return lab, client


def three() -> tuple[Lab, Client]:
    return bench(*(batch(b"x", ts=TS + number) for number in range(3)))


def offset_in(answer: Any, version: int) -> int:
    """The one offset of an answer, wherever the version has it."""
    if version == 0:
        (only,) = answer.old_style_offsets
        return only  # type: ignore[no-any-return]
    return answer.offset  # type: ignore[no-any-return]


# ListOffsets ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", VERSIONS)
def test_the_ends_of_the_log_are_told_in_every_version(version: int) -> None:
    _, client = three()
    delete_records(client, "t", 1)
    found = [offset_in(listed(client, "t", end, version=version), version) for end in (LATEST, EARLIEST)]
    assert found == [3, 1]


@pytest.mark.parametrize("version", VERSIONS)
def test_a_timestamp_is_found_in_every_version(version: int) -> None:
    _, client = three()
    answer = listed(client, "t", TS + 1, version=version)
    assert offset_in(answer, version) == 1
    assert answer.timestamp == (TS + 1 if version else -1)
    assert answer.leader_epoch == (0 if version >= 4 else -1)


@pytest.mark.parametrize(("special", "since"), [(-3, 7), (-4, 8), (-5, 9), (-6, 11)])
def test_special_timestamps_are_known_from_their_version_on(special: int, since: int) -> None:
    _, client = three()
    codes = [listed(client, "t", special, version=version).error_code for version in range(1, 12)]
    assert codes == [ErrorCode.UNSUPPORTED_VERSION if version < since else 0 for version in range(1, 12)]


def test_version_0_tells_as_many_ends_as_it_may() -> None:
    _, client = three()
    answers = [listed(client, "t", LATEST, version=0, max_num_offsets=most).old_style_offsets for most in (0, 1, 5)]
    assert answers == [(), (3,), (3, 0)]


@pytest.mark.parametrize("number", [0, 7, 19])
def test_a_timestamp_is_found_across_segments_and_restarts(number: int) -> None:
    lab, client = bench(*(batch(b"x" * 300, ts=TS + n) for n in range(20)), segment_bytes="1024")
    assert listed(client, "t", TS + number).offset == number
    client = Lab(files=lab.stop()).boot().connect()
    assert listed(client, "t", TS + number).offset == number


def test_an_unknown_special_timestamp_is_refused_before_the_partition_is_looked_up() -> None:
    _, client = three()
    assert listed(client, "missing", -7).error_code == ErrorCode.UNSUPPORTED_VERSION


def test_a_lookup_that_finds_damage_fails_and_does_not_deny_the_record() -> None:
    lab, client = three()
    lab.files[lab.node.broker.topics["t"].leaders[0].log.segments[0].file][62] ^= 1
    assert listed(client, "t", 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_topic_deleted_during_a_lookup_is_told() -> None:
    lab, client = three()
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    client.send(listing("t", TS), 11)
    lab.hold = lambda effect: False
    lab.connect().request(deletion("t"))
    lab.release()
    assert client.take().topics[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_client_that_goes_away_during_a_lookup_leaves_nothing_behind() -> None:
    lab, client = three()
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    client.send(listing("t", TS), 11)
    client.close()
    assert (lab.node.broker.parked, lab.node.broker._readers) == ({}, {})
    lab.release()
    assert client.responses_waiting() == 0


# OffsetForLeaderEpoch ------------------------------------------------------------------------------------------------


def epoch_end(client: Client, epoch: int, version: int = 4, name: str = "t", current: int = -1) -> Any:
    part = OffsetForLeaderPartition(partition=0, current_leader_epoch=current, leader_epoch=epoch)
    request = OffsetForLeaderEpochRequest(topics=(OffsetForLeaderTopic(topic=name, partitions=(part,)),))
    return client.request(request, version).topics[0].partitions[0]


@pytest.mark.parametrize("version", [2, 3, 4])
def test_the_end_of_an_epoch_is_told_in_every_version(version: int) -> None:
    lab, _ = three()
    client = Lab(files=lab.files).boot().connect()
    produce(client, "t", batch(b"y"))
    answers = [epoch_end(client, epoch, version) for epoch in (0, 1, 2)]
    assert [(a.leader_epoch, a.end_offset) for a in answers] == [(0, 3), (1, 4), (-1, -1)]
