"""The line between a machine and the bucket carries a limited number of bytes a second."""

from types import SimpleNamespace

import pytest

from odradek.core.effects import GetObject, PutObject
from odradek.core.events import ObjectDone
from odradek.core.types import MS
from odradek.sim.world import World
from odradek.sim.world.bucket import LATENCY_MS_MAX, SimulatedBucket
from odradek.sim.world.bucket_line import BucketLines
from odradek.sim.world.machines import Machines

BYTES_PER_S = 100_000
TIMEOUT_MS = 500
LATENCY = {"abs": 2 * LATENCY_MS_MAX}


class Site:
    """The nodes a1 and a2 share a machine, and b1 has its own. The bucket has an object of one second."""

    def __init__(self, link_bytes_per_s=0):
        self.world = World("line")
        self.machines = Machines(link_bytes_per_s)
        for node in ("a1", "a2", "b1"):
            self.machines.add_node(node, node[0])
        self.bucket = SimulatedBucket(self.world, BucketLines(self.world, self.machines, BYTES_PER_S))
        self.bucket.objects["object"] = bytes(BYTES_PER_S)
        self.done_ms = []

    def submit(self, node, effect):
        disk = SimpleNamespace(name=node, life=0, deliver=self._completed)
        self.bucket.submit(effect, disk, TIMEOUT_MS)
        return disk

    def get(self, node, size=BYTES_PER_S):
        return self.submit(node, GetObject("object", 0, size, None))

    def _completed(self, event):
        assert isinstance(event, ObjectDone)
        self.done_ms.append(self.world.now // MS)

    def completions_ms(self):
        while self.world.next is not None:
            self.world.pop()
        return self.done_ms


@pytest.mark.parametrize(("other", "ms"), [("a2", 2000), ("b1", 1000)])
def test_the_nodes_of_a_machine_share_its_line_and_a_transfer_that_advances_never_times_out(other, ms):
    site = Site()

    site.get("a1")
    site.get(other)

    assert site.completions_ms() == [pytest.approx(ms, **LATENCY)] * 2


def test_a_short_transfer_does_not_wait_for_the_end_of_a_long_one():
    site = Site()

    site.get("a1")
    site.get("a1", 100)

    assert site.completions_ms()[0] < 2 * LATENCY_MS_MAX + 50


def test_an_upload_crosses_the_line_twice():
    site = Site()

    site.submit("a1", PutObject("new", (bytes(BYTES_PER_S),), None))

    assert site.completions_ms() == [pytest.approx(2000, **LATENCY)]


def test_a_transfer_waits_for_the_other_traffic_of_the_link():
    site = Site(link_bytes_per_s=100 * BYTES_PER_S)
    site.machines.occupy("a", 300 * BYTES_PER_S, False, 0)

    site.get("a1")

    assert site.completions_ms() == [pytest.approx(4000, **LATENCY)]


def test_a_fault_of_the_link_does_not_slow_a_transfer():
    site = Site()
    site.machines.set_bandwidth("a", 1000)

    site.get("a1")

    assert site.completions_ms() == [pytest.approx(1000, **LATENCY)]


def test_the_transfer_of_a_dead_process_frees_the_line():
    site = Site()
    dead = site.get("a1")
    site.get("a2")

    site.world.at(200 * MS, "a1", lambda: setattr(dead, "life", 1))

    assert max(site.completions_ms()) < 1500
