"""The partition a message is about."""

import pytest

from odradek.core.raft import messages as m
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoint, ReplicaKey
from odradek.core.types import NodeId
from tests.core.raft.raft_world import through_the_wire_request

ME, YOU = ReplicaKey(NodeId(1), b"m" * 16), ReplicaKey(NodeId(2), b"y" * 16)
STANDING = m.KnownLeader(ME.id, 4, (Endpoint("C", "h", 1),))
REQUESTS = (
    m.vote_request("c", ME, YOU, 4, (3, 10), True),
    m.begin_request("c", ME.id, YOU, STANDING),
    m.end_request("c", ME.id, 4, (YOU,), STANDING.endpoints),
    m.fetch_request("c", ME, 4, (10, 3), 9, 100, 1000),
    m.snapshot_request("c", ME, 4, SnapshotId(10, 3), 5, 100),
)


@pytest.mark.parametrize("request_", REQUESTS, ids=lambda body: type(body).__name__)
def test_a_request_is_the_same_behind_the_wire_and_names_the_metadata(request_):
    decoded = through_the_wire_request(request_)
    if isinstance(request_, m.q.EndQuorumEpochRequest):
        m.only_partition(request_).preferred_successors = ()  # version 1 names candidates instead
    assert m.only_partition(decoded) == m.only_partition(request_) is not None


def test_an_empty_log_is_of_epoch_0():
    assert m.only_partition(m.vote_request("c", ME, YOU, 1, (-1, 0), False)).last_offset_epoch == 0
