"""What the active controller does without a request."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.controller.state.image import PartitionImage
from odradek.core.metadata.metadata_log import METADATA_LOG, MetadataLog
from tests.support.exchanges import creation
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster

SESSION_MS = 9_000
HEARTBEAT_MS = 2_000


class Court:
    """Three nodes; `chair` is the active controller, `others` are not."""

    def __init__(self, **config: str) -> None:
        self.cluster = LabCluster(3, **config)
        assert self.cluster.run(10_000, lambda: self.cluster.ready)
        self.cluster.run(HEARTBEAT_MS)
        self.chair = self.cluster.controller
        self.others = [node for node in self.cluster.labs if node != self.chair]

    @property
    def lab(self) -> Lab:
        return self.cluster.labs[self.chair]

    @property
    def metadata(self) -> MetadataLog:
        return self.lab.node.broker.metadata

    def fenced(self) -> list[int]:
        return [node for node, broker in self.metadata.image.brokers.items() if broker.fenced]

    def partition(self) -> PartitionImage:
        return self.metadata.image.topics["t"].partitions[0]

    def create(self, ms: int = 1_000) -> Client:
        """Ask the controller for a topic that is on every node."""
        request = creation("t")
        request.topics[0].replication_factor = 3
        request.timeout_ms = ms
        client = self.cluster.client(self.chair)
        client.send(request)
        return client

    def deafen(self, node: int) -> None:
        """Messages to this node do not arrive."""
        self.cluster.cut.add((node, self.chair))

    def freeze(self, node: int) -> Lab:
        """The process does nothing, but its connections stay open."""
        return self.cluster.labs.pop(node)


@pytest.fixture
def court() -> Court:
    return Court()


# Live brokers --------------------------------------------------------------------------------------------------------


def test_a_broker_that_is_silent_for_a_session_is_fenced(court: Court) -> None:
    court.freeze(court.others[0])
    assert not court.cluster.run(SESSION_MS - HEARTBEAT_MS, court.fenced)
    assert court.cluster.run(HEARTBEAT_MS, court.fenced)
    assert court.fenced() == court.others[:1]


def test_a_broker_that_was_fenced_by_mistake_returns_with_its_next_heartbeat(court: Court) -> None:
    node = court.others[0]
    lab = court.freeze(node)
    assert court.cluster.run(2 * SESSION_MS, court.fenced)
    court.cluster.labs[node] = lab
    assert court.cluster.run(1_000, lambda: not court.fenced())
    assert not lab.noted("this broker is no longer registered, and registers again")


def no_room(effect: ef.Effect) -> str | None:
    return "ENOSPC" if isinstance(effect, ef.Append) and effect.file.startswith(METADATA_LOG) else None


def test_a_broker_that_could_not_be_fenced_on_a_full_disk_is_fenced_later(court: Court) -> None:
    court.lab.fail = no_room
    court.cluster.kill(court.others[0])
    court.cluster.run(1_000)
    assert court.lab.noted("broker fenced, it sent no heartbeat in time")
    assert court.fenced() == []
    court.lab.fail = lambda effect: None
    assert court.cluster.run(3 * SESSION_MS, court.fenced)


def test_a_controller_that_cannot_write_now_fences_later(court: Court) -> None:
    committer = court.lab.node.store.committer
    committer.refusal = "not now"
    court.cluster.kill(court.others[0])
    court.cluster.run(1_000)
    assert court.lab.noted("the controller cannot write")
    committer.refusal = ""
    assert court.cluster.run(2 * SESSION_MS, court.fenced)


# What brokers know ---------------------------------------------------------------------------------------------------


def test_a_topic_is_there_when_every_live_broker_knows_it(court: Court) -> None:
    client = court.create()
    assert court.cluster.run(1_000, client.responses_waiting)
    assert all("t" in lab.node.broker.topics for lab in court.cluster.labs.values())
    assert not court.lab.noted("not every broker knows the metadata yet")


def test_a_request_waits_for_a_deaf_broker_no_longer_than_its_timeout(court: Court) -> None:
    court.deafen(court.others[0])
    client = court.create(ms=1_500)
    assert not court.cluster.run(1_499, client.responses_waiting)
    assert court.cluster.run(2, client.responses_waiting)
    assert client.take().topics[0].error_code == 0
    assert court.lab.noted("not every broker knows the metadata yet")


def test_what_is_committed_is_told_so_when_the_controller_goes_before_all_know_it(court: Court) -> None:
    court.deafen(court.others[0])
    client = court.create(ms=1_500)
    court.cluster.run(500)
    assert client.responses_waiting() == 0
    raft = court.metadata.raft
    assert raft is not None
    court.lab.act(lambda now, out: raft.resign(raft.epoch, now, out))
    assert client.take().topics[0].error_code == 0


# Leaders -------------------------------------------------------------------------------------------------------------


def led_by(court: Court, *nodes: int) -> Callable[[], Any]:
    return lambda: court.partition().leader in nodes


def test_the_preferred_leader_leads_again_when_it_has_caught_up() -> None:
    court = Court(leader_imbalance_check_interval_seconds="30")
    assert court.cluster.run(1_000, court.create().responses_waiting)
    first = court.partition().replicas[0]
    if first == court.chair:
        raft = court.metadata.raft
        assert raft is not None
        court.lab.act(lambda now, out: raft.resign(raft.epoch, now, out))
        assert court.cluster.run(5_000, lambda: court.cluster.controller not in (0, first))
        court.chair = court.cluster.controller
    court.cluster.kill(first)
    assert court.cluster.run(SESSION_MS, led_by(court, *court.cluster.labs))
    court.cluster.up(first)
    assert court.cluster.run(SESSION_MS, lambda: len(court.partition().isr) == 3)
    assert not led_by(court, first)()
    assert court.cluster.run(31_000, led_by(court, first))
    assert court.lab.noted("leaders elected")
