"""The controller ignores the proposals that would make uploaded records garbage, or bring deleted ones back."""

from random import Random

import pytest

from odradek.core.controller.state.tier_records import tier_in
from odradek.core.controller.state.view import View
from odradek.core.features.tiering.controller import OFFSET_LIMIT, alter
from odradek.core.log.partition.tier import NO_GENERATION, Tier
from odradek.core.wire.tiers import AlterTiersRequest, ReconciledTier, TierProposal
from tests.support.tiers import delete_before, filled


class TierDecisions:
    """The controller's rules, with the metadata of a node whose bucket has the offsets from 3 to 9."""

    def __init__(self):
        lab, client = filled(12)
        delete_before(lab, client, 3)
        self.broker = lab.node.broker
        self.image = self.broker.metadata.image.copy()
        ((self.partition, self.tier),) = self.image.tiers.items()
        self.later = self.tier._replace(number=self.tier.number + 5, end=50)

    def proposal(self, tier):
        epoch = self.image.partition(self.partition).leader_epoch
        return TierProposal(topic_id=self.partition.topic_id, leader_epoch=epoch, **tier._asdict())

    def reconciliation(self, tier):
        return ReconciledTier(
            tier=self.proposal(tier), old_generation=self.tier.generation, old_number=self.tier.number
        )

    def decide(self, offset=1000, **proposals):
        """Return the tiers that the controller would commit at this offset of the metadata log."""
        broker = self.broker
        request = AlterTiersRequest(broker_id=broker.config.node_id, broker_epoch=broker.epoch, **proposals)
        view = View(self.image, broker.config, broker.limits, Random(0))
        return [tier_in(record) for record in alter(offset, view, request).records]


@pytest.fixture
def controller():
    return TierDecisions()


def test_a_reconciliation_may_skip_numbers(controller):
    assert controller.decide(reconciled=(controller.reconciliation(controller.later),)) == [controller.later]


@pytest.mark.parametrize(
    "change", [{"number": 1}, {"generation": 0}, {"start": 2}, {"start": 51}, {"end": OFFSET_LIMIT + 1}], ids=str
)
def test_a_reconciliation_that_goes_back_or_has_impossible_offsets_is_ignored(controller, change):
    assert controller.decide(reconciled=(controller.reconciliation(controller.later._replace(**change)),)) == []


def test_a_reconciliation_that_an_upload_has_overtaken_is_ignored(controller):
    delayed = controller.reconciliation(controller.later)
    upload = controller.tier._replace(number=controller.tier.number + 1, end=15)

    assert controller.decide(tiers=(controller.proposal(upload),), reconciled=(delayed,)) == [upload]
    controller.image.tiers[controller.partition] = upload
    assert controller.decide(reconciled=(delayed,)) == []


def test_a_reconciliation_of_a_former_leader_is_ignored(controller):
    delayed = controller.reconciliation(controller.later)
    delayed.tier.leader_epoch -= 1

    assert controller.decide(reconciled=(delayed,)) == []


def test_no_tier_gets_a_generation_whose_objects_are_garbage(controller):
    controller.image.ended_tiers[controller.partition, 700] = None
    assert controller.decide(reconciled=(controller.reconciliation(controller.later._replace(generation=700)),)) == []

    controller.image.tiers.clear()
    (new,) = controller.decide(700, tiers=(controller.proposal(Tier(NO_GENERATION, 0, 0, 0)),))
    assert new.generation == 701
