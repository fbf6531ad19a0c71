"""The reading of what a source and its copy have committed."""

from types import SimpleNamespace

import pytest

from odradek.core.log.segment import log_file
from odradek.sim.checkers.model import Payload
from odradek.sim.checkers.refinement.mirror import CommittedReader, MirroredPartition
from odradek.sim.clients import messages


@pytest.mark.parametrize("base", [0, 1], ids=["its segment stays", "its segment is deleted"])
def test_a_batch_is_read_although_the_step_that_committed_it_moved_the_start_beyond_it(base):
    file = SimpleNamespace(cache=bytes(messages.batch([Payload("a", 0)], [0], b"k")))
    segment = SimpleNamespace(base=base, file=log_file("t-0", base))
    log = SimpleNamespace(name="t-0", start=0, generation=0, segment_of=lambda offset: segment)
    reader = CommittedReader(log, 0)
    log.start = 1

    found = reader.fresh(SimpleNamespace(disk=SimpleNamespace(files={log_file("t-0", 0): file})), 0, 1)

    assert [header.base_offset for header, _ in found] == [0]


@pytest.mark.parametrize(
    ("starts", "excused"), [((0, 5), []), ((0, 5, 3), [4, 5]), ((2, 1, 6), [2]), ((5, 4, 2, 5), [3, 4, 5])]
)
def test_a_copy_may_begin_later_than_its_source_only_where_the_source_has_begun_before(starts, excused):
    partition = MirroredPartition(SimpleNamespace(count=lambda *_: None), ("t", 0), False, True)
    for start in starts:
        partition.source_starts_at(start)

    assert [start for start in range(8) if partition.source_moved_back_from(start)] == excused
