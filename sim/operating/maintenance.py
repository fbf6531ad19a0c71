"""Routine maintenance by the steps of the manual, while faults strike.

Two operators work at the same time: one on the machines, one machine at a time, and one on the topics. Unlike those of
`routine.py`, their tasks cannot count on a calm cluster. So a wait for health gives up after a while, and a task that
could cost data or the quorum is then skipped. A rolling restart goes on, because a controlled shutdown loses nothing.

When the plan's faults end (`Client.final`), one machine may still be broken. An operator then only brings the cluster
back to all its nodes, voters and replicas; a topic that it has created may stay. It starts the nodes that it has
stopped at once, but leaves the broken machine alone, and stops no node until that machine is repaired.

Invariant: maintenance stays within the fault budget. It replaces a disk only when the other nodes have all its data.
"""

import re
from collections.abc import Callable, Generator, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

from odradek.core.types import MS, NodeId
from odradek.core.wire.brokers import UnregisterBrokerRequest
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.quorum_admin import QuorumAdmin
from odradek.sim.clients.reassignments import PREFERRED, reassign
from odradek.sim.operating.acts import REQUEST_MS, Operator
from odradek.sim.operating.everyday import Attempt, EverydayClient
from odradek.sim.operating.routine import Assignment, replicas_on_machines
from odradek.sim.plans.plan import IN_SYNC_MIN, QUORUM_PORT, REPLICAS_MAX, STANDARD_TOPICS
from odradek.sim.world.formatting import BOOTSTRAP_SERVERS, format_for_joining
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen
from odradek.sim.world.settled import is_fully_replicated

Wait = Generator[ClientOperation, Any, bool]

POLL_MS: Final = 20
"""Between two chains of faults, a cluster is healthy only for moments."""
PATIENCE_MS: Final = 5000
"""How long an operator waits for a step before it goes on, or skips a task."""
JOINING_MS: Final = 2000
"""How long the operator watches a node with a new disk, before it checks that node's bootstrap servers."""
FIXED_VOTERS: Final = "controller.quorum.voters"

is_ready = attrgetter("ready")


def _knows_address(host: Host, moved: Host, address: str) -> bool:
    """Return whether `host` runs, and has this address for each role of the node `moved`."""
    if host.node is None or host.raft is None:
        return False
    node_id = NodeId(moved.plan.node_id)
    as_voter = [endpoint.host for endpoint in host.raft.voters.endpoints_of(node_id)]
    broker = host.node.broker.metadata.image.brokers.get(node_id)
    as_broker = [] if broker is None else [endpoint.host for endpoint in broker.endpoints]
    return (address in as_voter or not moved.plan.is_controller) and (address in as_broker or not moved.plan.is_broker)


def _sit_out_calm_stretch(client: Client) -> Program:
    """Wait while the plan's clock stands. A restart or a move would excuse the delays that are judged meanwhile."""
    while not client.world.plan_clock.is_running:
        yield Sleep(POLL_MS)


