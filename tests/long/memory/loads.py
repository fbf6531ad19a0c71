"""The table of loads under which requests wait or arrive slowly at a node with a target of 128 MiB.

Each load has an innocent producer and consumer beside it, whose topic has its only replica on that node.
`test_loads.py` judges the present code. As a program, this module reports the loads beside earlier releases (see
`README.md`).
"""

import argparse
import socket
import ssl
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.limits import MIB
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.membership import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.io.broker.network.net import CLOSED_FOR_MEMORY
from odradek.io.testing import Cluster
from tests.long.memory.clients import (
    INNOCENT_TOPIC,
    Crowd,
    Innocent,
    InnocentConsumer,
    InnocentProducer,
    fetching,
    framed,
    production,
    receive,
)
from tests.support import releases
from tests.support.pki import Authority
from tests.support.shared_link import connected, peak_memory
from tests.support.waiting import BOUND_S, wait_until

TARGET_BYTES = 128 * MIB
SETTINGS = {
    "memory.target.bytes": str(TARGET_BYTES),
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
}
REQUEST_TIMEOUT_S = 30
"""After this time the Java client gives a request up."""
WAITING_S = 8
"""For how long requests are made to wait. It is several times the patience of the innocent clients."""
SLOW_LINES_S = 40
"""It exceeds `REQUEST_TIMEOUT_S`, so that a request which is passed over again and again shows."""
PRODUCERS = 160
BATCH_BYTES = 1_000_000


class Stage:
    """The cluster of one load. All clients connect to its first node."""

    def __init__(self, stack: ExitStack, nodes: int, has_tls: bool, command: releases.Command) -> None:
        self._stack = stack
        self._tls = None
        settings, self.client_settings = dict(SETTINGS), {"log_level": "0"}
        if has_tls:
            authority = Authority(Path(stack.enter_context(tempfile.TemporaryDirectory())))
            self._tls = ssl.create_default_context(cafile=authority.file)
            settings |= authority.settings("node") | {"listeners": "SSL://127.0.0.1:0"}
            settings["listener.security.protocol.map"] = "SSL:SSL,CONTROLLER:SSL"
            settings["security.inter.broker.protocol"] = "SSL"
            self.client_settings |= {"security.protocol": "SSL", "ssl.ca.location": authority.file}
        cluster = stack.enter_context(Cluster(nodes, config=settings, command=command))
        self.node, *self.others = cluster.nodes
        self.client_settings["bootstrap.servers"] = cluster.bootstrap_servers
        self.admin = AdminClient(self.client_settings)
        wait_until(lambda: len(self.admin.list_topics(timeout=BOUND_S).brokers) == nodes, "all brokers")
        self.create(INNOCENT_TOPIC, [1])
        self.create("crowd", list(range(1, nodes + 1)))

    def create(self, topic: str, replicas: list[int], partitions: int = 1) -> None:
        new_topic = NewTopic(topic, partitions, replica_assignment=[replicas] * partitions)
        self.admin.create_topics([new_topic])[topic].result(BOUND_S)

        def is_led() -> bool:
            with connected(self.node, self._tls) as sock:
                sock.sendall(fetching(topic, partitions, 0, wait_ms=0))
                return not any(result.error_code for result in receive(sock, ApiKey.FETCH).responses[0].partitions)

        wait_until(is_led, f"the first node to lead {topic}")

    def connect(self) -> socket.socket:
        sock = self._stack.enter_context(connected(self.node, self._tls))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock


class Served(NamedTuple):
    """What the clients of a load have seen."""

    durations_s: list[float]
    """The time that each request has taken, or has waited by the end."""
    errors: Counter[int]
    """The number of responses with each error code, including 0."""
    closed: int = 0


def _served(crowd: Crowd) -> Served:
    return Served(crowd.ages_s(), crowd.produce_errors, crowd.closed)


