"""These functions derive the settings of the node's parts, such as logs, replicas and Raft, from the node's
configuration, which has Kafka's names."""

from collections.abc import Iterator
from typing import Final

import attrs

from odradek.core.config.memory import shrunk
from odradek.core.config.tiering import local_retention
from odradek.core.config.totals import DECOMPRESSED_BATCH
from odradek.core.config.values import BrokerConfig, TopicConfig
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.limits import IDLE_FOREVER_MS, SETTINGS, Limits
from odradek.core.log.config import CompactionConfig, Durability, LogConfig
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.voters import DYNAMIC_VOTERS, Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.replica.config import ReplicaConfig
from odradek.core.types import NodeId

DURABILITIES: Final = {
    "sync": Durability.SYNC,
    "replicated": Durability.REPLICATED,
    "interval": Durability.INTERVAL,
}

REPLACED_LIMITS: Final = {name: (field,) for name, field in SETTINGS.items()} | {
    "socket.request.max.bytes": ("frame_bytes_max",),
    "queued.max.request.bytes": ("queued_request_bytes",),
    "fetch.max.bytes": ("fetch_bytes_max",),
    "max.incremental.fetch.session.cache.slots": ("fetch_sessions",),
    "connections.max.stall.ms": ("partial_grace_ms", "send_timeout_ms"),
}
"""For each of these settings, the fields of `Limits` that get its value."""


def replica_config(config: BrokerConfig, limits: Limits) -> ReplicaConfig:
    """The settings of replication."""
    return ReplicaConfig(
        lag_ms=config.replica_lag_time_max_ms,
        fetch_wait_ms=config.replica_fetch_wait_max_ms,
        fetch_min_bytes=config.replica_fetch_min_bytes,
        fetch_bytes=config.replica_fetch_max_bytes,
        response_bytes=config.replica_fetch_response_max_bytes,
        backoff_ms=config.replica_fetch_backoff_ms,
        timeout_ms=config.replica_socket_timeout_ms,
        batches_per_step=limits.replica_batches_per_step,
        partitions_per_step=limits.partitions_per_step,
    )


def own_voter(config: BrokerConfig, directory_id: bytes) -> Voter:
    """This node as a voter of the quorum, with the addresses that it gives to the others."""
    listeners = config.advertised_controller_listeners or config.controller_listeners
    return Voter(
        ReplicaKey(NodeId(config.node_id), directory_id),
        tuple(Endpoint(listener.name, listener.host, listener.port) for listener in listeners),
    )


def first_voters(config: BrokerConfig, me: Voter, may_found_quorum: bool = True) -> VoterHistory:
    """Return the voters that apply until the metadata log names others.

    They are the voters in the settings, or this node alone.  If the settings name none, the node must discover them
    from other nodes. So must a node without fixed voters whose data directory forbids it to found a quorum
    (`Identity.may_found_quorum`), whatever its bootstrap servers are.
    """
    if config.alone and (may_found_quorum or config.controller_quorum_voters):
        return VoterHistory(voter_set(me), DYNAMIC_VOTERS)
    if not config.controller_quorum_voters:
        return VoterHistory()
    name = config.controller_listener_names[0]
    voters = [
        Voter(ReplicaKey(NodeId(voter.id)), (Endpoint(name, voter.host, voter.port),))
        for voter in config.controller_quorum_voters
    ]
    return VoterHistory(voter_set(*voters))


