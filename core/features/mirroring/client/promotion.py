"""This module promotes mirrored topics to ordinary topics, either as planned or by force.

A planned promotion must lose nothing. It begins only after two observations, a pause apart, have found the same state:

* No transaction is open at the source.
* Every copy ends where its source does.
* The offsets of groups are stable, and are written at the target.

With less than that, one partition may have the COMMIT of a transaction and another not yet. The last step before the
promotion is the full comparison (`comparison`): a difference of records, partitions or settings prevents the promotion,
and any other difference is a warning.

A forced promotion does not contact the source, so records that were not copied yet are lost. A promotion copies no
records itself: that remains the job of the running mirror.
"""

from collections.abc import Mapping
from contextlib import suppress
from itertools import batched
from typing import NamedTuple

from odradek.core.features.mirroring.client import settings
from odradek.core.features.mirroring.client.clusters import NamedPartition, is_restore
from odradek.core.features.mirroring.client.comparison import (
    CATCH_UP_MS,
    LANE,
    RETRY_MS,
    ComparingMachine,
    Difference,
    DifferenceKind,
)
from odradek.core.features.mirroring.client.comparison import abbreviated_list as abbreviated_list  # noqa: PLC0414 - programs import it from here
from odradek.core.features.mirroring.client.groups import GroupOffset, GroupWithOffsets, read_groups, write_groups
from odradek.core.features.mirroring.client.interface import RetriableMirrorError, Script, error_text, send_request
from odradek.core.features.mirroring.client.machine import report_interval_ms
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.features.mirroring.client.topics import TOPICS_AT_ONCE, describe_at
from odradek.core.types import MS, NO_EPOCH, Instant, Offset
from odradek.core.wire import mirrors as wire

QUIET = "the source must stay as it is for a moment"
LASTING = (DifferenceKind.DIVERGED, DifferenceKind.HEAD_MISSING)


class PromotionPlan(NamedTuple):
    """The options of a promotion."""

    topics: NameFilter = NameFilter()
    groups: NameFilter = NameFilter()
    force: bool = False
    """Promote without contacting the source."""
    quiet_ms: int = 2000
    """For how long the source must not change."""
    timeout_ms: int = 60_000
    """Bounds the wait for a quiet source, and separately the wait for the target."""


class _SourceObservation(NamedTuple):
    """One observation of the source: its end offsets and group offsets, which must not change for `quiet_ms`."""

    ends: Mapping[NamedPartition, Offset]
    offsets: Mapping[str, Mapping[NamedPartition, GroupOffset]]


