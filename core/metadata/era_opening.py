"""On the active controller, `EraOpening` leads a new era through its stages until it is open.

    founding:  PROPOSED ──its id is committed──────────────────────────────────────────▶ OPEN
    copy:      PROPOSED ──the image is published──▶ INVENTORY ──the logs are reported──▶ OPEN
    recovery:                                       INVENTORY ──the logs are reported──▶ OPEN

Invariant: the stage is in the metadata, so the next controller goes on where this one has ended.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.controller.brokers import era_stages
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions import inventory
from odradek.core.controller.state.era import EraStage
from odradek.core.errors import Refused
from odradek.core.metadata.ports import MetadataServices
from odradek.core.types import MS, Instant, Now

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

REVIEW_MS: Final = 200
"""The time between two checks of an era that is not open."""

INVENTORY_ENDED: Final = "the new era has compared the logs of the brokers, and elects leaders"


class EraOpening:
    """This machine proposes the decisions of `controller.era_stages` and `controller.inventory` when they are due."""

    __slots__ = ("_broker", "_inventory_ends", "_metadata")

    def __init__(self, broker: MetadataServices, metadata: MetadataLog) -> None:
        self._broker = broker
        self._metadata = metadata
        self._inventory_ends: Instant | None = None
        """When the inventory stops waiting: one session after the first heartbeat of any broker."""

    def restart_inventory(self) -> None:
        """Wait for a whole session again, because the reports were dropped with the controller's draft."""
        self._inventory_ends = None

    def on_heartbeat(self, now: Now) -> None:
        """Begin the wait for the other brokers, if this heartbeat is the first."""
        if self._inventory_ends is None:
            self._inventory_ends = now.mono + self._broker.config.broker_session_timeout_ms * MS

    def expire(self, now: Now, out: Out) -> None:
        """Advance the era as far as it is due. This is also called when a term begins, and after each commit."""
        metadata, controller = self._metadata, self._metadata.controller
        if controller is None or metadata.image.era.stage is EraStage.OPEN:
            return
        self._broker.timers.set(self, now.mono + REVIEW_MS * MS)
        draft = controller.image
        try:
            if draft.era.is_proposed_copy:
                metadata.propose(controller.decide(era_stages.publish_image, draft.era).records, None, now, out)
            elif draft.era.stage is EraStage.PROPOSED:
                metadata.propose(controller.decide(era_stages.confirm, metadata.image.era).records, None, now, out)
            if draft.era.stage is EraStage.INVENTORY:
                self._review_inventory(controller, now, out)
        except Refused as refused:
            out.note("the new era cannot be written yet", why=str(refused))

    def _review_inventory(self, controller: Controller, now: Now, out: Out) -> None:
        assert controller.log_ends is not None
        absent = inventory.absent_brokers(controller.image, controller.log_ends)
        if absent and (self._inventory_ends is None or now.mono < self._inventory_ends):
            return
        records, held = controller.decide(inventory.reconcile, controller.log_ends)
        self._metadata.propose(records, None, now, out)
        out.note(INVENTORY_ENDED, level="warning", era=str(controller.image.era), absent=absent, held_partitions=held)
