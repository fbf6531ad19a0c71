"""This module finds the open transactions that hold a group's offsets or a partition's records.

Invariant: a transaction is named only if its producer id proves that it is the one.
"""

from collections.abc import Collection, Mapping

from odradek.core.errors import ErrorCode
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.io.base.runtime import time
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_history import Explanation, explain_group
from odradek.io.client.admin.groups import BY_NAME
from odradek.io.client.admin.txns import (
    ONGOING,
    Transaction,
    describe_listed,
    producers_by_partition,
    transactions_by_broker,
)
from odradek.io.client.errors import check
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.requests import answered, briefly, unless_failed

STABLE_SINCE = 7
"""The first version of OffsetFetch that reports pending offsets (KIP-447)."""
GROUPS_SINCE = 8
"""The first version of OffsetFetch that takes a list of groups."""

TRANSACTIONS_MAX = 100
RESET_LOOKUP_S = 5.0

PendingOffsets = Mapping[TopicPartition, int | None]
"""The partitions for which an open transaction has an offset of a group, each with that transaction's producer id if
the coordinator reports it."""


def pending_offsets(client: Client, group: str, history: Explanation | None) -> PendingOffsets:
    """Ask for the group's offsets as a new member does. Only the group's `history` has the producer ids. Raises
    `ClientError`."""

    def unstable_partitions() -> list[TopicPartition]:
        link = client.coordinator(group)
        version = link.version(OffsetFetchRequest, BY_NAME)
        if version < STABLE_SINCE:
            return []
        if version < GROUPS_SINCE:
            request = OffsetFetchRequest(group_id=group, topics=None, require_stable=True)
        else:
            wanted = OffsetFetchRequestGroup(group_id=group, topics=None)
            request = OffsetFetchRequest(groups=(wanted,), require_stable=True)
        response = link.ask(request, highest=BY_NAME)
        offsets = response.groups[0] if response.groups else response
        check(offsets.error_code, f"group {group}")
        return [
            TopicPartition(topic.name, entry.partition_index)
            for topic in offsets.topics
            for entry in topic.partitions
            if entry.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT
        ]

    known = () if history is None else history.pending_offsets
    producers = {TopicPartition(offset.topic, offset.partition): offset.producer_id for offset in known}
    return {partition: producers.get(partition) for partition in sorted(client.retry(unstable_partitions))}


def producers_of_open_transactions(client: Client, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """The producer id of the open transaction that begins at each of these offsets. Raises `ClientError`."""
    return {
        partition: producer.producer_id
        for partition, producers in answered(producers_by_partition(client, offsets)).items()
        for producer in producers
        if producer.start_offset == offsets[partition]
    }


def open_transactions(
    client: Client, *, producer_ids: Collection[int] = (), longer_than_ms: int = -1
) -> dict[int, Transaction]:
    """The open transactions that pass the filters and that this user may describe, by their producer id. Raises
    `ClientError`."""
    by_broker = transactions_by_broker(
        client, states=[ONGOING], producer_ids=producer_ids, longer_than_ms=longer_than_ms
    )
    names = sorted({listed.transactional_id for some in answered(by_broker).values() for listed in some})
    described = answered(describe_listed(client, names[:TRANSACTIONS_MAX])).values()
    return {transaction.producer_id: transaction for transaction in described if transaction.state == ONGOING}


def reset_warnings(client: Client, group: str, partitions: Collection[TopicPartition]) -> list[str]:
    """Return a warning if an open transaction holds offsets of a group whose `partitions` are to be reset. A pending
    offset of any partition counts, because it stops the member in all its partitions. Raises no `ClientError`."""
    pending: PendingOffsets = {}
    transactions: dict[int, Transaction] = {}
    with briefly(client, min(RESET_LOOKUP_S, client.deadline.left_s / 4)):
        if partitions and (pending := pending_offsets(client, group, None)):
            pending = pending_offsets(client, group, unless_failed(lambda: explain_group(client, group)))
            if producer_ids := {producer for producer in pending.values() if producer is not None}:
                transactions = open_transactions(client, producer_ids=producer_ids)
    if not pending:
        return []
    return [sentences.reset_of_pending_offsets(list(pending), list(transactions.values()), int(time() * 1000))]
