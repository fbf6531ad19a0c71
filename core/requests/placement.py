"""This module handles the requests that change which nodes hold and lead partitions, and UpdateFeatures.

These are AlterPartition, AssignReplicasToDirs, ElectLeaders, AlterPartitionReassignments and
ListPartitionReassignments.  Each handler passes its request to the active controller, whose rules are in `controller`.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions import leaders, moves
from odradek.core.controller.state.view import Decision
from odradek.core.controller.topics import reassign
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.metadata.converted_addresses import with_tested_addresses
from odradek.core.metadata.elections import Callback
from odradek.core.raft.conversion import converted_voters
from odradek.core.raft.reconfig import FEATURE as QUORUM_FEATURE
from odradek.core.requests.decisions import SPREAD_MS, controller_of, decide_and_respond, respond
from odradek.core.types import Now
from odradek.core.wire.features import UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest
from odradek.core.wire.narrowing import narrowed
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionRequest,
    ElectLeadersRequest,
    ElectLeadersResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    PartitionResult,
    ReplicaElectionResult,
)

HAND_OVER_MS_MIN: Final = 1_000
HAND_OVER_MS_MAX: Final = 30_000
"""A request waits for hand-overs for at most half of its timeout, within these bounds."""


def alter_partition(broker: Broker, call: Call[AlterPartitionRequest], now: Now, out: Out) -> None:
    """Handle an AlterPartition request (key 56)."""
    respond(broker, call, lambda controller: controller.alter_partitions(call.body), now, out)


def assign_directories(broker: Broker, call: Call[AssignReplicasToDirsRequest], now: Now, out: Out) -> None:
    """Handle an AssignReplicasToDirs request (key 73)."""
    respond(broker, call, lambda controller: controller.assign_directories(call.body), now, out)


def elect_leaders(broker: Broker, call: Call[ElectLeadersRequest], now: Now, out: Out) -> None:
    """Handle an ElectLeaders request (key 43)."""
    draft = broker.metadata.controller
    wanted = [] if draft is None else leaders.preferred_moves(draft.image, call.body)
    moved = {move.partition for move in wanted}

    def decide(now: Now, out: Out) -> None:
        decide_and_respond(
            broker,
            call,
            lambda controller: controller.elect_leaders(call.body, moved),
            None,
            _elected,
            now,
            out,
            has_written=bool(moved),
        )

    _after_hand_overs(broker, call, wanted, moves.put_off if call.body.may_put_off else moves.force, decide, now, out)


def _after_hand_overs(
    broker: Broker,
    call: Call[ElectLeadersRequest | AlterPartitionReassignmentsRequest],
    wanted: list[moves.LeaderMove],
    otherwise: moves.MoveRule,
    decide: Callback,
    now: Now,
    out: Out,
) -> None:
    """Move these leaders by hand-overs, apply the rule `otherwise` where that fails, and then decide the request. A
    request with too many moves is decided at once, and so refused."""
    tasks = broker.metadata.controller_tasks
    if tasks is None or not 0 < len(wanted) <= broker.limits.partitions_per_request:
        decide(now, out)
        return
    within_ms = min(max(HAND_OVER_MS_MIN, call.body.timeout_ms // 2), HAND_OVER_MS_MAX)
    tasks.elections.hand_over(wanted, within_ms, otherwise, decide, now)


def _elected(
    broker: Broker,
    call: Call[ElectLeadersRequest],
    reply: ElectLeadersResponse | None,
    code: ErrorCode | None,
    out: Out,
) -> None:
    """Send the ElectLeaders response. An error of the whole request is also set for every partition, because version 0
    has no other field for it."""
    if code is not None:
        results = tuple(
            ReplicaElectionResult(
                topic=topic.topic,
                partition_result=tuple(
                    PartitionResult(partition_id=index, error_code=code) for index in topic.partitions
                ),
            )
            for topic in call.body.topic_partitions or ()
        )
        reply = narrowed(ElectLeadersResponse(error_code=code, replica_election_results=results), call.version)
    broker.reply(call, reply, out)


def alter_reassignments(broker: Broker, call: Call[AlterPartitionReassignmentsRequest], now: Now, out: Out) -> None:
    """Handle an AlterPartitionReassignments request (key 45)."""
    draft = broker.metadata.controller
    wanted = [] if draft is None else reassign.cancelling_moves(draft.image, call.body)

    def decide(now: Now, out: Out) -> None:
        respond(broker, call, lambda controller: controller.alter_reassignments(call.body), now, out, SPREAD_MS)

    _after_hand_overs(broker, call, wanted, moves.force, decide, now, out)


def list_reassignments(broker: Broker, call: Call[ListPartitionReassignmentsRequest], now: Now, out: Out) -> None:
    """Handle a ListPartitionReassignments request (key 46)."""
    try:
        response = controller_of(broker).list_reassignments(call.body)
    except Refused as refused:
        response = ListPartitionReassignmentsResponse(error_code=refused.code, error_message=refused.message)
    broker.reply(call, response, out)


def update_features(broker: Broker, call: Call[UpdateFeaturesRequest], now: Now, out: Out) -> None:
    """Handle an UpdateFeatures request (key 57).

    If it raises `kraft.version`, Raft appends that change ahead of the decision's records. The response waits for the
    commit of everything before it, and so for that change too.
    """

    def decide(controller: Controller) -> Decision[UpdateFeaturesResponse]:
        raft = broker.metadata.raft
        assert raft is not None
        decision = controller.update_features(call.body, {QUORUM_FEATURE: raft.history.kraft_version})
        wanted = {update.feature: update.max_version_level for update in call.body.feature_updates}
        if wanted.get(QUORUM_FEATURE, 0) > raft.history.kraft_version:
            assert broker.metadata.admission is not None
            voters = with_tested_addresses(converted_voters(raft, now), raft.me, broker.metadata.admission)
            if not call.body.validate_only:
                raft.convert(voters, now, out)
        return decision

    respond(broker, call, decide, now, out, SPREAD_MS)
