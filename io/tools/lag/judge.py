"""This module decides the status of a consumer group, in each partition and as a whole. The commands, the console and
the lag monitor only show its verdicts.

A *reading* is one poll of the cluster's offsets. A partition's `window` sums up its recent readings.

Invariant: the status is OK only on evidence that the group reads something, that its offset is within the log, and that
it is not falling behind. A stall needs evidence too. Without either, the status is unknown. No rule compares the lag
with a threshold.
"""

from odradek.core.base.commit_progress import Mover
from odradek.io.client.admin.groups import STABLE
from odradek.io.tools.lag.observation import HOLDS_BACK_MEMBERS
from odradek.io.tools.lag.report import Basis, GroupLag, Ownership, PartitionLag
from odradek.io.tools.lag.verdict import Status, Verdict
from odradek.io.tools.lag.window import WINDOW, Trend

CRASH_LOOP_VISITS = 2
"""In a crash loop, at least this many members in a row have joined and left without moving the offset. A single one is
an ordinary restart."""
CRASH_LOOP_ENDS_MS = 15 * 60_000
"""A crash loop is over if no member has left for this long. Kubernetes waits at most five minutes for a restart."""

FIRST_INTERVAL_MS = 60 * 60_000
"""A new coordinator does not know how often a group commits. So a member that keeps fetching has this long for its
first commit, before it counts as stalled."""

LONG_POLL_MS = 30_000
"""A fetch at the end of a log may wait for this long, so its member need not send another one meanwhile."""
FETCH_PAUSE_MS_MAX = FIRST_INTERVAL_MS // 2
"""A member whose last fetch is older than this has stopped fetching, however long the records have waited."""
SILENCE_MS = 20_000
"""A member is silent after this time without a heartbeat. By default, clients send one every 3 or 5 s."""
REPEATS_MIN = 2
"""A member fetches in a loop if it has repeated one offset this often. A single repeat may be the fetch that got the
first record after a wait at the end of the log."""
REPEAT_ENDS_MS = 60_000
"""Such a loop is over if the last fetch is older than this."""

_WITHOUT_OWNER = {
    Ownership.REBALANCING: Verdict.REBALANCING,
    Ownership.UNASSIGNED: Verdict.UNASSIGNED,
    Ownership.IDLE_MEMBERS: Verdict.UNSUBSCRIBED,
    Ownership.NOBODY: Verdict.STOPPED,
}


def judge(group: GroupLag) -> GroupLag:
    """Return the group with a verdict on each partition and on the whole. Call it again after any change of the group,
    such as new observations."""
    partitions = {}
    for partition, lag in group.partitions.items():
        own = _by_offsets(lag)
        verdict = _in_its_group(lag, own, group)
        is_same = own is lag.own_verdict and verdict is lag.verdict
        partitions[partition] = lag if is_same else lag._replace(own_verdict=own, verdict=verdict)
    group = group._replace(partitions=partitions)
    return group._replace(verdict=_of_whole_group(group))


def _of_whole_group(group: GroupLag) -> Verdict:
    worst, members = group.worst, group.group.members
    if worst is not None and worst.is_troubled:
        return worst.verdict
    if any(observation.warns for observation in group.observations):
        return Verdict.OBSERVED
    if group.unreadable:
        return Verdict.UNREADABLE
    if worst is not None:
        return worst.verdict
    if any(member.assigned for member in members):
        # The members have only empty partitions. If records arrive in a topic that the group has left, they may have
        # subscribed to a misspelt name, for which the broker has created a topic automatically.
        if any(lag.has_new_records for lag in group.partitions.values()):
            return Verdict.UNUSED_TOPICS
        return Verdict.UNEXAMINED if group.unexamined else Verdict.KEEPS_UP
    # A new share group is stable before it has its partitions.
    is_idle = group.group.state == STABLE and not group.share and {member.assigned for member in members} == {()}
    return Verdict.IDLE_MEMBERS if is_idle else Verdict.READS_NOTHING


def _in_its_group(lag: PartitionLag, own: Verdict, group: GroupLag) -> Verdict:
    """Combine the verdict `own`, which the offsets of a partition give, with what else is known of its group."""
    if lag.is_stale:
        return Verdict.UNREADABLE
    if lag.is_former:
        return Verdict.FORMER_TOPIC
    observations = [observation for observation in group.observations if observation.concerns(lag.place)]
    if own.status is Status.STALL and own not in (Verdict.LOST, Verdict.BEYOND_END):
        return Verdict.HELD_BACK if any(found.cause in HOLDS_BACK_MEMBERS for found in observations) else own
    if not own.is_troubled and any(observation.warns for observation in observations):
        return Verdict.OBSERVED
    return Verdict.UNEXAMINED if group.unexamined and own is Verdict.KEEPS_UP else own


def _by_offsets(lag: PartitionLag) -> Verdict:
    """Return the verdict from this partition alone. Records that were deleted unread, and an offset beyond the end of
    the log, take precedence over progress."""
    by_progress = _by_progress(lag)
    if lag.lost and not lag.is_loss_over:
        if not (lag.is_loss_certain or by_progress.is_stuck):
            return Verdict.MAYBE_LOST
        return Verdict.LOST if lag.ownership.is_attended else Verdict.STOPPED_AND_LOST
    if lag.is_beyond_end:
        return Verdict.BEYOND_END if lag.ownership.is_attended else Verdict.STOPPED_BEYOND_END
    return Verdict.MAYBE_MARKERS if by_progress.is_stuck and lag.age.may_be_drained else by_progress


