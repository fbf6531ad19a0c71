"""This module compares mirrored topics with their source, for both `promote` and `verify`.

It covers what a client can observe, except the contents of old records: partitions, log start, end and last stable
offset, the last batch, settings, the offsets of groups, and the selected topics of the source that are not mirrored.
So its time does not depend on the size of a topic.  It changes nothing.  The target is always read before the source,
so that a source that still grows makes a copy look behind, never ahead.
"""

from collections.abc import Iterator, Mapping
from enum import Enum
from itertools import batched
from typing import NamedTuple

from odradek.core.features.mirroring.client import settings
from odradek.core.features.mirroring.client.clusters import ClusterMetadata, NamedPartition
from odradek.core.features.mirroring.client.flow import DIVERGENCE_ADVICE
from odradek.core.features.mirroring.client.groups import GroupWithOffsets, next_offset, offsets_to_write, read_groups
from odradek.core.features.mirroring.client.interface import RetriableMirrorError, Script, ScriptMachine, Side
from odradek.core.features.mirroring.client.last_batches import compare_ends
from odradek.core.features.mirroring.client.positions import SourceLog, read_logs
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.features.mirroring.client.topics import describe_at, is_internal, mismatch
from odradek.core.types import MS, Offset
from odradek.core.wire import mirrors as wire

LANE = "promotion"
RETRY_MS = 200
NAMED_MAX = 5
CATCH_UP_MS = 5000
"""How long a promotion keeps retrying, in milliseconds, when source and target differ in a way that further mirroring
would not remove. One sighting proves nothing, because the two clusters are not read at the same instant, and a leader
may just have changed."""

ROUND_WAIT_MS = 8000
"""For how long `Verification` waits for the next round of a running mirror, which has one every 5 s."""


class DifferenceKind(Enum):
    DIVERGED = "the records or partitions differ, and no mirror will change that"
    HEAD_MISSING = "the copy begins later than its source"
    STALE = "the copy has an old log start, number of partitions or setting, which a running mirror corrects"
    BEHIND = "records or offsets of a group are not copied yet, or a transaction is open"
    GROUP = "a group would resume at another offset than at the source, and no mirror will change that"
    NOT_COPIED = "the mirror leaves this out"


class Difference(NamedTuple):
    kind: DifferenceKind
    subject: str
    """What differs: the name of a partition, "topic NAME", "group NAME" or "topics"."""
    text: str
    """A whole sentence that names the subject."""

    @property
    def topic(self) -> str:
        """The name of the topic that differs, or whose partition does; "" for any other subject."""
        noun, blank, name = self.subject.partition(" ")  # The name of a topic has no blank.
        if blank:
            return name if noun == "topic" else ""
        return self.subject.rpartition("-")[0]


def abbreviated_list(items: list[str] | list[NamedPartition]) -> str:
    """Join the first `NAMED_MAX` items with commas, and say how many more there are."""
    more = f" and {len(items) - NAMED_MAX:,} more" if len(items) > NAMED_MAX else ""
    return ", ".join(map(str, items[:NAMED_MAX])) + more


