"""This module compares a declared topic with the cluster."""

from collections.abc import Callable, Iterator
from functools import partial

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.admin.topics import create_topics, grow_topic, replication_factors
from odradek.io.client.errors import ClientError
from odradek.io.tools.apply.changes import Change, Consent, Difference
from odradek.io.tools.apply.lines import DeclaredSettings
from odradek.io.tools.apply.settings import settings_changes
from odradek.io.tools.declared import DeclaredTopic


def topic_changes(
    client: Client, name: str, declared: DeclaredTopic, set_replicas: Callable[[str, int], None]
) -> Iterator[Change]:
    """Yield the creation of the topic, or else the changes of its replicas, settings and partitions.

    Replicas come first, because a higher `min.insync.replicas` may need them.
    """
    resource = f"topic {name}"
    topic = client.find_topics([name])[name]
    if isinstance(topic, ClientError):
        if topic.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise topic
        yield _creation(client, name, declared)
        return

    factors = replication_factors(client, {name: topic})[name]
    if declared.replicas > 0 and factors != [declared.replicas]:
        difference = Difference(resource, "replicas", ",".join(map(str, factors)), str(declared.replicas))
        needs = Consent.FEWER_REPLICAS if any(declared.replicas < factor for factor in factors) else None
        yield Change([difference], partial(set_replicas, name, declared.replicas), needs=needs)

    yield from settings_changes(client, DeclaredSettings(declared.origin, resource, TOPIC, name, {**declared.configs}))

    count = len(topic.partitions)
    if 0 < declared.partitions < count:
        raise Failed(f"{resource} has {count} partitions, and cannot shrink to {declared.partitions}: declare {count}")
    if declared.partitions > count:
        difference = Difference(resource, "partitions", str(count), str(declared.partitions))
        yield Change([difference], partial(_grow, client, name, declared.partitions))


def _creation(client: Client, name: str, topic: DeclaredTopic) -> Change:
    def create(dry: bool = False) -> None:
        create_topics(
            client, [name], partitions=topic.partitions, replicas=topic.replicas, configs=topic.configs, dry=dry
        ).checked()

    counts = {"partitions": topic.partitions, "replicas": topic.replicas}
    properties = {key: str(count) if count > 0 else "(default)" for key, count in counts.items()} | topic.configs
    differences = [Difference(f"topic {name}", key, None, value) for key, value in properties.items()]
    return Change(differences, create, partial(create, dry=True))


def _grow(client: Client, name: str, count: int) -> None:
    if error := grow_topic(client, name, count):
        raise error
