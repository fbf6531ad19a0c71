"""This module sets and removes the throttles that limit how fast a reassignment copies replicas (KIP-73).

Invariant: `unthrottle` for the same topics and nodes removes everything that `throttle` sets.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, change_request, describe_configs
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.admin.partitions import Move, reassignments
from odradek.io.client.admin.topics import alter_configs
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import ADMIN_RETRIABLE, check
from odradek.io.client.tasks import together

RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
LEADER_THROTTLED_REPLICAS: Final = "leader.replication.throttled.replicas"
FOLLOWER_THROTTLED_REPLICAS: Final = "follower.replication.throttled.replicas"
REFUSED_FOR_ANOTHER: Final = (ErrorCode.INVALID_REQUEST, ErrorCode.BROKER_ID_NOT_REGISTERED)


def throttle(client: Client, targets: Mapping[TopicPartition, Sequence[int]], rate: int) -> tuple[int, ...]:
    """Limit the replication of these reassignments, which may have begun, to `rate` bytes per second on each broker
    involved, for sending and for receiving. Returns these brokers. Raises `ServerError`."""
    replicas = throttled_replicas(client, targets)

    def list_replicas(topic: tuple[str, tuple[int, ...]]) -> None:
        name, numbers = topic
        entries = {
            key: [f"{number}:{node}" for number in numbers for node in replicas[TopicPartition(name, number)][key]]
            for key in (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS)
        }
        alter_configs(client, name, {key: ",".join(listed) for key, listed in entries.items()}, ())

    together(by_topic(replicas), list_replicas).checked()
    nodes = dict.fromkeys(
        node
        for lists in replicas.values()
        for node in (*lists[LEADER_THROTTLED_REPLICAS], *lists[FOLLOWER_THROTTLED_REPLICAS])
    )
    together(nodes, lambda node: alter_broker(client, node, dict.fromkeys(RATES, str(rate)))).checked()
    return tuple(nodes)


def throttled_replicas(
    client: Client, targets: Mapping[TopicPartition, Sequence[int]]
) -> dict[TopicPartition, dict[str, list[int]]]:
    """Return for each reassignment its old replicas under `LEADER_THROTTLED_REPLICAS`, and its new ones under
    `FOLLOWER_THROTTLED_REPLICAS`."""
    topics = client.topics(dict.fromkeys(partition.topic for partition in targets))
    moves = reassignments(client)
    replicas = {}
    for partition in sorted(at for at in targets if at.topic in topics):  # The others have vanished from a `Coverage`.
        adding = moves.get(partition, Move((), (), ())).adding
        states = [state for state in topics[partition.topic].partitions if state.number == partition.partition]
        old = [node for state in states for node in state.replicas if node not in adding]
        replicas[partition] = {
            LEADER_THROTTLED_REPLICAS: old,
            FOLLOWER_THROTTLED_REPLICAS: [node for node in targets[partition] if node not in old],
        }
    return replicas


def throttled(client: Client) -> tuple[list[str], list[int]]:
    """The topics and the live brokers that have a throttle."""
    coverage = Coverage(client)
    cluster = coverage.listing

    def having(kind: int, names: Iterable[str], keys: Sequence[str]) -> list[str]:
        configs = describe_configs(client, kind, names)
        return [name for name, entries in configs.items() if any(entry.own and entry.name in keys for entry in entries)]

    nodes = having(BROKER, map(str, cluster.nodes), RATES)
    with coverage:
        return having(TOPIC, cluster.topics, (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS)), [
            int(node) for node in nodes
        ]


def unthrottle(client: Client, topics: Iterable[str], nodes: Iterable[int]) -> None:
    """Remove the replication throttles from these topics and brokers. A deleted topic has none. Raises
    `ServerError`."""
    for error in together(
        topics, lambda name: alter_configs(client, name, {}, (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS))
    ).errors.values():
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
    together(nodes, lambda node: alter_broker(client, node, dict.fromkeys(RATES))).checked()


def alter_broker(client: Client, node: int, values: Mapping[str, str | None]) -> None:
    """Change settings of one broker. A value of None removes the setting.

    Apache Kafka accepts the request only on that same broker. If the broker is not running, the request goes to another
    broker, and a rejection for that reason is ignored: a stopped broker replicates nothing, so its throttle does not
    matter.
    """

    def act() -> None:
        is_live = node in client.cluster(()).nodes
        link = client.node(node) if is_live else client.any()
        response = link.ask(change_request(BROKER, str(node), values))
        for result in response.responses:
            if is_live or result.error_code not in REFUSED_FOR_ANOTHER:
                check(result.error_code, f"broker {node}", result.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)
