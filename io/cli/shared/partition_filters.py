"""This module selects the partitions whose producers `odradek txn` and `kafka-transactions` examine.

Invariant: each filter matches something, so a mistyped one never looks like a cluster without hanging transactions.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

from odradek.io.base.errors import Failed
from odradek.io.cli.shared.listings import show_vanished
from odradek.io.client import Client, TopicPartition
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import is_denied


@contextmanager
def filtered_partitions(
    connected: Client, topic: str | None, number: int | None, broker: int | None
) -> Iterator[list[TopicPartition]]:
    """Yield the partitions of `topic` that have this `number`, and a replica on this `broker`; None matches all.
    Without a `topic`, the topics may vanish during the block. Raises `Failed` and `ClientError`."""
    with Coverage(connected, None if topic is None else (), show_vanished) as coverage:
        topics = coverage.listing.topics if topic is None else connected.topics([topic])
        replicas = {TopicPartition(name, p.number): p.replicas for name in topics for p in topics[name].partitions}
        numbered = [partition for partition in replicas if number in (None, partition.partition)]
        if number is not None and not numbered:
            where = "any topic" if topic is None else f"topic {topic}"
            raise Failed(f"there is no partition {number} in {where}: `odradek partition list` shows the partitions")
        partitions = [partition for partition in numbered if broker in (None, *replicas[partition])]
        is_empty_broker = topic is None and number is None and broker in coverage.listing.nodes
        if broker is not None and not partitions and not is_empty_broker:
            raise Failed(f"no partition to examine has a replica on broker {broker}: see `odradek partition list`")
        if not topics:
            _require_visible_topics(connected)
        yield partitions


def _require_visible_topics(connected: Client) -> None:
    """An empty list of topics may only mean that this user cannot see them. A request for any name is then denied."""
    if any(map(is_denied, connected.find_topics([uuid4().hex]).errors.values())):
        raise Failed("no partition can be examined, because this user may describe no topic: use `odradek acl add`")
