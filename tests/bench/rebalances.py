"""What one more member costs a consumer group, on Odradek and on Apache Kafka, with their default settings of groups.

    python -m tests.bench.rebalances --members 3 500 --partitions 1000

In each round a librdkafka consumer joins a settled group, and leaves again.  Two more members are such consumers.  With
the protocol `consumer` the others only send heartbeats: hundreds of librdkafka's consumers would measure this process.
All groups of a protocol are measured at the same time, because they mostly wait.
"first record" is the time from its subscription to its first record.  "standstill" is the longest time that a partition
was without an owner, from the callback of its old owner to that of its new one.  Both are medians of the rounds.
"""

import argparse
import resource
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from random import Random
from statistics import median
from typing import Any

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.wire.consumer_groups import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
)
from odradek.io.client import Client
from odradek.io.client.errors import check
from odradek.io.testing import Broker
from tests.support.apache_kafka import ApacheKafka
from tests.support.waiting import wait_until

TOPIC = "rebalances"
WAIT_S_MAX = 300
HEARTBEAT_S = 5.0
REAL_MEMBERS = 2
PROTOCOLS = {
    "consumer": {"group.protocol": "consumer"},
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky"},
    "eager": {"partition.assignment.strategy": "range"},
}
SIDES: dict[str, Callable[[], Any]] = {
    "odradek": Broker,
    "kafka": partial(ApacheKafka, quick=False),
}


class LightMember:
    """A member of KIP-848 that reads nothing.  As librdkafka does, it acknowledges a new assignment at once."""

    def __init__(self, client: Client, group: str, name: str) -> None:
        self.client = client
        self.ids = {"group_id": group, "member_id": name}
        self.epoch = 0
        self.beat_at = 0.0
        self.owned: set[int] = set()

    def beat(self) -> None:
        places = ConsumerGroupHeartbeatRequestTopicPartitions(
            topic_id=self.client.id_of(TOPIC), partitions=tuple(self.owned)
        )
        joining = {} if self.epoch else {"subscribed_topic_names": (TOPIC,), "rebalance_timeout_ms": 300_000}
        request = ConsumerGroupHeartbeatRequest(
            **self.ids | joining, member_epoch=self.epoch, topic_partitions=(places,) if self.owned else ()
        )
        answer = self.client.coordinator(request.group_id).ask(request)
        check(answer.error_code, request.member_id, answer.error_message)
        self.epoch, self.beat_at = answer.member_epoch, time.monotonic() + answer.heartbeat_interval_ms / 1000
        if answer.assignment is not None:
            owned = {number for topic in answer.assignment.topic_partitions for number in topic.partitions}
            if owned != self.owned:
                self.owned, self.beat_at = owned, 0.0


