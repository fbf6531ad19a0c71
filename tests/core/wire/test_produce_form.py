"""The form of a produce agrees with the general codec."""

from random import Random

import pytest

from odradek.core.wire.frames import decode_request, encode_request, encode_response, payload
from odradek.core.wire.produce import PartitionProduceData, ProduceResponse, TopicProduceResponse
from odradek.core.wire.produce_form import (
    DECODED_PARTITION_BYTES,
    FORM_VERSIONS,
    PARTITIONS_MAX,
    ProduceForm,
    pack_result,
    unpack_result,
)
from tests.support.exchanges import production

COUNTS = (1, 2, 126, 127, 128, 255, 256, PARTITIONS_MAX)
"""Numbers of partitions, around those at which a byte of their varint changes."""


def request(version, batches):
    body = production("", b"", topic_id=b"i" * 16) if version >= 13 else production("t", b"")
    body.topic_data[0].partition_data = tuple(PartitionProduceData(index=at, records=data) for at, data in batches)
    return body


def framed(version, batches):
    return memoryview(payload(encode_request(0, version, -5, "ü", request(version, batches))))


def read(form, frame):
    """The correlation id and all batches of a frame that fits."""
    fields = form.read(frame)
    return fields and (fields[0], [fields[1:3], *(fields[3] or ())])


def form_of(version):
    return ProduceForm(request(version, []), version, "ü")


@pytest.mark.parametrize("version", FORM_VERSIONS)
def test_what_fits_is_what_the_decoder_reads(version):
    rng, form = Random(version), form_of(version)
    for size in (0, 1, 126, 127, 128, 16_382, 16_383, 16_384, 70_000):
        batches = [(index, rng.randbytes(rng.randrange(3))) for index in range(rng.randrange(4))]
        batches.append((9, rng.randbytes(size)))
        whole = framed(version, batches)
        assert read(form, whole) == (-5, batches)
        for _ in range(300):
            frame = bytearray(whole)
            at = rng.randrange(-4, len(whole) - size)
            frame[at : at + rng.randrange(3) or None] = rng.choices(b"\0\1\2\x7f\x80\x81\xff", k=rng.randrange(3))
            found = read(form, memoryview(frame))
            if found is not None:
                expected = (0, version, found[0], "ü", request(version, found[1]))
                assert decode_request(memoryview(frame))[:5] == expected


@pytest.mark.parametrize("version", [7, 8, 13])
@pytest.mark.parametrize("count", COUNTS)
def test_any_number_of_partitions_is_read_and_gets_the_response_of_the_encoder(version, count):
    form, batches = form_of(version), [(index, b"r") for index in range(count)]
    packed = [pack_result(index, 7 * index, -1, index % 3) for index in range(count)]
    results = tuple(map(unpack_result, packed))
    topic = TopicProduceResponse(name=form.name, topic_id=form.topic_id, partition_responses=results)

    assert read(form, framed(version, batches)) == (-5, batches)
    assert form.success_of_several(-5, packed) == b"".join(
        encode_response(0, version, -5, ProduceResponse(responses=(topic,)))
    )


@pytest.mark.parametrize("version", [7, 13])
@pytest.mark.parametrize("batches", [[], [(0, None)], [(0, b"r"), (1, None)], [(0, b"")] * (PARTITIONS_MAX + 1)])
def test_no_partitions_null_records_and_too_many_partitions_do_not_fit(version, batches):
    assert form_of(version).read(framed(version, batches)) is None


@pytest.mark.parametrize("version", FORM_VERSIONS)
def test_a_partition_is_charged_the_memory_that_the_decoder_charges(version):
    one, two = (framed(version, [(0, b"r")] * count) for count in (1, 2))

    assert decode_request(two).size - len(two) - (decode_request(one).size - len(one)) == DECODED_PARTITION_BYTES
