"""This module plants known bugs of consumer groups (KIP-848). Each is a small patch of the core that removes one
safeguard."""

from typing import Any, Final

import attrs

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.drafts import Draft
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.mixed import KIND

MIXED: Final = ("mixed",)
FORGOTTEN: Final = ("RequestAnswered",)
FENCED: Final = ("CommitFencedByMemberEpoch",)


def _revoking_is_free() -> list[Patch]:
    """Plant a bug: the coordinator treats a partition as free while its member is still revoking it (KAFKA-16147)."""
    original = ConsumerGroup._apply_assignment

    def hold(self: ConsumerGroup, member: ConsumerMember, value: Any) -> None:
        original(self, member, value)
        for partition in member.revoking:
            del self.owners[partition]

    return [Patch(ConsumerGroup, "_apply_assignment", hold)]


def _no_way_back() -> list[Patch]:
    """Plant a bug: the coordinator fences a known member that joins again with epoch 0 (KAFKA-19233)."""
    original = epochs.check_join

    def check_join(draft: Any, group: Any, member_id: str, instance_id: str | None) -> None:
        if member_id in group.members:
            raise Refused(ErrorCode.FENCED_MEMBER_EPOCH)
        original(draft, group, member_id, instance_id)

    return [Patch(epochs, "check_join", check_join)]


def _any_old_epoch() -> list[Patch]:
    return [Patch(epochs, "_has_held", lambda member, request, held_since: True)]


def _removed_members_commit() -> list[Patch]:
    original = epochs.check_commit

    def check_commit(t: Any, group: Any, request: Any, *more: Any) -> None:
        if request.member_id in group.members:
            original(t, group, request, *more)

    return [Patch(epochs, "check_commit", check_commit)]


def _never_written() -> list[Patch]:
    return [Patch(Draft, "write", lambda *_: None)]


def _brief(plan: Plan) -> Plan:
    return attrs.evolve(_busy(plan), faults=(), safety_ms=4000, liveness_ms=30_000)


def _busy(plan: Plan) -> Plan:
    """Keep only the group members as clients. All use the protocol of KIP-848, and are often late."""
    often = {"classic": 0.0, "stalls": 0.08, "dawdles": 0.6, "resubscribes": 0.1}
    clients = [attrs.evolve(client, options=client.options | often) for client in plan.clients if client.kind == KIND]
    return attrs.evolve(plan, clients=tuple(clients))


CONSUMER_GROUP_CANARIES: Final = (
    Canary("G1", "a partition moves before it is revoked", ("NoDoubleOwnership",), _revoking_is_free, _busy, 1, MIXED),
    Canary("G4", "a member cannot join again with epoch 0", ("FencedRejoins",), _no_way_back, _busy, 1, MIXED),
    Canary("G5", "an old member epoch commits any partition", FENCED, _any_old_epoch, _busy, 1, MIXED),
    Canary("G5-removed", "a removed member commits", FENCED, _removed_members_commit, _busy, 1, MIXED),
    Canary("G-draft", "a group's changes are never written", FORGOTTEN, _never_written, _brief, 1, MIXED),
)
