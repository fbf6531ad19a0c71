"""After a recovery of the quorum, the controller changes a partition only if the reported logs contradict it."""

from odradek.core.controller.partitions.inventory import _reconciled
from odradek.core.controller.state.image import PartitionImage
from odradek.core.controller.state.log_ends import LogEnd, ReplicaLog

ELIGIBLE = (3, 1, 2)
RECOVERED = PartitionImage(
    replicas=(1, 2, 3), isr=(), leader=-1, leader_epoch=5, partition_epoch=9, elr=ELIGIBLE, last_known_elr=ELIGIBLE
)


def log_ending_at(offset):
    end = LogEnd(last_epoch=0, offset=offset)
    return ReplicaLog(
        leader_epoch=5, start=0, end=end, committed=end, epochs=((0, 0),), was_in_sync=False, reported_at=0
    )


def test_reports_that_confirm_the_eligible_replicas_in_another_order_change_nothing():
    assert _reconciled(RECOVERED, {node: log_ending_at(10) for node in (1, 2, 3)}) == RECOVERED


def test_a_replica_that_reports_a_shorter_log_is_no_longer_eligible():
    state = _reconciled(RECOVERED, {1: log_ending_at(10), 2: log_ending_at(7), 3: log_ending_at(10)})

    assert state.elr == state.last_known_elr == (1, 3)