class ComparingMachine(ScriptMachine):
    """The base class of the machines that compare the source with the target.

    Its methods that return a `Script` are generators which yield requests.  They raise `RetriableMirrorError` if one of
    the clusters cannot be read.
    """

    def __init__(self, topic_filter: NameFilter, group_filter: NameFilter) -> None:
        super().__init__()
        self.source = ClusterMetadata(Side.SOURCE)
        self.target = ClusterMetadata(Side.TARGET)
        self.topic_filter = topic_filter
        self.group_filter = group_filter
        self.topics: dict[str, wire.DescribedMirror] = {}
        """The chosen topics that are or were mirrored."""
        self.statuses: dict[NamedPartition, wire.MirrorStatus] = {}
        """The status of each partition at the target, as last read. A partition whose leader did not respond is
        absent."""
        self._first_reports: dict[NamedPartition, int] = {}
        """For each partition, the time of the mirror's latest progress report as it was when this comparison first read
        the partition. A later time shows that a mirror is running."""

    def partitions_of(self, name: str) -> list[NamedPartition]:
        return [NamedPartition(name, number) for number in range(self.topics[name].num_partitions)]

    def ends_of(self, names: list[str]) -> dict[NamedPartition, Offset]:
        return {key: self.statuses[key].end_offset for name in names for key in self.partitions_of(name)}

    def unreported(self) -> list[NamedPartition]:
        """The partitions about which no mirror has reported since this machine began."""
        return [key for key, status in self.statuses.items() if status.reported_ms == self._first_reports[key]]

    def read_target(self, names: list[str]) -> Script[None]:
        """Read the status of each partition of these topics from its leader at the target, into `statuses`."""
        partitions = [partition for name in names for partition in self.partitions_of(name)]
        for partition in partitions:
            self.statuses.pop(partition, None)
        for node in sorted({self.target.leader(partition)[0] for partition in partitions} & self.target.brokers.keys()):
            try:
                led = yield from describe_at(self.target, LANE, node)
            except RetriableMirrorError:
                continue
            for name in [name for name in names if name in led]:
                for status in [status for status in led[name].partitions if not status.error_code]:
                    partition = NamedPartition(name, status.partition_index)
                    self.statuses[partition] = status
                    self._first_reports.setdefault(partition, status.reported_ms)

    def read_source(self, ends: Mapping[NamedPartition, tuple[Offset, int]]) -> Script[dict[NamedPartition, SourceLog]]:
        """Read the offsets of each partition at the source, and whether its log diverges from the copy. `ends` has the
        end offset of each copy, and the source's leader epoch of its last batch."""
        found = {}
        for node, partitions in self.source.by_leader(ends).items():
            for portion in batched(partitions, wire.PARTITIONS_MAX):
                logs = yield from read_logs(self.source, node, LANE, {key: ends[key] for key in portion})
                for partition, log in logs.items():
                    if isinstance(log, str):
                        raise RetriableMirrorError(f"{partition}: {log}")
                    found[partition] = log
        return found

    def read_offsets(
        self, cluster: ClusterMetadata, ends: Mapping[NamedPartition, Offset]
    ) -> Script[dict[str, GroupWithOffsets]]:
        """The chosen groups of one side, with their offsets in these partitions only."""
        if "*" in self.group_filter.excluded:
            return {}
        survey = yield from read_groups(cluster, self.group_filter.has)
        if survey.failures:
            raise RetriableMirrorError(survey.failures[0])
        return {
            name: group._replace(
                offsets={
                    partition: group_offset for partition, group_offset in group.offsets.items() if partition in ends
                },
                unstable=[partition for partition in group.unstable if partition in ends],
            )
            for name, group in survey.groups.items()
        }

    def compare_positions(self, names: list[str]) -> Script[list[Difference]]:
        """Return the differences in topics, partitions and log offsets, which is the cheap part of `compare`."""
        yield from self.read_target(names)
        if missing := [key for name in names for key in self.partitions_of(name) if key not in self.statuses]:
            raise RetriableMirrorError(f"no leader of the target answers for {abbreviated_list(missing)}")
        yield from self.source.refresh(LANE)
        found = [difference for name in names for difference in self._compare_topic(name)]
        other_topics = {difference.subject for difference in found if difference.kind is DifferenceKind.DIVERGED}
        ends = self.ends_of([name for name in names if f"topic {name}" not in other_topics])
        logs = yield from self.read_source({key: (end, self.statuses[key].source_epoch) for key, end in ends.items()})
        return found + [
            difference for key, log in logs.items() for difference in _compare_log(key, log, self.statuses[key])
        ]

    def compare(self, names: list[str]) -> Script[list[Difference]]:
        """All differences between these mirrored topics and their source."""
        found = yield from self.compare_positions(names)
        diverged = {difference.subject for difference in found if difference.kind is DifferenceKind.DIVERGED}
        names = [name for name in names if f"topic {name}" not in diverged]
        ends = self.ends_of(names)
        committed = {
            partition: status.high_watermark
            for partition, status in self.statuses.items()
            if partition in ends and str(partition) not in diverged and status.log_start_offset < status.high_watermark
        }
        compared = yield from compare_ends(self.source, self.target, LANE, committed)
        if compared.unreadable:
            raise RetriableMirrorError(next(iter(compared.unreadable.values())))
        for partition in compared.differing:
            text = (
                f"{partition} has another record at offset {committed[partition] - 1} "
                f"than the source: {DIVERGENCE_ADVICE}"
            )
            found.append(Difference(DifferenceKind.DIVERGED, str(partition), text))
        found += yield from self._compare_settings(names)
        copies = yield from self.read_offsets(self.target, ends)
        originals = yield from self.read_offsets(self.source, ends)
        for name in originals | copies:
            found += _compare_group(name, originals.get(name), copies.get(name), ends)
        chosen = [name for name, topic in self.source.topics.items() if not is_internal(name, topic)]
        if left := [name for name in chosen if self.topic_filter.has(name) and name not in self.topics]:
            text = f"these topics of the source were not mirrored: {', '.join(left)}"
            found.append(Difference(DifferenceKind.NOT_COPIED, "topics", text))
        return found

    def _compare_topic(self, name: str) -> Iterator[Difference]:
        copy, subject = self.topics[name], f"topic {name}"
        if why := mismatch(self.source, name, copy.source_cluster_id, copy.source_topic_id):
            yield Difference(DifferenceKind.DIVERGED, subject, f"{subject}: {why}")
            return
        count = len(self.source.topics[name].leaders)
        text = f"{subject} has {copy.num_partitions} partitions at the target, and {count} at the source"
        if copy.num_partitions < count:
            yield Difference(DifferenceKind.STALE, subject, text)
        elif copy.num_partitions > count:
            yield Difference(DifferenceKind.DIVERGED, subject, f"{text}: {DIVERGENCE_ADVICE}")

    def read_settings(
        self, names: list[str]
    ) -> Script[dict[str, tuple[settings.TopicSettings, settings.TopicSettings]]]:
        """The settings of each topic at the source and at the target."""
        copies = yield from settings.read_values(self.target, LANE, names)
        originals = yield from settings.read_values(self.source, LANE, names)
        found = {}
        for name in names:
            original, copy = originals[name], copies[name]
            if isinstance(original, str):
                raise RetriableMirrorError(f"the settings of topic {name} cannot be read at the source: {original}")
            if isinstance(copy, str) or name not in self.target.topics:
                raise RetriableMirrorError(f"the settings of topic {name} cannot be read at the target: {copy}")
            found[name] = original, copy
        return found

    def _compare_settings(self, names: list[str]) -> Script[list[Difference]]:
        found = []
        for name, (original, copy) in (yield from self.read_settings(names)).items():
            subject, replicas = f"topic {name}", self.target.topics[name].replicas
            stale = settings.changes_for_copy(original, replicas, copy)
            if settings.lowers_min_isr(stale, copy):
                del stale[settings.MIN_ISR]  # The target's rules for topics may keep the higher value for good.
            for key in dict.fromkeys([*stale, *original.own, settings.MIN_ISR]):
                source_value, target_value = original.values.get(key), copy.values.get(key)
                if key in stale or not (
                    source_value is None or settings.is_same(target_value, source_value) or "throttled" in key
                ):
                    kind = DifferenceKind.STALE if key in stale else DifferenceKind.NOT_COPIED
                    text = (
                        f"{subject} has {key}={source_value} at the source, "
                        f"and {target_value or 'no value'} at the target"
                    )
                    found.append(Difference(kind, subject, text))
            if "compact" not in original.values.get("cleanup.policy", "compact"):
                found += self._compacted_copies(name)
            if replicas < (count := self.source.topics[name].replicas):
                text = f"{subject} has {count} replicas at the source, and {replicas} at the target"
                found.append(Difference(DifferenceKind.NOT_COPIED, subject, text))
        return found

    def _compacted_copies(self, name: str) -> Iterator[Difference]:
        """Yield a difference if the target has compacted partitions of the topic `name`, which the source does not
        compact.

        The copy may then lack records that the source has. It need not: the source may have compacted the topic
        earlier, and removed the same records. Only reading the records can tell.
        """
        statuses = {partition: self.statuses[partition] for partition in self.partitions_of(name)}
        if compacted := [key for key, status in statuses.items() if status.compacted_end > status.log_start_offset]:
            text = (
                f"the target has compacted {abbreviated_list(compacted)}, "
                f"and the source does not compact topic {name}: "
                "the copy may lack records that the source has, which odradek mirror verify shows"
            )
            yield Difference(DifferenceKind.NOT_COPIED, f"topic {name}", text)


