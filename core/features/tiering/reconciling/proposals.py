"""This module sends the tiers that this node's leaders propose to the controller, batched in AlterTiers requests.

The controller decides by the rules in `controller.py`. A leader learns the result from the metadata, not from the
response.

Invariant: at most one AlterTiers request is in flight. A proposal is repeated until the metadata has settled it.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.features.tiering.reconciling.reconciliation import Reconciliation
from odradek.core.log.partition.tier import NO_GENERATION, Tier
from odradek.core.types import MS, Now, TopicPartition
from odradek.core.wire.tiers import AlterTiersRequest, ReconciledTier, TierProposal

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

REQUEST_TIMEOUT_MS: Final = 10_000
REPEAT_MS: Final = 300
PROPOSALS_MAX: Final = 200
"""The largest number of proposals in one request, which the controller handles in a single step."""


class Proposer(Protocol):
    """A replica that the metadata names as the leader of a tiered partition."""

    partition: TopicPartition

    @property
    def leader_epoch(self) -> int: ...

    @property
    def proposal(self) -> Tier | None:
        """The metadata of the uploaded records that the controller is to commit; None if there is nothing to do."""


class ProposalRetry(NamedTuple):
    """A timer that sends AlterTiers proposals (finished uploads and new log start offsets) to the controller again, if
    the metadata does not show a decision yet."""

    proposals: TierProposals

    def expire(self, now: Now, out: Out) -> None:
        """Send the proposals again that are still undecided."""
        self.proposals.repeat(now)


class TierProposals:
    """The queue of this node's partition leaders that want the controller to commit a finished upload or a new log
    start offset. It sends their proposals in AlterTiers requests."""

    __slots__ = ("_broker", "_in_flight", "_sent", "_waiting", "_wants_incarnation")

    def __init__(self, broker: TieringServices) -> None:
        self._broker = broker
        self._waiting: dict[Proposer, None] = {}
        self._sent: dict[Proposer, None] = {}
        self._in_flight = False
        """Whether a request is in flight."""
        self._wants_incarnation = False
        """Whether to send even an empty AlterTiers request while the metadata has no incarnation, the random id with
        which the cluster's object names begin. Any such request makes the controller choose that id."""

    def want(self, proposer: Proposer, now: Now) -> None:
        """Queue a leader that has a proposal, and schedule a request."""
        self._waiting[proposer] = None
        self.schedule(now)

    def repeat(self, now: Now) -> None:
        """Queue again the leaders whose proposals were sent."""
        self._waiting |= self._sent
        self._sent = {}
        self.schedule(now)

    def want_incarnation(self, now: Now) -> None:
        """Request that the controller names the cluster's folder in the bucket."""
        self._wants_incarnation = True
        self.schedule(now)

    def schedule(self, now: Now) -> None:
        """Schedule an AlterTiers request for the node's next wake-up, so that the proposals made until then share it.
        Does nothing while a request is in flight."""
        if not self._in_flight:
            self._broker.timers.set(self, now.mono)

    def expire(self, now: Now, out: Out) -> None:
        """Send up to `PROPOSALS_MAX` queued proposals to the controller in one AlterTiers request."""
        broker = self._broker
        tiers: list[TierProposal] = []
        reconciled: list[ReconciledTier] = []
        for proposer in list(islice(self._waiting, PROPOSALS_MAX)):
            del self._waiting[proposer]
            if (tier := proposer.proposal) is not None:
                self._sent[proposer] = None
                topic_id, index = proposer.partition
                epoch = proposer.leader_epoch
                proposal = TierProposal(topic_id=topic_id, partition_index=index, leader_epoch=epoch, **tier._asdict())
                if isinstance(proposer, Reconciliation):
                    old = proposer.replaced or Tier(NO_GENERATION, 0, 0, 0)
                    reconciled.append(
                        ReconciledTier(tier=proposal, old_generation=old.generation, old_number=old.number)
                    )
                else:
                    tiers.append(proposal)
        if broker.ready and (
            tiers or reconciled or (self._wants_incarnation and not broker.metadata.image.incarnation)
        ):
            self._in_flight = True
            request = AlterTiersRequest(
                broker_id=broker.config.node_id,
                broker_epoch=broker.epoch,
                tiers=tuple(tiers),
                reconciled=tuple(reconciled),
            )
            broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)
        elif tiers or reconciled:
            self.on_no_response(None, now, out)
        elif self._waiting:
            self.schedule(now)

    def on_response(self, body: object, now: Now, out: Out) -> None:
        """Handle the response, or the failure of the request. Only the metadata shows what was decided."""
        self._in_flight = False
        timers = self._broker.timers
        if ProposalRetry(self) not in timers:
            timers.set(ProposalRetry(self), now.mono + REPEAT_MS * MS)
        if self._waiting:
            self.schedule(now)

    on_no_response = on_response