class Promotion(ComparingMachine):
    """The machine that carries out one promotion.

    When it has ended, `failure` is empty if all of `topics` are promoted; until then `waits_for` says what delays it.
    The inherited `statuses` describe the partitions just before the promotion, and lack those whose leader did not
    respond.
    """

    def __init__(self, plan: PromotionPlan) -> None:
        super().__init__(plan.topics, plan.groups)
        self.plan = plan
        self.groups: dict[str, GroupWithOffsets] = {}
        """The groups of the source that have offsets in these topics."""
        self.moved_groups: list[str] = []
        """The names of the groups that continue at the target where they were at the source."""
        self.obstacle: Difference | None = None
        """The difference that held up the last attempt."""
        self._obstacle_since: Instant = 0
        self._started_at: Instant = 0
        self._quiet_reason = QUIET
        """The text that the user is shown while the promotion waits for the source to stay unchanged for `quiet_ms`. It
        names the last change of the source, if one was seen."""
        self.earlier: list[str] = []
        """The names of the topics that had been promoted before this promotion."""
        self.warnings: list[str] = []
        self.grown: list[NamedPartition] = []
        """The partitions whose source received more records, which the copies lack."""
        self.is_unconfirmed = False
        """Whether the last check failed, so that the source may have grown unnoticed."""
        self.waits_for = self.failure = ""
        self.may_have_begun = False
        """Whether the promotion of some topic may have begun. The cluster then completes it on its own."""
        self._last: tuple[_SourceObservation, Instant] | None = None
        self.start(LANE, self._promote())

    def _promote(self) -> Script[None]:
        self._started_at = self.now.mono
        for step in (self._begin, self._await):
            by = self.now.mono + self.plan.timeout_ms * MS
            while not self.failure:
                try:
                    yield from step()
                    break
                except RetriableMirrorError as retriable_error:
                    self.waits_for = str(retriable_error)
                    self.target.try_next_broker()
                    self.failure = self.waits_for if self.now.mono >= by else ""
                    yield RETRY_MS
        if not self.failure and self._last is not None:
            yield from self._check_source_again(self._last[0])
        elif not self.failure and self.may_have_begun:
            yield from self._renew_offsets()
        self.waits_for, self.ended = "", True

    def _begin(self) -> Script[None]:
        yield from self.target.refresh(LANE)
        described = yield from describe_at(self.target, LANE)
        self.topics = {
            name: topic
            for name, topic in described.items()
            if self.plan.topics.has(name) and (self.plan.topics.included or not is_restore(topic.source_cluster_id))
        }
        if not self.may_have_begun:
            self.earlier = [name for name, topic in self.topics.items() if topic.state == wire.PROMOTED]
        if not self.topics:
            self.failure = "no mirrored topic matches" if described else "this cluster has no mirrored topic"
        names = [name for name, topic in self.topics.items() if topic.state == wire.MIRRORING]
        if not names:
            return
        if self.plan.force:
            yield from self.read_target(names)
        else:
            yield from self._check_ready(names)
        for some in batched([] if self.failure else names, TOPICS_AT_ONCE):
            self.may_have_begun = True
            request = wire.AlterMirrorsRequest(topics=tuple(map(self._change, some)))
            for result in (yield from send_request(self.target.anywhere(LANE, request))).topics:
                if result.error_code:
                    raise RetriableMirrorError(
                        f"topic {result.name}: {error_text(result.error_code, result.error_message)}"
                    )

    def _change(self, name: str) -> wire.MirrorChange:
        """Build the AlterMirrors entry that promotes the topic `name`.

        Unless the promotion is forced, the entry names the mirror's generation and each partition's count of resets. So
        it is valid only for the very logs that were compared with the source.
        """
        change = wire.MirrorChange(name=name, operation=wire.PROMOTE)
        if not self.plan.force:
            statuses = [self.statuses[partition] for partition in self.partitions_of(name)]
            change.generation = self.topics[name].generation
            change.partitions = tuple(
                [wire.MirrorStart(partition_index=r.partition_index, resets=r.resets) for r in statuses]
            )
        return change

    def _check_ready(self, names: list[str]) -> Script[None]:
        """Check that a planned promotion may begin. Sets `failure` if it never can, and raises `RetriableMirrorError`
        while it must wait."""
        last, self._last = self._last, None
        if not self._accepts((yield from self.compare_positions(names))):
            return
        ends = self.ends_of(names)
        groups = yield from self.read_offsets(self.source, ends)
        for name in [name for name, group in groups.items() if group.unstable]:
            raise RetriableMirrorError(f"group {name} has offsets in an open transaction at the source")
        self.groups = {name: group for name, group in groups.items() if group.offsets}
        self._require_quiet(
            last, _SourceObservation(ends, {name: group.offsets for name, group in self.groups.items()})
        )

        warnings = yield from self._check_mirror_runs(names)
        yield from self._write_settings(names)
        warnings += yield from self._write_groups(ends, renew=True)
        differences = yield from self.compare(names)
        if not self._accepts([difference for difference in differences if not difference.subject.startswith("group ")]):
            return
        if self.ends_of(names) != ends:
            raise RetriableMirrorError("the source still gets records: stop its producers")
        self.obstacle = None
        self.warnings = [*warnings, *(difference.text for difference in differences)]
        elsewhere = {difference.subject for difference in differences if difference.kind is DifferenceKind.GROUP}
        self.moved_groups = [name for name in self.groups if f"group {name}" not in elsewhere]

    def _accepts(self, differences: list[Difference]) -> bool:
        """Return True if these differences between source and target allow the promotion. Raises `RetriableMirrorError`
        for a difference that may still go away. For a lasting one, sets `failure` and returns False.

        Even a difference that further mirroring would not remove is retried for a moment, because a new leader of the
        source may not know its whole log yet.
        """
        obstacles = [difference for difference in differences if difference.kind is not DifferenceKind.NOT_COPIED]
        if not obstacles:
            return True
        obstacle = min(obstacles, key=lambda difference: difference.kind not in LASTING)
        if obstacle != self.obstacle:
            self.obstacle = obstacle
            self._obstacle_since = self.now.mono
        text = obstacle.text
        if others := list(dict.fromkeys(found.subject for found in obstacles if found.subject != obstacle.subject)):
            text += f" ({abbreviated_list(others)} also differ{'s' if len(others) == 1 else ''})"
        if obstacle.kind not in LASTING:
            no_mirror = "; no mirror reports: start odradek mirror run" if self.unreported() else ""
            raise RetriableMirrorError(text + no_mirror)
        if self.now.mono - self._obstacle_since < CATCH_UP_MS * MS:
            raise RetriableMirrorError(text)
        self.failure = text
        return False

    def _require_quiet(self, last: tuple[_SourceObservation, Instant] | None, observation: _SourceObservation) -> None:
        """Raise `RetriableMirrorError` until the source has been the same for `quiet_ms`."""
        self._last = observation, self.now.mono
        if last is None:
            self._quiet_reason = QUIET
        elif last[0].ends != observation.ends:
            self._quiet_reason = "the source still gets records: stop its producers"
        elif moving := [
            name
            for name, offsets in observation.offsets.items()
            if not offsets.items() <= last[0].offsets.get(name, {}).items()
        ]:
            self._quiet_reason = (
                f"offsets are still committed at the source: stop the consumers of {abbreviated_list(moving)}"
            )
        else:
            self._last = last
            if self.now.mono - last[1] >= self.plan.quiet_ms * MS:
                return
        raise RetriableMirrorError(self._quiet_reason)

    def _check_mirror_runs(self, names: list[str]) -> Script[list[str]]:
        """Check that a mirror is still running, by waiting for its next progress report about each of these topics, for
        at most two report intervals. Returns a warning that names the topics without a report, if any."""
        wait_ms = 2 * report_interval_ms(len(self.statuses))
        while True:
            unreported = set(self.unreported())
            silent = [name for name in names if unreported.issuperset(self.partitions_of(name))]
            if not silent:
                return []
            if self.now.mono - self._started_at >= wait_ms * MS:
                return [
                    f"no mirror reported about {abbreviated_list(silent)} "
                    "during the promotion: odradek mirror run had stopped"
                ]
            yield RETRY_MS
            yield from self.read_target(silent)

    def _write_settings(self, names: list[str]) -> Script[None]:
        """Copy the settings once more, because the mirror does so only at intervals."""
        changes = {}
        for name, (original, copy) in (yield from self.read_settings(names)).items():
            if values := settings.changes_for_copy(original, self.target.topics[name].replicas, copy):
                changes[name] = values
        for name, why in (yield from settings.change_values(self.target, LANE, changes)).items():
            raise RetriableMirrorError(f"the settings of topic {name} cannot be copied: {why}")

    def _write_groups(self, ends: Mapping[NamedPartition, Offset], *, renew: bool = False) -> Script[list[str]]:
        """Write the offsets of the source's groups at the target. Returns warnings."""
        if not self.groups:
            return []
        at_target = yield from read_groups(self.target, self.groups.__contains__)
        for failure in at_target.failures:
            raise RetriableMirrorError(failure)
        result = yield from write_groups(self.target, self.groups, at_target.groups, ends, renew=renew)
        for failure in result.failures:
            raise RetriableMirrorError(f"{failure}; --exclude-group leaves a group out")
        active = [name for name, group in self.groups.items() if group.active]
        return [
            *(f"group {name} has members at the target, and keeps its offsets there" for name in result.busy),
            *(f"group {name} still has members at the source" for name in active),
        ]

    def _renew_offsets(self) -> Script[None]:
        """After a forced promotion: commit the copied offsets again, so that their retention begins now."""
        ends = dict.fromkeys(self.statuses, wire.OFFSET_MAX)
        with suppress(RetriableMirrorError):
            groups = yield from self.read_offsets(self.target, ends)
            copied = {name: group for name, group in groups.items() if not (group.share or group.has_had_members)}
            yield from write_groups(self.target, copied, groups, ends, renew=True)

    def _await(self) -> Script[None]:
        """Check that every broker knows of the promotion, because a producer does not retry when a broker rejects its
        records for a mirrored topic."""
        yield from self.target.refresh(LANE)
        views = []
        for node in sorted(self.target.brokers):
            views.append((yield from describe_at(self.target, LANE, node)))
        self._drop_deleted([name for name in self.topics if not any(name in view for view in views)])
        for view in views:
            if late := [name for name in self.topics if name not in view or view[name].state != wire.PROMOTED]:
                raise RetriableMirrorError(
                    f"each partition of {abbreviated_list(late)} needs a leader, and enough replicas in sync"
                )

    def _drop_deleted(self, names: list[str]) -> None:
        """Leave out these topics, which no broker of the target has any longer. A topic that the user has named stays,
        and fails the promotion. So do all topics if none would be left."""
        unnamed = [name for name in names if name not in self.plan.topics.included]
        if len(unnamed) < len(self.topics):
            for name in unnamed:
                del self.topics[name]
                self.warnings.append(f"topic {name} was deleted meanwhile, or hidden from this user, and is left out")

    def _check_source_again(self, observation: _SourceObservation) -> Script[None]:
        """Check the source once more, since nothing stops its producers. Also write the offsets of groups again,
        because the mirror may have overwritten them with older ones."""
        try:
            logs = yield from self.read_source(
                {partition: (end, NO_EPOCH) for partition, end in observation.ends.items()}
            )
            self.grown = [
                partition for partition, log in logs.items() if log.high_watermark > observation.ends[partition]
            ]
            yield from self._write_groups(observation.ends)
        except RetriableMirrorError as retriable_error:
            self.is_unconfirmed = True
            self.warnings.append(f"the last check after the promotion failed: {retriable_error}")
