"""One request at a time."""

from odradek.core.raft.peers import FAILURES_BEFORE_BACKOFF, Peers
from odradek.core.types import NodeId


def test_a_peer_has_one_request_in_flight_and_a_late_response_is_ignored():
    peers = Peers()
    first = peers.record_request(NodeId(2), 100)
    assert not peers.idle(NodeId(2), 50) and peers.idle(NodeId(2), 100)
    second = peers.record_request(NodeId(2), 200)
    assert not peers.expects(first) and peers.expects(second)
    peers.settle(second, retry=300)
    assert not peers.idle(NodeId(2), 250) and peers.deadline(250) == 300


def test_a_peer_that_never_answers_is_asked_less_and_less_until_it_does():
    peers = Peers()
    now, pauses = 0, []
    for _ in range(FAILURES_BEFORE_BACKOFF + 7):
        peers.lost(peers.record_request(NodeId(2), now + 9), now, 10)
        pauses.append(peers.retry[NodeId(2)] - now)
        now = peers.retry[NodeId(2)]
    assert pauses == [10] * FAILURES_BEFORE_BACKOFF + [20, 40, 80, 160, 320, 320, 320]
    peers.reset()
    peers.settle(peers.record_request(NodeId(2), now + 9))
    peers.lost(peers.record_request(NodeId(2), now + 9), now, 10)
    assert peers.retry[NodeId(2)] - now == 10