def _compare_log(partition: NamedPartition, log: SourceLog, copy: wire.MirrorStatus) -> Iterator[Difference]:
    def difference(kind: DifferenceKind, text: str) -> Difference:
        return Difference(kind, str(partition), f"{partition} {text}")

    start = copy.log_start_offset
    if log.diverges_at >= 0 or log.high_watermark < copy.end_offset:
        yield difference(DifferenceKind.DIVERGED, "has records that the source has lost: only --force promotes it")
        return
    if start > log.start:
        text = f"lacks the offsets {log.start} to {start - 1}, which the source has: {DIVERGENCE_ADVICE}"
        yield difference(DifferenceKind.HEAD_MISSING, text)
    if log.high_watermark > copy.high_watermark:
        why = copy.problem or "stop the producers of the source, and let the mirror run"
        lag = log.high_watermark - max(log.start, copy.high_watermark)
        yield difference(DifferenceKind.BEHIND, f"is {lag:,} offsets behind: {why}")
    elif log.last_stable_offset < log.high_watermark:
        text = f"has an open transaction at the source, from offset {log.last_stable_offset}: wait until it ends"
        yield difference(DifferenceKind.BEHIND, text)
    elif copy.last_stable_offset < log.last_stable_offset and start >= log.start:
        text = (
            f"has an open transaction from offset {copy.last_stable_offset}, "
            f"which the source has ended: {DIVERGENCE_ADVICE}"
        )
        yield difference(DifferenceKind.DIVERGED, text)
    if start < log.start:
        text = f"still has the offsets {start} to {log.start - 1}, which the source has deleted"
        yield difference(DifferenceKind.STALE, text)


