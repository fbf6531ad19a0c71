"""A leader whose responses arrive slowly gives way only if its machine is below the floor, and the others are fast."""

from collections import Counter

import pytest

from odradek.core.errors import ErrorCode, Refused
from odradek.core.events import TrafficMeasured
from odradek.core.limits import KIB, MIB
from odradek.core.requests.fetch.replica_view import ReplicaView
from tests.support.bad_machines import MTU_BYTES, BadMachines

CRAWLING_BYTES_PER_S = 30 * KIB
RECORD_BYTES = 900 * KIB


class SlowLinks(BadMachines):
    """A cluster in which the large frames of each node in `slow` share `CRAWLING_BYTES_PER_S`. Node 1 leads a
    partition, and has a record for which its followers need a minute."""

    def __init__(self, slow, **more):
        self.slow = ()
        self.carried = Counter()
        """By node and connection: how many bytes of its next frame have arrived."""
        super().__init__(leader_imbalance_check_interval_seconds="5", **more)
        self.create("led", [1, 2, 3])
        self.slow = slow
        assert not self.write("led", size=RECORD_BYTES)

    def is_sending(self, node, conn):
        lab = self.labs[node]
        frames = lab.sent[conn] if node in self.slow and conn not in lab.closed else ()
        return bool(frames) and len(frames[0]) > MTU_BYTES + self.carried[node, conn]

    def _deliver(self, node, lab, conn):
        if self.is_sending(node, conn):
            return False
        del self.carried[node, conn]
        return super()._deliver(node, lab, conn)

    def run_seconds(self, seconds, client_bytes_per_s=0):
        for _ in range(seconds):
            for node in self.slow:
                ends = [end for end in self.pairs if end[0] == node and self.is_sending(*end)]
                self.labs[node].feed(TrafficMeasured(client_bytes_per_s + CRAWLING_BYTES_PER_S * bool(ends), {}))
                for end in ends:
                    share = CRAWLING_BYTES_PER_S // len(ends)
                    self.carried[end] += share
                    peer, conn = self.pairs[end]
                    self.labs[peer].feed(TrafficMeasured(share, {conn: share} if conn < 0 else {}))
            self.run(1000)


def test_a_leader_below_the_floor_gives_way_until_it_is_fast_again():
    cluster = SlowLinks([1])
    cluster.run_seconds(35)
    state = cluster.partition("led")
    assert state.leader in (2, 3)
    cluster.run_seconds(90)
    assert cluster.partition("led").leader_epoch == state.leader_epoch

    cluster.slow = ()

    assert cluster.run(50_000, lambda: cluster.partition("led").leader == 1)


@pytest.mark.parametrize(
    ("slow", "client_bytes_per_s"),
    [([1], MIB), ([1, 2, 3], 0)],
    ids=["busy", "all are slow"],
)
def test_a_slow_leader_stays_and_its_followers_catch_up_if_no_other_would_do_better(slow, client_bytes_per_s):
    cluster = SlowLinks(slow)
    cluster.run_seconds(120, client_bytes_per_s)

    assert cluster.partition("led").leader_epoch == 0
    assert cluster.labs[1].node.broker.topics["led"].leaders[0].high_watermark == 1
    assert not cluster.faults(*cluster.labs)


def test_a_busy_leader_stays_although_it_has_refused_a_new_partition_just_before_a_burst(monkeypatch):
    cluster = SlowLinks([1])
    cluster.slow = ()
    cluster.run(1000)
    find = ReplicaView.find

    def refuse(view, broker, key, requested):
        leader = find(view, broker, key, requested)
        if leader.name == "new":
            raise Refused(ErrorCode.UNKNOWN_TOPIC_ID)
        return leader

    with monkeypatch.context() as patch:
        patch.setattr(ReplicaView, "find", refuse)
        cluster.create("new", [1, 2, 3])
        cluster.run(1000)
        cluster.slow = [1]
        assert not cluster.write("led", size=RECORD_BYTES)
    cluster.run_seconds(50, MIB)

    assert cluster.partition("led").leader_epoch == cluster.partition("new").leader_epoch == 0
    assert not cluster.faults(*cluster.labs)
