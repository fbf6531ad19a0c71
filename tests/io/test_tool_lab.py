"""The lab in which commands run against simulated nodes has the users, the faults and the line that it promises."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.tools.lag.monitor import Monitor
from tests.support.tool_lab import ToolLab


@pytest.fixture
def lab(monkeypatch):
    lab = ToolLab(monkeypatch, users=["alice"], settings={"broker.session.timeout.ms": "900000"})
    lab.ok("topic create orders -p 3")
    lab.ok("produce orders", stdin=b'{"total": 1}\n' * 9)
    return lab


def test_a_user_sees_what_its_acls_allow(lab):
    assert lab.run("consume orders -e", "alice").code == 1
    lab.allow("alice", "READ TOPIC orders")
    assert len(lab.ok("consume orders -e", "alice").lines) == 9
    assert lab.ok("sql 'select sum(total) from orders'", "alice").lines[-1].strip() == "9"
    assert lab.ok("kafka-topics --list", "alice").lines == ["orders"]


def test_a_slow_line_delays_each_round_trip(lab):
    client = lab.client()
    client.metadata()
    lab.line.round_trip_ms = 300
    began_ms = lab.now_ms
    client.metadata()
    assert lab.now_ms - began_ms == 300


@pytest.mark.parametrize("fault", ["pause", "unreachable"])
def test_the_health_check_waits_for_a_silent_node_beside_the_others(lab, fault):
    victim = lab.cluster.controller % 3 + 1
    (lab.cluster.pause if fault == "pause" else lab.line.unreachable.add)(victim)

    outcome = lab.run("cluster health --timeout 10")

    assert (outcome.code != 0, outcome.seconds <= 10) == (True, True)
    assert "2 of 3 nodes" in outcome.out


def test_a_program_runs_while_the_test_waits(lab):
    def commit_each_second():
        client = lab.client()
        for offset in range(4):
            client.commit("billing", {TopicPartition("orders", 0): offset})
            lab.sleep(1)

    lab.produce("orders", 0, b"a", b"b", b"c")
    program = lab.start(commit_each_second)
    lab.wait_until(lambda: program.has_ended)

    assert Monitor().poll(lab.admin).groups["billing"].partitions.keys() == {("orders", 0)}


def test_a_second_cluster_is_reached_at_its_own_address(lab):
    other = lab.add_cluster()
    lab.ok(f"topic create copies -b {other}")

    assert (lab.ok(f"topic list -b {other}").lines, lab.ok("topic list").lines) == (["copies"], ["orders"])