def log_config(topic: TopicConfig, broker: BrokerConfig, name: str) -> LogConfig:
    """The settings of a topic's logs."""
    durability = DURABILITIES[topic.durability]
    interval = durability is Durability.INTERVAL
    local_ms, local_bytes = local_retention(topic)
    return LogConfig(
        # In Kafka, flush.messages=1 means that what is acknowledged was synced.
        durability=Durability.SYNC if topic.flush_messages == 1 else durability,
        flush_ms=min(topic.flush_ms, broker.durability_interval_ms) if interval else topic.flush_ms,
        flush_messages=topic.flush_messages,
        segment_bytes=topic.segment_bytes,
        segment_ms=topic.segment_ms,
        segment_jitter_ms=topic.segment_jitter_ms,
        index_interval_bytes=topic.index_interval_bytes,
        segment_index_bytes=topic.segment_index_bytes,
        retention_ms=topic.retention_ms,
        retention_bytes=topic.retention_bytes,
        tiered=topic.remote_storage_enable,
        local_retention_ms=local_ms,
        local_retention_bytes=local_bytes,
        retention_check_ms=broker.log_retention_check_interval_ms,
        deletes="delete" in topic.cleanup_policy,
        compaction=_compaction_config(topic) if "compact" in topic.cleanup_policy else None,
        file_delete_delay_ms=topic.file_delete_delay_ms,
        producer_expiration_ms=broker.producer_id_expiration_ms,
        log_append_time=topic.message_timestamp_type == "LogAppendTime",
        system=name in INTERNAL_TOPICS,
    )


def _compaction_config(topic: TopicConfig) -> CompactionConfig:
    return CompactionConfig(
        dirty_ratio=topic.min_cleanable_dirty_ratio,
        lag_ms_min=topic.min_compaction_lag_ms,
        lag_ms_max=topic.max_compaction_lag_ms,
        delete_retention_ms=topic.delete_retention_ms,
    )


def metadata_log_config() -> LogConfig:
    """Return the settings of the metadata log, which is always synced and never deleted by age (KAFKA-14238)."""
    return LogConfig(durability=Durability.SYNC, deletes=False, system=True, file_delete_delay_ms=0)


def bounded_by(limits: Limits, config: BrokerConfig) -> Limits:
    """Return the limits in force. A setting in the node's file replaces the built-in value in `limits`, upwards too,
    and the bounds that depend on it rise with it. The target for the memory shrinks only built-in values. Applying
    this function twice changes nothing more.

    Settings that may change while the broker runs (`max.connections`) are applied where they are used.
    """
    explicit = {
        field: getattr(config, name.replace(".", "_"))
        for name, fields in REPLACED_LIMITS.items()
        for field in fields
        if name in config.properties
    }
    if config.queued_max_request_bytes <= 0:
        explicit.pop("queued_request_bytes", None)
    limits = shrunk(limits, config.memory_target_bytes)
    raised: dict[str, int] = {}
    for name, field, needed in _dependent_limits(limits, config):
        if name in config.properties:
            raised[field] = max(raised.get(field, 0), getattr(limits, field), needed)
    idle_ms = config.connections_max_idle_ms
    return attrs.evolve(limits, **explicit, **raised, idle_ms_max=idle_ms if idle_ms >= 0 else IDLE_FOREVER_MS)


def _dependent_limits(built_in: Limits, config: BrokerConfig) -> Iterator[tuple[str, str, int]]:
    """Yield the name of a setting, a field of `Limits`, and the least value of that field with which the setting is in
    force."""
    batch_bytes = config.limits_decompressed_batch_bytes
    # A follower must be able to receive the largest batch that its leader stores, and as much as it requests.
    yield "socket.request.max.bytes", "answer_bytes_max", config.socket_request_max_bytes
    yield DECOMPRESSED_BATCH, "answer_bytes_max", batch_bytes
    yield "replica.fetch.response.max.bytes", "answer_bytes_max", config.replica_fetch_response_max_bytes

    for field in ("walked_records_max", "walked_headers_max"):
        yield DECOMPRESSED_BATCH, field, getattr(built_in, field) * batch_bytes // built_in.decompressed_bytes_max

    slots = config.max_incremental_fetch_session_cache_slots
    session_partitions = built_in.fetch_session_partitions * slots // max(1, built_in.fetch_sessions)
    yield "max.incremental.fetch.session.cache.slots", "fetch_session_partitions", session_partitions

    yield "group.max.size", "group_members_max", config.group_max_size
    yield "group.consumer.max.size", "group_members_max", config.group_consumer_max_size
    yield "group.streams.max.size", "group_members_max", config.group_streams_max_size
