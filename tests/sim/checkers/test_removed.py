"""When the comparison of a partition with removed records with PartitionReplication must end."""

from types import SimpleNamespace

import pytest

from odradek.core.base.machine import Label
from odradek.core.log.partition.state import UNCLEANED
from odradek.core.replica.labels import LogOffsets
from odradek.sim.checkers.refinement.removed import Removed
from odradek.sim.checkers.refinement.replica_steps import PartitionHistory
from odradek.sim.checkers.refinement.replicas import ObservedReplica


@pytest.mark.parametrize(("recovered_start", "obstacle"), [(0, "a crash undid the emptying of a log"), (13, "")])
def test_a_log_that_is_emptied_again_in_its_first_step_is_judged_as_it_was_recovered(recovered_start, obstacle):
    replica = ObservedReplica()
    replica.emptied_at_death = 13
    replica.crashes = [True]
    log = SimpleNamespace(start=17, end=17, quarantined="", cleaned=UNCLEANED)
    emptied = Label("log", "SkipUploaded", (LogOffsets(*[recovered_start] * 4), 17))
    walk = SimpleNamespace(
        recovered_end=-1, replicas={1: replica}, losses=SimpleNamespace(are_allowed=False), history=PartitionHistory()
    )

    assert Removed().observe(log, [emptied], replica, walk) == obstacle
