"""This module derives the settings of the metadata quorum from the configuration of the node."""

from odradek.core.config.values import BrokerConfig
from odradek.core.raft.ports import RaftConfig


def raft_config(config: BrokerConfig) -> RaftConfig:
    """The settings of the quorum; those that Kafka has no setting for keep their defaults."""
    return RaftConfig(
        election_timeout_ms=config.controller_quorum_election_timeout_ms,
        auto_join=config.controller_quorum_auto_join_enable,
        fetch_timeout_ms=config.controller_quorum_fetch_timeout_ms,
        election_backoff_ms_max=config.controller_quorum_election_backoff_max_ms,
        request_timeout_ms=config.controller_quorum_request_timeout_ms,
        retry_backoff_ms=config.controller_quorum_retry_backoff_ms,
    )
