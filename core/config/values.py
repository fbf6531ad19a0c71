"""This module turns the text of broker and topic settings into typed, validated values.

The definitions are in `config.broker` and `config.topic`.  Here synonyms are applied, and settings are checked against
each other.  Reading files and environment variables is left to the caller.

Invariant: every `BrokerConfig` and `TopicConfig` is valid; invalid text raises `ConfigError`.
"""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from odradek.core.config.access import access_warnings, check_access
from odradek.core.config.authentication import AUTHENTICATION, HOST_CHECK, definition_of
from odradek.core.config.broker import BROKER, SINGLE_NODE_DEFAULTS
from odradek.core.config.connections import OVERRIDES, limits_by_address
from odradek.core.config.groups import POLICIES, STANDBY_TAGS, assignor_warnings, check_standby_tags
from odradek.core.config.memory import fitting_defaults
from odradek.core.config.node import Listener, NodeTopology, QuorumVoter, parse_topology
from odradek.core.config.operating import http_address, why_not_a_host_name
from odradek.core.config.remote import DRIVER_SETTINGS, check_store
from odradek.core.config.schemas import REGISTRY, TOPIC_SCHEMAS
from odradek.core.config.setting import (
    ConfigError,
    Setting,
    Value,
    Violation,
    all_of,
    default,
    read,
    shown,
    similar,
    value_in_force,
)
from odradek.core.config.tiering import check_tiered, tiered_violations
from odradek.core.config.topic import ACCEPTED, DECOMPRESSED_MAX, SEGMENT_BYTES_MIN, SMALL_SEGMENTS
from odradek.core.config.topic import REFUSED as TOPIC_REFUSED
from odradek.core.config.topic_policy import check_name_rule
from odradek.core.config.totals import DECOMPRESSED_BATCH
from odradek.core.errors import without_frames


