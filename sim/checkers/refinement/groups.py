"""This module maps a classic consumer group of the broker to the specification GroupClassic.

The coordinator reports what it does as *labels*. This module repeats them as actions of the specification, and compares
the result with the coordinator's *shard*: its state for one partition of `__consumer_offsets`. The variables are:

    state, gen, leader, members    the `Group`; a member is joined or waiting while its JoinGroup or SyncGroup is parked
    stored                         the group's generation and offsets, as a replay of the whole log would give them
    tail                           the records beyond the high watermark; each takes one offset of the log, in order
    owns, ackedOffset              what members have received in responses
    base, syncs, commits, reads    not observable: only the actions change them

`base` is `stored` after the committed records only. `syncs`, `commits` and `reads` are the responses to SyncGroup,
OffsetCommit and OffsetFetch that are under way. The field `upto` of each counts the records of `tail` that it awaits.

Which records have survived a failover is known only when the next shard has read its log, so the action is taken then.
In a cluster, a deposed coordinator may still run. So each leader epoch has walks of its own, which begin as copies of
those of the epoch that wrote the last record of the new leader's log.

Invariant: the mapping only reads the shard, its labels and the offsets of its log, and compares nothing before the
shard serves requests.
"""

from collections.abc import Callable, Iterator
from copy import copy
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.coordinator.host import ShardHost
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.output import GroupAction as GroupLabel
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.replica.leader import Leader
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean, from_python, function, show

NO_ONE: Final = ""

STATES: Final = {
    GroupState.EMPTY: "Empty",
    GroupState.PREPARING: "Preparing",
    GroupState.COMPLETING: "Completing",
    GroupState.STABLE: "Stable",
}

WRITES: Final = (
    "Assign",
    "CompleteEmpty",
    "StaticReplace",
    "CommitOffset",
    "TxnCommit",
    "CoordinatorCommit",
    "Expire",
    "ExpireGroup",
)
"""Actions that write one record of one group."""

NOT_MODELLED: Final = ("TopicDeleted", "Row", "Consumer")
"""The actions that the group coordinator reports and the specification GroupClassic does not describe. After one of
them, the group is no longer checked. The specification Namesakes describes deleted topics."""


@lru_cache(maxsize=1)
def module() -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    return load_module("GroupClassic", {"NoOne": NO_ONE})


def parts(assignment: bytes) -> Value:
    """The partitions of an assignment.  An unreadable assignment counts as one partition of its own."""
    return _read_parts(bytes(assignment)) if assignment else frozenset()


@lru_cache(maxsize=256)
def _read_parts(assignment: bytes) -> Value:
    try:
        return frozenset([tuple(partition) for partition in consumer_protocol.assigned(assignment)])
    except Exception:  # a hostile client may say anything
        return frozenset([("unreadable", assignment.hex())])


def classic(shard: Shard, name: str) -> Group | None:
    """Return the group with this name, if it exists and uses the classic protocol."""
    group = shard.groups.get(name)
    return group if isinstance(group, Group) else None


def members(group: Group | None) -> Value:
    """Return the variable `members` for a group."""
    group_members = group.members.values() if group is not None else ()
    return function(
        {
            member.id: Fn(
                instance=member.instance_id or NO_ONE,
                joined=boolean(member.join is not None),
                waiting=boolean(member.sync is not None),
                assigned=parts(member.assignment),
            )
            for member in group_members
        }
    )


def stored_variable(shard: Shard, group: str) -> Value:
    """Return the variable `stored`: the group's stored generation, its offsets, and those of open transactions."""
    stored = shard.stored_groups.metadata.get(group)
    generation = Fn(gen=0, leader=NO_ONE, assigned=())
    if stored is not None:
        assigned = {
            member.member_id: Fn(instance=member.group_instance_id or NO_ONE, parts=parts(bytes(member.assignment)))
            for member in stored.members
        }
        generation = Fn(gen=stored.generation, leader=stored.leader or NO_ONE, assigned=function(assigned))
    offsets = {tuple(where): value.offset for where, value in shard.stored_groups.offsets_of(group).items()}
    pending = {
        partition: tuple([Fn(pid=producer_id, offset=value.offset) for producer_id, value in txn_offsets])
        for partition, txn_offsets in shard.stored_groups.pending_of(group).items()
    }
    return Fn(group=generation, offsets=function(offsets), pending=function(pending))


