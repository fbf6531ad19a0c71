"""The form of a produce agrees with the general codec."""

from random import Random

import pytest

from odradek.core.wire.frames import decode_request, encode_request, payload
from odradek.core.wire.produce_form import FORM_VERSIONS, ProduceForm
from tests.support.exchanges import production


@pytest.mark.parametrize("version", FORM_VERSIONS)
def test_what_fits_is_what_the_decoder_reads(version):
    rng = Random(version)

    def request(records, index):
        return production("", records, index, topic_id=b"i" * 16) if version >= 13 else production("t", records, index)

    form = ProduceForm(request(b"", 0), version, "ü")
    for size in (0, 1, 126, 127, 128, 16_382, 16_383, 16_384, 70_000):
        records = rng.randbytes(size)
        whole = payload(encode_request(0, version, -5, "ü", request(records, 9)))
        assert form.read(memoryview(whole)) == (-5, 9, records)
        for _ in range(300):
            frame = bytearray(whole)
            at = rng.randrange(-4, len(whole) - size)
            frame[at : at + rng.randrange(3) or None] = rng.choices(b"\0\1\2\x7f\x80\x81\xff", k=rng.randrange(3))
            found = form.read(memoryview(frame))
            if found is not None:
                expected = (0, version, found[0], "ü", request(found[2], found[1]))
                assert decode_request(memoryview(frame))[:5] == expected
