"""This module prepares the topics into which `odradek produce` copies records.

A *copied* record is a line of JSON with an offset, as `consume` and kcat print it. It keeps its timestamp, so the
retention of its target may delete it at the next check. Its source is the topic that the line names. That topic may
belong to another cluster, and then its settings are not known.

Invariant: a topic that existed before the command is never changed. No expired record is written until its target is
known to keep some record of the input.
"""

import pickle
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.base.text import plural
from odradek.io.client import Client
from odradek.io.client.admin.configs import BROKER, TOPIC, describe_configs
from odradek.io.client.admin.topics import create_topics, grow_topic
from odradek.io.client.errors import ClientError, ServerError, Unsupported
from odradek.io.client.producer import Producer
from odradek.io.tools.formats.jsonlines import Wanted
from odradek.io.tools.topics.retention import Retention, retention_of_new

INHERITED = ("cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms")
TIMESTAMP_TYPE = "message.timestamp.type"
AUTO_CREATE = "auto.create.topics.enable"
ASSUMED = Retention.of({"retention.ms": str(7 * 86_400_000)})
"""Kafka's default. It stands in for the retention of a target whose settings this user may not read."""
HELD_MEMORY_BYTES = 16 * 1024 * 1024
HELD_BYTES_MAX = 4 * 1024**3
"""Expired records wait in a temporary file of at most this size. Each partition may have a segment of them."""


class _Topic(NamedTuple):
    """A topic of this cluster, as it was when the input first named it."""

    partitions: int
    retention: Retention | None
    """None if this user may not read the topic's settings."""
    inherited: Mapping[str, str]
    """The topic's own values of `INHERITED`."""
    keeps_timestamps: bool = True


