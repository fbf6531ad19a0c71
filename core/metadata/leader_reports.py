"""This module lets the active controller replace a leader from which other brokers cannot replicate.

Such a broker loses each of its partitions that has a successor (`controller.leaders.depose_stalled`), and gets no
others meanwhile. From the feature level `LINK_JUDGEMENT` on, `watchdog.network` names these brokers. At the level
before it, each heartbeat names the leaders that its broker finds stalled (see `cluster.stalled_leaders`), and the
reports must come from two failure domains, so that one faulty machine cannot depose a good leader.

The reports are kept in memory only. Every heartbeat repeats them, so a new controller has them within one interval.

Invariant: a report counts only in the broker epoch in which it was made, and while its broker is not fenced.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.controller.partitions.leaders import Reporters, depose_stalled, stalled_moves
from odradek.core.controller.partitions.sites import broker_sites, failure_domains
from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image
from odradek.core.metadata.elections import Elections
from odradek.core.types import NodeId, Now, Offset
from odradek.core.wire.brokers import BrokerHeartbeatRequest

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

REPORTERS_MIN: Final = 2

STALLED_LEADER: Final = FaultKind(
    "stalled-leader",
    "Check the network of that machine, above all its MTU, and read its log. "
    "Until then it leads only the partitions that no other replica can take over.",
)

HAND_OVER_MS: Final = 2_000
"""A leader gets this long to hand over before it is deposed, so that a wrong judgement costs no record."""

LEADERS_DEPOSED: Final = "other brokers cannot replicate from a leader, which loses its partitions"


class StalledLeaderReport(NamedTuple):
    """The leaders that the last heartbeat of one broker has named."""

    broker_epoch: int
    leaders: list[NodeId]


class LeaderReports:
    """This machine handles the reports of stalled leaders during one term of the active controller."""

    __slots__ = ("_decided", "_elections", "_is_deposing", "_metadata", "_reports")

    def __init__(self, metadata: MetadataLog, elections: Elections) -> None:
        self._elections = elections
        self._is_deposing = False
        self._metadata = metadata
        self._reports: dict[NodeId, StalledLeaderReport] = {}
        """The report of each broker that names any leader."""
        self._decided: tuple[Offset, Reporters] | None = None
        """The end of the metadata log and the reporters when a search last found no partition to move."""

    def on_heartbeat(self, heartbeat: BrokerHeartbeatRequest, now: Now, out: Out) -> None:
        """Store the report of a heartbeat, and decide what follows."""
        controller = self._metadata.controller
        if controller is None or not (heartbeat.stalled_leaders or self._reports):
            return
        if level.current(controller.image) != level.STALLED_LEADERS:
            return
        self._store(controller.image, heartbeat)
        reporters = self._reporters(controller.image)
        controller.stalled_leaders = frozenset(reporters)
        for leader, nodes in reporters.items():
            detail = f"runs, but nodes {', '.join(map(str, nodes))} cannot replicate from it"
            out.emit(Observed(leader, STALLED_LEADER, detail, controller.config().broker_session_timeout_ms))
        self.depose(reporters, now, out)

    def depose(self, reporters: Reporters, now: Now, out: Out) -> None:
        """Move the partitions of the stalled leaders."""
        metadata, controller = self._metadata, self._metadata.controller
        if controller is None or not reporters or self._is_deposing or self._decided == (metadata.log.end, reporters):
            return
        wanted = stalled_moves(controller.image, reporters)
        if not wanted:
            self._decided = (metadata.log.end, reporters)
            return
        self._is_deposing = True
        self._elections.hand_over(wanted, HAND_OVER_MS, partial(depose_stalled, reporters), self._deposed, now)
        brokers = sorted({move.leader for move in wanted})
        out.note(LEADERS_DEPOSED, level="warning", brokers=brokers, partitions=len(wanted))

    def _deposed(self, now: Now, out: Out) -> None:
        self._is_deposing = False

    def _store(self, image: Image, heartbeat: BrokerHeartbeatRequest) -> None:
        node = NodeId(heartbeat.broker_id)
        if _is_live(image, node, heartbeat.broker_epoch):
            named = frozenset(heartbeat.stalled_leaders) - {node}
            leaders = [leader for leader in image.live_brokers() if leader in named]
            self._reports[node] = StalledLeaderReport(heartbeat.broker_epoch, leaders)
        self._reports = {
            reporter: report
            for reporter, report in self._reports.items()
            if report.leaders and _is_live(image, reporter, report.broker_epoch)
        }

    def _reporters(self, image: Image) -> Reporters:
        """Return the live brokers that enough failure domains report, each with its reporters."""
        reporters: dict[NodeId, list[NodeId]] = {}
        for reporter in sorted(self._reports):
            for leader in self._reports[reporter].leaders:
                reporters.setdefault(leader, []).append(reporter)
        live = frozenset(image.live_brokers())
        domains = failure_domains(broker_sites(image))
        return {
            leader: nodes
            for leader, nodes in reporters.items()
            if leader in live and len({domains[node] for node in nodes}) >= REPORTERS_MIN
        }


def _is_live(image: Image, node: NodeId, broker_epoch: int) -> bool:
    broker = image.brokers.get(node)
    return broker is not None and broker.epoch == broker_epoch and not broker.fenced