def actions(label: GroupLabel) -> list[Label]:
    """Translate an action that the group coordinator has reported (a label) into actions of the specification
    GroupClassic."""
    name, arguments = label.action, label.witnesses
    if name == "Join":
        return [("Join", (arguments[0], arguments[1] or NO_ONE))]
    if name == "Assign":
        leader, generation, assignments = arguments
        return [("Assign", (leader, generation, {member: parts(what) for member, what in assignments.items()}))]
    if name in ("CommitOffset", "TxnCommit"):
        member, generation, changes, *producer_id = arguments
        epoch = max(generation, -1)
        return [
            (name, (member, epoch, (change.key.topic, change.key.partition), change.value.offset, *producer_id))
            for change in changes
        ]
    if name == "Expire":
        return [("Expire", (frozenset(arguments),))]
    if name == "SyncTimeout":
        return [("SyncTimeout", (frozenset(arguments[0]), arguments[1] or NO_ONE))]
    return [(name, tuple([NO_ONE if witness is None else witness for witness in arguments]))]


class Loaded(NamedTuple):
    """This class holds the records that a group coordinator has loaded from its log before they were committed. The
    specification treats them as committed. The broker does not: its responses wait, and a power cut may remove the
    records."""

    base: Value
    """The specification's `stored`, the group's stored state, before the uncommitted records that the coordinator has
    loaded."""
    tail: tuple[Value, ...]
    ends: list[int]
    """The end offset of each record in `tail`."""


