"""A leader acknowledges `acks=1` alone only while it has recent evidence that it leads."""

import pytest

from odradek.core.errors import ErrorCode
from tests.support.bad_machines import BadMachines
from tests.support.exchanges import batch, produced, production

SESSION_MS = 9000
TIMEOUT_MS = 500


def outcome(cluster, producer, topic="led"):
    producer.send(production(topic, batch(b"x"), acks=1, timeout_ms=TIMEOUT_MS), 12)
    assert cluster.run(TIMEOUT_MS, producer.responses_waiting)
    return produced(producer.take()).error_code


def cut_off_leader(is_controller=False, **settings):
    """Return a cluster, the leader that has just lost its links, and a producer that has the fast path there."""
    cluster = BadMachines(**settings)
    leader, *others = sorted(cluster.labs, key=lambda node: (node == cluster.controller) != is_controller)
    cluster.create("led", [leader, *others])
    cluster.create("single", [leader])
    cluster.run(1000)
    producer = cluster.client(leader)
    assert outcome(cluster, producer) == 0
    cluster.cut |= {pair for other in others for pair in ((leader, other), (other, leader))}
    return cluster, leader, producer


@pytest.mark.parametrize("is_controller", [False, True])
def test_a_leader_that_is_cut_off_acknowledges_alone_for_one_session(is_controller):
    cluster, leader, producer = cut_off_leader(is_controller)

    cluster.run(SESSION_MS - 1000)
    assert outcome(cluster, producer) == 0
    cluster.run(1001)

    assert outcome(cluster, producer) == ErrorCode.REQUEST_TIMED_OUT
    assert outcome(cluster, cluster.client(leader)) == ErrorCode.REQUEST_TIMED_OUT
    assert outcome(cluster, cluster.client(leader), "single") == 0


def test_under_emulation_it_goes_on_as_in_kafka():
    cluster, _, producer = cut_off_leader(emulate_kafka="true")

    cluster.run(SESSION_MS + 1)

    assert outcome(cluster, producer) == 0


@pytest.mark.parametrize(("dead", "code"), [([1], 0), ([3], 0), ([1, 3], ErrorCode.NOT_ENOUGH_REPLICAS)])
def test_a_follower_or_the_controller_is_enough_evidence(dead, code):
    cluster = BadMachines(roles={1: "controller", 2: "broker", 3: "broker"})
    cluster.create("led", [2, 3])
    producer = cluster.client(2)

    for node in reversed(dead):
        cluster.kill(node)
        cluster.run(2 * SESSION_MS)

    assert outcome(cluster, producer) == code
