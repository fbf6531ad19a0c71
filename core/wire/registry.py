"""All APIs that this code can encode and decode, as a table.  It is cheap to import: declarations load on first use.

Clients and brokers share this table.  How a broker serves an API is declared elsewhere
(`core/requests/declaration.py`).

Invariant: the range of versions of an API stands only here.  Its request and response get it through `body_of`.
"""

from collections.abc import Callable
from importlib import import_module
from typing import Any, Final, NamedTuple, dataclass_transform

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.schema import Shape, message, shape

BROKER: Final = ("broker",)
CONTROLLER: Final = ("controller",)
BOTH: Final = ("broker", "controller")

OWN_KEYS: Final = 20000
"""The APIs from this key on are Odradek's own.  Clients ignore keys that they do not know."""

OWN_TAGS: Final = 1000
"""The tagged fields from this tag on are Odradek's own.  A reader skips tags that it does not know (KIP-482)."""


class ApiSchema(NamedTuple):
    """The name, versions and message classes of one API.

    Versions are inclusive, and `flexible` is the first flexible one, or None.  `area` is the module of
    `odradek.core.wire` with the classes.  `listeners` are those on which Apache Kafka serves the API.  If `unstable` is
    set, the highest version is not final in Kafka, and must not be advertised.
    """

    key: int
    name: str
    area: str
    lowest: int
    highest: int
    flexible: int | None
    listeners: tuple[str, ...]
    unstable: bool = False

    @property
    def request(self) -> type[Any]:
        """The class of the request body; imports its module on first use."""
        return self._declared("Request")

    @property
    def response(self) -> type[Any]:
        """The class of the response body; imports its module on first use."""
        return self._declared("Response")

    def _declared(self, ending: str) -> type[Any]:
        declared: type[Any] = getattr(import_module(f"odradek.core.wire.{self.area}"), self.name + ending)
        return declared

    def has(self, version: int) -> bool:
        """Whether the version is declared."""
        return self.lowest <= version <= self.highest

    @property
    def settled(self) -> int:
        """The highest stable version of the API."""
        return self.highest - 1 if self.unstable else self.highest

    def agreed(self, low: int, high: int) -> int | None:
        """The highest version that this code shares with a peer that supports `low` to `high`; None if there is
        none."""
        best = min(high, self.settled)
        return best if best >= max(low, self.lowest) else None

    def is_flexible(self, version: int) -> bool:
        """Whether this version uses compact lengths and tagged fields, in the body and in the headers. The module
        `frames` handles the exceptions to this rule."""
        return self.flexible is not None and version >= self.flexible