def _compare_group(
    name: str, original: GroupWithOffsets | None, copy: GroupWithOffsets | None, ends: Mapping[NamedPartition, Offset]
) -> Iterator[Difference]:
    """Compare the committed offsets of one group at the source (`original`) and at the target (`copy`). Yields at most
    one difference of each kind, which names the partitions."""
    at_source = {} if original is None else original.offsets
    at_target = {} if copy is None else copy.offsets
    writable = {} if original is None or (copy is not None and copy.active) else offsets_to_write(original, copy, ends)
    details: dict[DifferenceKind, list[str]] = {}
    for partition in at_source | at_target:
        group_offset, end = at_source.get(partition), ends[partition]
        wanted = None if group_offset is None else next_offset(group_offset, end)
        actual = at_target[partition].offset if partition in at_target else None
        if wanted is None and actual == 0 and at_source:
            continue  # The target commits 0 in an added partition by itself, and Kafka does not.
        if wanted != actual:
            waits = partition in writable or (wanted is not None and wanted > end)
            offset_texts = ["no offset" if offset is None else f"offset {offset}" for offset in (actual, wanted)]
            text = f"{offset_texts[0]} of {partition} at the target, and {offset_texts[1]} at the source"
            details.setdefault(DifferenceKind.BEHIND if waits else DifferenceKind.GROUP, []).append(text)
        elif group_offset is not None and 0 < group_offset.lag < end - group_offset.offset:
            finished = end - group_offset.offset - group_offset.lag
            text = f"finished {finished:,} records after offset {group_offset.offset} of {partition}"
            details.setdefault(DifferenceKind.NOT_COPIED, []).append(f"{text}, which it gets again at the target")
        elif (
            group_offset is not None
            and partition not in writable
            and group_offset.metadata != at_target[partition].metadata
        ):
            details.setdefault(DifferenceKind.NOT_COPIED, []).append(f"other metadata with its offset of {partition}")
    for kind, texts in details.items():
        advice = ": move it with odradek group reset-offsets" if kind is DifferenceKind.GROUP else ""
        yield Difference(kind, f"group {name}", f"group {name} has {'; '.join(texts)}{advice}")


def _next_round_removes(difference: Difference) -> bool:
    is_group = difference.subject.startswith("group ")
    return difference.kind is DifferenceKind.STALE or (is_group and difference.kind is DifferenceKind.BEHIND)


class Verification(ComparingMachine):
    """One comparison of the topics that are being mirrored.  When it has ended, it has `differences` or a `failure`."""

    def __init__(self, topics: NameFilter, groups: NameFilter, timeout_ms: int) -> None:
        super().__init__(topics, groups)
        self.differences: list[Difference] = []
        self.failure = ""
        self.start(LANE, self._verify(timeout_ms))

    def _verify(self, timeout_ms: int) -> Script[None]:
        began = self.now.mono
        while not self.ended:
            try:
                yield from self.target.refresh(LANE)
                yield from self.source.refresh(LANE)
                described = yield from describe_at(self.target, LANE)
                self.topics = {
                    name: mirror
                    for name, mirror in described.items()
                    if self.topic_filter.has(name) and mirror.source_cluster_id == self.source.id
                }
                names = [name for name, mirror in self.topics.items() if mirror.state == wire.MIRRORING]
                self.differences = (yield from self.compare(names)) if names else []
                may_pass = any(map(_next_round_removes, self.differences))
                self.ended = not may_pass or self.now.mono - began >= ROUND_WAIT_MS * MS
            except RetriableMirrorError as retriable_error:
                self.target.try_next_broker()
                self.ended = self.now.mono - began >= timeout_ms * MS
                self.failure = str(retriable_error) if self.ended else ""
            yield RETRY_MS
