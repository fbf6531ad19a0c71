"""The machines get their settings from the configuration, and the defaults are Kafka's."""

from odradek.core.config.broker import OVERDUE_GROUPS_DEFAULT
from odradek.core.config.values import parse_broker, topic_config
from odradek.core.features.groups.context.config import GroupConfig, group_config
from odradek.core.kernel.machine_settings import (
    first_voters,
    log_config,
    metadata_log_config,
    own_voter,
    replica_config,
)
from odradek.core.limits import Limits
from odradek.core.log.config import NEVER, Durability
from odradek.core.metadata.raft_settings import raft_config
from odradek.core.raft.ports import RaftConfig
from odradek.core.replica.config import ReplicaConfig

DIRECTORY = b"a directory's id"


def test_without_settings_all_have_their_defaults() -> None:
    assert replica_config(parse_broker({}), Limits()) == ReplicaConfig()
    assert raft_config(parse_broker({})) == RaftConfig()
    assert group_config(parse_broker({})) == GroupConfig(
        group_initial_rebalance_delay_ms=0, overdue_groups_max=OVERDUE_GROUPS_DEFAULT
    )


def test_every_setting_arrives_where_it_belongs() -> None:
    config = parse_broker(
        {
            "replica.lag.time.max.ms": "11000",
            "replica.fetch.wait.max.ms": "12",
            "replica.fetch.min.bytes": "13",
            "replica.fetch.max.bytes": "14",
            "replica.fetch.response.max.bytes": "15",
            "replica.fetch.backoff.ms": "16",
            "replica.socket.timeout.ms": "17",
            "controller.quorum.election.timeout.ms": "21",
            "controller.quorum.fetch.timeout.ms": "22",
            "controller.quorum.election.backoff.max.ms": "23",
            "controller.quorum.request.timeout.ms": "24",
            "controller.quorum.retry.backoff.ms": "25",
        }
    )
    assert replica_config(config, Limits()) == ReplicaConfig(
        lag_ms=11_000,
        fetch_wait_ms=12,
        fetch_min_bytes=13,
        fetch_bytes=14,
        response_bytes=15,
        backoff_ms=16,
        timeout_ms=17,
    )
    assert raft_config(config) == RaftConfig(
        election_timeout_ms=21,
        fetch_timeout_ms=22,
        election_backoff_ms_max=23,
        request_timeout_ms=24,
        retry_backoff_ms=25,
    )


# The quorum ----------------------------------------------------------------------------------------------------------

THREE = {
    "node.id": "2",
    "process.roles": "broker,controller",
    "listeners": "PLAINTEXT://0.0.0.0:1,CONTROLLER://0.0.0.0:2",
    "controller.listener.names": "CONTROLLER",
}
VOTERS = {"controller.quorum.voters": "1@a:2,2@b:2"}


def test_a_node_by_itself_is_the_whole_quorum_and_others_may_join_it() -> None:
    config = parse_broker({})
    me = own_voter(config, DIRECTORY)
    history = first_voters(config, me)
    assert (history.current.voters, history.kraft_version) == ((me,), 1)


def test_the_voters_that_the_settings_name_are_static_and_have_no_directories() -> None:
    config = parse_broker(THREE | VOTERS)
    history = first_voters(config, own_voter(config, DIRECTORY))
    assert [(voter.key.id, voter.endpoints[0].host, any(voter.key.directory)) for voter in history.current.voters] == [
        (1, "a", False),
        (2, "b", False),
    ]
    assert history.kraft_version == 0


def test_a_node_with_bootstrap_servers_begins_without_voters() -> None:
    config = parse_broker(THREE | {"controller.quorum.bootstrap.servers": "a:2"})
    assert first_voters(config, own_voter(config, DIRECTORY)).current.voters == ()


def test_a_voter_has_its_advertised_address() -> None:
    advertised = {"advertised.listeners": "PLAINTEXT://b:1,CONTROLLER://b:2"}
    me = own_voter(parse_broker(THREE | VOTERS | advertised), DIRECTORY)
    assert (me.key.id, me.key.directory, me.endpoints) == (2, DIRECTORY, (("CONTROLLER", "b", 2),))


# Logs ----------------------------------------------------------------------------------------------------------------


def test_internal_topics_may_write_when_the_disk_is_full_and_others_may_not() -> None:
    broker = parse_broker({})
    config = topic_config({}, broker)
    assert log_config(config, broker, "__consumer_offsets").system
    assert not log_config(config, broker, "t").system


def test_the_metadata_is_synced_and_kept() -> None:
    config = metadata_log_config()
    assert (config.durability, config.deletes, config.system) == (Durability.SYNC, False, True)


def test_a_compacted_topic_is_not_cut_by_age() -> None:
    broker = parse_broker({})
    assert not log_config(topic_config({"cleanup.policy": "compact"}, broker), broker, "t").deletes
    assert log_config(topic_config({"cleanup.policy": "compact,delete"}, broker), broker, "t").deletes


def test_a_log_is_flushed_as_its_topic_and_its_durability_ask() -> None:
    broker = parse_broker({"durability.interval.ms": "500"})
    for own, flush in (
        ({"durability": "replicated"}, (False, NEVER)),
        ({"durability": "replicated", "flush.ms": "70"}, (True, 70)),
        ({"durability": "replicated", "flush.messages": "9"}, (True, NEVER)),
        ({"durability": "interval"}, (True, 500)),
        ({"durability": "interval", "flush.ms": "70"}, (True, 70)),
        ({"durability": "sync", "flush.ms": "70"}, (False, 70)),
    ):
        config = log_config(topic_config(own, broker), broker, "t")
        assert (config.flushes, config.flush_ms) == flush, own


def test_a_flush_after_every_record_is_a_sync_before_every_acknowledgement_as_in_kafka() -> None:
    broker = parse_broker({"durability": "replicated"})
    assert log_config(topic_config({"flush.messages": "1"}, broker), broker, "t").durability is Durability.SYNC
    assert log_config(topic_config({"flush.messages": "2"}, broker), broker, "t").durability is Durability.REPLICATED
