"""Machines of the simulated world that talk to one another over its network."""

from typing import Any

import pytest

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.events import Closed, Opened, Woke
from odradek.core.types import MS, Now
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.plans.plan import Life, NodePlan
from odradek.sim.world import World
from odradek.sim.world.host import Host
from odradek.sim.world.net import Net

PORT = 9092
NET = {"delay_us_min": 20, "delay_us_max": 20_000, "cuts": False}
DISK = {"sector": 512, "append_us_max": 50, "sync_us_max": 2000}


def pass_time(world: World, ms: int) -> None:
    until = world.now + ms * MS
    while world.next is not None and world.next <= until:
        world.pop()
    world.at(until, "test", lambda: None)
    world.pop()


class Seen:
    """Looks at each step of every node."""

    def __init__(self) -> None:
        self.events: list[tuple[str, Any]] = []
        self.sent: list[tuple[str, str]] = []
        """The receiver and the sender of each frame."""

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: Any, effects: Any) -> None:
        self.events.append((host.name, event))
        if host.sent is not None:
            assert host.sent.step < host.world.steps
            self.sent.append((host.name, host.sent.by))


class Asked:
    def __init__(self) -> None:
        self.ends: list[Any] = []

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        self.ends.append(body.brokers[0].node_id)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        self.ends.append(why)


class Two:
    """Two machines, n1 and n2, whose nodes know nothing of each other until one is made to ask."""

    def __init__(self, seed: str = "1", cuts: bool = False, limits: dict[str, int] | None = None) -> None:
        self.world = World(seed)
        self.net = Net(self.world, NET | {"cuts": cuts})
        self.seen = Seen()
        self.hosts = [
            Host(self.world, self.net, NodePlan(name=f"n{n}", lives=(life(n, limits or {}),)), DISK, self.seen)
            for n in (1, 2)
        ]
        for host in self.hosts:
            host.start()
        self.run(2000)
        assert all(host.ready for host in self.hosts)
        self.hosts[0].node.broker.links.greeter = None  # Each node has founded a cluster, and would refuse the other.

    def run(self, ms: int) -> None:
        pass_time(self.world, ms)

    def ask(self, timeout_ms: int = 1000, port: int = PORT) -> Asked:
        """n1 asks n2 for its metadata."""
        asked, out, host = Asked(), Out(), self.hosts[0]
        assert host.node is not None
        host.node.broker.links.send_request("test", "n2", port, MetadataRequest(), timeout_ms, asked, host.now, out)
        for effect in out.effects:
            host._perform(effect)
        host.post(Woke())
        return asked

    def told(self, kind: type) -> int:
        """How many events of connections that it dialled n1 was given."""
        return sum(name == "n1" and isinstance(event, kind) and event.conn < 0 for name, event in self.seen.events)


def life(node_id: int, limits: dict[str, int]) -> Life:
    return Life(
        config={
            "node.id": str(node_id),
            "listeners": f"PLAINTEXT://:{PORT},OTHER://:9192",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT",
        },
        limits=limits,
    )


def test_a_frame_tells_the_checkers_who_sent_it() -> None:
    two = Two()
    two.ask()
    two.run(1000)
    # The versions that are served, then what was asked for.
    assert two.seen.sent == [("n2", "n1"), ("n1", "n2")] * 2


@pytest.mark.parametrize("port", [PORT, 9192])
@pytest.mark.parametrize("cuts", [False, True])
def test_a_node_asks_another_over_the_network(port: int, cuts: bool) -> None:
    two = Two(cuts=cuts)
    asked = two.ask(port=port)
    two.run(1000)
    assert asked.ends == [2]


def test_nobody_listens_at_another_port() -> None:
    two = Two()
    asked = two.ask(port=9093)
    two.run(100)
    assert asked.ends == [RequestFailure.REFUSED]
    assert (two.told(Opened), two.told(Closed)) == (0, 1)


def test_a_partition_before_the_connection_is_there_lets_the_dial_fail() -> None:
    two = Two(limits={"dial_ms_max": 300})
    two.net.block(("n1", "n2"), 250)
    asked = two.ask()
    two.run(400)
    assert asked.ends == [RequestFailure.UNREACHABLE]
    again = two.ask()
    two.run(400)
    assert again.ends == [2]


def test_a_partition_behind_the_request_lets_the_answer_come_late() -> None:
    two = Two()
    two.ask()
    two.run(100)
    two.net.block(("n2", "*"), 2000)
    asked = two.ask(timeout_ms=500)
    two.run(1000)
    assert asked.ends == [RequestFailure.TIMED_OUT]
    assert (two.told(Opened), two.told(Closed)) == (1, 1)


def test_a_node_that_dies_takes_its_connections_with_it_and_is_reached_again() -> None:
    two = Two()
    two.ask()
    two.run(100)
    two.hosts[1].kill()
    asked = two.ask()
    two.run(1000)
    assert asked.ends in ([RequestFailure.DISCONNECTED], [RequestFailure.UNREACHABLE])

    two.hosts[1].start()
    two.run(2000)
    asked = two.ask()
    two.run(1000)
    assert asked.ends == [2]


def test_a_request_is_taken_though_who_sent_it_is_gone() -> None:
    two = Two()
    two.ask()
    two.run(100)
    two.net.block(("n1", "n2"), 500)
    asked = two.ask(timeout_ms=200)
    two.run(300)
    assert asked.ends == [RequestFailure.TIMED_OUT]
    heard = len(two.seen.sent)
    two.run(2000)
    assert two.seen.sent[heard:] == [("n2", "n1")]


def test_a_node_that_dies_while_it_dials_leaves_no_connection_behind() -> None:
    two = Two()
    two.ask()
    two.hosts[0].kill()
    two.run(1000)
    assert not two.net.conns
    two.hosts[0].start()
    two.run(2000)
    assert two.told(Opened) == 0


def test_a_connection_given_up_while_it_was_made_ends_once() -> None:
    two = Two()
    two.ask()
    host = two.hosts[0]
    host._close(-1)
    two.run(1000)
    assert (two.told(Opened), two.told(Closed)) == (0, 1)
    assert not two.net.conns


def test_three_machines_become_one_cluster_and_do_so_again_without_one_of_them() -> None:
    world = World("1")
    net = Net(world, NET)
    voters = ",".join(f"{n}@n{n}:9190" for n in (1, 2, 3))
    hosts = []
    for n in (1, 2, 3):
        config = {
            "node.id": str(n),
            "listeners": f"PLAINTEXT://n{n}:9092,CONTROLLER://n{n}:9190",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": voters,
        }
        plan = NodePlan(name=f"n{n}", lives=(Life(config=config, limits={}),))
        hosts.append(Host(world, net, plan, DISK, Seen()))
        hosts[-1].start()
    pass_time(world, 20_000)
    assert [host.ready for host in hosts] == [True] * 3

    first = next(host for host in hosts if host.node is not None and host.node.broker.metadata.controller)
    first.kill()
    pass_time(world, 30_000)
    left = [host.node for host in hosts if host.node is not None]
    assert len([node for node in left if node.broker.metadata.controller]) == 1