class BrokerConfig(NamedTuple):
    """All settings of a broker, each under its name with dots turned into underscores; units are in the names.

    Synonyms such as `log.retention.hours` and `broker.id` are already applied, and have no field.
    """

    node_id: int
    alone: bool
    """Whether the settings name no other node. A cluster may have grown from this one all the same, so a running node
    reads `MetadataLog.is_alone`."""
    secured: Mapping[str, str]
    """The protocol of each listener with TLS or SASL, by name. Their settings are read from `properties`."""
    process_roles: tuple[str, ...]
    broker_machine: int | None
    broker_rack: str | None
    log_dirs: tuple[str, ...]
    listeners: tuple[Listener, ...]
    """The listeners for clients."""
    advertised_listeners: tuple[Listener, ...]
    """The advertised addresses of the client listeners. Like `advertised_controller_listeners`, it has only those that
    the settings name explicitly."""
    inter_broker_listener_name: str
    """The name of the listener through which brokers reach each other. It is never empty on a node with the broker
    role."""
    broker_heartbeat_interval_ms: int
    broker_session_timeout_ms: int
    controlled_shutdown_enable: bool
    controller_listener_names: tuple[str, ...]
    controller_listeners: tuple[Listener, ...]
    """The listeners for the quorum."""
    advertised_controller_listeners: tuple[Listener, ...]
    controller_quorum_voters: tuple[QuorumVoter, ...]
    controller_quorum_bootstrap_servers: tuple[tuple[str, int], ...]
    controller_quorum_election_timeout_ms: int
    controller_quorum_fetch_timeout_ms: int
    controller_quorum_auto_join_enable: bool
    controller_quorum_founding_requires_all_voters: bool
    single_broker: bool
    controller_quorum_election_backoff_max_ms: int
    controller_quorum_request_timeout_ms: int
    controller_quorum_retry_backoff_ms: int
    replica_lag_time_max_ms: int
    replica_fetch_wait_max_ms: int
    replica_fetch_min_bytes: int
    replica_fetch_max_bytes: int
    replica_fetch_response_max_bytes: int
    replica_fetch_backoff_ms: int
    replica_socket_timeout_ms: int
    produce_yield_max_ms: int
    replica_selector_class: str
    leader_replication_throttled_rate: int
    follower_replication_throttled_rate: int
    auto_leader_rebalance_enable: bool
    leader_imbalance_check_interval_seconds: int
    socket_request_max_bytes: int
    max_connection_creation_rate: int
    max_connections: int
    max_connections_per_ip: int
    max_connections_per_ip_overrides: str
    connections_max_idle_ms: int
    queued_max_request_bytes: int
    fetch_max_bytes: int
    max_incremental_fetch_session_cache_slots: int
    max_request_partition_size_limit: int
    telemetry_max_bytes: int
    authorizer_class_name: str
    super_users: str
    allow_everyone_if_no_acl_found: bool
    allow_acls_without_authorizer: bool
    quota_window_num: int
    quota_window_size_seconds: int
    controller_quota_window_num: int
    controller_quota_window_size_seconds: int
    auto_create_topics_enable: bool
    num_partitions: int
    default_replication_factor: int
    delete_topic_enable: bool
    topic_policy_min_replication_factor: int
    topic_policy_min_insync_replicas: int
    topic_policy_name_pattern: str
    min_insync_replicas: int
    unclean_leader_election_enable: bool
    message_max_bytes: int
    max_decompressed_message_bytes: int
    compression_type: str
    compression_gzip_level: int
    compression_lz4_level: int
    compression_zstd_level: int
    durability: str
    durability_interval_ms: int
    log_cleaner_backoff_ms: int
    log_cleaner_dedupe_buffer_size: int
    log_cleaner_delete_retention_ms: int
    log_cleaner_enable: bool
    log_cleaner_io_buffer_load_factor: float
    log_cleaner_io_buffer_size: int
    log_cleaner_io_max_bytes_per_second: float
    log_cleaner_max_compaction_lag_ms: int
    log_cleaner_min_cleanable_ratio: float
    log_cleaner_min_compaction_lag_ms: int
    log_cleanup_policy: tuple[str, ...]
    log_flush_interval_messages: int
    log_flush_interval_ms: int
    log_index_interval_bytes: int
    log_index_size_max_bytes: int
    log_message_timestamp_after_max_ms: int
    log_message_timestamp_before_max_ms: int
    log_message_timestamp_type: str
    log_preallocate: bool
    log_retention_bytes: int
    log_retention_check_interval_ms: int
    log_retention_ms: int
    log_roll_jitter_ms: int
    log_roll_ms: int
    log_set_aside_bytes: int
    log_set_aside_ms: int
    log_trash_bytes: int
    log_trash_ms: int
    log_scrub_interval_ms: int
    log_scrub_io_max_bytes_per_second: int
    log_segment_bytes: int
    log_segment_delete_delay_ms: int
    group_consumer_assignment_interval_ms: int
    group_consumer_assignors: tuple[str, ...]
    group_consumer_heartbeat_interval_ms: int
    group_consumer_max_assignment_interval_ms: int
    group_consumer_max_heartbeat_interval_ms: int
    group_consumer_max_session_timeout_ms: int
    group_consumer_max_size: int
    group_consumer_migration_policy: str
    group_consumer_min_assignment_interval_ms: int
    group_consumer_min_heartbeat_interval_ms: int
    group_consumer_min_session_timeout_ms: int
    group_consumer_session_timeout_ms: int
    group_coordinator_rebalance_protocols: tuple[str, ...]
    group_initial_rebalance_delay_ms: int
    group_max_session_timeout_ms: int
    group_max_size: int
    group_min_session_timeout_ms: int
    group_streams_acceptable_recovery_lag: int
    group_streams_assignment_interval_ms: int
    group_streams_heartbeat_interval_ms: int
    group_streams_initial_rebalance_delay_ms: int
    group_streams_max_assignment_interval_ms: int
    group_streams_max_heartbeat_interval_ms: int
    group_streams_max_session_timeout_ms: int
    group_streams_max_size: int
    group_streams_max_standby_replicas: int
    group_streams_min_assignment_interval_ms: int
    group_streams_min_heartbeat_interval_ms: int
    group_streams_min_session_timeout_ms: int
    group_streams_min_task_offset_interval_ms: int
    group_streams_num_standby_replicas: int
    group_streams_rack_aware_assignment_tags: tuple[str, ...]
    group_streams_session_timeout_ms: int
    group_streams_task_offset_interval_ms: int
    group_share_assignment_interval_ms: int
    group_share_delivery_count_limit: int
    group_share_heartbeat_interval_ms: int
    group_share_max_assignment_interval_ms: int
    group_share_max_delivery_count_limit: int
    group_share_max_heartbeat_interval_ms: int
    group_share_max_partition_max_record_locks: int
    group_share_max_record_lock_duration_ms: int
    group_share_max_session_timeout_ms: int
    group_share_max_share_sessions: int
    group_share_max_size: int
    group_share_min_assignment_interval_ms: int
    group_share_min_delivery_count_limit: int
    group_share_min_heartbeat_interval_ms: int
    group_share_min_partition_max_record_locks: int
    group_share_min_record_lock_duration_ms: int
    group_share_min_session_timeout_ms: int
    group_share_partition_max_record_locks: int
    group_share_record_lock_duration_ms: int
    group_share_session_timeout_ms: int
    share_coordinator_state_topic_min_isr: int
    share_coordinator_state_topic_num_partitions: int
    share_coordinator_state_topic_replication_factor: int | None
    share_coordinator_state_topic_segment_bytes: int
    errors_deadletterqueue_auto_create_topics_enable: bool
    errors_deadletterqueue_topic_name_prefix: str
    offset_metadata_max_bytes: int
    offsets_commit_timeout_ms: int
    offsets_retention_check_interval_ms: int
    offsets_retention_minutes: int
    offsets_retention_overdue_groups: int | None
    offsets_topic_num_partitions: int
    offsets_topic_replication_factor: int
    offsets_topic_segment_bytes: int
    transaction_max_timeout_ms: int
    transaction_state_log_min_isr: int
    transaction_state_log_num_partitions: int
    transaction_state_log_replication_factor: int | None
    transaction_state_log_segment_bytes: int
    transactional_id_expiration_ms: int
    producer_id_expiration_ms: int
    producer_id_expiration_check_interval_ms: int
    limits_transactional_ids_bytes: int
    limits_open_transactions_bytes: int
    limits_groups_bytes: int
    limits_group_bytes: int
    limits_group_offsets: int
    limits_shares_bytes: int
    limits_foreign_group_records: int
    limits_producers: int
    limits_decompressed_batch_bytes: int
    limits_partitions: int
    limits_acls: int
    limits_quota_entities: int
    limits_scram_credentials: int
    limits_delegation_tokens: int
    limits_user_delegation_tokens: int
    log_local_retention_bytes: int
    log_local_retention_ms: int
    log_remote_copy_lag_bytes: int
    log_remote_copy_lag_ms: int
    remote_list_offsets_request_timeout_ms: int
    remote_log_index_file_cache_total_size_bytes: int
    remote_log_manager_copy_max_bytes_per_second: int
    remote_log_manager_fetch_max_bytes_per_second: int
    remote_log_manager_task_interval_ms: int
    remote_storage_upload_interval_ms: int
    remote_storage_upload_yield_ms: int
    remote_storage_url: str | None
    remote_storage_endpoint: str | None
    remote_storage_region: str
    remote_storage_credentials: str
    remote_storage_request_timeout_ms: int
    remote_storage_description_interval_ms: int
    audit_log_enable: bool
    clock_jump_wait_ms: int
    clock_skew_max_ms: int
    connections_max_stall_ms: int
    http_allowed_hosts: tuple[str, ...]
    http_listener: str | None
    http_metrics_names: str
    logger_level: str
    logger_format: str
    memory_target_bytes: int
    testing_faults_enable: bool
    emulate_kafka: bool
    """What this broker asks for. Behaviours read `Image.emulation`, on which all nodes agree."""
    defaults: Mapping[str, str]
    """The text of the defaults that the node's starter has replaced (see `parse_broker`)."""
    properties: Mapping[str, str]
    """The text of the implemented settings with which the broker was started."""
    without_effect: tuple[str, ...]
    """The sorted names of the settings that were accepted and have no effect here."""
    ignored: Mapping[str, str]
    """The text of the accepted settings that are not implemented."""
    warnings: tuple[tuple[str, str], ...]
    """A name and a reason for each setting that the operator should look at."""
    adjusted: tuple[tuple[str, str], ...]
    """A name and a reason for each setting that has another value than the file gives it (see `adjust`)."""


