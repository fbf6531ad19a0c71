"""The checker of the backups in a bucket."""

from contextlib import nullcontext

import pytest

from odradek.core.effects import PutObject
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.features.tiering.layout.backup_objects import (
    COPY,
    PART,
    BackupObjectName,
    CopiedLog,
    CopiedPart,
    WriterStamp,
)
from odradek.sim.checkers.backups import BackupChecker
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.world import Violation, World
from odradek.sim.world.bucket import SimulatedBucket


@pytest.mark.parametrize("rotten", [False, True])
def test_a_damaged_part_is_excused_only_if_its_bytes_rotted_on_the_disk(rotten):
    bucket, stamp = SimulatedBucket(World("1")), WriterStamp(1, 1, 1)
    part = BackupObjectName(bytes(16), "ab" * 16 + "-0", stamp, PART)
    data = bytes(messages.batch([Payload("a", 0)], [0], b"k"))[:-2] + b"??"
    copy = backup_objects.encode_copy(CopiedLog(0, 0, (CopiedPart(stamp, 0, 1, len(data)),)))
    put = PutObject(part._replace(kind=COPY).text, (copy,), None)
    bucket.objects.update({part.text: data, put.name: copy})
    bucket.corrupt |= {part.text} if rotten else set()

    with nullcontext() if rotten else pytest.raises(Violation, match="is damaged"):
        BackupChecker(bucket).changed(put)
