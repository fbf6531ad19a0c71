"""This module sets and removes the throttles that limit how fast a reassignment copies replicas (KIP-73).

Invariant: `unthrottle` for the same topics and nodes removes everything that `throttle` sets.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, change_request, describe_configs
from odradek.io.client.admin.partitions import Move, reassignments
from odradek.io.client.admin.topics import alter_configs
from odradek.io.client.errors import ADMIN_RETRIABLE, check

RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
SENDERS: Final = "leader.replication.throttled.replicas"
REFUSED_FOR_ANOTHER: Final = (ErrorCode.INVALID_REQUEST, ErrorCode.BROKER_ID_NOT_REGISTERED)
TAKERS: Final = "follower.replication.throttled.replicas"


def throttle(client: Client, targets: Mapping[TopicPartition, Sequence[int]], rate: int) -> tuple[int, ...]:
    """Limit the replication of these reassignments, which may have begun, to `rate` bytes per second on each broker
    involved, for sending and for receiving. Returns these brokers. Raises `ServerError`."""
    topics = client.topics(dict.fromkeys(partition.topic for partition in targets))
    moves = reassignments(client)
    senders: dict[str, list[str]] = {name: [] for name in topics}
    receivers: dict[str, list[str]] = {name: [] for name in topics}
    nodes: dict[int, None] = {}
    for reassigned in sorted(targets):
        adding = moves.get(reassigned, Move((), (), ())).adding
        replicas = [
            info.replicas for info in topics[reassigned.topic].partitions if info.number == reassigned.partition
        ]
        present = [node for ids in replicas for node in ids if node not in adding]
        senders[reassigned.topic] += [f"{reassigned.partition}:{node}" for node in present]
        receivers[reassigned.topic] += [
            f"{reassigned.partition}:{node}" for node in targets[reassigned] if node not in present
        ]
        nodes |= dict.fromkeys((*present, *targets[reassigned]))
    for name in topics:
        alter_configs(client, name, {SENDERS: ",".join(senders[name]), TAKERS: ",".join(receivers[name])}, ())
    for node in nodes:
        _alter_broker(client, node, dict.fromkeys(RATES, str(rate)))
    return tuple(nodes)


def throttled(client: Client) -> tuple[list[str], list[int]]:
    """The topics and the live brokers that have a throttle."""
    cluster = client.retry(lambda: client.cluster(None))

    def having(kind: int, names: Iterable[str], keys: Sequence[str]) -> list[str]:
        configs = describe_configs(client, kind, names)
        return [name for name, entries in configs.items() if any(entry.own and entry.name in keys for entry in entries)]

    nodes = having(BROKER, map(str, cluster.nodes), RATES)
    return having(TOPIC, cluster.topics, (SENDERS, TAKERS)), [int(node) for node in nodes]


def unthrottle(client: Client, topics: Iterable[str], nodes: Iterable[int]) -> None:
    """Remove the replication throttles from these topics and brokers. Raises `ServerError`."""
    for name in topics:
        alter_configs(client, name, {}, (SENDERS, TAKERS))
    for node in nodes:
        _alter_broker(client, node, dict.fromkeys(RATES))


def _alter_broker(client: Client, node: int, values: Mapping[str, str | None]) -> None:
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