class CopyTargets:
    """The topics that one run of `produce` writes to. `topic` replaces the topics that the input names."""

    def __init__(self, connected: Client, producer: Producer, topic: str | None) -> None:
        self._client = connected
        self._producer = producer
        self._topic = topic
        self._topics: dict[str, _Topic | None] = {}
        self._retentions: dict[str, Retention] = {}
        """What each target keeps, or will keep once it is created."""
        self._prepared: set[str] = set()
        self._has_written = False
        self._live: set[str] = set()
        """The targets that keep some copied record."""
        self._expired: dict[str, int] = {}
        """For each target, the number of expired records whose source is not known to have given them up."""
        self._notes: list[str] = []

    def target_of(self, entry: Wanted) -> str:
        """The topic to which a record is written. Raises `Failed`."""
        topic = self._topic if self._topic is not None else entry.topic
        if topic is None:
            raise Failed("the input names no topic: add TOPIC to the command")
        return topic

    def warnings(self) -> list[str]:
        return self._notes + [
            f"{plural(count, 'record')} of the copy had expired: topic {topic} keeps {self._kept(topic)}"
            for topic, count in self._expired.items()
            if topic in self._prepared
        ]

    # -- retention

    def unexpired(self, entries: Iterable[Wanted]) -> Iterator[Wanted]:
        """Yield the records in their order. Raises `Failed` in place of a copied record that its source keeps and its
        target would not, and in place of the records for a target that would keep none of them."""
        entries = iter(entries)
        for entry in entries:
            if self._is_in_doubt(entry):
                yield from self._held(entry, entries)
            else:
                yield entry

    def _held(self, first: Wanted, later: Iterator[Wanted]) -> Iterator[Wanted]:
        """Read on until each target has a record that it keeps, and only then yield what was read. The oldest records
        come first, and a topic usually has some that only wait for the rest of their segment to expire."""
        from tempfile import SpooledTemporaryFile  # noqa: PLC0415 - start-up time

        in_doubt = {self.target_of(first)}
        with SpooledTemporaryFile(HELD_MEMORY_BYTES) as held:
            for entry in chain([first], later):
                pickle.dump(entry, held)
                if entry is not first and self._is_in_doubt(entry):
                    in_doubt.add(self.target_of(entry))
                in_doubt -= self._live
                if not in_doubt or held.tell() > HELD_BYTES_MAX:
                    break
            if in_doubt:
                raise self._refusal(min(in_doubt), "the copied records")
            size = held.tell()
            held.seek(0)
            while held.tell() < size:
                yield pickle.load(held)

    def _is_in_doubt(self, entry: Wanted) -> bool:
        """Whether this is an expired copy for a target that has got no other so far."""
        if not entry.is_copy or entry.timestamp is None:
            return False
        topic = self.target_of(entry)
        now_ms = time() * 1000
        if not self._retention(topic, entry).would_empty(entry.timestamp, now_ms):
            self._live.add(topic)
            return False
        source = self._source(topic, entry)
        if source is None or source.retention is None:
            self._expired[topic] = self._expired.get(topic, 0) + 1
        elif not source.retention.would_empty(entry.timestamp, now_ms):
            raise self._refusal(topic, f"records that topic {entry.topic} keeps")
        return topic not in self._live

    def _retention(self, topic: str, entry: Wanted) -> Retention:
        if topic not in self._retentions:
            target, source = self._look_up(topic), self._source(topic, entry)
            retention = None
            if target is not None:
                retention = target.retention if target.keeps_timestamps else Retention.of({})
            elif source is not None and source.retention is not None:
                retention = source.retention
            else:
                with suppress(ClientError):  # Not every user may read the settings of brokers.
                    retention = retention_of_new(self._client, {})
            self._retentions[topic] = retention or ASSUMED
        return self._retentions[topic]

    def _kept(self, topic: str) -> str:
        retention = self._retentions[topic]
        caveat = " by default (its settings cannot be read)" if retention is ASSUMED else ""
        return f"records {retention._replace(compacts=False).text}{caveat}"

    def _refusal(self, topic: str, records: str) -> Failed:
        remedy = f"`odradek topic alter {topic} -c retention.ms=-1`"
        if self._look_up(topic) is None and topic not in self._prepared:
            remedy = f"`odradek topic create {topic} -c retention.ms=-1` with the original's number of partitions (-p)"
        written = "The copy is incomplete" if self._has_written else "Nothing was written"
        return Failed(
            f"topic {topic} keeps {self._kept(topic)}, so retention would delete {records} within minutes: first run "
            f"{remedy}, or pass --allow-expired. {written}"
        )

    # -- creation and partitions

    def prepare(self, topic: str, entry: Wanted, partition: int | None) -> None:
        """Create a missing topic like the source of `entry`, and make sure that it has `partition`, which the input
        names. Only a new topic gets more partitions. Raises `Failed`."""
        self._has_written = True
        if partition is None and not entry.is_copy:
            return
        is_new = self._look_up(topic) is None
        if is_new and topic not in self._prepared:
            self._create(topic, entry, keeps_partitions=partition is not None)
        self._prepared.add(topic)
        count = self._producer.partition_count(topic)
        if partition is None or partition < count:
            return
        if not (is_new and entry.topic is not None and self._grow(topic, partition + 1)):
            raise Failed(
                f"topic {topic} has no partition {partition}: it has {count}; add partitions with "
                "`odradek topic alter` (that cannot be undone, moves keys, and stops stateful Kafka Streams "
                "applications), or let the keys choose with -p -1"
            )

    def _create(self, topic: str, entry: Wanted, keeps_partitions: bool) -> None:
        """Create the topic if its source is known. Otherwise the broker does so for the producer."""
        source = self._source(topic, entry)
        if source is not None and self._creates_topics():
            count = source.partitions if keeps_partitions else -1
            error = create_topics(self._client, [topic], partitions=count, configs=source.inherited)[topic]
            if error is not None and error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                raise error
        self._producer.partition_count(topic)
        if entry.is_copy and (source is None or source.retention is None):
            self._notes.append(
                f"topic {topic} was created with the default cleanup.policy and retention, because those of the "
                "original cannot be read here: `odradek topic alter` changes them"
            )

    def _creates_topics(self) -> bool:
        """False if the operator is known to have turned off the creation of topics on demand."""
        broker = str(min(self._client.nodes(), default=-1))
        with suppress(ClientError):  # Not every user may read the settings of brokers.
            entries = describe_configs(self._client, BROKER, [broker], keys=(AUTO_CREATE,))[broker]
            return all(entry.value != "false" for entry in entries if entry.name == AUTO_CREATE)
        return True

    def _grow(self, topic: str, count: int) -> bool:
        if grow_topic(self._client, topic, count) is not None:
            return False
        return self._producer.partition_count(topic, count) >= count

    # -- look-ups

    def _source(self, topic: str, entry: Wanted) -> _Topic | None:
        """The source of a record for `topic`, if it is known. One with the target's name is in another cluster."""
        return None if entry.topic is None or entry.topic == topic else self._look_up(entry.topic)

    def _look_up(self, name: str) -> _Topic | None:
        """Describe a topic; None if it does not exist, or is hidden from this user."""
        if name not in self._topics:
            metadata = self._client.find_topic(name)
            self._topics[name] = None if metadata is None else self._described(name, len(metadata.partitions))
        return self._topics[name]

    def _described(self, name: str, partitions: int) -> _Topic:
        try:
            entries = describe_configs(self._client, TOPIC, [name], keys=(*INHERITED, TIMESTAMP_TYPE))[name]
        except ServerError, Unsupported:
            return _Topic(partitions, retention=None, inherited={})
        values = {entry.name: entry.value for entry in entries if entry.value is not None}
        own = {entry.name for entry in entries if entry.own}
        inherited = {key: value for key, value in values.items() if key in own and key in INHERITED}
        return _Topic(partitions, Retention.of(values), inherited, values.get(TIMESTAMP_TYPE) != "LogAppendTime")
