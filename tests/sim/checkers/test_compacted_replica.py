"""A pass of compaction may cover a transaction whose marker was ever committed, and no other."""

from types import SimpleNamespace

import pytest

from odradek.sim.checkers.refinement.compaction import NO_TRANSACTION, ReplicaWalk, StoredRecord
from odradek.sim.world import Violation
from odradek.specs.tla.values import Fn
from tests.core.log.log_world import TINY, World

PRODUCER = 7
TRANSACTION = {
    0: StoredRecord(Fn(off=0, kind="value", key="k", txn=PRODUCER), PRODUCER, None),
    1: StoredRecord(Fn(off=1, kind="commit", key="", txn=PRODUCER), NO_TRANSACTION, None),
}


def compact_the_first_record_after(*high_watermarks):
    world = World(7, TINY).boot()
    world.create("t")
    replica = ReplicaWalk("n1 t", SimpleNamespace(count=lambda *counted: None), world.log("t"), dict(TRANSACTION), 2)
    for high_watermark in high_watermarks:
        replica.follow_offsets([], high_watermark)
    replica.walk.take([("Begin", (1, 0, 0))], {})
    return replica


def test_a_marker_stays_committed_when_a_replica_restarts_with_an_older_high_watermark():
    assert compact_the_first_record_after(2, 1).high_watermark == 2


def test_a_pass_over_a_transaction_whose_marker_was_never_committed_is_reported():
    with pytest.raises(Violation, match="Stable"):
        compact_the_first_record_after(1)