def _by_progress(lag: PartitionLag) -> Verdict:
    window = lag.window
    if not window.waiting:
        return Verdict.IDLE_MEMBERS if lag.ownership is Ownership.IDLE_MEMBERS else Verdict.KEEPS_UP
    if _is_crash_loop(lag):
        return Verdict.CRASH_LOOP
    # A stall needs `WINDOW` readings at one offset while records wait, and two of the usual commit intervals.
    if window.waiting < WINDOW or window.at_ms - window.waiting_since < 2 * lag.interval_ms:
        return _before_a_commit_is_due(lag)
    if window.steady < WINDOW or window.at_ms - window.steady_since < 2 * lag.interval_ms:
        # A new owner of the partition gets the same time again. But a restart is no progress, so an earlier stall
        # continues.
        return Verdict.STILL_STUCK if lag.was_stalled else Verdict.TOO_EARLY
    return _WITHOUT_OWNER.get(lag.ownership) or _of_stuck_member(lag)


def _is_crash_loop(lag: PartitionLag) -> bool:
    window = lag.window
    # The runs of a job that found nothing to read are no crashes.
    failed = [visit for visit in lag.progress.visits if visit.joined_at >= window.waiting_since]
    return (
        lag.committed
        and len(failed) >= CRASH_LOOP_VISITS
        and window.waiting >= WINDOW
        and window.at_ms - window.waiting_since >= 2 * lag.progress.usual_interval_ms
        and window.at_ms - failed[-1].left_at <= CRASH_LOOP_ENDS_MS
    )


def _before_a_commit_is_due(lag: PartitionLag) -> Verdict:
    """Return the verdict while records wait, but not yet for long enough to call it a stall."""
    window = lag.window
    if window.has_gone_back:
        return Verdict.REWOUND
    if not _has_seen_progress(lag):
        return Verdict.TOO_EARLY
    if window.has_caught_up or (len(window.commits) == 1 and _has_no_backlog(lag)):
        return Verdict.KEEPS_UP
    if window.readings < WINDOW:
        return Verdict.TOO_EARLY
    by_trend = {Trend.HOLDS: Verdict.KEEPS_UP, Trend.LAG_GROWS: Verdict.LAG_GROWS, Trend.AGEING: Verdict.FALLS_BEHIND}
    return by_trend.get(window.backlog.trend, Verdict.TOO_EARLY)


def _has_seen_progress(lag: PartitionLag) -> bool:
    """Whether the offset was last moved by a consumer that may still be running, and not by a reset."""
    if not lag.ownership.is_attended:
        return lag.is_standalone
    if lag.committed and lag.progress.mover is not Mover.UNKNOWN:
        return lag.progress.mover is Mover.MEMBER
    return len(lag.window.commits) > 1 or lag.window.has_caught_up


def _has_no_backlog(lag: PartitionLag) -> bool:
    """Whether the first unread record is too young to be a backlog: it arrived after the last commit, or at most one
    commit interval or reading before it."""
    since_commit_ms = lag.window.at_ms - lag.progress.moved_at
    return lag.age.ms is not None and lag.age.ms <= since_commit_ms + max(lag.interval_ms, lag.reading_ms)


def _of_stuck_member(lag: PartitionLag) -> Verdict:
    """Return why the owner of a partition does not move its offset, although a commit is overdue."""
    window, fetching, progress = lag.window, lag.fetching, lag.progress
    is_silent = lag.silent_ms >= SILENCE_MS
    if not fetching.is_certain:
        # The member's fetches are not known for certain. Without a committed offset it may rightly have begun at the
        # end of the log, so it is stuck only if records have arrived since.
        must_commit = lag.committed or (lag.basis is Basis.FIRST_COMMIT and lag.has_new_records)
        return Verdict.SILENT if is_silent else Verdict.STUCK if must_commit else Verdict.FETCHES_UNKNOWN

    waited_ms = window.at_ms - window.waiting_since
    is_at_end = fetching.offset is not None and fetching.offset >= lag.end
    # A client library keeps prefetching for a while after its application has hung. So a fetch in the first half of the
    # wait proves nothing.
    pause_ms_max = min(waited_ms // 2, SILENCE_MS if is_silent else FETCH_PAUSE_MS_MAX)
    if fetching.age_ms is None or fetching.age_ms > max(pause_ms_max, is_at_end * LONG_POLL_MS):
        return Verdict.SILENT if is_silent else Verdict.DOES_NOT_FETCH
    # The offset was committed before this coordinator took over, so the usual interval is unknown.
    is_inherited = progress.mover is Mover.UNKNOWN and lag.committed and not lag.interval_ms
    if (is_at_end or fetching.has_advanced) and is_inherited and waited_ms < FIRST_INTERVAL_MS:
        return Verdict.INTERVAL_UNKNOWN
    if is_at_end and _has_left_only_the_last_record(lag):
        return Verdict.LAST_RECORD_LEFT
    if not is_at_end and fetching.repeats >= REPEATS_MIN and fetching.age_ms <= REPEAT_ENDS_MS:
        return Verdict.FETCHES_AGAIN
    return Verdict.DOES_NOT_COMMIT if (fetching.offset or 0) > lag.offset else Verdict.STUCK


def _has_left_only_the_last_record(lag: PartitionLag) -> bool:
    """Whether a member seems to commit the offset of the record that it has processed, instead of the next offset: only
    the last record is left, and it existed at the time of the commit."""
    is_older_than_commit = lag.age.ms is not None and lag.window.at_ms - lag.age.ms <= lag.progress.moved_at
    return lag.progress.mover is Mover.MEMBER and lag.end == lag.progress.offset + 1 and is_older_than_commit
