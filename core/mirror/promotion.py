"""Promotion: mirrored topics become ordinary ones, planned or by force.

Knows: when nothing can be lost, and what may be if it is forced.  Does not know: who copies the records.
Invariant: a planned promotion begins only after two looks, a pause apart, found the same: no transaction is open at the
source, every copy ends where its source does, and the offsets of groups are stable and written.  With less than that,
one partition may have the COMMIT of a transaction and another not yet.  The last step before it is the whole comparison
(`comparison`): a difference of records, partitions or settings prevents the promotion, and any other is a warning.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from odradek.core.mirror import settings
from odradek.core.mirror.asks import MirrorSetback, Script, error_text, one
from odradek.core.mirror.clusters import NamedPartition, in_portions, is_restore
from odradek.core.mirror.comparison import CATCH_UP_MS, LANE, RETRY_MS, ComparingMachine, Difference, DifferenceKind
from odradek.core.mirror.comparison import named as named  # noqa: PLC0414 - programs import it from here
from odradek.core.mirror.groups import GroupMark, SeenGroup, read_groups, write_groups
from odradek.core.mirror.machine import report_interval_ms
from odradek.core.mirror.state import NameChoice
from odradek.core.mirror.topics import TOPICS_AT_ONCE, describe_at
from odradek.core.types import MS, NO_EPOCH, Instant, Offset
from odradek.core.wire import mirrors as wire

QUIET = "the source must stay as it is for a moment"
LASTING = (DifferenceKind.DIVERGED, DifferenceKind.HEAD_MISSING)


class PromotionPlan(NamedTuple):
    """`force`: do not ask the source.  `quiet_ms` is for how long the source must not change.  `timeout_ms` bounds the
    wait for that, and again the wait for the target."""

    topics: NameChoice = NameChoice()
    groups: NameChoice = NameChoice()
    force: bool = False
    quiet_ms: int = 2000
    timeout_ms: int = 60_000


class _Look(NamedTuple):
    """What must stay the same."""

    ends: Mapping[NamedPartition, Offset]
    marks: Mapping[str, Mapping[NamedPartition, GroupMark]]


class Promotion(ComparingMachine):
    """When it has ended, `failure` is empty if all of `topics` are promoted.  `begun`: the promotion of some topic may
    have begun, and the cluster completes that alone.  `waits_for` says what holds it up now.  `statuses` are the
    partitions just before; one whose leader did not answer is missing.  `grown`: the source got more records, which
    the copies lack."""

    def __init__(self, plan: PromotionPlan) -> None:
        super().__init__(plan.topics, plan.groups)
        self.plan = plan
        self.groups: dict[str, SeenGroup] = {}
        """The groups of the source that have offsets in these topics."""
        self.moved_groups: list[str] = []
        """Those of `groups` that go on at the target where they were at the source."""
        self.obstacle: Difference | None = None
        """The difference that held up the last attempt."""
        self._obstacle_since: Instant = 0
        self._started_at: Instant = 0
        self._quiet_reason = QUIET
        """What to report during the quiet time: the last change of the source, if one was seen."""
        self.earlier: list[str] = []
        """Those of `topics` that were promoted before."""
        self.warnings: list[str] = []
        self.grown: list[NamedPartition] = []
        self.waits_for = self.failure = ""
        self.begun = False
        self._last: tuple[_Look, Instant] | None = None
        self.start(LANE, self._promote())

    def _promote(self) -> Script[None]:
        self._started_at = self.now.mono
        for step in (self._begin, self._await):
            by = self.now.mono + self.plan.timeout_ms * MS
            while not self.failure:
                try:
                    yield from step()
                    break
                except MirrorSetback as setback:
                    self.waits_for = str(setback)
                    self.target.distrust()
                    self.failure = self.waits_for if self.now.mono >= by else ""
                    yield RETRY_MS
        if not self.failure and self._last is not None:
            yield from self._look_back(self._last[0])
        elif not self.failure and self.begun:
            yield from self._renew_offsets()
        self.waits_for, self.ended = "", True

    def _begin(self) -> Script[None]:
        yield from self.target.refresh(LANE)
        described = yield from describe_at(self.target, LANE)
        self.topics = {
            name: row
            for name, row in described.items()
            if self.plan.topics.has(name) and (self.plan.topics.included or not is_restore(row.source_cluster_id))
        }
        if not self.begun:
            self.earlier = [name for name, row in self.topics.items() if row.state == wire.PROMOTED]
        if not self.topics:
            self.failure = "no mirrored topic matches" if described else "this cluster has no mirrored topic"
        names = [name for name, row in self.topics.items() if row.state == wire.MIRRORING]
        if not names:
            return
        if self.plan.force:
            yield from self.read_target(names)
        else:
            yield from self._settle(names)
        for some in in_portions([] if self.failure else names, TOPICS_AT_ONCE):
            self.begun = True
            request = wire.AlterMirrorsRequest(topics=tuple(map(self._change, some)))
            for row in (yield from one(self.target.anywhere(LANE, request))).topics:
                if row.error_code:
                    raise MirrorSetback(f"topic {row.name}: {error_text(row.error_code, row.error_message)}")

    def _change(self, name: str) -> wire.MirrorChange:
        """A planned promotion holds only for the logs that were looked at."""
        change = wire.MirrorChange(name=name, operation=wire.PROMOTE)
        if not self.plan.force:
            rows = [self.statuses[place] for place in self.partitions_of(name)]
            change.generation = self.topics[name].generation
            change.partitions = tuple(
                [wire.MirrorStart(partition_index=r.partition_index, resets=r.resets) for r in rows]
            )
        return change

    def _settle(self, names: list[str]) -> Script[None]:
        """Returns if the promotion may begin, or with a `failure`.  Raises `MirrorSetback` while it must wait."""
        last, self._last = self._last, None
        if not self._accepts((yield from self.compare_positions(names))):
            return
        ends = self.ends_of(names)
        groups = yield from self.read_offsets(self.source, ends)
        for name in [name for name, group in groups.items() if group.unstable]:
            raise MirrorSetback(f"group {name} has offsets in an open transaction at the source")
        self.groups = {name: group for name, group in groups.items() if group.marks}
        self._require_quiet(last, _Look(ends, {name: group.marks for name, group in self.groups.items()}))

        warnings = yield from self._check_mirror_runs(names)
        yield from self._write_settings(names)
        warnings += yield from self._write_groups(ends, renew=True)
        differences = yield from self.compare(names)
        if not self._accepts([found for found in differences if not found.subject.startswith("group ")]):
            return
        if self.ends_of(names) != ends:
            raise MirrorSetback("the source still gets records: stop its producers")
        self.obstacle = None
        self.warnings = [*warnings, *(difference.text for difference in differences)]
        elsewhere = {found.subject for found in differences if found.kind is DifferenceKind.GROUP}
        self.moved_groups = [name for name in self.groups if f"group {name}" not in elsewhere]

    def _accepts(self, differences: list[Difference]) -> bool:
        """False after a `failure`.  Raises `MirrorSetback` for a difference that may still pass.  Even one that no
        mirror removes gets a moment: a new leader of the source may not know its whole log yet."""
        obstacles = [difference for difference in differences if difference.kind is not DifferenceKind.NOT_COPIED]
        if not obstacles:
            return True
        obstacle = min(obstacles, key=lambda difference: difference.kind not in LASTING)
        if obstacle != self.obstacle:
            self.obstacle = obstacle
            self._obstacle_since = self.now.mono
        text = obstacle.text
        if others := list(dict.fromkeys(found.subject for found in obstacles if found.subject != obstacle.subject)):
            text += f" ({named(others)} also differ{'s' if len(others) == 1 else ''})"
        if obstacle.kind not in LASTING:
            no_mirror = "; no mirror reports: start odradek mirror run" if self.unreported() else ""
            raise MirrorSetback(text + no_mirror)
        if self.now.mono - self._obstacle_since < CATCH_UP_MS * MS:
            raise MirrorSetback(text)
        self.failure = text
        return False

    def _require_quiet(self, last: tuple[_Look, Instant] | None, look: _Look) -> None:
        """Raise `MirrorSetback` until the source has been the same for `quiet_ms`."""
        self._last = look, self.now.mono
        if last is None:
            self._quiet_reason = QUIET
        elif last[0].ends != look.ends:
            self._quiet_reason = "the source still gets records: stop its producers"
        elif moving := [
            name for name, marks in look.marks.items() if not marks.items() <= last[0].marks.get(name, {}).items()
        ]:
            self._quiet_reason = f"offsets are still committed at the source: stop the consumers of {named(moving)}"
        else:
            self._last = last
            if self.now.mono - last[1] >= self.plan.quiet_ms * MS:
                return
        raise MirrorSetback(self._quiet_reason)

    def _check_mirror_runs(self, names: list[str]) -> Script[list[str]]:
        """Wait for the next report about each topic, for two intervals at most.  Returns a warning if none comes."""
        wait_ms = 2 * report_interval_ms(len(self.statuses))
        while True:
            unreported = set(self.unreported())
            silent = [name for name in names if unreported.issuperset(self.partitions_of(name))]
            if not silent:
                return []
            if self.now.mono - self._started_at >= wait_ms * MS:
                return [
                    f"no mirror reported about {named(silent)} during the promotion: odradek mirror run had stopped"
                ]
            yield RETRY_MS
            yield from self.read_target(silent)

    def _write_settings(self, names: list[str]) -> Script[None]:
        """The mirror copies settings only now and then."""
        changes = {}
        for name, (original, copy) in (yield from self.read_settings(names)).items():
            if values := settings.wanted(original, self.target.topics[name].replicas, copy):
                changes[name] = values
        for name, why in (yield from settings.change_values(self.target, LANE, changes)).items():
            raise MirrorSetback(f"the settings of topic {name} cannot be copied: {why}")

    def _write_groups(self, ends: Mapping[NamedPartition, Offset], *, renew: bool = False) -> Script[list[str]]:
        """Returns warnings."""
        if not self.groups:
            return []
        here = yield from read_groups(self.target, self.groups.__contains__)
        for failure in here.failures:
            raise MirrorSetback(failure)
        result = yield from write_groups(self.target, self.groups, here.groups, ends, renew=renew)
        for failure in result.failures:
            raise MirrorSetback(f"{failure}; --exclude-group leaves a group out")
        active = [name for name, group in self.groups.items() if group.active]
        return [
            *(f"group {name} has members at the target, and keeps its offsets there" for name in result.busy),
            *(f"group {name} still has members at the source" for name in active),
        ]

    def _renew_offsets(self) -> Script[None]:
        """After a forced promotion: commit the copied offsets again, so that their retention begins now."""
        ends = dict.fromkeys(self.statuses, wire.OFFSET_MAX)
        with suppress(MirrorSetback):
            groups = yield from self.read_offsets(self.target, ends)
            copied = {name: group for name, group in groups.items() if not (group.share or group.joined)}
            yield from write_groups(self.target, copied, groups, ends, renew=True)

    def _await(self) -> Script[None]:
        """Every broker must know it: a producer takes the refusal of a mirrored topic as final."""
        yield from self.target.refresh(LANE)
        for node in sorted(self.target.brokers):
            there = yield from describe_at(self.target, LANE, node)
            if late := [name for name in self.topics if name not in there or there[name].state != wire.PROMOTED]:
                raise MirrorSetback(f"each partition of {named(late)} needs a leader, and enough replicas in sync")

    def _look_back(self, look: _Look) -> Script[None]:
        """Nothing keeps producers off the source.  And the mirror may have written older offsets of a group while this
        one wrote the last ones."""
        try:
            logs = yield from self.read_source({place: (end, NO_EPOCH) for place, end in look.ends.items()})
            self.grown = [place for place, log in logs.items() if log.high > look.ends[place]]
            yield from self._write_groups(look.ends)
        except MirrorSetback as setback:
            self.warnings.append(f"the last check after the promotion failed: {setback}")