class GroupWalk:
    """This class checks one group, across reloads of its shard."""

    def __init__(self, group: str, title: str, count: Callable[[str], None]) -> None:
        spec = module()
        self.group = group
        self.count = count
        self.walk = Walk(spec, title, spec.initial()[0], count)
        self.ends: list[int] = []
        """The end offset of each record of the specification's `tail`."""
        self.loaded: Loaded | None = None
        self.last: Group | None = None
        """The object that the shard had for the group after the last labelled step."""
        self.late_responses: frozenset[Value] = frozenset()
        """The responses that were in flight when offsets or the group expired, or when the shard was reloaded. The
        specification forgets them then, but they can still arrive."""
        self.overwritten: set[Value] = set()
        """The in-flight responses to commits that were followed by a commit of a lower offset. They guarantee
        nothing."""

    def fork(self, title: str) -> GroupWalk:
        """Return a copy of this walk, for another coordinator."""
        other = copy(self)
        other.walk = Walk(module(), title, self.walk.state, self.count)
        other.ends = list(self.ends)
        other.overwritten = set(self.overwritten)
        return other

    def take_step(self, labels: list[Label], ends: list[int], high_watermark: int, shard: Shard) -> None:
        """Take the actions `labels`, whose records end at the offsets `ends`, and commit the records below
        `high_watermark`."""
        self.ends += ends
        refused = sum(int(arguments[0]) for action, arguments in labels if action == "Refused")
        if refused:
            del self.ends[-refused:]
        done = sum(1 for end in self.ends if end <= high_watermark)
        del self.ends[:done]
        if done:
            self.loaded = None
            labels = [*labels, ("CommitTail", (done,))]
        if any(action in ("Expire", "ExpireGroup") for action, _ in labels):
            self._keep_late_responses(len(self.walk["tail"]))
        self._allow_lower_offsets(
            [arguments for action, arguments in labels if action in ("CommitOffset", "TxnCommit")]
        )
        if shard.serving:
            self.walk.take(self._with_drops(labels, shard), self._observed(shard))
        else:  # It has resigned later in the same step, and has dropped its state.
            self.walk.take(labels, {})

    def _allow_lower_offsets(self, commits: list[Any]) -> None:
        """When one of `commits` has a lower offset than an earlier commit, stop requiring that the higher offset
        survives, because the last commit wins.

        The specification's clients commit increasing offsets. A real client may commit a lower one, also through an
        abandoned request that arrives late.
        """
        responses = [Fn({**response, "upto": 0}) for response in self.walk["commits"]] if commits else []
        for member, _, partition, offset, *in_transaction in commits:
            self.overwritten.update(
                [response for response in responses if response["part"] == partition and response["offset"] > offset]
            )
            if not in_transaction:
                responses.append(from_python({"by": member, "part": partition, "offset": offset, "upto": 0}))
                self.overwritten.discard(responses[-1])
            acked = dict(self.walk["ackedOffset"])
            if acked.get(partition, 0) > offset:
                self.walk.set_variables({"ackedOffset": function(acked | {partition: offset})})

    def has_pending_offsets(self, producer_id: int) -> bool:
        """Return whether the specification holds offsets of this producer's open transaction."""
        pending = dict(self.walk["stored"]["pending"])
        return any(offset["pid"] == producer_id for offsets in pending.values() for offset in offsets)

    def undone(self, to: int) -> None:
        """A full disk has undone the records from offset `to` on. Responses that wait for earlier records are still
        sent."""
        self._keep_late_responses(sum(end <= to for end in self.ends))

    def _keep_late_responses(self, records: int) -> None:
        """Remember the responses that wait for at most this number of records, because they can still arrive."""
        responses = self.walk["syncs"] | self.walk["commits"]
        self.late_responses |= {Fn({**response, "upto": 0}) for response in responses if response["upto"] <= records}

    def _with_drops(self, labels: list[Label], shard: Shard) -> list[Label]:
        """Return the actions `labels`, with the action Drop added before or after them if the coordinator has removed
        the group's object from memory. The coordinator does not report that removal as an action itself."""
        before, self.last = self.last, classic(shard, self.group)
        if self.last is not before and self.walk["gen"] and self.walk.allows("Drop", ()):
            labels = [("Drop", ()), *labels]
        return [*labels, ("Drop", ())] if self.last is None else labels

    def _observed(self, shard: Shard) -> Seen:
        group = classic(shard, self.group)
        return {
            "serving": from_python(shard.serving),
            "state": STATES[group.state] if group is not None else "Empty",
            "gen": group.generation if group is not None else 0,
            "leader": (group.leader if group is not None else None) or NO_ONE,
            "members": members(group),
            "stored": stored_variable(shard, self.group),
        }

    def has_sent(self, action: str, response: Value) -> bool:
        """Return whether the coordinator may have sent a response, which `action` receives."""
        return response in self.late_responses or self.walk.allows(action, (response,))

    def receive(self, action: str, response: Value) -> None:
        """Check that the specification has sent a response that a member has received, unless it is a late one."""
        if response in self.overwritten and self.walk.allows(action, (response,)):
            return
        if response not in self.late_responses or self.walk.allows(action, (response,)):
            self.walk.take([(action, (response,))], {})

    def failed_over(self, shard: Shard, high_watermark: int) -> None:
        """Checks what a new shard has loaded from the log. The records that have survived must be a prefix of the
        tail."""
        base, loaded, ends = self.loaded or (self.walk["base"], (), [])
        tail, found = (*loaded, *self.walk["tail"]), stored_variable(shard, self.group)
        for kept in range(len(tail), -1, -1):
            if self._replay(base, tail[:kept]) == found:
                break
        else:
            what = f"{self.walk.name}: loaded {show(found)}, committed was {show(base)}, then {show(tail)}"
            raise Violation("StateEqualsReplay", what)
        lost = kept < len(loaded)
        if lost:
            self.walk.set_variables({"base": base, "tail": tail})
        self.loaded, self.ends = Loaded(base, tail[:kept], [*ends, *self.ends][:kept]), []
        self.settle(high_watermark)
        self.walk.take([("Failover", (kept if lost else kept - len(loaded),)), ("Load", ())], self._observed(shard))

    def settle(self, high_watermark: int) -> None:
        """Treat the loaded records below the high watermark as committed: they cannot be lost any more."""
        if self.loaded is not None:
            base, tail, ends = self.loaded
            done = sum(end <= high_watermark for end in ends)
            self.loaded = Loaded(self._replay(base, tail[:done]), tail[done:], ends[done:]) if ends[done:] else None

    def _replay(self, base: Value, tail: Value) -> Value:
        """Return the value of `stored` that results from applying the records `tail` to `base`."""
        return self.walk.spec.evaluate("Fold", args=(base, tail))


