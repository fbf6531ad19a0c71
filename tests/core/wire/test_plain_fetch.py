"""The packed fetches of followers have the bytes and the values of the general codecs."""

from random import Random

import pytest

from odradek.core.effects import FileSlice
from odradek.core.wire.fetch import (
    EpochEndOffset,
    FetchableTopicResponse,
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    PartitionData,
    ReplicaState,
)
from odradek.core.wire.frames import decode_response, encode_request, encode_response, frame_request, payload
from odradek.core.wire.plain_fetch import (
    COUNT_MAX,
    FETCH,
    PLAIN_VERSION,
    PLAIN_VERSIONS,
    FetchForm,
    FetchPosition,
    PlainResponse,
    pack_response,
    unpack_response,
)
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS
from odradek.core.wire.structs import decode_struct, encode_struct

SIZES = (0, 1, 126, 127, 128, 16_382, 16_383, 16_384, 70_000)
"""Sizes of records around those at which their length takes one byte more."""


def request_of(topics, epoch=3, **more):
    entries = tuple(
        FetchTopic(topic_id=topic_id, partitions=tuple(FetchPartition(**position._asdict()) for position in positions))
        for topic_id, positions in topics.items()
    )
    follower = ReplicaState(replica_id=2, replica_epoch=40)
    settings = {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 1 << 20, "session_id": 77} | more
    return FetchRequest(replica_state=follower, session_epoch=epoch, topics=entries, **settings)


def drawn_positions(rng):
    def position():
        return FetchPosition(*(rng.randrange(-1, 2**bits) for bits in (31, 31, 63, 31, 63, 31)))

    return {rng.randbytes(16): [position() for _ in range(rng.randrange(4))] for _ in range(rng.randrange(4))}


def drawn_results(rng):
    def result():
        size = rng.choice(SIZES)
        offsets = [rng.randrange(2**63) for _ in range(3)]
        return (rng.randrange(2**31), *offsets, FileSlice("file", 0, size) if size else None)

    return {rng.randbytes(16): [result() for _ in range(rng.randrange(4))] for _ in range(rng.randrange(4))}


def response_of(topics, **more):
    def data(index, high_watermark, stable, start, records):
        offsets = {"high_watermark": high_watermark, "last_stable_offset": stable, "log_start_offset": start}
        fields = {"aborted_transactions": None, "records": b"" if records is None else (records,)} | more
        return PartitionData(partition_index=index, **offsets, **fields)

    entries = tuple(
        FetchableTopicResponse(topic_id=topic_id, partitions=tuple(data(*result) for result in results))
        for topic_id, results in topics.items()
    )
    return FetchResponse(session_id=77, responses=entries)


def received(chunks):
    return b"".join(b"r" * chunk.size if isinstance(chunk, FileSlice) else chunk for chunk in chunks)[4:]


def mutated(rng, frame):
    changed = bytearray(frame)
    at = rng.randrange(min(len(changed), 200))
    changed[at : at + rng.choice((1, 1, 1, 0, 2, len(frame)))] = [rng.choice((0, 1, 2, 127, 128, 255))]
    return memoryview(changed)


def read_by_a_follower(response):
    if isinstance(response, PlainResponse):
        results = response.results
    else:
        results = [((t.topic_id, data.partition_index), data) for t in response.responses for data in t.partitions]
    fields = ("high_watermark", "log_start_offset", "records", "error_code", "diverging_epoch")
    values = [(key, [getattr(data, field) for field in fields]) for key, data in results]
    return response.error_code, response.session_id, values


def test_the_plain_version_is_the_one_that_nodes_use():
    assert APIS[FETCH].highest == PLAIN_VERSION, "followers have lost their fast path: extend PLAIN_VERSIONS"


@pytest.mark.parametrize("version", PLAIN_VERSIONS)
def test_each_named_version_has_the_packed_layout(version):
    for seed in range(5):
        positions, results = drawn_positions(Random(seed)), drawn_results(Random(seed))

        assert FetchForm(request_of({}), version).pack(3, positions) == encode_struct(request_of(positions), version)
        assert pack_response(5, 77, results) == encode_response(FETCH, version, 5, response_of(results))


