"""This module brings a damaged cluster back into service after the faults, as `docs/operating/damage.md` describes.

Damage shows only when its bytes are read. So the operator and the auditor take turns, until every partition is read.

Invariant: the operator gives up records only where the manual has no other way.
"""

from typing import Final

from odradek.core.controller.partitions.partitions import is_undecidable
from odradek.core.controller.state.era import have_one_history
from odradek.core.controller.state.image import NO_LEADER, Image
from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.offline.recovering import read_all
from odradek.sim.clients.auditor import Auditor
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.operating.files import survey_of
from odradek.sim.world.host import Host

ROUNDS_MAX: Final = 6
PATIENCE_MS: Final = 4000
"""How long the auditor waits for a partition in the first round. Each further round waits that much longer."""
ELECTION_MS: Final = 15_000


def repair_and_read(client: Client, operator: Operator, auditor: Auditor) -> Program:
    """Repair what is in quarantine, and read the records, until no partition is left or the rounds are used up."""
    for number in range(1, ROUNDS_MAX + 1):
        yield from repair_metadata(operator)
        if all(partition.forgotten for partition in auditor.account.evidence.partitions.values()):
            return  # The metadata that is left has none of the topics, so there is nothing to read.
        yield from repair_partitions(client, operator)
        yield from auditor.read(client, number * PATIENCE_MS)
        if not auditor.unreadable:
            if auditor.account.is_complete():
                return
            # Leaders may still have to notice recent damage, or find the uploads that a recovered quorum lacks.
            yield Sleep(PATIENCE_MS)


def repair_partitions(client: Client, operator: Operator) -> Program:
    """Repair the logs that no other broker can replace, start all nodes, and request the necessary elections."""
    for host in operator.brokers:
        if _needs_repair(host):
            operator.stop([host])
            operator.repair(host)
    operator.start(operator.hosts)
    image = operator.metadata()
    if image is not None and any(
        state.leader == NO_LEADER and is_undecidable(state) for _, _, state in image.partitions()
    ):
        # Every replica of a partition has lost its log or reported damage. A broker that was just repaired must run
        # again before the election, or its log is not compared.
        yield from wait_until(lambda: all(host.ready for host in operator.brokers), ELECTION_MS)
        yield from operator.elect_uncleanly(client)


def _needs_repair(host: Host) -> bool:
    """Return whether a node is down, or has a log in quarantine that it cannot copy from another broker."""
    if host.node is None:
        return True
    if not host.ready:
        return False
    broker = host.node.broker
    damaged = [replica.partition for replica in broker.replicas.by_log.values() if replica.log.quarantined]
    states = filter(None, map(broker.metadata.image.partition, damaged))
    return any({*state.isr, *state.elr} <= {host.plan.node_id} for state in states)


def _has_damaged_metadata(host: Host) -> bool:
    """Run `odradek log verify` on the metadata log of a stopped node."""
    survey = survey_of(host)
    log = survey.store.logs.get(METADATA_LOG)
    if log is not None:
        read_all(log, survey.disk, host.now)
    return log is not None and bool(log.quarantined)


def repair_metadata(operator: Operator) -> Program:
    """Deal with the nodes that are down or refuse to start, because their metadata log cannot be used."""
    halting = [
        host
        for host in operator.hosts
        if host.node is None or (operator.faults.refusals.get(host.name) and not host.ready)
    ]
    operator.stop(halting)
    damaged = [host for host in halting if _has_damaged_metadata(host)]
    if not damaged:
        return
    operator.start(host for host in halting if host not in damaged)
    has_others = any(host not in damaged for host in operator.controllers)
    if not (has_others and (yield from wait_until(lambda: operator.has_quorum_without(damaged), ELECTION_MS))):
        survivor = _recover_quorum(operator)
        damaged = [host for host in damaged if host is not survivor]
        # A majority of the former voters would serve as a second cluster, as long as the survivor does not lead.
        operator.start([survivor])
        yield from wait_until(operator.metadata, ELECTION_MS)
        operator.start(host for host in operator.hosts if host not in damaged)
        yield from wait_until(operator.metadata, ELECTION_MS)
    for host in damaged:
        image = operator.metadata()
        if image is None or _has_only_copy(host, image, damaged):
            operator.repair(host, METADATA_TOPIC)
        else:
            operator.replace_disk(host)


def _recover_quorum(operator: Operator) -> Host:
    """Recover the quorum on the controller with the most metadata, and return that controller. If no controller has
    any readable metadata, nothing can be recovered, and the account learns that all topics are lost."""
    operator.stop(operator.hosts)
    known = {host: survey_of(host).metadata() for host in operator.controllers}
    only_voters = [host for host in known if known[host].voter_ids == (host.plan.node_id,)]
    survivor = max(known, key=lambda host: (known[host].last.epoch, known[host].last.end, host in only_voters))
    if not known[survivor].last.end:
        # The very first record is damaged, so no tool can find out what the logs belong to.
        operator.announce_metadata(survivor, Image(""))
        operator.has_lost_all_metadata = True
        return survivor
    operator.recover_quorum(survivor)
    operator.repair(survivor, METADATA_TOPIC)
    operator.repair(survivor)
    for host in only_voters:
        if host is not survivor:  # It would elect itself, and serve as a second cluster.
            operator.replace_disk(host)
    _empty_other_histories(operator, survivor)
    return survivor


def _empty_other_histories(operator: Operator, survivor: Host) -> None:
    """Give empty disks to the nodes that have followed an earlier recovery which the survivor has missed."""
    era = survey_of(survivor).metadata().image.era
    for host in operator.hosts:
        other = survey_of(host).metadata().image.era.certain()
        if other.has_id and not have_one_history(other, era):
            operator.replace_disk(host)


def _has_only_copy(host: Host, image: Image, damaged: list[Host]) -> bool:
    """Return whether the node has a partition that no node with intact metadata has in full."""
    lost = {other.plan.node_id for other in damaged}
    return any(
        host.plan.node_id in state.replicas and {*state.isr, *state.elr} <= lost for _, _, state in image.partitions()
    )
