"""This module has the single acts of the operator, such as stopping a node or repairing its logs.

Invariant: the product decides what an act changes. The act is announced to the checkers before any node takes a step
that depends on it.
"""

from collections.abc import Callable, Generator, Iterable
from itertools import product
from typing import Any, Final

from odradek.core.controller.partitions.leaders import UNCLEAN
from odradek.core.controller.state.image import Image
from odradek.core.node import Node
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.records.batch import Header, check_crc, scan
from odradek.core.records.thin import is_thinned
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.quorum import AddRaftVoterRequest, AddRaftVoterRequestListener
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.account.stored import is_damaged, log_of, segments
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.operating.files import SimulatedFiles, replicas_on, survey_of
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import EVERY_MACHINE, Part
from odradek.sim.world.faults import Faults
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.sim.world.settled import is_fully_replicated, quorum_survives_wipe

OPERATOR: Final = "operator: "
"""The prefix of a run's counters of the operator's acts."""
POLL_MS: Final = 100
REQUEST_MS: Final = 3000


def _check_truncations_are_listed(host: Host, repair: Repair, sizes_before: dict[str, int]) -> None:
    """Check that a repair has printed a row for each segment that it has shortened outside of the repaired logs."""
    listed = {(row["file"], row["position"]) for row in repair.rows if row["kind"] == "truncated"}
    for file, size in host.disk.listing():
        is_shortened = file.endswith(".log") and size < sizes_before.get(file, 0)
        if is_shortened and log_of(file) not in repair.patches and (file, size) not in listed:
            raise Violation("RepairListsLosses", f"a repair on {host.name} cuts {file} to {size} bytes without a row")


def _whole_batches(host: Host, log: str) -> set[Header]:
    """Return the headers of a log's intact batches, without those that compaction has changed."""
    return {
        header
        for _, file in segments(host.disk, log)
        for at, header in scan(file.cache or b"")
        if not (is_thinned(header) or header.has_delete_horizon) and check_crc(file.cache or b"", at)
    }


def _check_replicas_agree(host: Host, others: list[Host], batches_before: dict[str, set[Header]]) -> None:
    """Check that a repair has written no batch where an undamaged replica has another one of the same leader epoch.
    Replication would never notice that difference."""
    for log, before in batches_before.items():
        written = _whole_batches(host, log) - before
        for other in others:
            if is_damaged(other.disk, log):
                continue
            for ours, theirs in product(sorted(written), sorted(_whole_batches(other, log))):
                overlaps = theirs.base_offset <= ours.base_offset < theirs.next_offset
                if overlaps and ours.leader_epoch == theirs.leader_epoch and ours != theirs:
                    where = f"offset {ours.base_offset} of {log}, in leader epoch {ours.leader_epoch}"
                    raise Violation("RepairedReplicasAgree", f"{host.name} and {other.name} differ at {where}")