@pytest.mark.parametrize("seed", range(20))
def test_a_packed_request_has_the_bytes_of_the_general_encoder(seed):
    topics = drawn_positions(Random(seed))

    body = FetchForm(request_of({})).pack(seed, topics)

    expected = encode_request(FETCH, PLAIN_VERSION, 5, "node-2", request_of(topics, seed))
    assert (frame_request(FETCH, PLAIN_VERSION, 5, "node-2", body),) == expected


@pytest.mark.parametrize("seed", range(20))
def test_whatever_unpacks_as_a_request_has_the_values_of_the_general_decoder(seed):
    rng = Random(seed)
    form = FetchForm(request_of({}))
    intact = memoryview(encode_struct(request_of(drawn_positions(rng)), PLAIN_VERSION))
    assert form.unpack(intact, 0) is not None

    for body in (intact, *(mutated(rng, intact) for _ in range(50))):
        if (unpacked := form.unpack(body, 0)) is not None:
            decoded = decode_struct(FetchRequest, PLAIN_VERSION, body)
            expected = [(topic.topic_id, partition) for topic in decoded.topics for partition in topic.partitions]
            found = [(topic, FetchPartition(**FetchPosition(*row[:6])._asdict())) for topic, row in unpacked[1]]
            assert (unpacked[0], found) == (decoded.session_epoch, expected)
            decoded.topics = ()
            assert decoded == request_of({}, decoded.session_epoch)


@pytest.mark.parametrize(
    "topics",
    [
        {bytes(16): [FetchPosition(0, 0, 0, 0, 0, 1, high_watermark=5)]},
        {bytes(16): [FetchPosition(0, 0, 0, 0, 0, 1)] * COUNT_MAX},
        {number.to_bytes(16): [] for number in range(COUNT_MAX)},
    ],
    ids=["a tagged field", "many partitions", "many topics"],
)
def test_other_positions_are_neither_packed_nor_unpacked(topics):
    form = FetchForm(request_of({}))

    assert form.pack(3, topics) is None
    assert form.unpack(memoryview(encode_struct(request_of(topics), PLAIN_VERSION)), 0) is None


@pytest.mark.parametrize(
    "fields", [{"session_id": 78}, {"max_wait_ms": 1}, {"forgotten_topics_data": (ForgottenTopic(partitions=(1,)),)}]
)
def test_a_request_of_another_form_is_not_unpacked(fields):
    body = memoryview(encode_struct(request_of({}, **fields), PLAIN_VERSION))

    assert FetchForm(request_of({})).unpack(body, 0) is None


@pytest.mark.parametrize("seed", range(20))
def test_a_packed_response_has_the_chunks_of_the_general_encoder(seed):
    topics = drawn_results(Random(seed))

    assert pack_response(5, 77, topics) == encode_response(FETCH, PLAIN_VERSION, 5, response_of(topics))


@pytest.mark.parametrize("seed", range(20))
def test_any_bytes_unpack_to_the_response_that_the_general_decoder_gives(seed):
    rng = Random(seed)
    intact = memoryview(received(pack_response(5, 77, drawn_results(rng))))
    assert isinstance(unpack_response(FETCH, PLAIN_VERSION, intact)[1], PlainResponse)

    for frame in (intact, *(mutated(rng, intact) for _ in range(50))):
        try:
            correlation_id, expected = decode_response(FETCH, PLAIN_VERSION, frame)
        except WireError:
            with pytest.raises(WireError):
                unpack_response(FETCH, PLAIN_VERSION, frame)
        else:
            found = unpack_response(FETCH, PLAIN_VERSION, frame)
            assert (found[0], read_by_a_follower(found[1])) == (correlation_id, read_by_a_follower(expected))


@pytest.mark.parametrize("fields", [{"error_code": 6}, {"diverging_epoch": EpochEndOffset(epoch=1, end_offset=2)}])
def test_a_response_on_which_the_follower_must_act_is_not_plain(fields):
    response = response_of({bytes(16): [(0, 1, 1, 0, None)]}, **fields)
    frame = payload(encode_response(FETCH, PLAIN_VERSION, 5, response))

    assert isinstance(unpack_response(FETCH, PLAIN_VERSION, memoryview(frame))[1], FetchResponse)
