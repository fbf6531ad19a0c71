"""This module assembles the mirror, which copies topics with their offsets, and the offsets of groups, until its topics
are promoted.

Invariant: the mirror keeps no state that must survive it. A new mirror continues from the positions that the target
reports, and fences the old one.
"""

from itertools import islice

from odradek.core.features.mirroring.client import flow
from odradek.core.features.mirroring.client.groups import read_groups, write_groups
from odradek.core.features.mirroring.client.interface import RetriableMirrorError, Script
from odradek.core.features.mirroring.client.joining import keep_joining
from odradek.core.features.mirroring.client.state import JOINS, TOPICS, MirrorPlan, MirrorState
from odradek.core.features.mirroring.client.topics import TopicFollower
from odradek.core.types import Instant
from odradek.core.wire.mirrors import NOT_CREATED, PARTITIONS_MAX, AppendMirrorsRequest, MirrorAppend, MirrorAppendTopic

REPORT_MS = 2000
REPORTS_PER_SECOND_MAX = 1000
REPORT_MS_MAX = 10_000
FIRST_GROUPS_MS = 500
RENEW_MS = 3_600_000
"""The interval at which unchanged offsets are committed again, so that they do not expire at the target."""


def report_interval_ms(partitions: int) -> int:
    """Return the interval at which a mirror of this many partitions reports the progress of each to the target."""
    return min(REPORT_MS_MAX, max(REPORT_MS, 1000 * partitions // REPORTS_PER_SECOND_MAX))


class Mirror(MirrorState):
    """The machine behind `odradek mirror run`. It starts the scripts of all parts, and fetches and appends in each
    step.

    `ScriptMachine` describes how it is driven.
    """

    def __init__(self, plan: MirrorPlan) -> None:
        super().__init__(plan)
        self.start(TOPICS, TopicFollower(self).follow())
        self.start(JOINS, keep_joining(self))
        self.start("reports", self._keep_reporting())
        self.start("refusals", self._keep_reporting_refusals())
        self.start("groups", self._follow_groups())

    @property
    def deadline(self) -> Instant | None:
        return min([at for at in (super().deadline, flow.next_fetch_at(self)) if at is not None], default=None)

    def decide(self) -> None:
        if not self.ended:
            flow.append(self)
            flow.fetch(self)

    def _keep_reporting(self) -> Script[None]:
        """Report regularly about each running copy. The target shows the last report, and moves its log start with
        it."""
        while True:
            running = [copy for copy in self.copies() if copy.running]
            for copy in running:
                self.queue_of(copy).due[copy] = None
            yield report_interval_ms(len(running))

    def _keep_reporting_refusals(self) -> Script[None]:
        """Let the target know which topics are missing there, and why.  The response does not matter."""
        while True:
            topics = [
                MirrorAppendTopic(name=name, generation=NOT_CREATED, partitions=(MirrorAppend(problem=problem),))
                for name, problem in islice(self.refused_topics.items(), PARTITIONS_MAX)
            ]
            if topics:
                yield [self.target.anywhere("refusals", AppendMirrorsRequest(topics=tuple(topics)))]
            yield REPORT_MS

    def _follow_groups(self) -> Script[None]:
        while "*" not in self.plan.groups.excluded:
            if not any(copy.running for copy in self.copies()):
                yield FIRST_GROUPS_MS
                continue
            try:
                self.set_warnings("groups", (yield from self._copy_groups()))
            except RetriableMirrorError as retriable_error:
                self.set_warnings("groups", [f"the offsets of groups are not copied: {retriable_error}"])
            yield self.plan.interval_ms

    def _copy_groups(self) -> Script[list[str]]:
        """Copy the offsets of groups once. Returns a message for everything that was not copied."""
        began_ms = self.now.wall
        copied = {copy.partition: copy.copied for copy in self.copies() if copy.running}
        at_source = yield from read_groups(self.source, self.plan.groups.has)
        at_target = yield from read_groups(self.target, at_source.groups.__contains__)
        if at_target.failures:
            return at_target.failures
        running = {
            copy.partition: min(copy.copied, copied.get(copy.partition, -1)) for copy in self.copies() if copy.running
        }
        copied = {partition: end for partition, end in running.items() if end >= 0}
        renew = began_ms // RENEW_MS > self.groups_ms // RENEW_MS >= 0
        result = yield from write_groups(self.target, at_source.groups, at_target.groups, copied, renew=renew)
        self.group_writes += len(result.written)
        if not at_source.failures and not result.failures:
            self.groups_ms = began_ms
        busy = [f"the offsets of group {name} are not copied: it has members at the target" for name in result.busy]
        return [*at_source.failures, *result.failures, *busy]
