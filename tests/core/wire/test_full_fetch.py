"""The parts of a full fetch have the values that the general decoder gives."""

from random import Random

import pytest

from odradek.core.wire import full_fetch
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.core.wire.frames import decode_request, encode_request, payload
from odradek.core.wire.full_fetch import FULL_VERSIONS, layout_of
from odradek.core.wire.plain_fetch import FETCH
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS


def drawn_frame(rng, version, sizes, topics_max=3):
    topics = [
        FetchTopic(
            topic="t" * rng.choice(sizes),
            topic_id=rng.randbytes(16),
            partitions=[FetchPartition(fetch_offset=rng.getrandbits(40)) for _ in range(rng.choice(sizes))],
        )
        for _ in range(rng.randint(topics_max // 2, topics_max))
    ]
    request = FetchRequest(max_wait_ms=rng.randrange(1000), topics=topics, rack_id=rng.choice(("", "a")))
    return payload(encode_request(FETCH, version, 7, rng.choice((None, "", "client")), request))


def decoded_in_parts(frame, version):
    layout = layout_of(version)
    without_topics, entries, _ = layout.split(frame, 100)
    body = decode_request(memoryview(without_topics)).body
    for field, positions in entries:
        name, topic_id = layout.decode_topic(field)
        singles = layout.splitter(len(positions) // layout.position_bytes).unpack(positions)
        partitions = tuple(map(layout.decode_position, singles))
        body.topics += (FetchTopic(topic=name, topic_id=topic_id, partitions=partitions),)
    return body


def test_the_newest_version_is_served():
    assert APIS[FETCH].highest in FULL_VERSIONS


@pytest.mark.parametrize("version", FULL_VERSIONS)
def test_a_request_is_split_into_its_parts(version):
    rng = Random(version)
    for _ in range(10):
        frame = drawn_frame(rng, version, (1, 2, 126, 127, 249))

        assert decoded_in_parts(frame, version) == decode_request(memoryview(frame)).body


@pytest.mark.parametrize("version", FULL_VERSIONS)
def test_a_request_with_many_small_topics_among_large_ones_is_split_into_its_parts(version):
    rng = Random(version)
    for _ in range(3):
        frame = drawn_frame(rng, version, (*range(1, full_fetch.SMALL_ENTRY_POSITIONS + 3), 127, 249), topics_max=40)

        assert decoded_in_parts(frame, version) == decode_request(memoryview(frame)).body


@pytest.mark.parametrize("few_entries", [0, full_fetch.FEW_ENTRIES])
@pytest.mark.parametrize("version", FULL_VERSIONS)
def test_a_damaged_request_is_refused_or_read_as_by_the_general_decoder(version, few_entries, monkeypatch):
    monkeypatch.setattr(full_fetch, "FEW_ENTRIES", few_entries)
    intact = drawn_frame(Random(version), version, (1, 2))
    frames = [intact[:size] for size in range(4, len(intact))]
    for byte in (b"\0", b"\1", b"\x80", b"\xff"):
        frames += [intact[:at] + byte + intact[at + 1 :] for at in range(4, len(intact))]
    accepted = 0
    for frame in frames:
        try:
            body = decoded_in_parts(frame, version)
        except WireError:
            continue
        accepted += 1
        assert body == decode_request(memoryview(frame)).body

    assert 0 < accepted < len(frames)
