"""This module has the client and the requests of the walkthroughs about transactions.

Invariant: when a walkthrough is over, no coordinator has waiting requests, unwritten markers or uncommitted states.
"""

from collections.abc import Sequence
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.records.build import Record
from odradek.core.wire import transactions as wire
from odradek.core.wire.produce import ProduceRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.scripted.requests import batch_request, end_request, init_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPIC: Final = "orders"
ORDERS: Final = (TOPIC, 0)
V1: Final = txn_messages.DIALECTS["v1"]
V2: Final = txn_messages.DIALECTS["v2"]
"""The versions of the requests in the two versions of the transaction protocol (KIP-890)."""


def first_error(response: Any) -> ErrorCode:
    """Return the lowest error code of a response, or NONE."""
    return ErrorCode(min(codes(response), default=0))


def broker_addition(producer: ProducerIdentity, partition: NamedPartition, *, verify_only: bool = False) -> Any:
    """Build AddPartitionsToTxn in the form that brokers send, from version 4 on."""
    name, index = partition
    kind = wire.AddPartitionsToTxnRequest
    return filled(kind, 4, name=name, partitions=(index,), verify_only=verify_only, **producer._asdict())


def offset_request(producer: ProducerIdentity, offset: int) -> wire.TxnOffsetCommitRequest:
    """Build TxnOffsetCommit for `ORDERS`, in the group that has the name of the transactional id."""
    return txn_messages.commit(producer, messages.Membership(producer.transactional_id, "", -1), {ORDERS: offset})


class TxnClient(SandboxClient):
    """A client of a new cluster that has the topic `TOPIC`."""

    def __init__(
        self,
        sandbox: Sandbox,
        settings: Settings | None = None,
        limits: dict[str, int] | None = None,
        *,
        nodes: int = 1,
        partitions: int = 2,
    ) -> None:
        super().__init__(SandboxCluster(sandbox, settings, nodes=nodes, limits=limits))
        self.create_topic(TOPIC, partitions)
        sandbox.at_end.append(lambda: sandbox.eventually("the unfinished work of coordinators", self._unfinished, []))

    def new_producer(self, name: str, timeout_ms: int = 900_000) -> ProducerIdentity:
        issued = self.succeed(init_request(ProducerIdentity(name), timeout_ms), TRANSACTION_COORDINATOR, V2.init)
        return ProducerIdentity(name, issued.producer_id, issued.producer_epoch)

    def add(
        self, producer: ProducerIdentity, partitions: Sequence[NamedPartition], error: ErrorCode = ErrorCode.NONE
    ) -> None:
        self.expect(error, txn_messages.add_partitions(producer, partitions), version=V1.add)

    def end(self, producer: ProducerIdentity, *, commit: bool = True) -> None:
        """End a transaction in version 1 of the protocol, which keeps the epoch."""
        self.expect(ErrorCode.NONE, end_request(producer, commit=commit), version=V1.end)

    def batch_request(
        self,
        producer: ProducerIdentity,
        sequence: int = 0,
        partition: NamedPartition = ORDERS,
        records: Sequence[Record] = (),
    ) -> ProduceRequest:
        """Build Produce with one batch, by default of one new record. Without a transactional id, the batch is only
        idempotent."""
        topic_id = self.cluster.image.topics[partition[0]].topic_id
        return batch_request(producer, sequence, partition, records or self.new_records(1), topic_id=topic_id)

    def expect(
        self, error: ErrorCode, body: Any, to: NamedPartition = TRANSACTION_COORDINATOR, version: int | None = None
    ) -> Any:
        """Send a request once, check its error, and return its response."""
        response = self.once(body, to, version)
        if first_error(response) != error:
            self.sandbox.expect(f"the error for version {version} of {str(body)[:300]}", first_error(response), error)
        return response

    def described(self, name: str) -> wire.DescribeTransactionsResponseTransactionState:
        response: wire.DescribeTransactionsResponse = self.request(
            wire.DescribeTransactionsRequest(transactional_ids=(name, name)), TRANSACTION_COORDINATOR
        )
        self.sandbox.expect("the descriptions of an id that is named twice", len(response.transaction_states), 1)
        return response.transaction_states[0]

    def listed(self, **filters: Any) -> list[str]:
        """Return the sorted transactional ids that ListTransactions shows."""
        response = self.succeed(wire.ListTransactionsRequest(**filters), TRANSACTION_COORDINATOR)
        return sorted(state.transactional_id for state in response.transaction_states)

    def stable_offset(self, group: str) -> int | None:
        """Return the group's offset for `ORDERS`, or None if OffsetFetch with RequireStable finds it pending."""
        request = messages.fetch_offsets(group, [ORDERS])
        request.require_stable = True
        response = self.request(request, GROUP_COORDINATOR, OFFSETS_BY_NAME)
        error, offset = messages.offsets_fetched(response)[1][ORDERS]
        return None if error == ErrorCode.UNSTABLE_OFFSET_COMMIT else offset

    def _unfinished(self) -> list[str]:
        names: list[str] = []
        for node in self.cluster.running.values():
            if transactions := TRANSACTIONS.if_loaded(node.broker):
                for host in transactions.shards.hosts.values():
                    names += [*host.shard.waiting, *host.shard.pending_markers_by_id, *host.shard.uncommitted]
        return names
