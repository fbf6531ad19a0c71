"""This module handles the requests that change which nodes hold and lead partitions, and UpdateFeatures.

These are AlterPartition, AssignReplicasToDirs, ElectLeaders, AlterPartitionReassignments and
ListPartitionReassignments.  Each handler passes its request to the active controller, whose rules are in `quorum`.
"""

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.raft.reconfig import FEATURE as QUORUM_FEATURE
from odradek.core.requests.decisions import SPREAD_MS, controller_of, respond, settle
from odradek.core.types import Now
from odradek.core.wire.narrowing import narrowed
from odradek.core.wire.placement import (
    ElectLeadersResponse,
    ListPartitionReassignmentsResponse,
    PartitionResult,
    ReplicaElectionResult,
)


def alter_partition(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an AlterPartition request (key 56)."""
    respond(broker, call, lambda controller: controller.alter_partitions(call.body), now, out)


def assign_directories(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an AssignReplicasToDirs request (key 73)."""
    respond(broker, call, lambda controller: controller.assign_directories(call.body), now, out)


def elect_leaders(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an ElectLeaders request (key 43)."""
    settle(broker, call, lambda controller: controller.elect_leaders(call.body), None, _elected, now, out)


def _elected(broker: Broker, call: Call, reply: ElectLeadersResponse | None, code: ErrorCode | None, out: Out) -> None:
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


def alter_reassignments(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an AlterPartitionReassignments request (key 45)."""
    respond(broker, call, lambda controller: controller.alter_reassignments(call.body), now, out, SPREAD_MS)


def list_reassignments(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a ListPartitionReassignments request (key 46)."""
    try:
        response = controller_of(broker).list_reassignments(call.body)
    except Refused as refused:
        response = ListPartitionReassignmentsResponse(error_code=refused.code, error_message=refused.message)
    broker.reply(call, response, out)


def update_features(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an UpdateFeatures request (key 57)."""
    raft = broker.metadata.raft
    fixed = {QUORUM_FEATURE: 0 if raft is None else raft.history.level}
    respond(broker, call, lambda controller: controller.update_features(call.body, fixed), now, out, SPREAD_MS)