class TopicConfig(NamedTuple):
    """All settings of a topic, each under its name with dots turned into underscores.  -1 is "no limit" for
    retention.

    `topic_config` fills each field from the row of that name in `config.topic.ACCEPTED`, so their order is free.
    """

    cleanup_policy: tuple[str, ...]
    compression_gzip_level: int
    compression_lz4_level: int
    compression_type: str
    compression_zstd_level: int
    delete_retention_ms: int
    durability: str
    file_delete_delay_ms: int
    flush_messages: int
    flush_ms: int
    follower_replication_throttled_replicas: tuple[str, ...]
    index_interval_bytes: int
    leader_replication_throttled_replicas: tuple[str, ...]
    local_retention_bytes: int
    local_retention_ms: int
    max_compaction_lag_ms: int
    max_decompressed_message_bytes: int
    max_message_bytes: int
    message_timestamp_after_max_ms: int
    message_timestamp_before_max_ms: int
    message_timestamp_type: str
    min_cleanable_dirty_ratio: float
    min_compaction_lag_ms: int
    min_insync_replicas: int
    """Not what partitions go by, because the default depends on their replicas: see `Image.chosen_min_isr`."""
    preallocate: bool
    remote_copy_lag_bytes: int
    remote_copy_lag_ms: int
    remote_log_copy_disable: bool
    remote_log_delete_on_disable: bool
    remote_storage_enable: bool
    retention_bytes: int
    retention_ms: int
    segment_bytes: int
    segment_index_bytes: int
    segment_jitter_ms: int
    segment_ms: int
    unclean_leader_election_enable: bool
    record_validation_enable: bool
    schema_validation: tuple[tuple[str, Value], ...]
    """The name and value of each setting of `config.schemas` that the topic has."""


