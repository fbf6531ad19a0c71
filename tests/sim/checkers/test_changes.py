"""A change of any attribute that the checkers read is found, whatever the step was."""

from operator import attrgetter

import pytest

from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.changes import Changes
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.run import Run

OF_LOGS = ("end", "written", "durable", "start", "quarantined", "config", "active", "generation", "cutting", "rebuild")
OF_PARTS = ("epochs.latest", "active.base", "active.next", "active.has_unsynced_cut")
OF_BOTH = ("high_watermark", "epoch", *[f"log.{name}" for name in (*OF_LOGS, *OF_PARTS)])
OWN = {
    Leader: ("isr", "partition_epoch", "replicas", "chosen_min_isr", "failure", "followers.proposed_isr"),
    Follower: ("fenced", "leader_high_watermark", "truncate_to"),
}


@pytest.fixture(scope="module")
def nodes():
    run = Run(draw_fixed("1", 3000, within=True, nodes=3), hashed=False)
    run.all()
    return [host.node for host in run.hosts.values() if host.ready]


def watched(nodes, role):
    """A replica with records in this role, and a function that gives the replicas of its node that have changed."""
    pairs = [(node, hosted_replica) for node in nodes for hosted_replica in node.broker.replicas.by_log.values()]
    node, replica = next(pair for pair in pairs if isinstance(pair[1], role) and pair[1].log.segments)
    changes = Changes()
    changes.tied = lambda log: True

    def changed(*appended):
        changes.look(node, list(appended))
        return changes.replicas

    assert changed() == list(node.broker.replicas.by_log.values())
    assert changed() == []
    return replica, changed


@pytest.mark.parametrize(("role", "path"), [(role, path) for role, own in OWN.items() for path in (*OF_BOTH, *own)])
def test_a_replica_is_named_once_when_an_attribute_changes(nodes, monkeypatch, role, path):
    replica, changed = watched(nodes, role)
    owner, _, name = path.rpartition(".")

    monkeypatch.setattr(
        attrgetter(owner)(replica) if owner else replica, name, (7, 8, 9, 10) if path == "replicas" else -7
    )

    assert changed() == [replica]
    assert changed() == []


@pytest.mark.parametrize("role", OWN)
def test_a_list_of_segments_that_changes_in_place_is_found(nodes, role):
    replica, changed = watched(nodes, role)
    last = replica.log.segments.pop()
    found = changed()
    replica.log.segments.append(last)

    assert found == [replica]


def test_the_progress_of_a_follower_changes_its_leader(nodes, monkeypatch):
    leader, changed = watched(nodes, Leader)

    monkeypatch.setattr(next(iter(leader.followers.by_node.values())), "end", -7)

    assert changed() == [leader]


def test_an_append_counts_though_the_log_shows_nothing_of_it(nodes):
    replica, changed = watched(nodes, Follower)

    assert changed(replica.log.name) == [replica]
