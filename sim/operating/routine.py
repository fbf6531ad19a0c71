"""The routine work of an operator, on a cluster without faults. Each task is a program that waits for its own end.

Invariant (RoutineWorkEnds): each step of a task ends within `STEP_MS`, whatever the load.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.sim.checkers.harmless import Harmless
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import bulk
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.reassignments import PREFERRED, reassign
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen
from odradek.sim.world.settled import unsettled

STEP_MS: Final = 240_000
"""It is enough for the load of a plan to end, and for its slowest link to carry all records several times."""
MOVED_PARTITIONS: Final = 4

Assignment = dict[NamedPartition, tuple[int, ...]]
"""The ids of the replicas of each partition, the preferred leader first."""


class Routine(NamedTuple):
    """What a task works with."""

    client: Client
    operator: Operator
    checker: Harmless


def restart_all(routine: Routine) -> Program:
    """Restart the machines one after the other, each when all replicas are in sync."""
    client, operator, _ = routine
    one_of_each = list({host.plan.machine: host for host in operator.hosts}.values())
    for host in client.rng.sample(one_of_each, len(one_of_each)):
        yield from _wait_for(lambda: unsettled(operator.hosts, ()))
        yield from _restart(routine, operator.faults.on_machine_of(host))
    yield from _wait_for(lambda: unsettled(operator.hosts, ()))
    operator.did_routine("rolling restarts", client.name)


def _restart(routine: Routine, hosts: list[Host]) -> Program:
    client, operator, checker = routine
    checker.expect_new_leaders()
    operator.shut_down(hosts)
    yield from _wait_for(lambda: ", ".join(f"{host.name} has not stopped" for host in hosts if host.node is not None))
    yield client.gap()
    operator.start(hosts)
    yield from _wait_for(lambda: unsettled(operator.hosts, ()))
    yield client.gap()


def move_partitions(routine: Routine) -> Program:
    """Move some partitions to two machines, and then to three, so that leaders change and new replicas copy."""
    client, operator, checker = routine
    partitions = list(_assignment(operator))
    moved = client.rng.sample(partitions, min(MOVED_PARTITIONS, len(partitions)))
    checker.expect_new_leaders()
    for count in (2, 3):
        wanted = {partition: replicas_on_machines(client, operator, count) for partition in moved}
        yield from _move(routine, wanted)
    operator.did_routine("reassignments", client.name)


def _assignment(operator: Operator) -> Assignment:
    """Return the present replicas in the topics that no client deletes."""
    lasting = {OFFSETS_TOPIC, bulk.TOPIC, *(topic.name for topic in operator.faults.plan.topics)}
    partitions = operator.evidence.image.partitions()
    return {(topic.name, index): tuple(state.replicas) for topic, index, state in partitions if topic.name in lasting}


def _move(routine: Routine, wanted: Assignment) -> Program:
    client, operator, _ = routine
    while len((yield from reassign(client, wanted))) < len(wanted):
        yield client.pause()

    def unfinished() -> str:
        present = _assignment(operator)
        return ", ".join(
            f"{topic}-{index} has not moved to {replicas}"
            for (topic, index), replicas in wanted.items()
            if present[topic, index] != replicas
        )

    yield from _wait_for(lambda: unfinished() or unsettled(operator.hosts, ()))


def replicas_on_machines(client: Client, operator: Operator, count: int) -> tuple[int, ...]:
    """Draw the ids of `count` brokers on different machines, or one of each machine if there are fewer."""
    by_machine: dict[str, list[int]] = {}
    for host in operator.brokers:
        by_machine.setdefault(host.plan.machine, []).append(host.plan.node_id)
    machines = client.rng.sample(list(by_machine), min(count, len(by_machine)))
    return tuple(chosen(client.rng, by_machine[machine]) for machine in machines)


def elect_other_leaders(routine: Routine) -> Program:
    """Make the second replica of each partition the preferred one, and request the election of preferred leaders."""
    client, operator, checker = routine
    rotated = {partition: (*replicas[1:], replicas[0]) for partition, replicas in _assignment(operator).items()}
    checker.expect_new_leaders()
    yield from _move(routine, rotated)
    checker.election_requested()
    yield from client.request(ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None))
    operator.did_routine("preferred elections", client.name)


def _wait_for(why_not: Callable[[], str]) -> Program:
    """Wait until `why_not` returns no more reason to wait."""
    if not (yield from wait_until(lambda: not why_not(), STEP_MS)):
        raise Violation("RoutineWorkEnds", f"after {STEP_MS // 1000} s, {why_not()}")


TASKS: Final[dict[str, Callable[[Routine], Program]]] = {
    "rolling restart": restart_all,
    "reassignment": move_partitions,
    "election": elect_other_leaders,
}
