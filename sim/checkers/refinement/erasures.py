"""This module compares the reports and the confirmations of erasures with `specs/Erasure.tla`. The variables of the
specification get these values:

    pending, number, epoch, leader, confirmed   the metadata of the broker that reports
    log                  its log up to the last pending offset; a pending record is kept if a segment file has it
    spare                the pending records in its other segment files, such as those in the trash
    reports, leaderEnd   the reports that were compared here, not those that the controller has counted

The actions `Report` and `Confirm` are checked, each by itself. The other actions only lead to the states in which these
are taken: `checkers/erasure.py` checks the swaps, and searches the journals and the bucket.

Invariant: a report is checked in the step in which the broker makes it.
"""

from collections.abc import Collection, Mapping
from functools import lru_cache
from time import perf_counter_ns
from typing import Any, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.erasure_records import NO_ERASURES, ErasureStamp, PartitionErasures
from odradek.core.features.erasure.service import REPORT_LABEL
from odradek.core.log.store import log_name
from odradek.core.records.batch import scan
from odradek.core.types import NO_EPOCH, NodeId, TopicPartition
from odradek.core.wire.erasure import ErasureReport
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.account.stored import records_of
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import from_python


@lru_cache(maxsize=32)
def module(brokers: frozenset[int]) -> Spec:
    """The specification for these brokers, without a tier."""
    return load_module("Erasure", {"Brokers": brokers})


class ComparedReport(NamedTuple):
    """A report that the specification has allowed."""

    node: NodeId
    incarnation: bytes | None
    log_end: int


class ErasureTie(Tie):
    """This class checks the erasures of all partitions."""

    modules = ("Erasure",)

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._reports: dict[tuple[TopicPartition, ErasureStamp], list[ComparedReport]] = {}
        """The compared reports. They are kept after the confirmation, because a broker with older metadata may repeat
        its report."""
        self._applied = 0
        self._erasures: Mapping[TopicPartition, PartitionErasures] = {}
        self._incarnations: Mapping[NodeId, bytes] = {}
        """This and `_erasures` are copies from the newest metadata that was checked."""

    def began(self, host: Host) -> None:
        """Do nothing: a report names its process."""

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: a report counts until the next process registers."""

    def ends(self) -> None:
        """Do nothing: no label is pending."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check the reports that a step has made, and the confirmations that it has committed."""
        if host.node is None or not (host.node.labels or self._applied != self._evidence.applied):
            return
        began = perf_counter_ns()
        for label in host.node.labels or ():
            if label.subject == REPORT_LABEL:
                self._check_report(host, *label.witnesses)
        if self._applied != self._evidence.applied:
            self._applied = self._evidence.applied
            self._check_confirmations()
        self.spent_ns += perf_counter_ns() - began

    def _check_report(self, host: Host, partition: TopicPartition, report: ErasureReport, stored: ErasureStamp) -> None:
        assert host.node is not None
        broker, node = host.node.broker, NodeId(host.plan.node_id)
        state, erasures = broker.metadata.image.partition(partition), broker.metadata.image.erasures[partition]
        stamp = ErasureStamp(report.leader_epoch, report.number)
        if state is None or report.abandons or not erasures.is_pending:
            return
        if stamp != (state.leader_epoch, erasures.number):
            return  # The same step has outdated the report, so the controller ignores it.
        pending, held = _pending(erasures), _records_on(host.disk, log_name(partition))
        log: list[dict[str, Any]] = []
        reports = self._reports.setdefault((partition, stamp), [])
        leader_ends = [earlier.log_end for earlier in reports if earlier.node == state.leader]
        leader_end = 0  # A broker without a replica has no fetch in flight.
        if (replica := broker.replicas.by_partition.get(partition)) is not None:
            for offset in range(min(replica.log.end, max(pending)[0])):
                epoch = replica.log.epochs.at(offset) if offset >= replica.log.start else NO_EPOCH
                is_erased = (offset + 1, epoch) in pending and (offset + 1, epoch) not in held
                log.append({"era": 0, "epoch": epoch, "kept": not is_erased})
            leader_end = min(leader_ends, default=0)
        spare = (pending & held) - {(position, batch["epoch"]) for position, batch in enumerate(log, 1)}
        walk = self._walk(
            f"{log_name(partition)} on {host.name}",
            {node},
            erasures,
            state.leader_epoch,
            leader=state.leader,
            log={node: log},
            spare={node: {(0, *record) for record in spare}},
            stamp={node: stored},
            reports={state.leader} - {node} if leader_ends else set(),
            leaderEnd=leader_end,
        )
        walk.take([("Report", (node,))], {"stamp": from_python({node: stored})})
        reports.append(ComparedReport(node, host.node.life.incarnation, len(log)))

    def _check_confirmations(self) -> None:
        image = self._evidence.image
        incarnations = {node: broker.incarnation for node, broker in image.brokers.items()}
        for partition, before in self._erasures.items():
            stamp = image.erasures.get(partition, NO_ERASURES).confirmed
            if stamp > before.confirmed:
                # A registration may have been committed in the same step, before or after the confirmation.
                brokers = incarnations.keys() & self._incarnations.keys()
                reports = {
                    node
                    for node, incarnation, _ in self._reports.get((partition, stamp), ())
                    if node in brokers and incarnation in (incarnations[node], self._incarnations[node])
                }
                walk = self._walk(log_name(partition), brokers, before, stamp.leader_epoch, reports=reports)
                walk.take([("Confirm", ())], {"confirmed": from_python(stamp)})
        self._erasures = dict(image.erasures)
        self._incarnations = incarnations

    def _walk(
        self, name: str, brokers: Collection[int], erasures: PartitionErasures, epoch: int, **variables: Any
    ) -> Walk:
        spec, pending = module(frozenset(brokers)), _pending(erasures)
        variables |= {"pending": pending, "requested": {(0, *record) for record in pending}}
        variables |= {"epoch": epoch, "number": erasures.number, "confirmed": erasures.confirmed}
        return Walk(spec, name, spec.state(spec.initial()[0], **variables), self._evidence.world.count)


def _pending(erasures: PartitionErasures) -> set[tuple[int, int]]:
    """Return the position and the leader epoch of each pending record. The specification counts positions from 1."""
    records = {(offset + 1, epoch) for first, end, epoch in erasures.pending.ranges for offset in range(first, end)}
    # The specification has no purges and no tombstones, but their reports follow the same rules. So such an erasure is
    # represented by a record that no log has.
    return records or ({(0, NO_EPOCH)} if erasures.is_pending else set())


def _records_on(disk: Disk, log: str) -> set[tuple[int, int]]:
    """Return the position and the leader epoch of each record in any segment file of a log, wherever that is."""
    files = [bytes(file.cache or b"") for name, file in disk.files.items() if log in name and name.endswith(".log")]
    return {
        (record.offset + 1, header.leader_epoch)
        for data in files
        for at, header in scan(data)
        for record in records_of(data[at : at + header.size])
    }