def wait_until(condition: Callable[[], object], ms: int) -> Generator[ClientOperation, Any, bool]:
    """Wait for at most `ms` until a condition holds, and return whether it does."""
    for _ in range(ms // POLL_MS):
        if condition():
            break
        yield Sleep(POLL_MS)
    return bool(condition())


class Operator:
    """The operator has access to every machine of a run, and sends requests through a client."""

    def __init__(self, faults: Faults, evidence: Evidence, *further: Evidence) -> None:
        self.faults = faults
        self.evidence = evidence
        """The evidence for the topics of the plan."""
        self._all_evidence = (evidence, *further)
        self.world = faults.world
        self.hosts = list(faults.hosts.values())
        self.brokers = [host for host in self.hosts if host.plan.is_broker]
        self.controllers = [host for host in self.hosts if host.plan.is_controller]
        self.broken: list[Host] = []
        """The nodes of the machine whose fault outlasts the other faults, while it does. Maintenance waits for it."""
        self.survivor: Host | None = None
        """The node on which the quorum was last recovered."""
        self.has_lost_all_metadata = False
        """Whether no controller has any readable metadata. The manual then advises to restore a backup."""

    def did_routine(self, act: str, subject: str) -> None:
        """Count an act, and make it a step of the run. Routine work excuses no node."""
        self.world.step(subject, OPERATOR + act)
        self.world.count(OPERATOR + act)

    def did(self, act: str, subject: str) -> None:
        """Count an act that is no routine, such as a repair. Like a fault, it excuses nodes for a limited time."""
        self.did_routine(act, subject)
        self.world.disturbances.record(subject if subject in self.faults.hosts else EVERY_MACHINE, Part.OPERATOR, act)

    def _active_controller(self) -> Node | None:
        """Return the active controller, or None if there is not exactly one."""
        nodes = [host.node for host in self.controllers if host.node is not None and host.node.stage in AMONG_NODES]
        active = [node for node in nodes if node.broker.metadata.controller is not None]
        return active[0] if len(active) == 1 else None

    def metadata(self) -> Image | None:
        """Return the metadata of the active controller, or None if there is not exactly one."""
        node = self._active_controller()
        return None if node is None else node.broker.metadata.image

    def has_quorum_without(self, hosts: Iterable[Host]) -> bool:
        """Return whether there is an active controller, and a majority of its voters is not among `hosts`.

        An active controller alone proves nothing: it resigns only some seconds after it has lost its majority.
        """
        node = self._active_controller()
        if node is None or node.broker.metadata.raft is None:
            return False
        voters = set(node.broker.metadata.raft.voters.ids)
        return 2 * len(voters - {host.plan.node_id for host in hosts}) > len(voters)

    def leader_of(self, partition: NamedPartition) -> str | None:
        """Return the host that leads a partition according to the newest committed metadata."""
        topic, index = partition
        leader_id = self.evidence.image.topics[topic].partitions[index].leader
        return next((host.name for host in self.hosts if host.plan.node_id == leader_id), None)

    def may_lose_disks(self, hosts: list[Host]) -> bool:
        """Return whether the fault budget allows that the nodes of one machine lose their disks now: the other nodes
        have all their data, and are a quorum without them."""
        if not is_fully_replicated(self.hosts) or not self.has_quorum_without(hosts):
            return False
        return all(quorum_survives_wipe(host, self.hosts) for host in hosts)

    # Machines ----------------------------------------------------------------------------------------------------

    def stop(self, hosts: Iterable[Host]) -> None:
        """Kill these nodes, and keep their supervisors from restarting them."""
        for host in hosts:
            self.faults.gone[host.name] = None
            if host.node is not None:
                host.kill()

    def shut_down(self, hosts: Iterable[Host]) -> None:
        """Request a graceful shutdown of these nodes, and keep their supervisors from restarting them."""
        for host in hosts:
            self.faults.gone[host.name] = None
            host.stop()

    def start(self, hosts: Iterable[Host]) -> None:
        """Start those of these nodes that are down."""
        for host in hosts:
            self.faults.gone.pop(host.name, None)
            self.faults.refusals.pop(host.name, None)
            self.faults.up(host)

    def replace_disk(self, host: Host) -> None:
        """Give a stopped node an empty disk, whether or not the other nodes have its records."""
        self.faults.risk_records()
        self.faults.replace_disk(host)
        if self.survivor is not None:
            self._use_bootstrap_servers(host)
        self.did("disks replaced", host.name)

    def _use_bootstrap_servers(self, host: Host) -> None:
        servers = ",".join(f"{controller.name}:{QUORUM_PORT}" for controller in self.controllers)
        host.edits |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}

    # Offline tools -----------------------------------------------------------------------------------------------

    def _open_directory(self, host: Host) -> None:
        """Free the disk of a stopped node, and open its data directory for a tool that writes to it."""
        host.disk.capacity = host.capacity
        self.faults.undo_failed_sync(host)

    def repair(self, host: Host, topic: str | None = None) -> Repair:
        """Run `odradek log repair --execute` on a stopped node: with `--topic` if one is given, and otherwise with
        `--from` for each other broker."""
        self._open_directory(host)
        others = [other for other in self.brokers if other is not host] if topic is None else []
        repair = Repair(survey_of(host), RepairChoice(topic, replicas=replicas_on(others)))
        if repair.patches:
            for evidence in self._all_evidence:
                evidence.before_recovery(host)
            for observe in self.faults.before_repair:
                observe(host)
            sizes_before = dict(host.disk.listing())
            batches_before = {log: _whole_batches(host, log) for log in repair.patches}
            repair.apply(SimulatedFiles(host.disk))
            _check_truncations_are_listed(host, repair, sizes_before)
            _check_replicas_agree(host, others, batches_before)
        for log in repair.patches:
            self.did("logs repaired", host.name)
            if topic is not None:
                for evidence in self._all_evidence:
                    evidence.repair_forced(host, log)
            for callback in self.faults.repaired:
                callback(host, log)
        return repair

    def recover_quorum(self, host: Host) -> None:
        """Run `odradek log recover-quorum --execute` on a stopped controller, and edit its settings."""
        self._open_directory(host)
        survey = survey_of(host)
        recovery = QuorumRecovery(survey, host.config())
        if not recovery.needed:
            return
        self.faults.risk_records()
        self.announce_metadata(host, survey.metadata().image)
        recovery.apply(SimulatedFiles(host.disk))
        self.survivor = host
        if len(self.hosts) > 1:
            self._use_bootstrap_servers(host)
        self.did("quorums recovered", host.name)
        for callback in self.faults.quorum_recovered:
            callback(host)

    def announce_metadata(self, host: Host, image: Image) -> None:
        """Notify the account that `image`, the metadata on this host, is all that the cluster has left."""
        for evidence in self._all_evidence:
            evidence.quorum_recovered(host, image)

    # Requests ----------------------------------------------------------------------------------------------------

    def request(self, client: Client, body: Any) -> Generator[ClientOperation, Any, Any]:
        """Send a request to a broker that serves. Return None if there is none, or if no response came."""
        for host in self.brokers:
            if host.ready and (yield from client.reached(host.name)):
                return (yield from client.request(body, REQUEST_MS, at=host.name))
        return None

    def elect_uncleanly(self, client: Client) -> Program:
        """Run `odradek partition elect --unclean --all`."""
        self.faults.risk_records()
        for evidence in self._all_evidence:
            evidence.unclean_requests += 1
        response = yield from self.request(client, ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None))
        if response is None or response.error_code:
            return  # The request may still take effect.
        for evidence in self._all_evidence:
            evidence.unclean_requests -= 1
        for topic in response.replica_election_results:
            for result in topic.partition_result:
                if result.error_code == 0:
                    self.did("unclean elections", client.name)

    def add_voter(self, client: Client, host: Host) -> Program:
        """Run `odradek cluster add-controller` for a node."""
        request = AddRaftVoterRequest(
            timeout_ms=REQUEST_MS // 2,
            voter_id=host.plan.node_id,
            voter_directory_id=host.identity.directory_id,
            listeners=(AddRaftVoterRequestListener(name="CONTROLLER", host=host.name, port=QUORUM_PORT),),
        )
        response = yield from self.request(client, request)
        if response is not None and response.error_code == 0:
            self.did_routine("voters added", host.name)
