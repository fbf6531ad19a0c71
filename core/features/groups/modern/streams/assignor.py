"""This module is the sticky assignor, which distributes the tasks of a streams group among its members.

Moving a task with state is expensive, so an active task goes to the first of these members that is below its quota: its
previous owner, a previous standby, a member that has reported state for it, the least loaded member. Stateful tasks are
assigned first, then stateless tasks, then standbys. The assignor is a generator, so that a large assignment can be
computed in slices.

Invariant: every task is active on exactly one member, and no process has a task twice. The members' numbers of active
tasks differ by at most one, and so do their numbers of active tasks with state.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from heapq import heapify, heappop, heappush, heapreplace
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.features.groups.stored.streams_schema import ACTIVE, STANDBY, RoleTask, Task

NAME: Final = "sticky"

SLICE_TASKS: Final = 250


class TaskCandidate(NamedTuple):
    """The input of the assignor for one member."""

    process: str
    """The id of the process in which the member is a thread."""
    previous_target: Collection[RoleTask] = ()
    """The member's previous target assignment."""
    stored: Collection[tuple[Task, int]] = ()
    """The tasks whose state the member's process has, each with the offset that the state has reached."""


def assign(
    members: Sequence[TaskCandidate], stateful: Sequence[Task], stateless: Sequence[Task], standbys: int
) -> Sliced[list[list[RoleTask]]]:
    """Return the target assignment of each member.

    A stateful task gets `standbys` copies, as far as there are other processes. The generator yields its work, which is
    the number of tasks that it has examined.
    """
    if not members:
        return []
    placement = TaskPlacement(members)
    yield from placement.collect_preferences(members)
    yield from placement.assign_active(stateful)
    yield from placement.assign_active(stateless)
    copies = min(standbys, len(placement.threads) - 1)
    if copies > 0:
        yield from placement.keep_standbys(stateful, copies)
        yield from placement.add_standbys(stateful, copies)
    return placement.assignments


class TaskPlacement:
    """The state of one run of the assignor. Members are identified by their indexes."""

    def __init__(self, members: Sequence[TaskCandidate]) -> None:
        self.process = [member.process for member in members]
        self.assignments: list[list[RoleTask]] = [[] for _ in members]
        """The tasks that each member has got so far, with their roles."""
        self.hosts: dict[Task, list[str]] = {}
        """The processes to which each task was assigned."""
        self.placed = 0
        """The number of tasks assigned so far, in all roles."""
        self.threads: dict[str, list[int]] = {}
        """The members of each process."""
        self.preferences: tuple[dict[Task, list[int]], ...] = ({}, {}, {})
        """Three maps from a task to its preferred members: its previous owner, its previous standbys, and the members
        that hold its state, the most caught-up first."""
        for index, member in enumerate(members):
            self.threads.setdefault(member.process, []).append(index)

    def collect_preferences(self, members: Sequence[TaskCandidate]) -> Sliced[None]:
        """Fill `preferences` from the members' previous targets and reported offsets."""
        stored: dict[Task, list[tuple[int, int]]] = {}
        for index, member in enumerate(members):
            for role_tasks in slices(member.previous_target):
                for role, task in role_tasks:
                    self.preferences[role != ACTIVE].setdefault(task, []).append(index)
                yield len(role_tasks)
            for offsets in slices(member.stored):
                for task, offset in offsets:
                    stored.setdefault(task, []).append((-offset, index))
                yield len(offsets)
        for tasks in slices(list(stored)):
            self.preferences[2].update({task: [index for _, index in sorted(stored.pop(task))] for task in tasks})
            yield sum([len(self.preferences[2][task]) for task in tasks])

    def _give(self, index: int, role: int, task: Task) -> None:
        self.assignments[index].append((role, task))
        self.hosts.setdefault(task, []).append(self.process[index])
        self.placed += 1

    def assign_active(self, tasks: Sequence[Task]) -> Sliced[None]:
        """Assign active tasks in equal shares. The remainder is spread over the processes by their sizes."""
        role_tasks, count = self.assignments, len(self.assignments)
        share, remainder = divmod(self.placed + len(tasks), count)
        above = Counter([self.process[index] for index in range(count) if len(role_tasks[index]) > share])
        extra = {name: -(-remainder * len(threads) // count) - above[name] for name, threads in self.threads.items()}
        remainder -= above.total()

        def take(index: int, task: Task) -> bool:
            nonlocal remainder
            load, process = len(role_tasks[index]), self.process[index]
            if load > share or (load == share and min(remainder, extra[process]) <= 0):
                return False
            if load == share:
                remainder -= 1
                extra[process] -= 1
            self._give(index, ACTIVE, task)
            return True

        unassigned = _by_partition(tasks)
        yield len(unassigned)
        for preferred in filter(None, self.preferences):
            waiting, unassigned = unassigned, []
            for chunk in slices(waiting):
                unassigned += [
                    task for task in chunk if not any(take(index, task) for index in preferred.get(task, ()))
                ]
                yield len(chunk)
        by_load = [
            (len(role_tasks[member]), rank, member)
            for threads in self.threads.values()
            for rank, member in enumerate(threads)
        ]
        heapify(by_load)
        for chunk in slices(sorted(unassigned)):
            for task in chunk:
                while not take(by_load[0][2], task):
                    heappop(by_load)
                load, rank, index = by_load[0]
                heapreplace(by_load, (load + 1, rank, index))
            yield len(chunk)

    def keep_standbys(self, tasks: Sequence[Task], copies: int) -> Sliced[None]:
        """Assign standby tasks to members that already have the task's state, unless such a member already has its even
        share of all tasks."""
        role_tasks, ordered = self.assignments, _by_partition(tasks)
        share = -(-(self.placed + copies * len(tasks)) // len(role_tasks))
        yield len(ordered)
        for preferred in filter(None, (self.preferences[1], self.preferences[0], self.preferences[2])):
            for chunk in slices(ordered):
                for task in chunk:
                    hosts = self.hosts[task]
                    for index in preferred.get(task, ()):
                        if len(hosts) <= copies and len(role_tasks[index]) < share and self.process[index] not in hosts:
                            self._give(index, STANDBY, task)
                yield len(chunk)

    def add_standbys(self, tasks: Sequence[Task], copies: int) -> Sliced[None]:
        """Assign the remaining standbys to the least loaded members of the least loaded processes."""
        by_load = {
            name: sorted([(len(self.assignments[member]), member) for member in threads])
            for name, threads in self.threads.items()
        }
        loads = {name: sum([load for load, _ in threads]) for name, threads in by_load.items()}
        processes = sorted([(loads[name] / len(by_load[name]), name) for name in by_load])
        for task in tasks:
            hosts, seen = self.hosts[task], []
            while len(hosts) <= copies:
                seen.append(name := heappop(processes)[1])
                if name not in hosts:
                    load, index = by_load[name][0]
                    heapreplace(by_load[name], (load + 1, index))
                    loads[name] += 1
                    self._give(index, STANDBY, task)
            for name in seen:
                heappush(processes, (loads[name] / len(by_load[name]), name))
            yield 1 + len(seen)


def slices[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield the items in order, in lists of at most `SLICE_TASKS`."""
    rest = iter(items)
    while some := list(islice(rest, SLICE_TASKS)):
        yield some


def _by_partition(tasks: Iterable[Task]) -> list[Task]:
    """Sort tasks by partition, so that a member that keeps only some of its tasks keeps some of each subtopology."""
    return sorted(tasks, key=itemgetter(1, 0))
