"""This module follows the topics of a consumer while they get more partitions, or are deleted and created again.

Invariant: a position belongs to a topic id. All records of a partition that appears later are new, so it is read from
its start.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from odradek.io.base.errors import Usage
from odradek.io.base.runtime import monotonic
from odradek.io.cli.shared.terminal import warn_harmless
from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError
from odradek.io.tools.formats.moments import AT, BEFORE_END, END, START, TIME, Moment, resolved

REFRESH_S = 3.0


class Subscription:
    """The topics that a consumer reads now. With `find_topics`, their names are looked up again too. The constructor
    raises `ClientError` if a topic does not exist."""

    def __init__(
        self, connected: Client, names: tuple[str, ...], find_topics: Callable[[], tuple[str, ...]] | None = None
    ) -> None:
        self.topics = connected.topics(names)
        self.refresh_at = monotonic() + REFRESH_S
        self._client = connected
        self._find_topics = find_topics
        self._initial = dict(self.topics)

    def ids(self) -> dict[str, bytes]:
        return {name: topic.id for name, topic in self.topics.items()}

    def refresh(self) -> bool:
        """Look the topics up again, and return whether they or their partitions have changed."""
        before = self.topics
        names = tuple(before) if self._find_topics is None else self._find_topics()
        self.topics = {name: before[name] for name in names if name in before}
        with suppress(ClientError):  # The next fetch reports a topic that is gone, and a broker that is down.
            for name, topic in self._client.cluster(names).topics.items():
                if not topic.error and _is_newer(topic, before.get(name)):
                    self.topics[name] = topic
                    if name in before and topic.id != before[name].id:
                        warn_harmless([f"topic {name} was deleted and created again"])
        self.refresh_at = monotonic() + REFRESH_S
        return self.topics != before

    def partitions(self, numbers: Sequence[int] = ()) -> list[TopicPartition]:
        """Return these partitions of each topic, or else all. Raises `Usage` for one that does not exist."""
        for name, topic in self.topics.items():
            if missing := [number for number in numbers if number >= len(topic.partitions)]:
                raise Usage(f"topic {name} has no partition {missing[0]}: it has {len(topic.partitions)}")
        return [
            TopicPartition(name, number)
            for name, topic in self.topics.items()
            for number in numbers or range(len(topic.partitions))
        ]

    def positions(
        self, partitions: Sequence[TopicPartition], begin: Moment, committed: bool
    ) -> dict[TopicPartition, int]:
        """Return where to begin in each partition: at `begin`, or at its start if it has appeared since."""
        initial = [partition for partition in partitions if self._is_initial(partition)]
        later = {partition: EARLIEST for partition in partitions if not self._is_initial(partition)}
        return _offsets_of(self._client, initial, begin, committed) | offsets_at(self._client, later)

    def _is_initial(self, partition: TopicPartition) -> bool:
        initial, present = self._initial.get(partition.topic), self.topics.get(partition.topic)
        if initial is None or present is None:
            return False
        return initial.id == present.id and partition.partition < len(initial.partitions)


def _is_newer(topic: Topic, known: Topic | None) -> bool:
    """Fewer partitions under the same id come from a broker that lags."""
    return known is None or topic.id != known.id or len(topic.partitions) > len(known.partitions)


def _offsets_of(
    connected: Client, partitions: Sequence[TopicPartition], begin: Moment, committed: bool
) -> dict[TopicPartition, int]:
    if begin.kind == AT:
        return dict.fromkeys(partitions, begin.number)
    if begin.kind == TIME:
        offsets = offsets_at(connected, dict.fromkeys(partitions, begin.number))
        late = [partition for partition, offset in offsets.items() if offset < 0]
        return offsets | offsets_at(connected, dict.fromkeys(late, LATEST), committed=committed)
    first = offsets_at(connected, dict.fromkeys(partitions, EARLIEST)) if begin.kind != END else {}
    last = offsets_at(connected, dict.fromkeys(partitions, LATEST), committed=committed) if begin.kind != START else {}
    if begin.kind == BEFORE_END:
        from odradek.io.client.committed import start_of_last  # noqa: PLC0415 - start-up time

        spans = {partition: range(first[partition], last[partition]) for partition in partitions}
        return start_of_last(connected, spans, begin.number, committed)
    return {partition: resolved(begin, first.get(partition, 0), last.get(partition, 0)) for partition in partitions}