def sync_response(member: str, generation: int, assignment: bytes) -> tuple[str, Value]:
    """Return the action by which a member receives its assignment, and its argument."""
    return "ReceiveSync", from_python({"to": member, "gen": generation, "parts": parts(assignment), "upto": 0})


def commit_response(member: str, partition: NamedPartition, offset: int) -> tuple[str, Value]:
    """Return the action by which a member learns that an offset is committed, and its argument."""
    return "ReceiveCommit", from_python({"by": member, "part": partition, "offset": offset, "upto": 0})


class Coordinators:
    """This class holds the walks of one partition of `__consumer_offsets`: one for a single node, and one for each
    leader epoch in a cluster."""

    def __init__(self, count: Callable[[str], None]) -> None:
        self.count = count
        self.by_epoch: dict[int, ShardWalk] = {}
        self.is_compared: dict[str, bool] = {}
        """For each group that a coordinator has had, whether it is being compared."""
        self.compared_once: dict[str, None] = {}
        """The groups that are compared, or were before they were excluded."""

    def walk_for(self, machine: str, leader: Leader, is_alone: bool) -> ShardWalk:
        """Return the walk for the coordinator on this leader."""
        epoch = 0 if is_alone else leader.epoch
        if epoch not in self.by_epoch:
            title, log = f"{machine} shard {leader.partition.partition}", leader.log
            walk = ShardWalk(title, self)
            source = self.by_epoch.get(log.epochs.at(leader.epoch_start_offset - 1))
            if source is not None and source.high_watermark <= leader.epoch_start_offset:
                walk.groups = {name: group.fork(f"{title} group {name}") for name, group in source.groups.items()}
            elif leader.epoch_start_offset:
                self.exclude_all()  # PartitionReplication judges whether the faults allow a loss.
            self.by_epoch[epoch] = walk
        return self.by_epoch[epoch]

    def exclude(self, group: str) -> None:
        """Stop comparing a group."""
        self.is_compared[group] = False
        for walk in self.by_epoch.values():
            walk.groups.pop(group, None)

    def exclude_all(self) -> None:
        """Stop comparing the groups that exist, because a fault has taken committed records from the log."""
        for group in list(self.is_compared):
            self.exclude(group)

    def walks_of(self, group: str) -> Iterator[GroupWalk]:
        """Yield the walks of a group, the latest first."""
        return (walk.groups[group] for walk in reversed(self.by_epoch.values()) if group in walk.groups)


