"""This module finds replicas that a replication throttle (KIP-73) keeps out of sync although no reassignment runs.

Invariant: a partition that is being reassigned is never reported, because its throttle is intended.
"""

from collections.abc import Collection, Mapping

from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, read_configs
from odradek.io.client.admin.notes import NoteKind, describe_notes
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS, RATES
from odradek.io.client.tasks import both
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.note_sentences import is_ongoing
from odradek.io.tools.causes.requests import answered, unless_failed
from odradek.io.tools.lag.observation import Observation

LEADER_RATE, FOLLOWER_RATE = RATES
NO_LIMIT = 2**63 - 1

_Lagging = Mapping[tuple[TopicPartition, int], int]
"""The leader for each pair of a partition and a broker whose replica is out of sync."""


def leftover_throttle(
    client: Client, topics: Mapping[str, Topic], moving: Collection[TopicPartition], running: Collection[int]
) -> Observation | None:
    """Say if a throttle applies to a replica of these topics that is out of sync on one of the `running` brokers.
    `moving` are all partitions that are being reassigned. Raises no `ClientError`."""
    lagging = {
        (TopicPartition(name, state.number), node): state.leader
        for name, topic in topics.items()
        for state in topic.partitions
        if state.leader in running and (name, state.number) not in moving
        for node in state.replicas
        if node in running and node not in state.isr
    }
    if not lagging:
        return None
    configured, noted = both(
        lambda: unless_failed(lambda: _configured(client, lagging)), lambda: _noted(client, lagging)
    )
    rates = dict(sorted(((configured or {}) | noted).items()))
    return sentences.leftover_throttle(rates, {partition.topic for partition in moving}) if rates else None


def _noted(client: Client, lagging: _Lagging) -> dict[tuple[TopicPartition, int], int]:
    """The rates of the throttles that nodes have applied lately. Reading notes needs no right on settings."""
    notes = describe_notes(client, sorted({partition.topic for partition, _ in lagging})).notes
    rates = {
        (TopicPartition(note.topic, note.partition), note.numbers.get("replica", -1)): note.numbers.get("rate", 0)
        for note in notes
        if note.kind is NoteKind.REPLICA_THROTTLED and is_ongoing(note)
    }
    return {replica: rate for replica, rate in rates.items() if replica in lagging}


def _configured(client: Client, lagging: _Lagging) -> dict[tuple[TopicPartition, int], int]:
    """The rates of the throttles that the settings put on these replicas, which Apache Kafka shows too."""
    names = sorted({partition.topic for partition, _ in lagging})
    lists = _values(client, TOPIC, names, (LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS))
    if not lists:
        return {}
    nodes = sorted({str(node) for (_, follower), leader in lagging.items() for node in (follower, leader)})
    limits = _values(client, BROKER, nodes, RATES)
    rates: dict[tuple[TopicPartition, int], int] = {}
    for (partition, follower), leader in lagging.items():
        for node, list_name, rate_name in (
            (leader, LEADER_THROTTLED_REPLICAS, LEADER_RATE),
            (follower, FOLLOWER_THROTTLED_REPLICAS, FOLLOWER_RATE),
        ):
            listed = {entry.strip() for entry in lists.get((partition.topic, list_name), "").split(",")}
            rate = limits.get((str(node), rate_name), "")
            if listed & {"*", f"{partition.partition}:{node}"} and rate.isdecimal() and int(rate) < NO_LIMIT:
                rates[partition, follower] = min(int(rate), rates.get((partition, follower), NO_LIMIT))
    return rates


def _values(client: Client, kind: int, names: list[str], keys: tuple[str, ...]) -> dict[tuple[str, str], str]:
    configs = answered(read_configs(client, kind, names, keys=keys))
    return {(name, entry.name): entry.value for name, entries in configs.items() for entry in entries if entry.value}
