"""This module maps a consumer group (KIP-848), or the active tasks of a streams group (KIP-1071), to the specification
GroupConsumer.

    epoch, targetEpoch, members    the `ConsumerGroup` or `StreamsGroup`, including its uncommitted records
    reads                          stays empty: `checkers/holders.py` checks the clients

A new walk begins when the group is created, converted or loaded, and when records are undone. At that point only the
invariants are checked.

Invariant: every step that writes a record of the group is compared, except those after which a new walk begins.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from time import perf_counter_ns
from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.groups.context.output import GroupAction
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup
from odradek.core.features.groups.modern.streams.group import StreamsGroup
from odradek.core.features.groups.stored.streams_schema import ACTIVE, Task
from odradek.core.types import TopicPartition
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import World
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean, function

LABEL: Final = "Consumer"
"""The name under which the group coordinator reports, for the simulator's checks, every action of a consumer or streams
group. The first argument of such a report is the name of the specific action."""

DISCARD: Final = "Discard"
"""The action with which the coordinator reports that it has taken a change of the group back."""


@lru_cache(maxsize=1)
def module() -> Spec:
    """The specification."""
    return load_module("GroupConsumer")


def _partition(partition: TopicPartition | Task) -> Value:
    """Return a partition or a task as a value of the specification, which treats both alike."""
    name, index = partition
    return (name if isinstance(name, str) else name.hex(), index)


def _partitions(partitions: Iterable[TopicPartition | Task]) -> frozenset[Value]:
    return frozenset(map(_partition, partitions))


def _active(tasks: Mapping[Any, Any]) -> dict[Task, Any]:
    """Return the entries of a streams member's active tasks. Its other tasks are not compared."""
    return {task: epoch for (role, task), epoch in tasks.items() if role == ACTIVE}


def _with_epochs(epochs: Mapping[Any, int]) -> Value:
    """Return a TLA+ function from each partition of a member to the epoch since which the member has it."""
    return function({_partition(partition): epoch for partition, epoch in epochs.items()})


def observed(group: ConsumerGroup | StreamsGroup) -> Seen:
    """Return the values of the specification's variables that the coordinator has for this group."""
    compared: Any = _active if isinstance(group, StreamsGroup) else dict
    members = {
        member.id: Fn(
            epoch=member.epoch,
            assigned=_with_epochs(compared(member.assigned)),
            revoking=_with_epochs(compared(member.revoking)),
            target=_partitions(compared(member.target)),
        )
        for member in group.members.values()
    }
    return {"epoch": group.epoch, "targetEpoch": group.target_epoch, "members": function(members)}


def action(name: str, *arguments: Any) -> Label:
    """Translate an action that the group coordinator has reported (a label) into an action of the TLA+ specification.
    The labels of a consumer group omit the arguments that only streams groups have."""
    if name == "Replace":
        old, new, inherits = arguments
        return name, (old, new, boolean(inherits))
    if name == "Assign":
        return name, ({member: _partitions(target) for member, target in arguments[0].items()},)
    if name == "Reconcile":
        member, owned, wanted, *delays = arguments
        waits, locked = delays or (False, ())
        return name, (member, _partitions(owned), _partitions(wanted), boolean(waits), _partitions(locked))
    if name == "Commit":
        return name, (*arguments[:2], _partitions(arguments[2]))
    return name, arguments


class ConsumerGroups(Tie):
    """This `Tie` checks the group `group_id` on every node that coordinates it."""

    modules = ("GroupConsumer",)

    def __init__(self, world: World, group_id: str) -> None:
        self.world = world
        self.group_id = group_id
        self.walks: dict[str, tuple[ConsumerGroup | StreamsGroup, Walk]] = {}
        """By the name of a node: its object for the group, and the state of the specification for that object."""
        self.coordinators: dict[str, None] = {}
        """The nodes that had the group after their last step."""

    def live_walks(self) -> list[Walk]:
        """Return the walks of the nodes that coordinate the group."""
        return [self.walks[node][1] for node in self.coordinators]

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None:
        self.coordinators.pop(host.name, None)

    def ends(self) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        self.coordinators.pop(host.name, None)
        for shard_host in GROUPS.of(host.node.broker).hosts.values():
            shard = shard_host.shard
            group = shard.groups.get(self.group_id)
            if shard.serving and isinstance(group, ConsumerGroup | StreamsGroup):
                began = perf_counter_ns()
                self.coordinators[host.name] = None
                self._check_group(host.name, group, [label for label in shard.labels or () if label.group == group.id])
                self.spent_ns += perf_counter_ns() - began

    def _check_group(self, node: str, group: ConsumerGroup | StreamsGroup, labels: list[GroupAction]) -> None:
        """Take the actions that a coordinator has reported in one step, and compare the result with its group. If the
        group is a new object, or changes were undone, begin again from its present state."""
        reported = [label.witnesses for label in labels if label.action == LABEL]
        last, walk = self.walks.get(node, (None, None))
        if (
            walk is None
            or last is not group
            or (DISCARD,) in reported
            or any(label.action == "Refused" for label in labels)
        ):
            values: Seen = {"reads": frozenset(), **observed(group)}
            state = tuple([values[name] for name in module().variables])
            walk = Walk(module(), f"{node} group {group.id}", state, self.world.count)
            walk.take([], {})
            self.walks[node] = (group, walk)
        elif labels:
            walk.take([action(*witnesses) for witnesses in reported], observed(group))