class ShardWalk:
    """This class checks the groups of one shard."""

    def __init__(self, title: str, coordinators: Coordinators) -> None:
        self.title = title
        self.coordinators = coordinators
        self.groups: dict[str, GroupWalk] = {}
        self.host: ShardHost[Shard] | None = None
        self.shard: Shard | None = None
        self.serving = False
        self.end = 0
        """The end offset of the shard's log after the last step, or -1 while the shard loads."""
        self.high_watermark = -1

    def is_unchanged(self, host: ShardHost[Shard]) -> bool:
        """Whether nothing has happened since the last step."""
        shard, leader = host.shard, host.leader
        return (
            shard is self.shard
            and not shard.labels
            and leader.high_watermark == self.high_watermark
            and leader.log.end == self.end
        )

    def stepped(self, host: ShardHost[Shard]) -> None:
        """Check the groups of the shard against the specification after a step of the node."""
        shard = host.shard
        self.high_watermark = host.leader.high_watermark
        if shard is not self.shard:
            if host is self.host:
                for walk in self.groups.values():
                    walk.undone(host.leader.log.end)
            self.host = host
            self.shard = shard
            self.serving = False
            shard.labels = []
        assert shard.labels is not None
        if not shard.serving:
            self.end = -1
            return
        if not self.serving:
            self.serving = True
            self._exclude_changed_by_load(shard)
            for walk in self.groups.values():
                walk.failed_over(shard, self.high_watermark)
        else:
            self._take_labels(shard, host)
        self.end = host.leader.log.end
        shard.labels.clear()

    def resigned(self) -> None:
        """Take the actions of the step in which the shard has stopped serving."""
        if self.serving and self.shard is not None and self.host is not None:
            self.high_watermark = self.host.leader.high_watermark
            self._take_labels(self.shard, self.host)
        elif self.shard is not None:
            self._exclude_changed_by_load(self.shard)
        self.serving = False

    def _exclude_changed_by_load(self, shard: Shard) -> None:
        """Stop comparing the groups that a shard has changed before it served, such as for a deleted topic."""
        for label in shard.labels or ():
            self.coordinators.exclude(label.group)

    def _take_labels(self, shard: Shard, host: ShardHost[Shard]) -> None:
        """Sort the labels of a step by group, compute the end offset of each record that they wrote, and take their
        actions. A transaction marker is one record for all groups of its transaction."""
        assert shard.labels is not None
        taken: dict[str, list[Label]] = {}
        ends: dict[str, list[int]] = {}
        end = self.end
        for label in shard.labels:
            if label.action in ("Marker", "Row"):
                end += 1
            if label.action == "Marker":
                for group in self._groups_in_transaction(label.witnesses[0], taken):
                    taken.setdefault(group, []).extend(actions(label))
                    ends.setdefault(group, []).append(end)
                continue
            if label.action in NOT_MODELLED or label.group in shard.stored_groups.records:
                self.coordinators.exclude(label.group)
            for action in actions(label):
                taken.setdefault(label.group, []).append(action)
                if action[0] in WRITES:
                    end += 1
                    ends.setdefault(label.group, []).append(end)
        for group, labels in taken.items():
            if not self.coordinators.is_compared.setdefault(group, True):
                continue
            walk = self.groups.get(group)
            if walk is None:
                walk = self.groups[group] = GroupWalk(group, f"{self.title} group {group}", self.coordinators.count)
                self.coordinators.compared_once[group] = None
            walk.take_step(labels, ends.get(group, []), host.leader.high_watermark, shard)
        self._follow_commits(shard, host.leader.high_watermark)

    def _groups_in_transaction(self, producer_id: int, taken: dict[str, list[Label]]) -> list[str]:
        """Return the groups for which a producer has pending offsets. `taken` holds the earlier actions of the current
        step, which the specification has not seen yet."""
        groups = [group for group, walk in self.groups.items() if walk.has_pending_offsets(producer_id)]
        for group, labels in taken.items():
            if any(action == "TxnCommit" and arguments[-1] == producer_id for action, arguments in labels):
                groups.append(group)
        return list(dict.fromkeys(groups))

    def _follow_commits(self, shard: Shard, high_watermark: int) -> None:
        """Commit the records below the high watermark, in the specification of each group."""
        for walk in self.groups.values():
            walk.settle(high_watermark)
            if walk.ends and walk.ends[0] <= high_watermark:
                walk.take_step([], [], high_watermark, shard)