def parse_some(properties: Mapping[str, str]) -> dict[str, Any]:
    """Return the value of every broker setting by its name, from properties that may be too few to start a node. So
    the listeners and the quorum are not checked against each other. Raises `ConfigError`."""
    own, _, _ = _sorted_out(properties)
    values: dict[str, Any] = _DEFAULTS | {name: read(BROKER[name], own[name]) for name in own if name in BROKER}
    values["node.id"] = _node_id(values, own)
    values["log.dirs"] = _log_dirs(value_in_force(BROKER["log.dirs"], values["log.dirs"], values))
    return values


def _sorted_out(properties: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str], list[tuple[str, str]]]:
    """Validate each property by itself. Return the implemented settings, the others, and the warnings about both."""
    own = {name: properties[name] for name in sorted(properties) if name in BROKER or definition_of(name)}
    others = {name: properties[name] for name in sorted(properties) if name not in own}
    own = {
        name: text for name, text in own.items() if text.strip() or not definition_of(name) or name.endswith(HOST_CHECK)
    }
    errors: list[ConfigError] = []
    warnings = access_warnings(own) + assignor_warnings(properties)
    if others:
        from odradek.core.config import foreign  # noqa: PLC0415 - start-up time

        treatments = {name: foreign.treatment_of(name, properties) for name in others}
        errors += [foreign.refusal(name, why) for name, (why, refused) in treatments.items() if refused]
        warnings += [(name, why) for name, (why, _) in treatments.items() if why]
        if others.get("metadata.log.dir", "").strip():
            own["log.dirs"] = foreign.data_directory(properties)
    errors += _unreadable(own)
    if errors:
        raise all_of(errors)
    check_name_rule(own)
    return own, others, warnings


def parse_broker(
    properties: Mapping[str, str], *, defaults: Mapping[str, str] | None = None, checks_security: bool = True
) -> BrokerConfig:
    """Parse the properties with which a broker starts. Raises one `ConfigError` that names all rejected settings.

    `defaults` replace the usual ones, as for data that is thrown away. Unlike properties, they do not count as set.
    Without `checks_security`, a listener may lack what its protocol needs. That is for tools that start no listener.
    """
    own, others, warnings = _sorted_out(properties)
    config = _broker(own, own, defaults or {})
    config = config._replace(without_effect=tuple(others), ignored=others, warnings=tuple(warnings))
    if config.log_retention_ms == 0:
        raise _erases_everything(next(name for name in _RETENTIONS if name in own))
    if checks_security and (config.secured or any(map(definition_of, own))):
        from odradek.core.config.secured import check, unused  # noqa: PLC0415 - start-up time

        check(config)
        config = config._replace(without_effect=tuple(sorted((*others, *unused(config)))))
    return _with_values_in_force(config)