class Maintenance:
    """One operator. Each public method is a task."""

    def __init__(self, client: Client, operator: Operator, model: Model) -> None:
        self._client = client
        self._operator = operator
        self._requests = EverydayClient(client, operator, model)
        self._quorum = QuorumAdmin(client, lambda: {host.name: host.identity.directory_id for host in operator.hosts})
        self._has_dynamic_voters = bool(operator.faults.plan.voters)
        self._topics_created = 0

    # Machines ----------------------------------------------------------------------------------------------------

    def restart_all(self) -> Program:
        """Restart the machines one after the other. While each is stopped, try one drawn everyday request."""
        operator, rng = self._operator, self._client.rng
        one_of_each = list({host.plan.machine: host for host in operator.hosts}.values())
        for host in rng.sample(one_of_each, len(one_of_each)):
            yield from _sit_out_calm_stretch(self._client)
            if self._client.final:
                return
            machine = operator.faults.on_machine_of(host)
            yield from self._stop(machine)
            create_topic = partial(self._requests.create_topic, self._new_topic())
            attempts: list[Callable[[], Attempt]]
            attempts = [create_topic, self._requests.init_transactions, self._requests.commit_offset]
            yield from self._try(chosen(rng, attempts))
            yield from self._start(machine)
            self._did("restarts", host)
            yield from self._wait_for_health()

    def replace_disk(self) -> Program:
        """Follow `docs/operating/replace-disk.md`. Half of the operators forget to check the bootstrap servers."""
        operator = self._operator
        host = chosen(self._client.rng, [operator.hosts[0], chosen(self._client.rng, operator.hosts)])
        # A removal that may still take effect could leave the lost disk as one of only two voters.
        if self._quorum.removals_in_doubt or not (yield from self._wait(partial(operator.may_lose_disks, [host]))):
            return
        operator.stop([host])
        operator.faults.replace_disk(host)
        format_for_joining(host)
        self._did("disks replaced by the manual", host)
        if self._client.rng.random() < 0.5:
            self._update_bootstrap_servers([host])
        yield self._client.gap()
        yield from self._start([host])
        if self._has_dynamic_voters:
            has_one_server = len(host.config().controller_quorum_bootstrap_servers) == 1
            if has_one_server and not (yield from self._wait(partial(is_ready, host), JOINING_MS)):
                self._update_bootstrap_servers([host])
                yield from self._restart([host])
            yield from self.add_voters()

    def change_address(self) -> Program:
        """Follow "When a voter gets a new address" in `docs/operating/add-remove-nodes.md`, for any node."""
        operator = self._operator
        host = chosen(self._client.rng, operator.hosts)
        if not (yield from self._wait(lambda: operator.may_lose_disks([host]))):
            return  # The quorum must be able to do without the node until it has its new address.
        yield from self._stop([host])
        address = self._client.net.names.move(host.name)
        listeners = re.sub(r"//[^:]*:", f"//{address}:", host.config().properties["listeners"])
        host.edits |= {"listeners": listeners, "advertised.listeners": None}
        self._did("addresses changed", host)
        is_fixed_voter = host.plan.is_controller and not self._has_dynamic_voters
        if is_fixed_voter:
            self._update_fixed_voters()
        yield from self._start([host])
        for other in operator.hosts:
            if is_fixed_voter and other is not host:
                yield from self._restart([other])
                yield from self._wait(partial(is_ready, other))
        while not all(_knows_address(other, host, address) for other in operator.hosts):
            self._client.activity = f"waiting for all nodes to use the address {address}"
            yield self._client.pause()
        self._client.net.names.moving.remove(host.name)
        self._update_bootstrap_servers(operator.hosts)

    def remove_and_add_broker(self) -> Program:
        """Decommission a broker, and add it again, as `docs/operating/add-remove-nodes.md` says. A node that is only a
        broker returns with an empty disk. With three brokers, partitions have two replicas in between."""
        operator = self._operator
        only_brokers = [host for host in operator.brokers if not host.plan.is_controller]
        host = chosen(self._client.rng, only_brokers or operator.brokers)
        node_id = host.plan.node_id
        if (yield from self._try(partial(self._move_away, host))):
            yield from self._stop([host])
            if (yield from self._try(partial(self._unregister, host))):
                self._did("brokers decommissioned", host)
                if only_brokers and not operator.broken and not self._replicas_on(node_id):
                    operator.faults.replace_disk(host)
                    format_for_joining(host)
                yield self._client.gap()
            yield from self._start([host])
        yield from self._restore_replicas()

    def _replicas_on(self, node_id: int) -> Assignment:
        partitions = self._operator.evidence.image.partitions()
        return {(topic.name, index): state.replicas for topic, index, state in partitions if node_id in state.replicas}

    def _move_away(self, host: Host) -> Attempt:
        """Request the moves that empty a broker, and return whether it is empty. New topics may get replicas on it."""
        node_id = host.plan.node_id
        staying = [broker for broker in self._operator.brokers if broker is not host]
        wanted = {
            partition: self._filled([replica for replica in replicas if replica != node_id], staying)
            for partition, replicas in self._replicas_on(node_id).items()
        }
        # Do not wait for a connection: no broker may serve until this operator has started `host` again.
        if wanted and (yield from self._client.reached(node := chosen(self._client.rng, staying).name)):
            yield from reassign(self._client, wanted, at=node)
        return not self._replicas_on(node_id)

    def _unregister(self, host: Host) -> Attempt:
        """Unregister a stopped broker, after moving the replicas that it has got in the meantime."""
        if (yield from self._move_away(host)):
            yield from self._operator.request(self._client, UnregisterBrokerRequest(broker_id=host.plan.node_id))
        return host.plan.node_id not in self._operator.evidence.image.brokers

    def remove_and_add_voter(self) -> Program:
        """Remove a voter from a healthy quorum, and add it again."""
        host = chosen(self._client.rng, self._operator.controllers)
        if (yield from self._wait(partial(self._operator.may_lose_disks, [host]))):
            yield from self._quorum.remove(host.plan.node_id, host.identity.directory_id)
            yield self._client.gap()
            yield from self.add_voters()

    def add_voters(self) -> Program:
        """Remove the voters whose disks were replaced, and make every controller a voter. Each round makes one
        change, until the voters are the controllers with their present disks (`QuorumAdmin.living`)."""
        quorum = self._quorum
        while (voters := (yield from quorum.describe())) != quorum.living:
            if voters is not None:
                yield from quorum.complete(voters)
            self._client.activity = f"waiting for all nodes to vote: {sorted(voters or ())} do"
            yield self._client.pause()

    # Topics ------------------------------------------------------------------------------------------------------

    def move_partition(self) -> Program:
        """Move a partition to two brokers and then to three, and elect the preferred leaders."""
        client, operator = self._client, self._operator
        topic = chosen(client.rng, [topic for topic in operator.faults.plan.topics if topic.name in STANDARD_TOPICS])
        partition = (topic.name, client.rng.randrange(topic.partitions))
        yield from reassign(client, {partition: replicas_on_machines(client, operator, IN_SYNC_MIN)})
        yield client.gap()
        yield from self._restore_replicas(only=partition)
        yield from client.request(ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None), REQUEST_MS)
        operator.did_routine("reassignments", client.name)

    def create_and_delete_topic(self) -> Program:
        """Create a topic, add a partition to it, and delete it."""
        name, requests = self._new_topic(), self._requests
        for attempt in (requests.create_topic, requests.add_partition, requests.delete_topic):
            if not (yield from self._try(partial(attempt, name))):
                return
            yield self._client.gap()
        self._operator.did_routine("topics created and deleted", self._client.name)

    def _new_topic(self) -> str:
        self._topics_created += 1
        return f"{self._client.name}-{self._topics_created}"

    def _restore_replicas(self, only: NamedPartition | None = None) -> Program:
        """Give three replicas to every partition, or to the partition `only`, and wait until they have moved."""
        while True:
            wanted, is_moving = {}, False
            for topic, index, state in self._operator.evidence.image.partitions():
                if only not in (None, (topic.name, index)):
                    continue
                staying = [replica for replica in state.replicas if replica not in state.removing]
                is_moving |= bool(state.adding or state.removing)
                if len(staying) < REPLICAS_MAX:
                    wanted[topic.name, index] = self._filled(staying, self._operator.brokers)
            if not wanted and not is_moving:
                return
            self._client.activity = f"waiting for moves; {list(wanted)} have too few replicas"
            if wanted:
                yield from reassign(self._client, wanted)
            yield self._client.gap()

    def _filled(self, replicas: Sequence[int], brokers: list[Host]) -> tuple[int, ...]:
        """Return the replicas with further ones from `brokers`, on other machines, up to three in all."""
        machines = {host.plan.machine for host in brokers if host.plan.node_id in replicas}
        filled = list(replicas[:REPLICAS_MAX])
        for host in self._client.rng.sample(brokers, len(brokers)):
            if len(filled) < REPLICAS_MAX and host.plan.machine not in machines:
                filled.append(host.plan.node_id)
                machines.add(host.plan.machine)
        return tuple(filled)

    # Steps -------------------------------------------------------------------------------------------------------

    def _stop(self, hosts: list[Host]) -> Program:
        """Request a controlled shutdown of these nodes, and wait for their end."""
        while self._operator.broken:
            yield Sleep(POLL_MS)
        self._operator.shut_down(hosts)
        while any(host.node is not None for host in hosts):
            self._client.activity = f"waiting for {hosts[0].name} to stop"
            yield Sleep(POLL_MS)
            if self._operator.faults.ended and hosts[0].name not in self._operator.faults.gone:
                self._operator.shut_down(hosts)  # The repair of a broken machine has started it again.

    def _start(self, hosts: list[Host]) -> Program:
        while hosts[0] in self._operator.broken:
            yield Sleep(POLL_MS)
        self._operator.start(hosts)

    def _restart(self, hosts: list[Host]) -> Program:
        yield from self._stop(hosts)
        yield from self._start(hosts)

    def _update_bootstrap_servers(self, hosts: list[Host]) -> None:
        """Write the addresses of all controllers into the files of those nodes that have bootstrap servers."""
        names = self._client.net.names
        servers = ",".join(f"{names.address_of(host.name)}:{QUORUM_PORT}" for host in self._operator.controllers)
        for host in hosts if self._has_dynamic_voters else []:
            host.edits[BOOTSTRAP_SERVERS] = servers

    def _update_fixed_voters(self) -> None:
        names = self._client.net.names
        voters = [
            f"{host.plan.node_id}@{names.address_of(host.name)}:{QUORUM_PORT}" for host in self._operator.controllers
        ]
        for host in self._operator.hosts:
            host.edits[FIXED_VOTERS] = ",".join(voters)

    def _wait_for_health(self) -> Wait:
        return (yield from self._wait(lambda: is_fully_replicated(self._operator.hosts)))

    def _wait(self, condition: Callable[[], bool], patience_ms: int = PATIENCE_MS) -> Wait:
        """Wait for a condition, and return whether it holds. The result is False once the faults have ended."""
        deadline = self._client.world.now + patience_ms * MS
        while not self._client.final and self._client.world.now < deadline:
            if condition():
                return True
            yield Sleep(POLL_MS)
        return False

    def _try(self, attempt: Callable[[], Attempt]) -> Wait:
        """Repeat an attempt for `PATIENCE_MS` or until the faults end, and return whether it has succeeded."""
        deadline = self._client.world.now + PATIENCE_MS * MS
        while not self._client.final and self._client.world.now < deadline:
            if (yield from attempt()):
                return True
            yield self._client.pause()
        return False

    def _did(self, act: str, host: Host) -> None:
        self._operator.did_routine(act, host.name)