class MeasuredGroup:
    """Members that are polled in turn, and what their callbacks have shown.  Offsets are not committed, so every new
    owner of a partition finds a record."""

    def __init__(self, settings: dict[str, Any], partitions: int) -> None:
        self.settings = settings | {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.partitions = partitions
        self.owned: dict[Consumer | LightMember, set[int]] = {}
        self.client = Client(settings["bootstrap.servers"])
        self.first_record_at: dict[Consumer, float] = {}
        self.revoked_at: dict[int, float] = {}
        self.standstills: dict[int, float] = {}

    def join(self) -> Consumer:
        member = Consumer(self.settings)
        self.owned[member] = set()
        member.subscribe([TOPIC], on_assign=_by_number(self._assigned), on_revoke=_by_number(self._revoked))
        return member

    def join_lightly(self) -> None:
        self.owned[LightMember(self.client, self.settings["group.id"], f"light-{len(self.owned)}")] = set()

    def leave(self, member: Consumer) -> None:
        member.close()
        del self.owned[member]

    def _assigned(self, member: Consumer | LightMember, numbers: set[int]) -> None:
        for number in numbers:
            self.owned[member].add(number)
            if number in self.revoked_at:
                still_s = time.monotonic() - self.revoked_at.pop(number)
                self.standstills[number] = self.standstills.get(number, 0) + still_s

    def _revoked(self, member: Consumer | LightMember, numbers: set[int]) -> None:
        self.owned[member] -= numbers
        self.revoked_at |= dict.fromkeys(numbers, time.monotonic())

    def settled(self) -> bool:
        shares = [len(partitions) for partitions in self.owned.values()]
        return sum(shares) == self.partitions and max(shares) - min(shares) <= 1

    def poll_until(self, done: Callable[[], bool]) -> None:
        def is_done_or_poll() -> bool:
            if done():
                return True
            for member in self.owned:
                self._poll(member)
            return False

        wait_until(is_done_or_poll, "the group to settle", 0.01, bound_s=WAIT_S_MAX)

    def _poll(self, member: Consumer | LightMember) -> None:
        if isinstance(member, LightMember):
            while member.beat_at <= time.monotonic():
                self.client.retry(member.beat)
                self._revoked(member, self.owned[member] - member.owned)
                self._assigned(member, member.owned - self.owned[member])
        elif any(not message.error() for message in member.consume(self.partitions, 0)):
            self.first_record_at.setdefault(member, time.monotonic())

    def round(self, pause_s: float) -> tuple[float, float, int]:
        """Seconds to the first record, the longest standstill, and the number of partitions that stood still.  The
        pause keeps the join out of step with the heartbeats."""
        self.poll_until(self.settled)
        begin_at = time.monotonic() + pause_s
        self.poll_until(lambda: time.monotonic() >= begin_at and self.settled())
        self.standstills.clear()
        began, member = time.monotonic(), self.join()
        self.poll_until(lambda: member in self.first_record_at and self.settled())
        found = self.first_record_at[member] - began, max(self.standstills.values()), len(self.standstills)
        self.leave(member)
        return found

    def close(self) -> None:
        self.client.close()
        for member in [member_key for member_key in self.owned if not isinstance(member_key, LightMember)]:
            self.leave(member)


def _by_number(callback: Callable[[Consumer, set[int]], None]) -> Callable[[Consumer, list[Any]], None]:
    return lambda member, places: callback(member, {partition.partition for partition in places})


def fill(servers: str, partitions: int) -> None:
    """Create the topic, with one record in each partition."""
    admin, producer = AdminClient({"bootstrap.servers": servers}), Producer({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(TOPIC, partitions, 1)])[TOPIC].result(WAIT_S_MAX)
    errors: list[object] = []
    for number in range(partitions):
        producer.produce(TOPIC, b"x", partition=number, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(WAIT_S_MAX) or any(errors):
        raise RuntimeError(f"the topic was not filled: {set(errors)}")


def measure(servers: str, protocol: str, members: int, partitions: int, rounds: int) -> list[float]:
    """The medians of `MeasuredGroup.round`.  Every side gets the same pauses."""
    settings = {"bootstrap.servers": servers, "group.id": f"{protocol}-{members}"} | PROTOCOLS[protocol]
    rng = Random(members)
    with closing(MeasuredGroup(settings, partitions)) as group:
        for number in range(members - 1):
            (group.join_lightly if protocol == "consumer" and number >= REAL_MEMBERS else group.join)()
        found = [group.round(1 + rng.uniform(0, HEARTBEAT_S)) for _ in range(rounds)]
    return [median(column) for column in zip(*found, strict=True)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--members", type=int, nargs="+", default=[3, 500], help="with the one that joins")
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--protocols", nargs="+", choices=PROTOCOLS, default=["consumer"])
    parser.add_argument("--sides", nargs="+", choices=SIDES, default=list(SIDES))
    chosen = parser.parse_args()
    if not 2 <= min(chosen.members) <= max(chosen.members) <= chosen.partitions or chosen.rounds < 1:
        parser.error("a group needs at least 2 members, a partition for each, and one round")
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

    print("| broker | protocol | members | first record | standstill | partitions that stood still |")
    print("|---|---|---|---|---|---|")
    with ExitStack() as stack:
        servers = {side: stack.enter_context(SIDES[side]()).bootstrap_servers for side in chosen.sides}
        for server in servers.values():
            fill(server, chosen.partitions)
        pool = stack.enter_context(ThreadPoolExecutor(len(servers) * len(chosen.members)))
        for protocol in chosen.protocols:
            runs = {
                (side, members): pool.submit(measure, address, protocol, members, chosen.partitions, chosen.rounds)
                for side, address in servers.items()
                for members in chosen.members
            }
            for (side, members), run in runs.items():
                first_s, still_s, count = run.result()
                print(f"| {side} | {protocol} | {members} | {first_s:.2f} s | {still_s:.2f} s | {count:.0f} |")
                sys.stdout.flush()
    return 0


if __name__ == "__main__":
    sys.exit(main())
