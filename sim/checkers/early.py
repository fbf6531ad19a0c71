"""This checker verifies that nothing is deleted, aborted or expired without cause, or before its time.

It measures each period itself, independently of the node's timers, and only reads. A note of the node triggers each
check:

    DeletedForAReason  a segment is deleted only for its age, for the size of its log, or on a client's request; its age
                       is no reason during the wait after a jump of the clock
    AbortedInTime      a transaction times out only after its timeout
    ForgottenInTime    a transactional id expires only after `transactional.id.expiration.ms` without a change
    ShrunkInTime       a follower with its records leaves the ISR only after `replica.lag.time.max.ms` behind, or if it
                       is impaired (which `impairments.py` judges), or refuses records after a fault of its disk

Clients check the rest: `members` the eviction from a group, and `committers` the expiry of offsets.
"""

from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise
from typing import Any, Final, NamedTuple, cast

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import (
    ISR_CHANGE_REQUESTED,
    LOG_COMPACTED,
    SEGMENTS_DELETED,
    TRANSACTION_TIMED_OUT,
    TRANSACTIONAL_ID_EXPIRED,
)
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.features.transactions.schema import TxnEntry, TxnState
from odradek.core.log.segments.segment import Segment
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant
from odradek.sim.checkers.excuses import IMPAIRED_MS_MAX, damaged_at, has_damage, may_be_impaired
from odradek.sim.checkers.id_changes import IdChanges
from odradek.sim.checkers.invariants import Marks
from odradek.sim.plans.plan import Plan
from odradek.sim.world import Violation, World
from odradek.sim.world.durations import at_watchdog_pace
from odradek.sim.world.host import AMONG_NODES, Host

WEEK_MS: Final = 7 * 86_400_000
IMPAIRMENT_KNOWN_MS: Final = 40_000
"""For how long a leader may still go by a report of an impairment that has ended, if newer reports are lost."""
SLACK_MS: Final = 5
"""The tolerance for the drift of clocks, and for rounding to milliseconds."""


class Moment(NamedTuple):
    """One instant, as the true time of the simulation and as the wall clock of one machine."""

    true: Instant
    wall: int


class Process:
    """This class holds what the checker has observed of one process of a node."""

    def __init__(self) -> None:
        self.segments: dict[str, list[Segment]] = {}
        """The segments of each log before this step."""
        self.ids: dict[str, TxnEntry] = {}
        self.shards: defaultdict[int, IdChanges] = defaultdict(IdChanges)
        self.ahead_ms = 0
        """The most by which the wall clock of the process was ahead of true time."""
        self.lowest_offset_ms: int | None = None
        """The smallest difference between the wall clock of the process and true time. After a jump of its clock, a
        node may keep to the earlier time for a while, so it may write timestamps with this offset."""
        self.caught_up: dict[str, tuple[Leader, dict[int, Instant]]] = {}
        """For each log and follower, the last time at which the follower is known to have had all records."""