ADD_VOTERS: Final = "new voters"
RESTART: Final = "rolling restart"
NEW_DISK: Final = "new disk"
NEW_ADDRESS: Final = "new address"
REPLACE_BROKER: Final = "broker leaves and joins"
REPLACE_VOTER: Final = "voter leaves and joins"
MOVE: Final = "move"
PASSING_TOPIC: Final = "topic comes and goes"

TASKS: Final[dict[str, Callable[[Maintenance], Program]]] = {
    ADD_VOTERS: Maintenance.add_voters,
    RESTART: Maintenance.restart_all,
    NEW_DISK: Maintenance.replace_disk,
    NEW_ADDRESS: Maintenance.change_address,
    REPLACE_BROKER: Maintenance.remove_and_add_broker,
    REPLACE_VOTER: Maintenance.remove_and_add_voter,
    MOVE: Maintenance.move_partition,
    PASSING_TOPIC: Maintenance.create_and_delete_topic,
}


def maintain(client: Client, operator: Operator, model: Model) -> Program:
    """Perform the tasks in the client's option `tasks`, until the faults end. If the first task lets a quorum grow, it
    is done even after that."""
    maintenance = Maintenance(client, operator, model)
    for task in client.plan.options["tasks"]:
        yield from _sit_out_calm_stretch(client)
        if client.final and task != ADD_VOTERS:
            return
        client.activity = task
        yield from TASKS[task](maintenance)
        yield client.gap()
