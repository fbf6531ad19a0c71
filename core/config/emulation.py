"""This module defines `emulate.kafka`, and lists what it changes.

A broker that keeps data protects its clients where Kafka does not. A broker in a test must not: its job is to show what
will happen in production. So it drops each departure from Kafka 4.4 that could change the verdict of an application's
test. It stays faster, keeps its own APIs and the limits that protect the node, and imitates no crash or corrupt log.

A broker reports the setting when it registers, and a cluster emulates while all of its brokers do (`Image.emulation`).
So all nodes agree, and one added broker cannot take away the protections of a cluster.

Invariant: each field of `Emulation` is read in one place, and is named in `tests/jvm/twin/differences.toml`.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from odradek.core.config.setting import ConfigType, ReadBy, Setting

EMULATE_KAFKA: Final = Setting(
    "emulate.kafka",
    ConfigType.BOOLEAN,
    "false",
    "Whether clients get Apache Kafka's behaviour wherever Odradek's could change the result of a test, even if it "
    "loses records. It is in force while all brokers have it. Default: true if the data is thrown away. An Odradek "
    "setting.",
    read_by=ReadBy.BROKERS,
)

EMULATES_KAFKA: Final = ("odradek.emulate.kafka", 1, 1)
"""The feature with which a broker that has the setting registers: its name, and its lowest and highest level."""


class Emulation(NamedTuple):
    """The behaviours of Kafka that `emulate.kafka` turns on. Either all are true, or none."""

    # Topics and settings

    one_replica_by_default: bool = False
    """`default.replication.factor` is 1, whatever the size of the cluster."""
    min_isr_of_one_by_default: bool = False
    """`min.insync.replicas` is 1, whatever the number of replicas."""
    describes_min_isr_for_cluster: bool = False
    """`min.insync.replicas` is described as a dynamic default of the cluster, even if it is not stored."""
    refuses_min_isr_for_one_broker: bool = False
    """Even a single node refuses a dynamic `min.insync.replicas` for itself."""
    hides_own_settings: bool = False
    """A Kafka client is not shown the topic settings that Kafka lacks, unless they are set."""
    refuses_small_segments: bool = False
    """`segment.bytes` is at least 1 MiB."""
    recreated_topic_starts_at_epoch_zero: bool = False
    """A running consumer then does not notice that its topic is new, and keeps its position."""
    created_topic_is_first_unknown: bool = False
    """The Metadata request that creates a topic gets UNKNOWN_TOPIC_OR_PARTITION."""
    registry_topic_is_ordinary: bool = False
    """The topic `_schemas` is neither compacted by default, nor protected from deletion."""

    # Records

    refuses_list_offsets_v0: bool = False
    """ListOffsets begins at version 1."""
    idle_log_is_not_compacted: bool = False
    """Without a further append, neither `max.compaction.lag.ms` nor an expired tombstone causes a compaction."""
    large_batch_is_not_refused: bool = False
    """A batch that is too large to check is stored unchecked, unless a setting of its topic needs its records."""
    cut_off_leader_acknowledges: bool = False
    """A leader acknowledges `acks=1` alone, however long it has heard from no other node."""

    # Users, ACLs and quotas

    sessions_outlive_credentials: bool = False
    """Deleting a SCRAM user or ending a delegation token closes no connection."""
    tokens_outlive_users: bool = False
    """The delegation tokens of a deleted SCRAM user stay valid."""
    stores_unusable_credentials: bool = False
    """A SCRAM credential may lack a salt, or have a salted password of any length."""
    stores_unusable_acls: bool = False
    """An ACL may have a host that is no address."""
    acls_need_no_authorizer: bool = False
    """A node without an authorizer starts although the cluster has ACLs, and ignores them."""
    accepts_odd_quotas: bool = False
    """A fractional quota may exceed 2^63, and a quota that has no such name may be removed."""

    # Consumer groups and Streams groups

    added_partition_has_no_offset: bool = False
    """A group gets no offset 0 in an added partition, so its reset policy applies."""
    recreated_topic_has_no_offset: bool = False
    """A group that was reading a deleted topic gets no offset 0 in its namesake, and does not rebalance for it."""
    deleted_topic_id_is_unknown: bool = False
    """The members of a group may not name a recreated topic by the id of the deleted one."""
    overdue_offsets_expire: bool = False
    """Offsets expire after the default retention too, unless `offsets.retention.overdue.groups` is set."""
    retention_has_one_start: bool = False
    """An offset's retention counts from when its classic group became empty, and otherwise from its commit."""
    unused_group_stays: bool = False
    """A classic group without members and offsets stays until the next check for expired offsets."""
    static_member_keeps_old_topics: bool = False
    """A static member of a classic group that restarts with other topics causes no rebalance."""
    static_member_keeps_old_settings: bool = False
    """A static member of a consumer group inherits what its first heartbeat omits, such as a pattern or an assignor."""
    static_member_cannot_join_twice: bool = False
    """A heartbeat with epoch 0 gets UNRELEASED_INSTANCE_ID even from the member that holds the instance id."""
    range_assignor_is_not_sticky: bool = False
    """The assignor `range` always gives consecutive ranges, and ignores the previous assignment."""
    assignors_ignore_racks: bool = False
    """A member's rack affects neither its assignment nor the group epoch."""
    group_of_other_type_is_not_found: bool = False
    """A heartbeat with a positive epoch gets GROUP_ID_NOT_FOUND from a group of another type."""
    user_data_prevents_upgrade: bool = False
    """A classic group with any user data in its assignments, even librdkafka's, does not become a consumer group."""
    sync_group_needs_protocol: bool = False
    """SyncGroup 5 must have the type and the name of the protocol."""
    empty_group_keeps_topology: bool = False
    """A streams group refuses another topology even while it has no members."""
    vanished_task_is_invalid: bool = False
    """A member gets INVALID_REQUEST for a task that no longer exists, even if it was given that task."""

    # Share groups

    share_groups_read_uncommitted: bool = False
    """`share.isolation.level` is `read_uncommitted`, unless a group sets it."""
    share_group_resets_in_new_topic: bool = False
    """`share.auto.offset.reset` also applies to a topic that is created after the group subscribed."""
    share_start_is_stored_late: bool = False
    """A start offset is stored only with the first change of a record, so until then it may be chosen again."""
    share_start_passes_open_txn: bool = False
    """With `read_committed` too, a share group's start offset may be beyond the last stable offset."""
    acknowledges_finished_records: bool = False
    """Acknowledging a record before the start offset succeeds, and one after the last delivered is INVALID_REQUEST."""
    record_locks_limit_distance: bool = False
    """`share.partition.max.record.locks` also counts the finished records behind an unfinished one."""
    share_retries_are_immediate: bool = False
    """`share.retry.backoff.ms` is 0, unless a group sets it."""
    waiting_records_hold_locks: bool = False
    """`share.partition.max.paused.records` is 0, unless a group sets it."""
    gives_up_dead_letters: bool = False
    """A record is archived without its dead letter if that topic cannot take it, or stays unavailable."""

    # Transactions

    timed_out_commit_is_invalid: bool = False
    """In transaction protocol 2, a commit after the timeout gets INVALID_TXN_STATE."""
    fencing_init_must_retry: bool = False
    """The InitProducerId that aborts an open transaction gets CONCURRENT_TRANSACTIONS."""
    producer_id_zero_is_an_id: bool = False
    """InitProducerId with producer id 0 and epoch 0 is fenced if its transactional id is known."""
    deletes_open_transactions: bool = False
    """DeleteRecords may pass the last stable offset."""
    max_timestamp_sees_open_txn: bool = False
    """With `read_committed`, ListOffsets finds nothing if the largest timestamp is beyond the last stable offset."""
    first_txn_offset_is_not_listed: bool = False
    """An OffsetFetch of all partitions leaves out one whose only offset is in an open transaction."""
    overwritten_txn_offset_is_unstable: bool = False
    """An offset in an open transaction keeps its partition unstable, even after a later commit."""

    @property
    def is_on(self) -> bool:
        """Whether the cluster emulates Kafka. A behaviour reads its own field instead."""
        return self[0]


NO_EMULATION: Final = Emulation()
FULL_EMULATION: Final = Emulation._make([True] * len(Emulation._fields))


def agreed_emulation(brokers: Collection[Collection[tuple[str, int, int]]]) -> Emulation:
    """Return what a cluster emulates, given the features with which each of its brokers has registered."""
    return FULL_EMULATION if brokers and all(EMULATES_KAFKA in features for features in brokers) else NO_EMULATION
