"""Settings that all brokers of a cluster must see alike."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.config.values import parse_broker
from odradek.core.errors import ErrorCode
from odradek.core.wire import configs as wire

BROKER, TOPIC = 4, 2


def alter(cluster: Any, kind: int, name: str, key: str, value: str | None) -> Any:
    """Set, or with None remove, one setting."""
    one = wire.IncrementalAlterConfigsRequestAlterableConfig(name=key, value=value, config_operation=int(value is None))
    resource = wire.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=kind, resource_name=name, configs=(one,)
    )
    (result,) = cluster.commit(cluster.controller.incremental_alter_configs([resource]))
    return result.error_code


def test_a_single_node_uses_the_settings_of_its_file(cluster: Any) -> None:
    assert cluster.image.configs == {}
    assert alter(cluster, BROKER, "0", "min.insync.replicas", "1") == ErrorCode.NONE


def test_with_a_second_broker_the_controllers_values_become_the_clusters(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1, parse_broker({"durability": "replicated"}))
    alter(cluster, BROKER, "0", "min.insync.replicas", "2")
    cluster.join(1)
    assert cluster.image.configs == {(BROKER, ""): {"durability": "replicated", "min.insync.replicas": "2"}}
    before = len(cluster.log)
    cluster.join(2)
    assert len(cluster.log) == before + 1


@pytest.mark.parametrize(("kind", "resource"), [(BROKER, ""), (TOPIC, "t")])
def test_where_fewer_replicas_are_enough_none_stays_eligible(
    cluster_of: Callable[..., Any], kind: int, resource: str
) -> None:
    """KAFKA-16540: the leader's high watermark moves again."""
    cluster = cluster_of(3, parse_broker({"min.insync.replicas": "2"}))
    part, other = cluster.topic([1, 0], [0, 2]), cluster.topic([1, 0], name="u", min_insync_replicas="2")
    cluster.fence(0)
    cluster.fence(2)
    assert (part(0).elr, part(1).elr, other(0).elr) == ((0,), (0, 2), (0,))
    assert alter(cluster, kind, resource, "min.insync.replicas", "1") == ErrorCode.NONE
    assert (part(0).elr, part(1).elr, other(0).elr) == ((), (0, 2), (0,))


@pytest.mark.parametrize(("kind", "resource"), [(BROKER, ""), (TOPIC, "t")])
def test_where_more_replicas_are_needed_a_new_partition_epoch_begins(
    cluster_of: Callable[..., Any], kind: int, resource: str
) -> None:
    """So a leader that does not know the value cannot change its ISR."""
    cluster = cluster_of(3, parse_broker({"min.insync.replicas": "2"}))
    part, other = cluster.topic([0, 1, 2]), cluster.topic([0, 1], name="u")
    before = part(0)
    assert alter(cluster, kind, resource, "min.insync.replicas", "3") == ErrorCode.NONE
    assert (part(0), other(0).partition_epoch) == (before._replace(partition_epoch=1), 0)
