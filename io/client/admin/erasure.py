"""These functions erase single records from every broker, and find out whether they are gone. Kafka cannot do that.

    counters = client.erasure_counters(["orders"]).checked()   # Before the records are read.
    erasure = Erasure(counters[partition], ranges=[ErasedRange(first=7, end=9, leader_epoch=2)])
    numbers = client.erase_records({partition: erasure}).checked()
    status = client.wait_for_erasures(numbers, timeout_s=60)[partition]
    if not status.is_confirmed(numbers[partition]):
        print(*status.obstacles, sep="\\n")

`core/features/erasure/README.md` says what a confirmation covers.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Final, NamedTuple

from odradek.core.controller.state.erasure_records import ErasedRange, joined, spans_of
from odradek.core.wire.erasure import DescribedErasures, DescribeErasuresRequest, EraseRecordsRequest, ObstacleKind
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, check
from odradek.io.client.link import Link
from odradek.io.client.results import Results
from odradek.io.client.tasks import sleep, together

__all__ = ["ErasedRange", "Erasure", "ErasureCounter", "ErasureStatus", "Obstacle", "ObstacleKind"]

POLL_S: Final = 0.2
PENDING_MARK: Final = "pending"


class ErasureCounter(NamedTuple):
    """How many erasures a partition has had, and to which history its offsets belong."""

    topic_id: bytes
    era: bytes
    """Changes when the cluster is recovered or a mirror is reset. The numbers may then go back."""
    number: int
    """The number of the latest erasure; 0 if there has been none."""
    confirmed: int
    """The number of the latest confirmed erasure. Records that were read while it was lower may have been erased
    since."""


class Erasure(NamedTuple):
    """What to erase from one partition."""

    counter: ErasureCounter
    """The partition's counter from before the records were read."""
    ranges: Collection[ErasedRange] = ()
    """Offsets below the last stable offset, each with the leader epoch in the header of its batch. At most `RANGES_MAX`
    may remain after adjacent ones are joined. A compacted topic accepts none."""
    purges: bool = False
    """Whether to erase what is left of the records before the log start offset."""
    tombstone: tuple[int, int] | None = None
    """In a compacted topic, the offset and the leader epoch of the last tombstone that the caller has written. Every
    replica compacts its log beyond it."""


class Obstacle(NamedTuple):
    """Why one broker cannot report yet that the erased records of a partition are gone."""

    node: int
    kind: str
    """A value of `ObstacleKind`."""
    explanation: str

    def __str__(self) -> str:
        return f"broker {self.node} {self.explanation}"


class ErasureStatus(NamedTuple):
    """The erasures of one partition, according to the broker with the newest metadata."""

    counter: ErasureCounter
    abandoned: int
    """The number of the last erasure that was given up; 0 if there is none."""
    is_pending: bool
    pending_ranges: int
    obstacles: list[Obstacle]
    """What the pending erasure waits for. `ObstacleKind.RESTORED` may also appear without one."""
    trash_entries: dict[int, list[str]]
    """By broker, the paths of up to ten entries of the trash that may have records of the partition."""

    def is_confirmed(self, number: int) -> bool:
        """Whether the erasure with this number has left no copy in any broker's files, or in the bucket. The number 0
        stands for a request that had nothing to erase."""
        return number == 0 or self.abandoned < number <= self.counter.confirmed

    def is_abandoned(self, number: int) -> bool:
        """Whether the erasure will never be confirmed, because the log has gone back to before its tombstone or its
        purge, or the topic is no longer compacted. Search again, and repeat the request."""
        return 0 < number <= self.abandoned


def erasure_counters(client: Client, topics: Iterable[str]) -> Results[TopicPartition, ErasureCounter]:
    """Return the counter of each partition of these topics, as its leader knows it. Raises if a topic is missing."""
    found = client.topics(topics).values()
    partitions = [TopicPartition(topic.name, partition.number) for topic in found for partition in topic.partitions]

    def at_leader(link: Link, led: list[TopicPartition]) -> dict[TopicPartition, ErasureCounter | ClientError]:
        described = _describe(link, {partition.topic for partition in led})
        return {partition: _counter(described[partition]) for partition in led if partition in described}

    return client.each_leader(partitions, at_leader)


def erasure_marks(client: Client) -> dict[TopicPartition, str]:
    """Return a *mark* for each partition that has ever had an erasure: a string that changes with each further one. As
    long as a later call returns the same mark, no record that was read in between has been erased. `PENDING_MARK` gives
    no such guarantee.

    Any broker can respond, because an erasure is confirmed only after every broker has learned of it.
    """

    def describe() -> dict[TopicPartition, DescribedErasures]:
        link = client.any()
        return _describe(link, [""]) if link.has(DescribeErasuresRequest) else {}

    return {
        partition: PENDING_MARK if entry.is_pending else f"{bytes(entry.era).hex()}/{entry.number}"
        for partition, entry in client.retry(describe).items()
    }