def parse_stored(properties: Mapping[str, str]) -> BrokerConfig:
    """Parse the properties that a broker of any release has run with, even if no node may start with them now. Raises
    `ConfigError`."""
    own, _, _ = _sorted_out(properties)
    return _broker(own, own, {})


def _with_values_in_force(config: BrokerConfig) -> BrokerConfig:
    """Adjust the settings of a file that are valid, but would not be in force as they are written, and the defaults
    that depend on other settings."""
    for name, text in config.properties.items():
        setting = BROKER.get(name)
        if setting is not None and setting.effective_range is not None:
            value = getattr(config, setting.field)
            if value != read(setting._replace(minimum=None, effective_range=None), text):
                config = adjust(config, name, value, f"{shown(text)} is beyond the values that have an effect")

    for name, most in fitting_defaults(config.memory_target_bytes).items():
        if name not in config.properties and most < getattr(config, BROKER[name].field):
            config = _with_value(config, name, most)

    record_bytes = config.max_decompressed_message_bytes
    if config.limits_decompressed_batch_bytes < record_bytes < DECOMPRESSED_MAX:
        if DECOMPRESSED_BATCH in config.properties:
            why = f"a record cannot be larger than its batch: raise {DECOMPRESSED_BATCH}"
            return adjust(config, "max.decompressed.message.bytes", config.limits_decompressed_batch_bytes, why)
        return adjust(config, DECOMPRESSED_BATCH, record_bytes, "it rises with max.decompressed.message.bytes")
    return config


def adjust(config: BrokerConfig, name: str, value: float, why: str) -> BrokerConfig:
    """Replace the value that the file gives a numeric setting. The new value is in force and is described, and the node
    logs `why` at its start."""
    return _with_value(config, name, value)._replace(adjusted=(*config.adjusted, (name, why)))


def _with_value(config: BrokerConfig, name: str, value: float) -> BrokerConfig:
    changes: dict[str, Any] = {"properties": {**config.properties, name: str(value)}}
    if name in BROKER:
        changes[BROKER[name].field] = value
    return config._replace(**changes)


def with_dynamic(static: BrokerConfig, cluster: Mapping[str, str], broker: Mapping[str, str]) -> BrokerConfig:
    """The configuration in force: the static settings, overridden by the cluster's dynamic defaults, and these by the
    broker's own dynamic settings (KIP-226).

    The node's topology stays as it is, with the free ports that were chosen at startup.
    """
    config, _ = apply_dynamic(static, cluster, broker)
    return config


def apply_dynamic(
    static: BrokerConfig, cluster: Mapping[str, str], broker: Mapping[str, str]
) -> tuple[BrokerConfig, str]:
    """Return the configuration in force (see `with_dynamic`), and why it leaves out the stored limits for addresses, or
    "" if it does not.

    The controller checks a change against its own file and settings only. So the stored limits for addresses may admit
    no client on this node, which then keeps the limits of its file.
    """
    dynamic = stored_in_effect(cluster) | stored_in_effect(broker)
    try:
        return _overridden(static, dynamic), ""
    except ConfigError as error:
        if error.name not in ADDRESS_LIMITS:
            raise
        usable = {name: text for name, text in dynamic.items() if name not in ADDRESS_LIMITS}
        return _overridden(static, usable), error.message


def check_dynamic(static: BrokerConfig, cluster: Mapping[str, str], broker: Mapping[str, str]) -> None:
    """Raise `ConfigError` if the limits for addresses in the cluster's, a broker's and the static settings together
    admit no client."""
    _overridden(static, stored_in_effect(cluster) | stored_in_effect(broker))


def _overridden(static: BrokerConfig, dynamic: Mapping[str, str]) -> BrokerConfig:
    config = _broker({**static.properties, **dynamic}, static.properties, static.defaults)
    return config._replace(**{field: getattr(static, field) for field in _STATIC_FIELDS})


def stored_in_effect(stored: Mapping[str, str]) -> dict[str, str]:
    """The stored settings that are dynamic and valid. Earlier releases stored any text under a name that they did not
    know; such text is ignored."""
    known = {name: text for name, text in stored.items() if name in BROKER and BROKER[name].dynamic}
    errors = [error.name for error in _unreadable(known)]
    return {name: text for name, text in known.items() if name not in errors}


