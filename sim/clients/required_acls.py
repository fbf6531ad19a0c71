"""This module lists the rights that Kafka requires for each API. It is written independently of the core's table, so
that it can check that table.

Invariant: an API that is not listed needs some right, so the request of a principal without any right is rejected.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from odradek.core.wire.fetch import ReplicaState

TXN: Final = "TRANSACTIONAL_ID"
ANY_TOPIC: Final = "WRITE TOPIC|IDEMPOTENT_WRITE CLUSTER"
ACT: Final = "CLUSTER_ACTION CLUSTER"
NO_ID: Final = bytes(16)


class Form(NamedTuple):
    """A form is one variant of an API's request, such as Produce with a transactional id, with the ACL rights that it
    needs. Without them the request is rejected, or a list in its response is empty."""

    needs: tuple[str, ...]
    """The rights that are all required. Within one entry, `|` separates rights of which one is enough."""
    values: Mapping[str, Any] = {}
    """The values that fields of the request must have to make it this variant of its API."""
    versions: range = range(1 << 15)
    hidden: str = ""
    """The path of the list in the response that is empty without the rights, if the request is not rejected."""
    named: str = ""
    """The resource type whose authorization error is expected. By default it is that of any of the `needs`."""

    @property
    def denials(self) -> set[str]:
        """The names of the errors with which the request may be rejected; empty if they are not known."""
        resources = [self.named] if self.named else [need.split("|")[0].split()[1] for need in self.needs]
        return {f"{resource}_AUTHORIZATION_FAILED" for resource in resources}


def _since(version: int) -> range:
    return range(version, 1 << 15)


def _all(apis: str, *needs: str) -> dict[str, tuple[Form, ...]]:
    return dict.fromkeys(apis.split(), (Form(needs),))


def _configs(operation: str) -> tuple[Form, ...]:
    kinds = {2: "TOPIC", 32: "GROUP", 4: "CLUSTER", 8: "CLUSTER", 16: "CLUSTER"}
    return tuple(Form((f"{operation} {resource}",), {"resource_type": kind}) for kind, resource in kinds.items())


OPEN: Final = frozenset(
    """ApiVersions SaslHandshake SaslAuthenticate DescribeCluster GetTelemetrySubscriptions PushTelemetry
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken""".split()  # noqa: SIM905
)
"""The APIs that need no ACL. The workload `tampering` checks which principals may use a delegation token."""

UNKNOWN: Final = (Form(()),)
"""The required rights of an API that `FORMS` does not list: a single `Form` that names no specific right."""

FORMS: Final[dict[str, tuple[Form, ...]]] = {
    "Produce": (Form(("WRITE TOPIC",), {"transactional_id": None}), Form(("WRITE TOPIC", f"WRITE {TXN}"))),
    "Fetch": (
        Form(("READ TOPIC",)),
        Form((ACT,), {"replica_id": 2, "replica_state": ReplicaState(replica_id=2)}, named="TOPIC"),
    ),
    "Metadata": (
        Form(("DESCRIBE TOPIC",), {"topic_id": NO_ID}),
        Form(("DESCRIBE TOPIC",), {"name": None}, _since(12)),
        Form(("DESCRIBE TOPIC",), {"topics": None}, _since(1), "topics"),
        Form(("DESCRIBE TOPIC", "CREATE TOPIC|CREATE CLUSTER"), {"name": "trespassed", "topic_id": NO_ID}),
    ),
    "OffsetFetch": (
        Form(("DESCRIBE GROUP", "DESCRIBE TOPIC"), {"member_id": None}),
        Form(("DESCRIBE GROUP", "DESCRIBE TOPIC"), {"member_id": None, "topics": None}, _since(8), "groups.topics"),
    ),
    "FindCoordinator": (Form(("DESCRIBE GROUP",)), Form((f"DESCRIBE {TXN}",), {"key_type": 1}, _since(1))),
    "ListGroups": (
        Form(("DESCRIBE GROUP|DESCRIBE CLUSTER",), {"states_filter": (), "types_filter": ()}, hidden="groups"),
    ),
    "CreateTopics": (Form(("CREATE TOPIC|CREATE CLUSTER",), {"name": "trespassed", "assignments": (), "configs": ()}),),
    "DeleteTopics": (
        Form(("DELETE TOPIC|DELETE CLUSTER",), {"topic_id": NO_ID}),
        Form(("DELETE TOPIC|DELETE CLUSTER",), {"name": None}, _since(6)),
    ),
    "InitProducerId": (
        Form((f"WRITE {TXN}",)),
        Form((ANY_TOPIC,), {"transactional_id": None}, named="CLUSTER"),
    ),
    "AddPartitionsToTxn": (Form((f"WRITE {TXN}", "WRITE TOPIC"), versions=range(4)), Form((ACT,), versions=_since(4))),
    **_all("DescribeTiers", "DESCRIBE CLUSTER"),
    "DescribeLogDirs": (Form(("DESCRIBE CLUSTER",), hidden="results"),),
    "ListTransactions": (
        Form(
            (f"DESCRIBE {TXN}",),
            {"state_filters": (), "producer_id_filters": (), "transactional_id_pattern": None},
            hidden="transaction_states",
        ),
    ),
    "DescribeTopicPartitions": (Form(("DESCRIBE TOPIC",)), Form(("DESCRIBE TOPIC",), {"topics": ()}, hidden="topics")),
    "DescribeMirrors": (Form(("DESCRIBE TOPIC",), {"topics": None, "first_topic": ""}, hidden="topics"),),
    "DescribeConfigs": _configs("DESCRIBE_CONFIGS"),
    **dict.fromkeys(("AlterConfigs", "IncrementalAlterConfigs"), _configs("ALTER_CONFIGS")),
    **_all("ListOffsets DescribeErasures", "DESCRIBE TOPIC"),
    **_all("OffsetForLeaderEpoch", f"DESCRIBE TOPIC|{ACT}"),
    **_all("DescribeProducers", "READ TOPIC"),
    **_all("DeleteRecords EraseRecords", "DELETE TOPIC"),
    **_all("CreatePartitions", "ALTER TOPIC"),
    **_all("AlterMirrors", "CREATE TOPIC|CREATE CLUSTER", "ALTER TOPIC"),
    **_all("AppendMirrors", "WRITE TOPIC", "ALTER TOPIC"),
    **_all("CheckpointMirrors CheckPeer ReportFirstFetches", ACT),
    **_all("OffsetCommit", "READ GROUP", "READ TOPIC"),
    **_all("OffsetDelete", "DELETE GROUP", "READ TOPIC"),
    **_all("JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat StreamsGroupHeartbeat", "READ GROUP"),
    **_all("ShareGroupHeartbeat ShareFetch ShareAcknowledge AlterShareGroupOffsets", "READ GROUP"),
    **_all("DescribeGroups ConsumerGroupDescribe StreamsGroupDescribe", "DESCRIBE GROUP"),
    **_all("ShareGroupDescribe DescribeShareGroupOffsets DescribeGroupHistory", "DESCRIBE GROUP"),
    **_all("DescribeShareWaits", "DESCRIBE GROUP", "DESCRIBE TOPIC"),
    **_all("DeleteGroups DeleteShareGroupOffsets", "DELETE GROUP"),
    **_all("EndTxn", f"WRITE {TXN}"),
    **_all("AddOffsetsToTxn", f"WRITE {TXN}", "READ GROUP"),
    **_all("TxnOffsetCommit", f"WRITE {TXN}", "READ GROUP", "READ TOPIC"),
    **_all("DescribeTransactions", f"DESCRIBE {TXN}"),
    **_all("WriteTxnMarkers", f"ALTER CLUSTER|{ACT}"),
    **_all("DescribeAcls ListPartitionReassignments DescribeUserScramCredentials DescribeQuorum", "DESCRIBE CLUSTER"),
    **_all("CreateAcls DeleteAcls AlterReplicaLogDirs ElectLeaders AlterPartitionReassignments", "ALTER CLUSTER"),
    **_all("AlterUserScramCredentials UpdateFeatures UnregisterBroker UnregisterController", "ALTER CLUSTER"),
    **_all("AddRaftVoter RemoveRaftVoter", "ALTER CLUSTER"),
    **_all("DescribeClientQuotas ListConfigResources", "DESCRIBE_CONFIGS CLUSTER"),
    "DescribeNodeState": (Form(("DESCRIBE_CONFIGS CLUSTER",), {"about_clients": False}),),
    **_all("AlterClientQuotas", "ALTER_CONFIGS CLUSTER"),
    **_all("Vote BeginQuorumEpoch EndQuorumEpoch FetchSnapshot UpdateRaftVoter Envelope AlterPartition", ACT),
    **_all("BrokerRegistration BrokerHeartbeat ControllerRegistration AllocateProducerIds AssignReplicasToDirs", ACT),
}
"""For each API name, the variants of its request that need different rights, such as Produce with and without a
transactional id."""

AT_CONTROLLERS: Final = _all("Fetch", ACT) | _all("DescribeCluster", "ALTER CLUSTER")
"""The APIs that need other rights on the listeners of the controllers."""


def forms(api: str, at_controller: bool) -> tuple[Form, ...]:
    """Return the variants of an API's request that need an ACL right, each with its rights. `at_controller` means that
    the request goes to a controller's listener."""
    if at_controller and api in AT_CONTROLLERS:
        return AT_CONTROLLERS[api]
    return () if api in OPEN else FORMS.get(api, UNKNOWN)