def erase_records(client: Client, erasures: Mapping[TopicPartition, Erasure]) -> Results[TopicPartition, int]:
    """Request these erasures, and return the number of each. The cluster then carries them out by itself, also after
    restarts, and they cannot be undone. Repeating a request does no harm.

    Errors: POLICY_VIOLATION for a protected topic, for ranges in a compacted one, and for too many
    unconfirmed ranges; OFFSET_NOT_AVAILABLE behind an open transaction; INVALID_REQUEST if the offsets now belong to
    other records; INVALID_TOPIC_EXCEPTION for an internal topic; UNSUPPORTED_VERSION below feature level 12.
    """

    def request(link: Link, partition: TopicPartition) -> int:
        response = link.ask(_request(partition, erasures[partition]))
        check(response.error_code, f"partition {partition}", response.error_message)
        return response.number

    return client.each_leader(erasures, lambda link, led: together(led, partial(request, link)))


def _request(partition: TopicPartition, erasure: Erasure) -> EraseRecordsRequest:
    tombstone_offset, tombstone_epoch = erasure.tombstone or (-1, -1)
    return EraseRecordsRequest(
        topic=partition.topic,
        topic_id=erasure.counter.topic_id,
        partition_index=partition.partition,
        era=erasure.counter.era,
        ranges=spans_of(joined(erasure.ranges)),
        purges=erasure.purges,
        tombstone_offset=tombstone_offset,
        tombstone_epoch=tombstone_epoch,
    )


def erasure_statuses(client: Client, topics: Collection[str] | None = None) -> dict[TopicPartition, ErasureStatus]:
    """Return the status of each partition of these topics; with None, of all that have ever had an erasure. A broker
    that does not respond becomes an obstacle of the erasures that wait for it. Raises if none responds."""
    nodes = client.nodes()
    results = together(
        sorted(nodes), lambda node: _describe(client.at(nodes[node]), [""] if topics is None else topics)
    )
    by_partition: dict[TopicPartition, dict[int, DescribedErasures]] = {}
    for node, described in (results.succeeded or results.checked()).items():
        for partition, entry in described.items():
            by_partition.setdefault(partition, {})[node] = entry
    return {partition: _status(by_node, results.succeeded) for partition, by_node in sorted(by_partition.items())}


def wait_for_erasures(
    client: Client, numbers: Mapping[TopicPartition, int], timeout_s: float
) -> dict[TopicPartition, ErasureStatus]:
    """Return the statuses of these partitions when each erasure is confirmed, is abandoned or waits for the trash to be
    emptied, or else after `timeout_s`. Test each with `ErasureStatus.is_confirmed`."""
    deadline = monotonic() + timeout_s
    topics = {partition.topic for partition in numbers}
    while True:
        statuses = client.retry(lambda: erasure_statuses(client, topics))
        if all(_is_settled(statuses[key], number) for key, number in numbers.items()) or monotonic() >= deadline:
            return {partition: statuses[partition] for partition in numbers}
        sleep(POLL_S)
        client.forget()  # A broker may have returned.


def _is_settled(status: ErasureStatus, number: int) -> bool:
    # A broker still reports this obstacle for a moment after its trash has been emptied.
    waits_for_operator = any(
        obstacle.kind == ObstacleKind.TRASH and obstacle.node in status.trash_entries for obstacle in status.obstacles
    )
    return status.is_confirmed(number) or status.is_abandoned(number) or waits_for_operator


def _describe(link: Link, topics: Iterable[str]) -> dict[TopicPartition, DescribedErasures]:
    described: dict[TopicPartition, DescribedErasures] = {}
    responses = together(sorted(topics), lambda topic: link.ask(DescribeErasuresRequest(topic=topic))).checked()
    for topic, response in responses.items():
        check(response.error_code, f"the erasures of {f'topic {topic}' if topic else 'all topics'}")
        described |= {TopicPartition(entry.topic, entry.partition_index): entry for entry in response.partitions}
    return described


def _counter(entry: DescribedErasures) -> ErasureCounter:
    return ErasureCounter(bytes(entry.topic_id), bytes(entry.era), entry.number, entry.confirmed)


def _status(by_node: Mapping[int, DescribedErasures], responded: Collection[int]) -> ErasureStatus:
    newest = max(by_node.values(), key=lambda entry: (entry.number, not entry.is_pending))
    obstacles = [
        Obstacle(node, entry.obstacle, entry.explanation)
        for node, entry in by_node.items()
        if entry.obstacle and (newest.is_pending or entry.obstacle == ObstacleKind.RESTORED)
    ]
    down = [node for node in newest.unreported_brokers if node not in responded]
    obstacles += [Obstacle(node, ObstacleKind.DOWN, "is down: start it, or unregister it") for node in down]
    trash = {node: list(entry.trash_entries) for node, entry in by_node.items() if entry.trash_entries}
    return ErasureStatus(
        _counter(newest), newest.abandoned, newest.is_pending, newest.pending_ranges, sorted(obstacles), trash
    )