def topic_config(overrides: Mapping[str, str], broker: BrokerConfig) -> TopicConfig:
    """Build a topic's configuration from its overrides, and from the broker's settings for the rest.

    The setting `durability` follows the same rule: the topic's value wins over the broker's. Raises `ConfigError`.
    """
    own: dict[str, Any] = {}
    errors: list[ConfigError] = []
    for name, text in overrides.items():
        setting = ACCEPTED.get(name)
        try:
            if setting is None:
                raise _unknown_topic_setting(name)
            own[name] = read(setting, text)
        except ConfigError as error:
            errors.append(without_frames(error))
    if errors:
        raise all_of(errors)

    if SMALL_SEGMENTS.name in own:
        own["segment.bytes"] = own[SMALL_SEGMENTS.name]
    fields: dict[str, Any] = {
        field: own[name] if name in own else getattr(broker, broker_field) if broker_field else _TOPIC_DEFAULTS[name]
        for name, field, broker_field in _TOPIC_FIELDS
    }
    fields["schema_validation"] = tuple([(name, own[name]) for name in TOPIC_SCHEMAS if name in own])
    config = TopicConfig._make(map(fields.__getitem__, TopicConfig._fields))  # Matching so many keywords is slow.
    if config.remote_storage_enable:  # The brokers' default may have become `compact` since.
        config = config._replace(
            cleanup_policy=tuple(policy for policy in config.cleanup_policy if policy != "compact")
        )
    _check_replicas("leader.replication.throttled.replicas", config.leader_replication_throttled_replicas)
    _check_replicas("follower.replication.throttled.replicas", config.follower_replication_throttled_replicas)
    return config


def _check_replicas(name: str, replicas: tuple[str, ...]) -> None:
    if replicas in ((), ("*",)):
        return
    for replica in replicas:
        partition, _, node = replica.partition(":")
        if not all(number.isascii() and number.isdecimal() and len(number) <= 10 for number in (partition, node)):
            raise ConfigError(
                name,
                f"Invalid value {shown(replica)} for configuration {name}: {name} must be the literal '*' or a list of "
                "replicas in the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
            )


def check_topic_settings(
    overrides: Mapping[str, str], broker: BrokerConfig, internal: bool, stored: Mapping[str, str] | None = None
) -> TopicConfig:
    """Build a topic's configuration like `topic_config`, with the further checks for a client's request. An `internal`
    topic must keep the usual minimum segment size. Raises `ConfigError`.

    `stored` are the present overrides of a topic that exists. It may keep a violation that it has already, which a
    change of the brokers' defaults can have caused.
    """
    config = topic_config(overrides, broker)
    if _GZIP_LEVEL in overrides and overrides[_GZIP_LEVEL] != (stored or {}).get(_GZIP_LEVEL):
        _check_gzip_level(config.compression_gzip_level)
    if internal and config.segment_bytes < SEGMENT_BYTES_MIN:
        name = SMALL_SEGMENTS.name
        raise ConfigError(name, f"{name} of an internal topic must be at least {SEGMENT_BYTES_MIN}")
    if config.remote_storage_enable:
        compacts = "compact" in overrides.get("cleanup.policy", broker.log_cleanup_policy)
        check_tiered(broker.remote_storage_url, compacts)
    for violation in _topic_violations(config):
        if stored is None or violation not in _topic_violations(topic_config(stored, broker)):
            raise ConfigError(violation.names[0], violation.message)
    return config


def _topic_violations(topic: TopicConfig) -> Iterator[Violation]:
    yield from compaction_violations(topic)
    if topic.remote_storage_enable:
        yield from tiered_violations(topic)


def compaction_violations(topic: TopicConfig) -> Iterator[Violation]:
    """Yield a violation if a record of this topic would have to be compacted before it may be."""
    least, most = "min.compaction.lag.ms", "max.compaction.lag.ms"
    if topic.min_compaction_lag_ms > topic.max_compaction_lag_ms:
        message = f"{least} ({topic.min_compaction_lag_ms}) is more than {most} ({topic.max_compaction_lag_ms})"
        yield Violation((least, most), message)


