"""This module has the incidents that the operator handles while clients work and other faults strike.

Each incident follows a page of `docs/operating/`. With `is_careful` false, the operator skips the waits of that page,
or takes its steps in another order. The operator runs as a simulated client; `client.final` becomes true when the run's
phase with faults is over.

Invariant: an incident ends in bounded time. The operator never lets two quorums run. In a static quorum, it never wipes
a voter that has metadata which the other voters lack. The product promises nothing after either mistake.
"""

from collections.abc import Callable
from typing import Final

from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.operating.files import survey_of
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import has_same_metadata, is_fully_replicated, quorum_survives_wipe

WAIT_MS: Final = 8000
"""The longest time for which the operator waits for the cluster before the next step."""


def replace_disks(client: Client, operator: Operator, is_careful: bool) -> Program:
    """Replace the disk of each broker in turn (`replace-disk.md`). A careless operator does not wait for the ISRs."""
    for host in _shuffled(client, operator.brokers):

        def may_begin(host: Host = host) -> bool:
            is_ready = is_fully_replicated(operator.hosts) if is_careful else has_same_metadata(operator.controllers)
            return is_ready and quorum_survives_wipe(host, operator.hosts)

        if client.final or not (yield from wait_until(may_begin, WAIT_MS)):
            return
        operator.stop([host])
        operator.replace_disk(host)
        yield Sleep(between(client.rng, 10, 1000))
        operator.start([host])


def lose_replicas(client: Client, operator: Operator, is_careful: bool) -> Program:
    """Lose all brokers but one that has fallen behind (`lost-records.md`). It needs dedicated controllers.

    A careful operator starts that broker and elects it. A careless one first starts the others, on empty disks."""
    behind, *lost = _shuffled(client, operator.brokers)
    if behind.plan.is_controller:
        return
    operator.stop([behind])
    yield Sleep(between(client.rng, 0, 5000))
    operator.stop(lost)
    if not is_careful:
        for host in lost:
            operator.replace_disk(host)
        operator.start(lost)
        yield from wait_until(lambda: all(host.ready for host in lost), WAIT_MS)
        yield Sleep(between(client.rng, 0, 2000))
        if client.rng.random() < 0.3:
            yield from operator.elect_uncleanly(client)
    operator.start([behind])
    yield from wait_until(lambda: behind.ready, WAIT_MS)
    yield from operator.elect_uncleanly(client)
    yield Sleep(between(client.rng, 0, 3000))


def lose_quorum(client: Client, operator: Operator, is_careful: bool) -> Program:
    """Lose all controllers but one, which may have fallen behind (`no-quorum.md`).

    A careless operator adds the new machines before the unclean election, and may let a lost voter keep its disk."""
    survivor, *lost = _shuffled(client, operator.controllers)
    if not lost or operator.survivor is not None:  # A run has at most one recovery of the quorum.
        return
    operator.stop([survivor])
    yield Sleep(chosen(client.rng, (1, 1, 500, 4000)))
    known = survey_of(survivor).metadata().image.topics
    if any(topic not in known for topic, _ in operator.evidence.partitions):
        return  # The survivor's disk lacks a topic, so its clients could not go on after a recovery.
    operator.stop(lost)
    operator.recover_quorum(survivor)
    keeps_disk = not is_careful and client.rng.random() < 0.5
    for host in lost[keeps_disk:]:
        operator.replace_disk(host)
    operator.start([survivor])
    if is_careful:
        yield from wait_until(lambda: survivor.ready or not survivor.plan.is_broker, WAIT_MS)
        yield from operator.elect_uncleanly(client)
    for host in lost:
        yield Sleep(between(client.rng, 0, 1500))
        operator.start([host])
    yield from wait_until(lambda: has_same_metadata(operator.controllers), WAIT_MS)
    for host in lost:
        yield from operator.add_voter(client, host)
    if not is_careful:
        yield from operator.elect_uncleanly(client)


def repair_damage(client: Client, operator: Operator, is_careful: bool) -> Program:
    """Find one partition damaged on some or all of its brokers, and repair each (`damage.md`).

    A careless operator forces the repair by naming the topic. That gives up the damaged records even if the replica
    could have fetched them from another."""
    partition = chosen(client.rng, list(operator.evidence.by_log.values()))
    damaged = _shuffled(client, operator.brokers)[: between(client.rng, 1, len(operator.brokers))]
    for host in damaged:
        operator.faults.damage(host, f"{partition.log}/*.log")
    for host in damaged:
        yield Sleep(between(client.rng, 0, 3000))
        operator.stop([host])
        operator.repair(host, None if is_careful else partition.name[0])
        operator.start([host])


INCIDENTS: Final[dict[str, Callable[[Client, Operator, bool], Program]]] = {
    "disks": replace_disks,
    "replicas": lose_replicas,
    "quorum": lose_quorum,
    "damage": repair_damage,
}


def handle(client: Client, operator: Operator) -> Program:
    """Handle the incidents in the client's option `incidents`: pairs of a name and whether the operator is careful."""
    for name, is_careful in client.plan.options["incidents"]:
        if client.final:
            return
        client.activity = f"handling the incident {name}"
        yield from INCIDENTS[name](client, operator, is_careful)
        operator.start(operator.hosts)
        yield client.gap()


def _shuffled(client: Client, hosts: list[Host]) -> list[Host]:
    return client.rng.sample(hosts, len(hosts))
