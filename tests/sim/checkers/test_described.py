"""The checker of the descriptions in a bucket."""

from contextlib import nullcontext

import pytest

from odradek.core.effects import PutObject
from odradek.core.features.tiering.layout import description
from odradek.core.features.tiering.layout.description import (
    COPY,
    PIECE,
    CopiedLog,
    CopiedPiece,
    DescriptionName,
    WriterStamp,
)
from odradek.sim.checkers.described import Described
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.world import Violation, World
from odradek.sim.world.bucket import SimulatedBucket


@pytest.mark.parametrize("rotten", [False, True])
def test_a_damaged_piece_is_excused_only_if_its_bytes_rotted_on_the_disk(rotten):
    bucket, stamp = SimulatedBucket(World("1")), WriterStamp(1, 1, 1)
    piece = DescriptionName(bytes(16), "ab" * 16 + "-0", stamp, PIECE)
    data = bytes(messages.batch([Payload("a", 0)], [0], b"k"))[:-2] + b"??"
    copy = description.encode_copy(CopiedLog(0, 0, (CopiedPiece(stamp, 0, 1, len(data)),)))
    put = PutObject(piece._replace(kind=COPY).text, (copy,), None)
    bucket.objects.update({piece.text: data, put.name: copy})
    bucket.corrupt |= {piece.text} if rotten else set()

    with nullcontext() if rotten else pytest.raises(Violation, match="is damaged"):
        Described(bucket).changed(put)