def _check_gzip_level(level: Value) -> None:
    """Raise `ConfigError` if `compression.gzip.level` is 0, as Kafka does. The range of the setting cannot exclude 0,
    because earlier releases stored that value."""
    if level == 0:
        why = "Value must be between 1 and 9, or -1"
        raise ConfigError(_GZIP_LEVEL, f"Invalid value 0 for configuration {_GZIP_LEVEL}: {why}")


def check_default(name: str, text: str) -> None:
    """Raise `ConfigError` if this broker setting is a default, and the topics or groups that inherit it could not have
    this value. As in Kafka, only a single topic may have a retention of 0.

    The range of the broker setting itself is wider, because earlier releases have stored such values.
    """
    if name == f"group.{STANDBY_TAGS}":
        check_standby_tags(name, text, read(BROKER[name], text))
    elif name in _INHERITED_BY:
        value = read(
            BROKER[name]._replace(minimum=_INHERITED_BY[name].minimum, maximum=_INHERITED_BY[name].maximum),
            text,
        )
        if name == _GZIP_LEVEL:
            _check_gzip_level(value)
        if name in _RETENTIONS and value == 0:
            raise _erases_everything(name)


def _erases_everything(name: str) -> ConfigError:
    why = "it erases the records of every topic without a retention of its own. Use -1 for no limit, or at least 1"
    return ConfigError(name, f"Invalid value 0 for configuration {name}: {why}")


def check_broker_setting(name: str, text: str | None = None) -> Setting:
    """The definition of a broker setting that may be changed while the broker runs, to `text` if that is given. Raises
    `ConfigError` for every other name."""
    setting = BROKER.get(name) or definition_of(name)
    if setting is None:
        from odradek.core.config import foreign  # noqa: PLC0415 - start-up time

        setting = foreign.changeable(name, text)
    if setting is None or not setting.dynamic:
        raise ConfigError(
            name,
            f"Cannot update these configs dynamically: {shown(name)} is read-only; set it in the broker's file and "
            "restart it",
        )
    return setting


def check_broker_settings(texts: Mapping[str, str], for_all: bool = False) -> None:
    """Validate a client's change of dynamic broker settings. Raises one `ConfigError` that names all rejected settings.
    `for_all` means that the change is to the cluster-wide defaults, not to one broker."""
    errors = []
    for name, text in texts.items():
        try:
            setting = check_broker_setting(name, text)
            read(setting, text)
            check_default(name, text)
            check_name_rule({name: text})
            if for_all and setting.per_broker:
                why = "Cannot update these configs at default cluster level, broker id must be specified"
                raise ConfigError(name, f"{why}: {shown(name)}")
        except ConfigError as error:
            errors.append(without_frames(error))
    if errors:
        raise all_of(errors)


ADDRESS_LIMITS = ("max.connections.per.ip", OVERRIDES.name)
"""The only dynamic settings that a `BrokerConfig` cannot have in every combination."""

_GZIP_LEVEL = "compression.gzip.level"

_RETENTIONS = ("log.retention.ms", "log.retention.minutes", "log.retention.hours")
"""The settings for the default retention, in order of precedence."""

_INHERITED_BY = {row.synonyms[0][0]: row for row in ACCEPTED.values() if row.synonyms}
"""The topic settings that have a default in the broker, by the name of that default."""

_STATIC_FIELDS = (*NodeTopology._fields, "without_effect", "ignored", "warnings", "adjusted")

_WITHOUT_OWN_FIELD = frozenset(name for row in BROKER.values() for name, _ in row.synonyms) | {
    *AUTHENTICATION,
    *DRIVER_SETTINGS,
    *REGISTRY,
    "broker.id",
    "listener.security.protocol.map",
}
"""Settings without a field in `BrokerConfig`: each one is either applied to another setting or only validated."""

_TOPIC_FIELDS = tuple(
    (row.name, row.field, BROKER[row.synonyms[0][0]].field if row.synonyms else None)
    for row in ACCEPTED.values()
    if row.field in TopicConfig._fields
)
"""For each topic setting with a field in `TopicConfig`: its name, that field, and the field of `BrokerConfig` that is
its default, if there is one."""

_TOPIC_DEFAULTS = {row.name: default(row) for row in ACCEPTED.values()}
_FIELDS = tuple((row.name, row.field) for row in BROKER.values() if row.name not in _WITHOUT_OWN_FIELD)
_DEFAULTS = {name: default(row) for name, row in BROKER.items()}
_WITH_SYNONYMS = tuple(row for row in BROKER.values() if row.synonyms)


