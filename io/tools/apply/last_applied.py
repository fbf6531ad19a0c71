"""This module keeps, in the cluster, the declared values that an earlier run of `odradek apply --remember` has applied.

If a topic keeps more than its declaration says, then either the declaration was lowered, or somebody has raised the
topic's value by hand, perhaps during an outage. A job that runs unattended may delete records only in the first case,
and only the earlier declaration can distinguish the two.

All values are in the newest record of one compacted topic, as JSON: {"topic orders": {"retention.ms": "86400000"}}.
"""

import json
from collections.abc import Collection

from odradek.core.controller.state.names import LAST_APPLIED_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import GZIP
from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer
from odradek.io.tools.apply.declarations import DEFAULT, ConfigResource, Declared
from odradek.io.tools.apply.deleting_settings import can_delete_records

PARTITION = TopicPartition(LAST_APPLIED_TOPIC, 0)
POLLS_MAX = 60
REPLICAS = "replicas"

Values = dict[str, dict[str, str]]
"""The values that can remove data, by resource and property. A resource that was declared without any has no
properties."""


class LastApplied:
    """The values that were declared at the last run. Its constructor reads them. Raises `ClientError` and `Failed`."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._values = _read(client)

    def has_changed(self, resource: str, name: str, declared: str | None, is_inherited: bool = False) -> bool:
        """Whether the declared value of a property is new. That is unknown if no earlier run has stored this resource.
        It then counts as new only if the cluster's value `is_inherited`, because no operator has chosen that one."""
        if resource not in self._values:
            return is_inherited
        return self._values[resource].get(name) != declared

    def save(self, declared: Declared, failed_origins: Collection[str]) -> None:
        """Store the values of the declarations that have not failed. Those of other files stay, also if they were
        stored during this run."""
        stored = _read(self._client)
        values = dict(stored)
        for name, topic in declared.topics.items():
            if topic.origin not in failed_origins:
                replicas = {} if topic.replicas == DEFAULT else {REPLICAS: str(topic.replicas)}
                settings = {key: value for key, value in topic.configs.items() if can_delete_records(key)}
                values[str(ConfigResource(TOPIC, name))] = replicas | settings
        for resource, (origin, configs) in declared.settings.items():
            if origin not in failed_origins:
                values[str(resource)] = {
                    key: value for key, value in configs.items() if can_delete_records(key) and isinstance(value, str)
                }
        if values != stored:
            _write(self._client, values)


def _read(client: Client) -> Values:
    topic = client.find_topics([LAST_APPLIED_TOPIC])[LAST_APPLIED_TOPIC]
    if isinstance(topic, ClientError):
        if topic.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return {}
        raise topic
    end = offsets_at(client, {PARTITION: LATEST})[PARTITION]
    if end == offsets_at(client, {PARTITION: EARLIEST})[PARTITION]:
        return {}
    fetcher = Fetcher(client, {PARTITION: end - 1})
    for _ in range(POLLS_MAX):
        if records := [record for chunk in fetcher.poll() for record in chunk.records]:
            return _parsed(records[-1].value or b"")
    raise Failed(f"the last record of topic {LAST_APPLIED_TOPIC} did not arrive")


def _parsed(data: bytes) -> Values:
    try:
        values = json.loads(data)
    except ValueError, RecursionError:
        values = None
    if not isinstance(values, dict) or not all(isinstance(properties, dict) for properties in values.values()):
        advice = "delete the topic with its records, and the next run starts without earlier values"
        raise Failed(f"the last record of topic {LAST_APPLIED_TOPIC} is not from odradek apply: {advice}")
    return values


def _write(client: Client, values: Values) -> None:
    outcomes = create_topics(client, [LAST_APPLIED_TOPIC], partitions=1, configs={"cleanup.policy": "compact"})
    for error in outcomes.errors.values():
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise error
    client.retry(lambda: client.leader(PARTITION))  # A broker may learn of a new topic a moment later.
    producer = Producer(client, compression=GZIP, told=lambda delivery: None)
    producer.put(*PARTITION, Record(0, int(time() * 1000), b"declared", json.dumps(values).encode(), ()))
    producer.flush()