def _on_slow_lines(stage: Stage, senders: int, value_bytes: int, bytes_per_s: int, seconds: int) -> Served:
    frames = [production("crowd", value_bytes)] * senders
    crowd = Crowd(stage.connect, frames, bytes_per_s, spread_s=value_bytes / bytes_per_s)
    crowd.run(seconds)
    return _served(crowd)


def slow_lines(stage: Stage) -> Served:
    """Each of 80 producers needs 7 s for a request."""
    return _on_slow_lines(stage, 80, 900_000, 125_000, SLOW_LINES_S)


def slow_lines_with_small_batches(stage: Stage) -> Served:
    """Each of 400 producers needs 5 s for a request that is hardly larger than the innocent one."""
    return _on_slow_lines(stage, 400, 60_000, 12_000, 2 * WAITING_S)


def lost_majority(stage: Stage) -> Served:
    """Producers with five requests in flight retry, each time that a request has timed out."""
    for node in stage.others:
        node.kill()
    crowd = Crowd(stage.connect, [production("crowd", BATCH_BYTES, WAITING_S * 1000)] * 40, in_flight_max=5)
    crowd.run(1.5 * WAITING_S)
    return _served(crowd)


def lost_coordinators(stage: Stage) -> Served:
    """The batches of transactional producers cannot be written until a lost node has confirmed their transactions."""
    Producer(stage.client_settings | {"transactional.id": "first"}).init_transactions(BOUND_S)
    for node in stage.others:
        node.kill()
    frames = [production("crowd", BATCH_BYTES, transactional_id=f"id-{number}") for number in range(PRODUCERS)]
    crowd = Crowd(stage.connect, frames)
    crowd.run(1.5 * WAITING_S)
    return _served(crowd)


def hung_follower(stage: Stage) -> Served:
    crowd = Crowd(stage.connect, [production("crowd", BATCH_BYTES)] * PRODUCERS)
    stage.others[0].pause()
    try:
        crowd.run(WAITING_S)
    finally:
        stage.others[0].resume()
    crowd.finish()
    return _served(crowd)


def many_producers(stage: Stage) -> Served:
    crowd = Crowd(stage.connect, [production("crowd", BATCH_BYTES)] * PRODUCERS, bytes_per_s=MIB)
    crowd.run(WAITING_S / 2)
    crowd.finish()
    return _served(crowd)


def waiting_fetches(stage: Stage) -> Served:
    """Consumers wait for long at the ends of many idle partitions."""
    partitions = 1_000
    stage.create("idle", [1], partitions)
    crowd = Crowd(stage.connect, [fetching("idle", partitions, 0, WAITING_S * 1000)] * 120, spread_s=WAITING_S)
    crowd.run(1.5 * WAITING_S)
    return _served(crowd)


def large_rebalance(stage: Stage) -> Served:
    """Members with large subscriptions wait for the leader, which joins again after a long poll."""
    leader, *followers = (stage.connect() for _ in range(150))
    protocols = tuple(
        JoinGroupRequestProtocol(name=name, metadata=bytes(size)) for name, size in (("a", 1_000), ("b", 100_000))
    )
    durations_s, errors = [], Counter[int]()

    def exchange(sock: socket.socket, key: ApiKey, request: Any) -> Any:
        began = time.monotonic()
        sock.sendall(framed(key, request))
        response = receive(sock, key)
        durations_s.append(time.monotonic() - began)
        return response

    def take_part(sock: socket.socket, member_id: str = "") -> tuple[str, int]:
        """Join and sync. Returns the member id, and the error code of the last response."""
        timeouts = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 40_000}
        join = JoinGroupRequest(group_id="g", member_id=member_id, protocol_type="x", protocols=protocols, **timeouts)
        joined = exchange(sock, ApiKey.JOIN_GROUP, join)
        if joined.error_code:
            return member_id, joined.error_code
        sync = SyncGroupRequest(group_id="g", generation_id=joined.generation_id, member_id=joined.member_id)
        sync.assignments = tuple(
            SyncGroupRequestAssignment(member_id=member.member_id, assignment=bytes(2_000)) for member in joined.members
        )
        return joined.member_id, exchange(sock, ApiKey.SYNC_GROUP, sync).error_code

    stage.admin.describe_consumer_groups(["g"])["g"].exception(BOUND_S)  # It has the topic of the offsets created.
    leader_id = wait_until(lambda: take_part(leader)[0], "the coordinator")
    with ThreadPoolExecutor(len(followers)) as threads:
        results = threads.map(take_part, followers)
        time.sleep(WAITING_S)
        errors.update(code for _, code in (take_part(leader, leader_id), *results))
    return Served(durations_s, errors)


