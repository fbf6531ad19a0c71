"""With `controller.quorum.auto.join.enable`, a single node grows to three voters, as it does in the Helm chart."""

import pytest

from odradek.core.metrics.readiness import why_not_ready
from tests.support.exchanges import batch, creation, production
from tests.support.lab_cluster import BOTH, LabCluster

NODES = (1, 2, 3)


class GrowingCluster(LabCluster):
    """Node 1 runs alone, and has a record. Nodes that start from now on name three fixed voters."""

    def __init__(self, requires_all="true"):
        self.new_directories = {}
        super().__init__(
            1, controller_quorum_auto_join_enable="true", controller_quorum_founding_requires_all_voters=requires_all
        )
        assert self.run(30_000, lambda: self.ready)
        assert self.request(1, creation("t")).topics[0].error_code == 0
        assert self.write() == 0
        self.roles = dict.fromkeys(NODES, BOTH)
        self.files |= {2: {}, 3: {}}

    def directory_id(self, node):
        return self.new_directories.get(node) or super().directory_id(node)

    def write(self):
        return self.request(1, production("t", batch(b"record")), 9).responses[0].partition_responses[0].base_offset

    def wait_until_ready(self):
        """A ready node is a voter, so the next node may be stopped."""
        assert self.run(60_000, lambda: not any(why_not_ready(lab.node) for lab in self.labs.values()))
        for lab in self.labs.values():
            assert lab.node.broker.metadata.raft.is_voter
            assert "t" in lab.node.broker.metadata.image.topics


@pytest.mark.parametrize("first_keeps_running", [True, False])
def test_one_node_grows_to_three_and_then_each_disk_can_be_replaced(first_keeps_running):
    cluster = GrowingCluster()
    if not first_keeps_running:
        cluster.kill(1)
    cluster.up(2)
    cluster.up(3)
    if not first_keeps_running:
        assert not cluster.run(20_000, lambda: cluster.controller)
        cluster.up(1)
    cluster.wait_until_ready()
    assert cluster.write() == 1
    assert cluster.labs[1].node.broker.metadata.raft.epoch == 1 or not first_keeps_running  # No election was needed.

    for node in (3, 2, 1):
        cluster.kill(node)
        cluster.files[node] = {}
        cluster.new_directories[node] = b"new directory %2d" % node
        cluster.up(node)
        cluster.wait_until_ready()


def test_the_single_node_refuses_further_voters_that_could_found_a_cluster_without_it():
    cluster = GrowingCluster(requires_all="false")
    cluster.kill(1)
    first = cluster.up(1)

    assert cluster.run(5_000, lambda: first.halted)
    assert "has the voters [1]" in first.halted
