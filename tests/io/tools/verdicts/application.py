"""A producer, a topic and a consumer group on simulated nodes, with a ledger of what really happens to them.

Time passes in ticks. In each, the consumer acts, then the producer writes, and then the monitor reads the cluster.
"""

from bisect import bisect_left
from math import inf
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.structs import encode_versioned
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.client.errors import check
from odradek.sim.clients.scripted import requests
from odradek.sim.clients.txn_messages import ProducerIdentity, add_partitions
from tests.support.exchanges import batch, fetching, produced, production
from tests.support.tool_lab import ToolLab

TICK_S = 30
SESSION_MS = 86_400_000
"""A member that has died keeps its partitions, as a static one with a long session does."""
RATE = 4
"""The records that a producer writes in a tick, on average."""
ABORTED_RECORDS = 2
CRASH_TICKS = 6
QUIET_TICKS = 10

WORKS, HANGS, PAUSES, RETRIES, DIES, CRASHES, RESTS = "works", "hangs", "pauses", "retries", "dies", "crashes", "rests"
OWN, MISSPELT, CREATED, MOVED = "own", "misspelt", "created", "moved"


class Traffic(NamedTuple):
    """What the producer does."""

    every: int = 1
    """The ticks between two writes; 0 if it is silent."""
    ending: str = ""
    """With transactions: "commit", "abort" for a further one that is aborted, or "open" for one that never ends."""

    @property
    def offsets_per_tick(self) -> float:
        """How fast the log grows, with its markers and aborted records."""
        unreadable = {"commit": 1, "abort": 2 + ABORTED_RECORDS}.get(self.ending, 0)
        return self.every and RATE + unreadable / self.every


class Habits(NamedTuple):
    """What the consumer does."""

    state: str = WORKS
    speed: float = inf
    """The records that it can process in a tick."""
    commits_every: int = 1
    commits: str = "position"
    """Or "nothing", or "too much", which is the offset of a much larger partition."""
    subscription: str = OWN
    is_member: bool = True
    reset: str = "earliest"