_TABLE: Final = (
    ApiSchema(ApiKey.PRODUCE, "Produce", "produce", 3, 13, 9, BROKER),
    ApiSchema(ApiKey.FETCH, "Fetch", "fetch", 4, 18, 12, BOTH),
    ApiSchema(ApiKey.LIST_OFFSETS, "ListOffsets", "offsets", 0, 11, 6, BROKER),
    ApiSchema(ApiKey.METADATA, "Metadata", "metadata", 0, 13, 9, BROKER),
    ApiSchema(ApiKey.OFFSET_COMMIT, "OffsetCommit", "commits", 2, 10, 8, BROKER),
    ApiSchema(ApiKey.OFFSET_FETCH, "OffsetFetch", "commits", 1, 10, 6, BROKER),
    ApiSchema(ApiKey.FIND_COORDINATOR, "FindCoordinator", "membership", 0, 6, 3, BROKER),
    ApiSchema(ApiKey.JOIN_GROUP, "JoinGroup", "membership", 0, 9, 6, BROKER),
    ApiSchema(ApiKey.HEARTBEAT, "Heartbeat", "membership", 0, 4, 4, BROKER),
    ApiSchema(ApiKey.LEAVE_GROUP, "LeaveGroup", "membership", 0, 5, 4, BROKER),
    ApiSchema(ApiKey.SYNC_GROUP, "SyncGroup", "membership", 0, 5, 4, BROKER),
    ApiSchema(ApiKey.DESCRIBE_GROUPS, "DescribeGroups", "groups", 0, 6, 5, BROKER),
    ApiSchema(ApiKey.LIST_GROUPS, "ListGroups", "groups", 0, 5, 3, BROKER),
    ApiSchema(ApiKey.SASL_HANDSHAKE, "SaslHandshake", "sasl", 0, 1, None, BOTH),
    ApiSchema(ApiKey.API_VERSIONS, "ApiVersions", "versions", 0, 5, 3, BOTH),
    ApiSchema(ApiKey.CREATE_TOPICS, "CreateTopics", "topics", 2, 7, 5, BOTH),
    ApiSchema(ApiKey.DELETE_TOPICS, "DeleteTopics", "topics", 1, 6, 4, BOTH),
    ApiSchema(ApiKey.DELETE_RECORDS, "DeleteRecords", "offsets", 0, 2, 2, BROKER),
    ApiSchema(ApiKey.INIT_PRODUCER_ID, "InitProducerId", "producers", 0, 6, 2, BROKER, unstable=True),
    ApiSchema(ApiKey.OFFSET_FOR_LEADER_EPOCH, "OffsetForLeaderEpoch", "offsets", 2, 4, 4, BROKER),
    ApiSchema(ApiKey.ADD_PARTITIONS_TO_TXN, "AddPartitionsToTxn", "transactions", 0, 5, 3, BROKER),
    ApiSchema(ApiKey.ADD_OFFSETS_TO_TXN, "AddOffsetsToTxn", "transactions", 0, 4, 3, BROKER),
    ApiSchema(ApiKey.END_TXN, "EndTxn", "transactions", 0, 5, 3, BROKER),
    ApiSchema(ApiKey.WRITE_TXN_MARKERS, "WriteTxnMarkers", "transactions", 1, 2, 1, BROKER),
    ApiSchema(ApiKey.TXN_OFFSET_COMMIT, "TxnOffsetCommit", "transactions", 0, 6, 3, BROKER),
    ApiSchema(ApiKey.DESCRIBE_ACLS, "DescribeAcls", "acls", 1, 3, 2, BOTH),
    ApiSchema(ApiKey.CREATE_ACLS, "CreateAcls", "acls", 1, 3, 2, BOTH),
    ApiSchema(ApiKey.DELETE_ACLS, "DeleteAcls", "acls", 1, 3, 2, BOTH),
    ApiSchema(ApiKey.DESCRIBE_CONFIGS, "DescribeConfigs", "configs", 1, 4, 4, BOTH),
    ApiSchema(ApiKey.ALTER_CONFIGS, "AlterConfigs", "configs", 0, 2, 2, BOTH),
    ApiSchema(ApiKey.ALTER_REPLICA_LOG_DIRS, "AlterReplicaLogDirs", "log_dirs", 1, 2, 2, BROKER),
    ApiSchema(ApiKey.DESCRIBE_LOG_DIRS, "DescribeLogDirs", "log_dirs", 1, 5, 2, BROKER),
    ApiSchema(ApiKey.SASL_AUTHENTICATE, "SaslAuthenticate", "sasl", 0, 2, 2, BOTH),
    ApiSchema(ApiKey.CREATE_PARTITIONS, "CreatePartitions", "topics", 0, 3, 2, BOTH),
    ApiSchema(ApiKey.CREATE_DELEGATION_TOKEN, "CreateDelegationToken", "tokens", 1, 3, 2, BOTH),
    ApiSchema(ApiKey.RENEW_DELEGATION_TOKEN, "RenewDelegationToken", "tokens", 1, 2, 2, BOTH),
    ApiSchema(ApiKey.EXPIRE_DELEGATION_TOKEN, "ExpireDelegationToken", "tokens", 1, 2, 2, BOTH),
    ApiSchema(ApiKey.DESCRIBE_DELEGATION_TOKEN, "DescribeDelegationToken", "tokens", 1, 3, 2, BOTH),
    ApiSchema(ApiKey.DELETE_GROUPS, "DeleteGroups", "groups", 0, 3, 2, BROKER),
    ApiSchema(ApiKey.ELECT_LEADERS, "ElectLeaders", "placement", 0, 2, 2, BOTH),
    ApiSchema(ApiKey.INCREMENTAL_ALTER_CONFIGS, "IncrementalAlterConfigs", "configs", 0, 1, 1, BOTH),
    ApiSchema(ApiKey.ALTER_PARTITION_REASSIGNMENTS, "AlterPartitionReassignments", "placement", 0, 1, 0, BOTH),
    ApiSchema(ApiKey.LIST_PARTITION_REASSIGNMENTS, "ListPartitionReassignments", "placement", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.OFFSET_DELETE, "OffsetDelete", "commits", 0, 0, None, BROKER),
    ApiSchema(ApiKey.DESCRIBE_CLIENT_QUOTAS, "DescribeClientQuotas", "quotas", 0, 1, 1, BROKER),
    ApiSchema(ApiKey.ALTER_CLIENT_QUOTAS, "AlterClientQuotas", "quotas", 0, 1, 1, BOTH),
    ApiSchema(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, "DescribeUserScramCredentials", "scram", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, "AlterUserScramCredentials", "scram", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.VOTE, "Vote", "quorum", 0, 2, 0, CONTROLLER),
    ApiSchema(ApiKey.BEGIN_QUORUM_EPOCH, "BeginQuorumEpoch", "quorum", 0, 1, 1, CONTROLLER),
    ApiSchema(ApiKey.END_QUORUM_EPOCH, "EndQuorumEpoch", "quorum", 0, 1, 1, CONTROLLER),
    ApiSchema(ApiKey.DESCRIBE_QUORUM, "DescribeQuorum", "quorum", 0, 2, 0, BOTH),
    ApiSchema(ApiKey.ALTER_PARTITION, "AlterPartition", "placement", 2, 3, 2, CONTROLLER),
    ApiSchema(ApiKey.UPDATE_FEATURES, "UpdateFeatures", "features", 0, 2, 0, BOTH),
    ApiSchema(ApiKey.ENVELOPE, "Envelope", "envelope", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.FETCH_SNAPSHOT, "FetchSnapshot", "snapshots", 0, 1, 0, CONTROLLER),
    ApiSchema(ApiKey.DESCRIBE_CLUSTER, "DescribeCluster", "cluster", 0, 2, 0, BOTH),
    ApiSchema(ApiKey.DESCRIBE_PRODUCERS, "DescribeProducers", "producers", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.BROKER_REGISTRATION, "BrokerRegistration", "brokers", 0, 4, 0, CONTROLLER),
    ApiSchema(ApiKey.BROKER_HEARTBEAT, "BrokerHeartbeat", "brokers", 0, 2, 0, CONTROLLER),
    ApiSchema(ApiKey.UNREGISTER_BROKER, "UnregisterBroker", "brokers", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.DESCRIBE_TRANSACTIONS, "DescribeTransactions", "transactions", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.LIST_TRANSACTIONS, "ListTransactions", "transactions", 0, 2, 0, BROKER),
    ApiSchema(ApiKey.ALLOCATE_PRODUCER_IDS, "AllocateProducerIds", "producers", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.CONSUMER_GROUP_HEARTBEAT, "ConsumerGroupHeartbeat", "consumer_groups", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.CONSUMER_GROUP_DESCRIBE, "ConsumerGroupDescribe", "consumer_groups", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.CONTROLLER_REGISTRATION, "ControllerRegistration", "brokers", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, "GetTelemetrySubscriptions", "telemetry", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.PUSH_TELEMETRY, "PushTelemetry", "telemetry", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.ASSIGN_REPLICAS_TO_DIRS, "AssignReplicasToDirs", "log_dirs", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.LIST_CONFIG_RESOURCES, "ListConfigResources", "configs", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_TOPIC_PARTITIONS, "DescribeTopicPartitions", "metadata", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.SHARE_GROUP_HEARTBEAT, "ShareGroupHeartbeat", "share", 1, 1, 1, BROKER),
    ApiSchema(ApiKey.SHARE_GROUP_DESCRIBE, "ShareGroupDescribe", "share", 1, 1, 1, BROKER),
    ApiSchema(ApiKey.SHARE_FETCH, "ShareFetch", "share", 1, 2, 1, BROKER),
    ApiSchema(ApiKey.SHARE_ACKNOWLEDGE, "ShareAcknowledge", "share", 1, 2, 1, BROKER),
    ApiSchema(ApiKey.ADD_RAFT_VOTER, "AddRaftVoter", "quorum", 0, 1, 0, BOTH),
    ApiSchema(ApiKey.REMOVE_RAFT_VOTER, "RemoveRaftVoter", "quorum", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.UPDATE_RAFT_VOTER, "UpdateRaftVoter", "quorum", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.INITIALIZE_SHARE_GROUP_STATE, "InitializeShareGroupState", "share_state", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.READ_SHARE_GROUP_STATE, "ReadShareGroupState", "share_state", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.WRITE_SHARE_GROUP_STATE, "WriteShareGroupState", "share_state", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.DELETE_SHARE_GROUP_STATE, "DeleteShareGroupState", "share_state", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.READ_SHARE_GROUP_STATE_SUMMARY, "ReadShareGroupStateSummary", "share_state", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.STREAMS_GROUP_HEARTBEAT, "StreamsGroupHeartbeat", "streams", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.STREAMS_GROUP_DESCRIBE, "StreamsGroupDescribe", "streams", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, "DescribeShareGroupOffsets", "share_offsets", 0, 1, 0, BROKER),
    ApiSchema(ApiKey.ALTER_SHARE_GROUP_OFFSETS, "AlterShareGroupOffsets", "share_offsets", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DELETE_SHARE_GROUP_OFFSETS, "DeleteShareGroupOffsets", "share_offsets", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.UNREGISTER_CONTROLLER, "UnregisterController", "brokers", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.ALTER_MIRRORS, "AlterMirrors", "mirrors", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.APPEND_MIRRORS, "AppendMirrors", "mirrors", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_MIRRORS, "DescribeMirrors", "mirrors", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.CHECKPOINT_MIRRORS, "CheckpointMirrors", "mirrors", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.ALTER_TIERS, "AlterTiers", "tiers", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.DESCRIBE_TIERS, "DescribeTiers", "tiers", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_GROUP_HISTORY, "DescribeGroupHistory", "group_history", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_SHARE_WAITS, "DescribeShareWaits", "share_waits", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DISMISS_LOSSES, "DismissLosses", "losses", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_NODE_STATE, "DescribeNodeState", "node_state", 0, 2, 0, BOTH),
    ApiSchema(ApiKey.CHECK_PEER, "CheckPeer", "peers", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.DESCRIBE_TRASH, "DescribeTrash", "trash", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.RESTORE_TOPICS, "RestoreTopics", "trash", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.EMPTY_TRASH, "EmptyTrash", "trash", 0, 0, 0, BOTH),
    ApiSchema(ApiKey.REPORT_COPIES, "ReportCopies", "gate", 0, 0, 0, CONTROLLER),
    ApiSchema(ApiKey.REPORT_FIRST_FETCHES, "ReportFirstFetches", "first_fetches", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.ERASE_RECORDS, "EraseRecords", "erasure", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.DESCRIBE_ERASURES, "DescribeErasures", "erasure", 0, 0, 0, BROKER),
    ApiSchema(ApiKey.ALTER_ERASURES, "AlterErasures", "erasure", 0, 0, 0, CONTROLLER),
)

APIS: Final[dict[int, ApiSchema]] = {int(api.key): api for api in _TABLE}
"""The schema of every API by its key, in ascending order."""

NAMES: Final[dict[str, ApiSchema]] = {api.name: api for api in _TABLE}
"""The schema of every API by Kafka's name for it."""


@dataclass_transform(kw_only_default=True)
def body_of[T](key: ApiKey) -> Callable[[type[T]], type[T]]:
    """Declare a class as the request or the response of an API, in the versions that the table gives it."""
    api = APIS[key]
    return message(key=int(key), versions=(api.lowest, api.highest), flexible=api.flexible)


def shapes(key: int) -> tuple[Shape, Shape]:
    """Return the `Shape` (the declared fields and versions) of the request and of the response of an API key."""
    api = APIS[key]
    return shape(api.request), shape(api.response)