class Load(NamedTuple):
    """One row of the table."""

    run: Callable[[Stage], Served]
    nodes: int
    successes_min: int
    """How many of its requests must succeed, and then none may fail; 0 if the load makes success impossible."""


LOADS = {
    "slow lines": Load(slow_lines, nodes=1, successes_min=80),
    "slow lines with small batches": Load(slow_lines_with_small_batches, nodes=1, successes_min=400),
    "a lost majority": Load(lost_majority, nodes=3, successes_min=0),
    "lost transaction coordinators": Load(lost_coordinators, nodes=3, successes_min=0),
    "a hung follower": Load(hung_follower, nodes=3, successes_min=PRODUCERS),
    "a large rebalance": Load(large_rebalance, nodes=1, successes_min=150),
    "waiting fetches": Load(waiting_fetches, nodes=1, successes_min=0),
    "160 producers": Load(many_producers, nodes=1, successes_min=PRODUCERS),
}


class Outcome(NamedTuple):
    """The result of one run of a load."""

    served: Served
    producer: Innocent
    consumer: Innocent
    peak_bytes: int
    has_closed_for_memory: bool

    @property
    def given_up(self) -> int:
        """The number of the load's requests that the Java client would have given up."""
        return sum(seconds > REQUEST_TIMEOUT_S for seconds in self.served.durations_s)

    def __str__(self) -> str:
        waits = [max(client.waits_s) for client in (self.producer, self.consumer)]
        return (
            f"innocent producer {waits[0]:.2f} s, consumer {waits[1]:.2f} s; peak {self.peak_bytes // MIB} MiB; "
            f"of {len(self.served.durations_s)} requests of the load, the longest took "
            f"{max(self.served.durations_s, default=0):.1f} s and {self.given_up} over {REQUEST_TIMEOUT_S} s; "
            f"codes {dict(self.served.errors)}; {self.served.closed} connections closed"
        )


def run_load(load: Load, has_tls: bool, timeout_s: float, command: releases.Command = releases.PRESENT) -> Outcome:
    """Run a load beside innocent clients whose sockets time out after `timeout_s`."""
    with ExitStack() as stack:
        stage = Stage(stack, load.nodes, has_tls, command)
        innocents = InnocentProducer(stage.connect(), timeout_s), InnocentConsumer(stage.connect(), timeout_s)
        with peak_memory(stage.node) as peaks, ExitStack() as running:
            for client in innocents:
                client.start()
                running.callback(client.join)
                running.callback(client.stopped.set)
            served = load.run(stage)
        outcome = Outcome(served, *innocents, peaks[stage.node], CLOSED_FOR_MEMORY in stage.node.log())
        for node in (stage.node, *stage.others):  # A clean stop without a majority would take long.
            if node.exit_code is None:
                node.kill()
        return outcome


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("releases", nargs="+", help="commits, archives, or 'present'")
    parser.add_argument("--load", action="append", choices=LOADS, help="default: all")
    parser.add_argument("--tls", action="store_true")
    arguments = parser.parse_args()
    for release in arguments.releases:
        with tempfile.TemporaryDirectory() as home:
            command = releases.PRESENT if release == "present" else releases.earlier(release, Path(home))
            for name in arguments.load or LOADS:
                print(f"{release}, {name}: {run_load(LOADS[name], arguments.tls, BOUND_S, command)}", flush=True)


if __name__ == "__main__":
    main()
