"""Notes to the operator: a cluster without a leader, and a node that belongs to another cluster."""

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.controller.state.identity import Identity
from odradek.core.effects import Note
from odradek.core.errors import ErrorCode
from odradek.core.events import Started
from odradek.core.metadata.leaderless import (
    FOREIGN,
    HAS_LEADER,
    NO_LEADER,
    NO_LONGER_FOREIGN,
    WARN_AFTER_MS,
    LeaderlessWarning,
)
from odradek.core.raft.voters import Endpoint
from odradek.core.types import Now
from odradek.core.wire.quorum import VoteResponse
from tests.support.lab import Lab
from tests.support.lab_cluster import BOTH, LabCluster, settings


def told(lab: Lab, *texts: str) -> list[tuple[str, Any]]:
    """What was noted of these, at the default level or above, each with the nodes it names."""
    return [
        (note.text, note.fields.get("unanswered", note.fields.get("controller")))
        for note in lab.notes
        if note.text in texts and note.fields["level"] in ("warning", "error")
    ]


def test_a_node_of_three_notes_once_that_no_other_answers_and_when_one_does() -> None:
    cluster = LabCluster(3)
    for node in (1, 2, 3):
        cluster.kill(node)
    lab = cluster.up(1)
    cluster.run(WARN_AFTER_MS - 1)
    assert told(lab, NO_LEADER, HAS_LEADER) == []
    cluster.run(10 * WARN_AFTER_MS)
    assert told(lab, NO_LEADER, HAS_LEADER) == [(NO_LEADER, "127.0.0.1:9192,127.0.0.1:9193")]
    cluster.up(2)
    assert cluster.run(WARN_AFTER_MS, lambda: lab.node.broker.ready)
    assert [text for text, _ in told(lab, NO_LEADER, HAS_LEADER)] == [NO_LEADER, HAS_LEADER]


def test_a_short_election_is_not_noted() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: all(lab.node.broker.ready for lab in cluster.labs.values()))
    leader = next(node for node, lab in cluster.labs.items() if lab.node.broker.metadata.controller is not None)
    cluster.kill(leader)
    cluster.run(10 * WARN_AFTER_MS)
    assert [told(lab, NO_LEADER, HAS_LEADER) for lab in cluster.labs.values()] == [[], []]


def test_the_last_running_node_of_three_notes_that_there_is_no_leader() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: all(lab.node.broker.ready for lab in cluster.labs.values()))
    left = next(node for node, lab in cluster.labs.items() if lab.node.broker.metadata.controller is None)
    for node in (1, 2, 3):
        if node != left:
            cluster.kill(node)
    cluster.run(10 * WARN_AFTER_MS)
    assert [text for text, _ in told(cluster.labs[left], NO_LEADER, HAS_LEADER)] == [NO_LEADER]


def test_a_node_that_stops_alone_does_not_note_a_new_leader() -> None:
    cluster = LabCluster(3)
    for node in (1, 2, 3):
        cluster.kill(node)
    lab = cluster.up(1)
    cluster.run(2 * WARN_AFTER_MS)
    cluster.stop(1)
    assert lab.halted == ""
    assert [text for text, _ in told(lab, NO_LEADER, HAS_LEADER)] == [NO_LEADER]


def test_a_node_of_another_cluster_notes_that_once_for_each_controller() -> None:
    cluster = LabCluster(3)
    cluster.kill(3)
    config = settings(3, dict.fromkeys((1, 2, 3), BOTH), dynamic=False)
    cluster.labs[3] = stranger = Lab(config=config, identity=Identity("another", b"directory of a stranger"))
    stranger._set(cluster.mono)
    stranger.feed(Started(""))
    cluster.run(10 * WARN_AFTER_MS)
    assert sorted(told(stranger, FOREIGN)) == [(FOREIGN, "127.0.0.1:9191"), (FOREIGN, "127.0.0.1:9192")]
    assert len(told(cluster.labs[1], FOREIGN)) <= 1


def test_it_is_noted_when_a_controller_accepts_the_cluster_id_later() -> None:
    lab = Lab().boot()
    leaderless, other = LeaderlessWarning(lab.node.broker, lambda: True), Endpoint("", "n2", 9093)
    out = Out()
    for code in (ErrorCode.INCONSISTENT_CLUSTER_ID, ErrorCode.INCONSISTENT_CLUSTER_ID, 0, 0):
        leaderless.on_response(other, VoteResponse(error_code=code), Now(0, 0), out)
    assert [effect.text for effect in out.effects if isinstance(effect, Note)] == [FOREIGN, NO_LONGER_FOREIGN]