def _broker(texts: Mapping[str, str], properties: Mapping[str, str], defaults: Mapping[str, str]) -> BrokerConfig:
    """Build the `BrokerConfig`: parse all settings, apply their synonyms, then check the settings that must be
    consistent with each other."""
    values = _DEFAULTS | {name: read(BROKER[name], text) for name, text in defaults.items()}
    for name in filter(texts.__contains__, BROKER):
        values[name] = read(BROKER[name], texts[name])
    node_id = _node_id(values, texts)
    topology = parse_topology(node_id, values)
    for name, text in SINGLE_NODE_DEFAULTS.items():
        if topology.alone and name not in texts:
            values[name] = read(BROKER[name], text)
    for setting in _WITH_SYNONYMS:
        values[setting.name] = value_in_force(setting, values[setting.name], values)

    fields: dict[str, Any] = {field: values[name] for name, field in _FIELDS}
    fields |= {"node_id": node_id, **topology._asdict()}
    fields["log_dirs"] = _log_dirs(values["log.dirs"])
    fields |= {"properties": dict(properties), "defaults": defaults}
    fields |= {"without_effect": (), "ignored": {}, "warnings": (), "adjusted": ()}
    config = BrokerConfig._make(map(fields.pop, BrokerConfig._fields))  # Matching so many keywords is slow.
    assert not fields, f"settings without a field: {list(fields)}"
    _check_agreement(config)
    return config


def _node_id(values: Mapping[str, Value], texts: Mapping[str, str]) -> int:
    old, new = values["broker.id"], values["node.id"]
    assert isinstance(new, int)
    if not isinstance(old, int) or old == -1:
        return new
    if "node.id" in texts and old != new:
        raise ConfigError("broker.id", f"broker.id is {old} but node.id is {new}; remove broker.id")
    return old


def _log_dirs(value: Value) -> tuple[Value, ...]:
    log_dirs = value if isinstance(value, tuple) else (value,)
    if len(log_dirs) != 1 or not log_dirs[0]:
        raise ConfigError("log.dirs", f"name exactly one data directory, not {len(log_dirs)}")
    return log_dirs


def _check_agreement(config: BrokerConfig) -> None:
    if config.single_broker and not config.alone:
        raise ConfigError("single.broker", "controller.quorum.* names other nodes: remove single.broker")
    check_access(config.properties)
    if not any((config.max_connections_per_ip, *limits_by_address(config.max_connections_per_ip_overrides).values())):
        name = "max.connections.per.ip"
        raise ConfigError(name, f"with {name}=0 no client could connect: allow an address in {OVERRIDES.name}")
    check_store(config.properties)
    if config.http_listener:
        http_address(config.http_listener)
    if why := next(filter(None, map(why_not_a_host_name, config.http_allowed_hosts)), None):
        raise ConfigError("http.allowed.hosts", why)
    if config.group_consumer_migration_policy.lower() not in POLICIES:
        name = "group.consumer.migration.policy"
        raise ConfigError(name, f"{name} must be one of {', '.join(POLICIES)}")
    for less, more in _WAITS:
        least, most = getattr(config, BROKER[less].field), getattr(config, BROKER[more].field)
        if least > most:
            raise ConfigError(less, f"{least} is more than {more} ({most})")


_WAITS = (
    ("broker.heartbeat.interval.ms", "broker.session.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
)
"""The waits between nodes, each with a timeout into which it must fit. `controller.defaults` checks the settings that
topics and groups inherit."""


def _unreadable(texts: Mapping[str, str]) -> list[ConfigError]:
    """Return an error for each setting whose value is invalid by itself, regardless of the other settings."""
    errors = []
    for name, text in texts.items():
        try:
            read(definition_of(name) or BROKER[name], text)
        except ConfigError as error:
            errors.append(without_frames(error))
    return errors


def _unknown_topic_setting(name: str) -> ConfigError:
    if name in TOPIC_REFUSED:
        return ConfigError(name, f"Topic config {name} is not supported: {TOPIC_REFUSED[name]}")
    meant = similar(name, ACCEPTED)
    return ConfigError(name, f"Unknown topic config name: {shown(name)}{f'; did you mean {meant}?' if meant else ''}")
