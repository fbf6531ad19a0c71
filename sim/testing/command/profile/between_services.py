"""This module checks that the records of a topic are delivered to the services that read it.

The rule is the same with and without a consumer group. Only the events can show a reader that has no group, so a topic
counts if a service has received records from it in the plain run without faults. If it is read only at the start, as a
table of settings is, its partitions must merely be fetched. The same holds if a service reads only its own records,
since it may do so just to refresh a cache, and for a topic to which a service has only subscribed so far.
"""

import asyncio
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from odradek.sim.testing.judging.model import Role, ServiceTest
from odradek.sim.testing.judging.roles import DEAD_LETTER_NAME, QUIX_TOPICS, STREAMS_TOPICS, matches
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import (
    COMMIT,
    DELIVERY,
    SEND,
    SOURCE,
    Event,
    Observed,
    Partition,
    program_of_life,
)
from odradek.sim.testing.scenarios.client import ScenarioClient


class Subscription(NamedTuple):
    """This is a topic, with the services that must receive its records between them."""

    topic: str
    readers: frozenset[str]
    """Empty if its partitions must only be fetched."""


def subscriptions_in(
    events: Sequence[Event], test: ServiceTest, fetched: Iterable[Partition] = ()
) -> list[Subscription]:
    """Return the subscriptions that the events and the `fetched` partitions of a run show. Ignored topics and
    bookkeeping have none, and neither have the groups on the input topics, whose offsets show their progress."""
    writers: dict[str, set[str]] = {topic: {SOURCE} for topic in test.topics}
    readers: dict[tuple[str, bool], dict[str, set[int]]] = {(topic, False): {} for topic, _ in fetched}
    for event in events:
        service = program_of_life(event.who)
        for topic, index in event.batches:
            if event.kind == SEND:
                writers.setdefault(topic, set()).add(service)
            elif event.kind == DELIVERY and not (event.detail and topic in test.topics):
                readers.setdefault((topic, bool(event.detail)), {}).setdefault(service, set()).add(index)
    subscriptions = []
    for (topic, has_group), partitions in readers.items():
        if topic in writers and not _is_exempt(topic, test):
            # Services may share a group, or divide the partitions among themselves.
            are_disjoint = sum(map(len, partitions.values())) == len(set().union(*partitions.values()))
            teams = [set(partitions)] if has_group or are_disjoint else [{service} for service in partitions]
            subscriptions += [Subscription(topic, frozenset(() if writers[topic] <= team else team)) for team in teams]
    return subscriptions


def unfetched_subscriptions(run: Observed, test: ServiceTest) -> list[Subscription]:
    """Return the topics that the services write and subscribe to, but have never fetched, such as a retry topic that
    stays paused. Dead letters may stay unread."""
    written = {topic for event in run.events if event.kind == SEND for topic, _ in event.batches}
    fetched = {topic for topic, _ in run.clients.positions}
    named = test.demands.names(Role.DEAD_LETTERS)
    return [
        Subscription(topic, frozenset())
        for topic in sorted(written & run.clients.subscribed - fetched)
        if not (_is_exempt(topic, test) or DEAD_LETTER_NAME.search(topic) or any(matches(own, topic) for own in named))
    ]


def has_backlog(run: Observed) -> bool:
    """Return whether a topic that the services write and subscribe to has a record that none of them has committed."""
    written = {partition for event in run.events if event.kind == SEND for partition in event.batches}
    committed = {at: span.start for event in run.events if event.kind == COMMIT for at, span in event.offsets.items()}
    return any(
        log.messages[-1].offset >= committed.get(partition, 0)
        for partition, log in run.logs.items()
        if log.messages and partition in written and partition[0] in run.clients.subscribed
    )


def _is_exempt(topic: str, test: ServiceTest) -> bool:
    names = [*test.demands.names(Role.IGNORED), *test.demands.names(Role.BOOKKEEPING)]
    return topic.endswith(STREAMS_TOPICS) or topic.startswith(QUIX_TOPICS) or any(matches(own, topic) for own in names)


async def undelivered(
    subscriptions: Sequence[Subscription], client: ScenarioClient, run: Observed, patience_s: float, unjudged: bytes
) -> set[Location]:
    """Return the committed records that their readers have not received, apart from those with the value `unjudged`.
    Waits up to `patience_s` for a reader that is behind."""
    written: dict[Subscription, set[Location]] = {}
    for subscription in subscriptions:
        for partition in await client.partitions(subscription.topic):
            messages, _ = await client.read(partition)
            run.add_log(partition, messages)
            offsets = (message.offset for message in messages if message.value != unjudged)
            written.setdefault(subscription, set()).update((partition, offset) for offset in offsets)
    began = time.monotonic()
    while True:
        missing = {location for own, records in written.items() for location in _missing(own, records, run)}
        waited_s = time.monotonic() - began
        if not missing or waited_s >= patience_s:
            return missing
        await asyncio.sleep(1 + waited_s / 4)


def _missing(subscription: Subscription, records: Collection[Location], run: Observed) -> Iterator[Location]:
    if not subscription.readers:
        return (location for location in records if location[0] not in run.clients.positions)
    received = {
        (partition, offset)
        for event in run.events
        if event.kind == DELIVERY and program_of_life(event.who) in subscription.readers
        for partition, offsets in event.offsets.items()
        for offset in offsets
    }
    return (location for location in records if location not in received)