class Early:
    """This `Watcher` checks each timeout and deletion that a node reports against the time that has really passed."""

    def __init__(
        self,
        world: World,
        plan: Plan,
        marks: dict[str, Marks],
        deletions_requested: dict[tuple[str, int], int],
        must_wait: Callable[[Host], bool] = lambda host: False,
    ) -> None:
        self.must_wait = must_wait
        """Returns whether a node must delete nothing by age, because the world has made its clock jump."""
        self.world = world
        self.marks = marks
        self.deletions_requested = deletions_requested
        """By partition, the offset below which clients requested the deletion of records."""
        self.topics = {topic.name: topic.config for topic in plan.topics}
        self.processes: dict[str, Process] = {}
        self.starts: dict[str, int] = {}
        """By log, the highest log start offset that any leader has had."""
        self.since: dict[tuple[object, ...], Moment] = {}
        """When a transaction, or a state of a transactional id, was first seen on any node."""
        self.impaired_at: dict[int, Instant] = {}
        """By node id, the true time of the last step in which the node was impaired, or deposed as a stalled leader."""
        self.hosts: dict[int, Host] = {}
        """The hosts that have started, by node id."""
        self.judges: dict[str, Callable[[Host, Node, Process, Any], None]] = {
            SEGMENTS_DELETED: self._deleted,
            TRANSACTION_TIMED_OUT: self._aborted,
            TRANSACTIONAL_ID_EXPIRED: self._forgotten,
            ISR_CHANGE_REQUESTED: self._shrunk,
        }

    def began(self, host: Host) -> None:
        """Reset what was observed of the node, because a new process has started."""
        self.processes[host.name] = Process()
        self.hosts[host.plan.node_id] = host

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: the timers of a process end with the process."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check that each action that the notes of a step report was justified by the state before the step."""
        node, marks, seen = host.node, self.marks[host.name], self.processes[host.name]
        if node is None:
            return
        if type(event) is ev.Woke or seen.lowest_offset_ms is None:
            offset_ms = host.now.wall - self.world.now // MS
            if seen.lowest_offset_ms is None or offset_ms < seen.lowest_offset_ms:
                seen.lowest_offset_ms = offset_ms
        if node.stage in AMONG_NODES and (controller := node.broker.metadata.controller) is not None:
            self.impaired_at.update(dict.fromkeys(controller.stalled_leaders, self.world.now))
        if node.broker.watchdog.impairment:
            self.impaired_at[node.broker.config.node_id] = self.world.now
        if marks.last_note_step == marks.steps:
            for note in effects:
                if type(note) is ef.Note and note.text == LOG_COMPACTED:
                    assert type(event) is ev.Done
                    _swap(seen.segments.get(note.fields["log"], []), note.fields["log"], event.value)
                elif type(note) is ef.Note and note.text in self.judges:
                    self.judges[note.text](host, node, seen, note.fields)
        for replica in marks.changes.replicas:
            log = replica.log
            if log.segments != seen.segments.get(log.name):
                seen.segments[log.name] = log.segments[:]
            if type(replica) is Leader:
                self._leads(host, seen, replica)
        if TRANSACTIONS_TOPIC in node.broker.coordinators:
            self._transactions(host, node, seen)

    # Segments ----------------------------------------------------------------------------------------------------

    def _deleted(self, host: Host, node: Node, seen: Process, fields: Any) -> None:
        replica = node.broker.replicas.by_log.get(fields["log"])
        if replica is None or replica.name not in self.topics:
            return
        log, config = replica.log, self.topics[replica.name]
        bytes_min, age_min = int(config.get("retention.bytes", -1)), int(config.get("retention.ms", WEEK_MS))
        if "local.retention.ms" in config:  # Whether the records are in the tier is judged by its specification.
            bytes_min = int(config["local.retention.bytes"])
            age_min = age_min if config["local.retention.ms"] == "-2" else int(config["local.retention.ms"])
        allowed = max(
            self.deletions_requested.get((replica.name, replica.partition.partition), 0), self.starts.get(log.name, 0)
        )
        left = sum(segment.size for segment in log.segments)
        for segment in reversed(seen.segments.get(log.name, ())):
            if allowed < segment.next <= fields["start"] and segment not in log.segments:
                age = host.now.wall - (segment.max_time if segment.max_time >= 0 else segment.created)
                if age < 0 and "local.retention.ms" in config:  # It counts from when the next segment began.
                    both = (*seen.segments[log.name], *log.segments)
                    age = max([age, *(host.now.wall - later.created for later in both if later.base >= segment.next)])
                must_wait = self.must_wait(host)
                if not 0 <= bytes_min <= left and (age <= age_min or must_wait):
                    what = f"{host.name} deleted {segment.file} of {replica.name}, {age} ms old, leaving {left} bytes"
                    raise Violation("DeletedForAReason", what + ", just after a jump of its clock" * must_wait)
                left += segment.size
                self.world.count("deletions judged")

    # Transactions ------------------------------------------------------------------------------------------------

    def _transactions(self, host: Host, node: Node, seen: Process) -> None:
        hosts = node.broker.coordinators[TRANSACTIONS_TOPIC].hosts
        if not hosts:
            return
        now = Moment(self.world.now, host.now.wall)
        seen.ahead_ms = max(seen.ahead_ms, now.wall - now.true // MS)
        for index, shard_host in hosts.items():
            changed = not shard_host.loading and seen.shards[index].changed(shard_host.shard.entries)
            for name, entry in shard_host.shard.entries.items() if changed else ():
                if seen.ids.get(name) != entry:
                    seen.ids[name] = entry
                    # The entry's own timestamp counts only as far as the world has given this process such a clock.
                    stamp = entry.started if entry.state is TxnState.ONGOING else entry.updated
                    earliest_wall = now.true // MS + (seen.lowest_offset_ms or 0)
                    wall = min(now.wall, max(stamp, earliest_wall))
                    self.since.setdefault(_period(name, entry), Moment(now.true, wall))

    def _passed_ms(self, host: Host, seen: Process, name: str, entry: TxnEntry) -> int:
        """Return an upper bound for the time that a node can have measured, by its wall clock or its monotonic clock,
        since the open transaction of the transactional id `name` began. Without an open transaction, the time counts
        from the id's last update."""
        since = self.since.get(_period(name, entry)) or Moment(self.world.now, entry.updated)
        wall = max(host.now.wall, self.world.now // MS + seen.ahead_ms)
        return max(wall - since.wall, (self.world.now - since.true) // MS) + SLACK_MS

    def _aborted(self, host: Host, node: Node, seen: Process, fields: Any) -> None:
        entry = _ended(node, fields["id"], lambda after: after is not None and after.state is TxnState.PREPARE_ABORT)
        if entry is not None and entry.state is TxnState.ONGOING:
            passed = self._passed_ms(host, seen, fields["id"], entry)
            if passed < entry.timeout_ms:
                raise Violation("AbortedInTime", f"{fields['id']} timed out after {passed} of {entry.timeout_ms} ms")
            self.world.count("timeouts of transactions judged")

    def _forgotten(self, host: Host, node: Node, seen: Process, fields: Any) -> None:
        if (entry := _ended(node, fields["id"], lambda after: after is None)) is not None:
            passed = self._passed_ms(host, seen, fields["id"], entry)
            span = node.broker.config.transactional_id_expiration_ms
            if passed < span:
                raise Violation("ForgottenInTime", f"{fields['id']} expired after {passed} of {span} ms")
            self.world.count("expired transactional ids judged")

    # Followers ---------------------------------------------------------------------------------------------------

    def _leads(self, host: Host, seen: Process, leader: Leader) -> None:
        log = leader.log
        if log.start > self.starts.get(log.name, 0):
            self.starts[log.name] = log.start
        if leader.followers is None:
            return
        known = seen.caught_up.get(log.name)
        if known is None or known[0] is not leader:
            known = seen.caught_up[log.name] = (leader, dict.fromkeys(leader.isr, host.mono))
        for progress in leader.followers.by_node.values():
            if progress.last_fetch_at == host.mono and progress.end >= log.end:
                known[1][progress.node] = host.mono

    def _shrunk(self, host: Host, node: Node, seen: Process, fields: Any) -> None:
        span = node.broker.config.replica_lag_time_max_ms
        for name, (leader, times) in seen.caught_up.items():
            named = (leader.name, leader.partition.partition) == (fields["topic"], fields["partition"])
            if not named or node.broker.replicas.by_log.get(name) is not leader or leader.followers is None:
                continue
            for number, progress in leader.followers.by_node.items():
                dropped = number in fields["isr"] and number not in fields["wanted"] and number in times
                impaired_at = self.impaired_at.get(number) if number in leader.context.impaired else None
                known_ns = at_watchdog_pace(IMPAIRMENT_KNOWN_MS) * MS
                is_impaired = impaired_at is not None and self.world.now - impaired_at < known_ns
                if is_impaired or (not progress.accepts_records and self._may_refuse_records(number)):
                    continue
                if dropped and not 0 <= progress.end < leader.high_watermark:
                    passed = (host.mono - times[number]) // MS
                    if passed < span:
                        what = f"{host.name} drops {number} from the ISR of {name} after {passed} of {span} ms"
                        raise Violation("ShrunkInTime", what)
                    self.world.count("followers dropped from the ISR judged")

    def _may_refuse_records(self, node_id: int) -> bool:
        follower = self.hosts[node_id]
        was_just_damaged = self.world.now - damaged_at(follower) <= IMPAIRED_MS_MAX * MS
        return may_be_impaired(self.world, follower.name) or was_just_damaged or has_damage(follower)


def _swap(segments: list[Segment], log: str, result: CleaningResult) -> None:
    """Replace in `segments` the inputs of a compaction pass by its outputs. Retention runs in the same step, and must
    be checked against the outputs: one that has lost its newest records is older than its input, and so expires
    earlier."""
    copies = [Segment(log, summary.base, summary.created) for summary, _ in result.outputs]
    for copy, (summary, _) in zip(copies, result.outputs, strict=True):
        copy.restore(summary)
    kept = [segment for segment in segments if not copies[0].base <= segment.base < copies[-1].next]
    segments[:] = sorted([*kept, *copies], key=lambda segment: segment.base)


def _ended(node: Node, name: str, ends: Callable[[TxnEntry | None], bool]) -> TxnEntry | None:
    """Return the state of the transactional id `name` just before it was aborted or expired. That is the state before
    its last uncommitted change whose result satisfies `ends`, or its present state if the log refused that change.

    The state from before the node's step cannot be used, because one step may both load the coordinator's state and end
    a transaction that it finds there.
    """
    for shard_host in node.broker.coordinators[TRANSACTIONS_TOPIC].hosts.values():
        states = [step.entry for step in shard_host.shard.uncommitted.get(name, ())]
        found = [before for before, after in pairwise(states) if ends(after)]
        if entry := (found[-1] if found else shard_host.shard.entries.get(name)):
            return cast("TxnEntry", entry)
    return None


def _period(name: str, entry: TxnEntry) -> tuple[object, ...]:
    """Return a key that identifies, on all nodes, the open transaction of a transactional id, or otherwise its last
    update."""
    if entry.state is TxnState.ONGOING:
        return (name, entry.producer_id, entry.epoch, entry.started)
    return (name, entry.updated)
