"""This module carries out `--init` as an ordinary client: it creates the declared topics, writes their first records,
and applies the other declarations. It does not register schemas, and changes no topic that exists.

Invariant: only a topic that this call creates gets records, so a restart writes nothing twice.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import monotonic, time
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.errors import ClientError
from odradek.io.client.producer import Producer
from odradek.io.client.tasks import sleep
from odradek.io.tools.apply.adapting import adapt
from odradek.io.tools.apply.declarations import Declared, DeclaredTopic, Scope
from odradek.io.tools.apply.declared import VARIABLE
from odradek.io.tools.apply.plan import Consent, Options, Plan
from odradek.io.tools.apply.planning import plan_resources
from odradek.io.tools.apply.principals import Principals
from odradek.io.tools.apply.reading import ClusterState, read_cluster

PATIENCE_S = 30.0
RETRY_S = 0.5


def populate(brokers: str, declared: Declared, growing: bool = False) -> list[str]:
    """Create the topics and write their records. Returns warnings, and raises `Failed`.

    With `growing`, further brokers may be starting, so this waits until there are enough for the replication factor.
    Otherwise the cluster is complete, and the declarations are adapted to what it can do.
    """
    warnings = [*declared.warnings]
    with Client(brokers, client_id="odradek-init", patience_s=PATIENCE_S) as client:
        with _naming("the cluster"):
            state = read_cluster(client, attrs.evolve(declared, topics={}, scope=Scope({})))
        if not growing:
            warnings += adapt(declared, state, fixed_origin=VARIABLE)
        until = monotonic() + PATIENCE_S * growing
        new = {name for name, topic in declared.topics.items() if _create(client, name, topic, until)}
        producer = Producer(client, told=lambda delivery: None)
        now = int(time() * 1000)
        for name, group in groupby(declared.records, lambda pair: pair[1].topic):
            if name is None or name not in new:
                continue
            records = list(group)
            for origin, record in records:
                timestamp = now if record.timestamp is None else record.timestamp
                with _naming(origin):
                    producer.put(name, record.partition, Record(0, timestamp, record.key, record.value, record.headers))
            with _naming(records[0][0] + " or one of the next" * (len(records) > 1)):
                producer.flush()
        _apply_resources(declared, state)
    return warnings


def _apply_resources(declared: Declared, state: ClusterState) -> None:
    """Apply all but the topics. A change that could delete records is refused if the cluster had topics before."""
    plan = Plan(declared, state, Options(consents=() if state.metadata.topics else (Consent.SHORTER_RETENTION,)))
    with _naming("the cluster"):
        plan_resources(plan, Principals(plan))
        failed = next((step for step in plan.execute() if step.error), None)
    if failed is not None and failed.missing_consent is not None:
        advice = f"start without it, and use odradek apply {failed.missing_consent.value}"
        raise Failed(f"{failed.origin}: this could delete records: {advice}")
    if failed is not None:
        raise Failed(f"{failed.origin}: {failed.error}")


def _create(client: Client, name: str, topic: DeclaredTopic, until: float) -> bool:
    """Create a topic unless it exists. Returns whether the topic is new."""
    with _naming(topic.origin):
        while True:
            error = create_topics(
                client, [name], partitions=topic.partitions, replicas=topic.replicas, configs=topic.configs
            )[name]
            if error is None or error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
                return error is None
            if error.code != ErrorCode.INVALID_REPLICATION_FACTOR or monotonic() >= until:
                raise error
            sleep(RETRY_S)


@contextmanager
def _naming(origin: str) -> Iterator[None]:
    try:
        yield
    except (ClientError, Failed) as error:
        raise Failed(f"{origin}: {error}") from None