class Application:
    """The group, its topic and its client id all have the same name. The topic's partition 1 stays empty."""

    def __init__(self, lab: ToolLab, name: str, *, stores_offsets: bool) -> None:
        self.lab = lab
        self.name = name
        self.partition = TopicPartition(name, 0)
        self.stores_offsets = stores_offsets
        """False if it keeps its position elsewhere, and so never commits."""
        self.traffic, self.habits = Traffic(), Habits()
        self.tick = 0

        self.start = self.end = self.position = 0
        self.offsets: list[int] = []
        """The offsets of the records that a consumer with read_committed gets, or will get."""
        self._written_at = 0
        self._after_quiet: list[int] = []
        self.passed_quiet_at = 0
        """When the consumer last passed a quiet time of the producer, which makes its oldest unread record younger."""
        self.open_from: int | None = None
        self.committed = 0
        self.fetches: list[tuple[int, int]] = []
        """The tick and the offset of each fetch of the partition."""
        self.heard_at = self.processed_at = 0
        """The ticks of its last heartbeat, and of the last record that it has processed."""
        self.lost_at = self.skipped_at = -inf
        """The last ticks at which the committed offset was deleted, and at which a reset skipped records."""
        self.skipped = range(0)

        self._client = lab.client(client_id=name)
        self._joined = None
        self._producer, self._sequence = None, 0
        lab.admin.create_topics([name, f"{name}-{CREATED}", f"{name}-{MOVED}"], partitions=2, configs={}).checked()
        lab.sleep(0.1)
        lab.produce(f"{name}-{MOVED}", 0, b"old")
        self._join()

    @property
    def unread(self) -> int:
        """The number of records that wait for the group."""
        position = self.committed if self.stores_offsets else self.position
        return len(self.offsets) - bisect_left(self.offsets, max(position, self.start))

    def _send(self, request, version=None):
        response = self._client.node(1).ask(request, highest=version)
        if getattr(response, "error_code", 0) != ErrorCode.MEMBER_ID_REQUIRED:
            check(getattr(response, "error_code", 0), type(request).__name__)
        return response

    # -- the producer

    def produce(self) -> None:
        if self.traffic.every and self.tick % self.traffic.every == 0:
            self.write(RATE * self.traffic.every)

    def write(self, count: int) -> None:
        if self.tick - self._written_at > QUIET_TICKS:
            self._after_quiet.append(len(self.offsets))
        self._written_at = self.tick
        self.offsets += range(self.end, self.end + count)
        if not self.traffic.ending:
            data = batch(*[b"x"] * count, ts=self.lab.now_ms)
            assert produced(self._send(production(self.name, data), 11)).base_offset == self.end
            self.end += count
            return
        self._write_in_transaction(count)
        if self.traffic.ending != "open":
            self._end_transaction(is_commit=True)
        if self.traffic.ending == "abort":
            self._write_in_transaction(ABORTED_RECORDS)
            self._end_transaction(is_commit=False)

    def _write_in_transaction(self, count: int) -> None:
        if self._producer is None:
            self._client.retry(lambda: self._client.coordinator(self.name, transactional=True))
            known = self._client.retry(
                lambda: self._send(requests.init_request(ProducerIdentity(self.name), SESSION_MS))
            )
            self._producer = ProducerIdentity(self.name, known.producer_id, known.producer_epoch)
        if self.open_from is None:
            self._send(add_partitions(self._producer, [self.partition]), 3)
            self.open_from = self.end
        records = [Record(number, self.lab.now_ms, None, b"x") for number in range(count)]
        request = requests.batch_request(self._producer, self._sequence, self.partition, records)
        assert produced(self._send(request, 11)).base_offset == self.end
        self._sequence += count
        self.end += count

    def _end_transaction(self, *, is_commit: bool) -> None:
        self._send(requests.end_request(self._producer, commit=is_commit), 3)
        self.lab.sleep(0.05)  # The marker follows the response.
        self.open_from = None
        self.end += 1

    # -- the consumer

    def _join(self) -> None:
        subscription = self.habits.subscription
        topic = self.name if subscription == OWN else f"{self.name}-{subscription}"
        if self.stores_offsets:
            self.position = self.committed
        if not self.habits.is_member or self.habits.state == RESTS:
            return
        self._client.retry(lambda: self._client.coordinator(self.name))
        protocols = {"range": encode_versioned(ConsumerProtocolSubscription(topics=(topic,)), 1)}
        request = requests.group_join(self.name, protocols, session_timeout_ms=SESSION_MS, rebalance_timeout_ms=1000)
        request.member_id = self._client.retry(lambda: self._send(request)).member_id
        self._joined = self._send(request)
        assigned = () if subscription == MISSPELT else (ConsumerProtocolTopicPartition(topic=topic, partitions=(0, 1)),)
        assignment = encode_versioned(ConsumerProtocolAssignment(assigned_partitions=assigned), 1)
        self._send(requests.classic_sync(self.name, self._joined, assignment))
        self.heard_at = self.tick
        if subscription == MOVED:
            self._commit(TopicPartition(topic, 0), 1)

    def _leave(self) -> None:
        if self._joined is not None:
            self._send(requests.classic_leave(self.name, self._joined.member_id))
        self._joined = None
        self._client.close()

    def _commit(self, partition: TopicPartition, offset: int) -> None:
        member = {"generation": self._joined.generation_id, "member": self._joined.member_id} if self._joined else {}
        commit(self._client, self.name, {partition: offset}, **member)

    def _fetch(self, offset: int) -> bool:
        """Return whether the offset is in range. Like aiokafka, the next request then leaves the partition out."""
        self.fetches.append((self.tick, offset))
        response = self._send(fetching(self.name, (0, offset), (1, 0), isolation=1, part_bytes=1), 11)
        self._send(fetching(self.name, (1, 0), isolation=1), 11)
        return response.responses[0].partitions[0].error_code != ErrorCode.OFFSET_OUT_OF_RANGE

    def consume(self) -> None:
        self.tick += 1
        state = self.habits.state
        if state == CRASHES and self.tick % CRASH_TICKS < 2:
            self._leave()
            if self.tick % CRASH_TICKS == 0:
                self._join()
        if self._joined is not None and state != DIES:
            self._send(requests.classic_heartbeat(self.name, self._joined))
            self.heard_at = self.tick
        if self.committed < self.start and self.stores_offsets:
            self.lost_at = self.tick
        if self.habits.subscription == OWN and state in (WORKS, HANGS, RETRIES):
            self._read()

    def _read(self) -> None:
        habits, stable = self.habits, self.end if self.open_from is None else self.open_from
        if habits.state == HANGS:
            self._fetch(stable)  # Its library fetches ahead.
            return
        if not self.start <= self.position <= self.end:
            assert not self._fetch(self.position)
            was_deleted = self.position < self.start
            self.position = self.start if habits.reset == "earliest" else stable
            if was_deleted:
                self.lost_at = self.tick
            if was_deleted and self.position > self.start:
                self.skipped, self.skipped_at = range(self.start, self.position), self.tick
            self._fetch(self.position)
        first, last = bisect_left(self.offsets, self.position), bisect_left(self.offsets, stable)
        after = int(min(last, first + (habits.speed if habits.state == WORKS else 0)))
        if any(first < index <= after for index in self._after_quiet):
            self.passed_quiet_at = self.tick
        if after > first:
            self.processed_at = self.tick
            self.position = self.offsets[after - 1] + 1  # As most applications do, it stops before a marker.
        self._fetch(self.position if after < last else stable)
        if habits.state == WORKS and habits.commits != "nothing" and self.tick % habits.commits_every == 0:
            self.committed = self.position + (10**6 if habits.commits == "too much" else 0)
            self._commit(self.partition, self.committed)

    # -- changes

    def change(self, traffic: Traffic, habits: Habits) -> None:
        """A consumer is restarted, unless only its work changes."""
        if self.open_from is not None and traffic.ending != "open":
            self._end_transaction(is_commit=True)
        old, self.traffic, self.habits = self.habits, traffic, habits
        is_replaced = {old.state, habits.state} & {CRASHES, RESTS} or old.state == DIES
        if is_replaced or (old.subscription, old.is_member) != (habits.subscription, habits.is_member):
            self._leave()
            self._join()

    def delete_unread(self) -> None:
        """Delete the older half of the records that wait."""
        waiting = self.offsets[len(self.offsets) - self.unread :]
        if len(waiting) >= 2 * RATE and self.open_from is None:
            self.start = waiting[len(waiting) // 2]
            self.lab.admin.delete_records({self.partition: self.start}).checked()

    def rewind(self) -> None:
        """Stop the consumer, reset its group to the start of the log, and start it again."""
        self._leave()
        self.committed, self.skipped_at = self.start, -inf
        self.lab.ok(f"group reset-offsets {self.name} --topic {self.name}:0 --to earliest --execute")
        self._join()
