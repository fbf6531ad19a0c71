"""A node whose driver reports a hung read gives way, and one whose reads are late now and then does not."""

import pytest

from odradek.core import effects as ef
from odradek.core.events import DiskMeasured
from odradek.core.limits import Limits
from odradek.core.watchdog.watchdog import GIVES_WAY, RECOVERED
from tests.support.bad_machines import PROMISED_MS, BadMachines
from tests.support.exchanges import batch, booted, production


def report(cluster, node, waits_s):
    """Report a read of each of these ages, one in each second."""
    for wait_s in waits_s:
        cluster.labs[node].feed(DiskMeasured(1000 * wait_s, "read", "segment"))
        cluster.run(1000)


def test_a_leader_stays_aside_while_its_read_hangs_but_keeps_its_only_replicas():
    cluster = BadMachines(leader_imbalance_check_interval_seconds="5")
    cluster.create("led", [1, 2, 3])
    cluster.create("single", [1])

    report(cluster, 1, range(1, 15))
    moved = cluster.partition("led")
    report(cluster, 1, range(15, 70))

    assert sorted(moved.isr) == [2, 3]
    assert cluster.partition("led") == moved
    assert cluster.faults(*cluster.labs) == {(1, "slow-disk")}
    assert not cluster.labs[1].noted(RECOVERED)
    assert cluster.write("single")
    assert cluster.partition("single").leader_epoch == 0

    cluster.labs[1].feed(DiskMeasured())
    assert cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == 1)


@pytest.mark.parametrize("lag_ms", [3000, 30_000])
def test_a_leader_gives_way_to_followers_that_wait_for_its_hung_read(lag_ms):
    cluster = BadMachines(limits=Limits(fetch_trust_ms=1), replica_lag_time_max_ms=str(lag_ms))
    cluster.create("led", [1, 2, 3])
    cluster.slow_disk(1, None, (ef.Read,))
    followers = {node: cluster.labs.pop(node) for node in (2, 3)}  # They stand still until the records are cold.
    for _ in range(3):
        cluster.request(1, production("led", batch(b"record"), acks=1), 9)
        cluster.run(100)
    cluster.labs.update(followers)

    report(cluster, 1, range(1, 35))

    assert cluster.labs[1].held
    assert sorted(cluster.partition("led").isr) == [2, 3]
    assert cluster.write("led")


def test_a_leader_stays_if_a_read_takes_seconds_now_and_then():
    cluster = BadMachines()
    cluster.create("led", [1, 2, 3])

    report(cluster, 1, [1, 2, 3, 4, 5, *[0] * 17] * 2)

    assert cluster.partition("led").partition_epoch == 0
    assert not cluster.labs[1].noted(GIVES_WAY)


@pytest.mark.parametrize(
    ("waits_ms", "is_reported"), [((9000, 10_000), True), ((1000, 2000), False), ((60_000, 0), False)]
)
def test_a_single_node_reports_a_hung_read_but_no_pause(waits_ms, is_reported):
    lab, _ = booted()

    lab.feed(*(DiskMeasured(wait_ms, "read", "segment") for wait_ms in waits_ms))

    details = [observed.detail for observed in lab.node.broker.observations.current.values()]
    assert details == ["has a disk that hangs: a read of segment waited 10 s"] * is_reported
