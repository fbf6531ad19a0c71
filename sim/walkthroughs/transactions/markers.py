"""This walkthrough delays the requests between a transaction coordinator and the leader of a partition.

The coordinator is on broker 1, which also leads `LOCAL`. Broker 2 leads `ORDERS`, and is the group coordinator.
"""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.scripted.requests import end_request, init_request, marker_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, Connections
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import (
    ORDERS,
    TOPIC,
    V1,
    V2,
    TxnClient,
    broker_addition,
    first_error,
    offset_request,
)

LOCAL: Final = (TOPIC, 1)
OK: Final = ErrorCode.NONE
MUST_WAIT: Final = ErrorCode.CONCURRENT_TRANSACTIONS
READ_WAIT_MS, CLIENT_WAIT_MS, BROKER_WAIT_MS = 1000, 3000, 100
"""How long a read, a producer's request and another broker's request wait for the markers of a transaction."""
WAITING_MAX: Final = 64
"""The most requests of one transactional id that wait for markers."""


class SpreadClient(TxnClient):
    """A client of a new cluster of three nodes, in which the partitions of a transaction have one replica each."""

    def __init__(self, sandbox: Sandbox) -> None:
        single = ("min.insync.replicas", "offsets.topic.replication.factor", "default.replication.factor")
        super().__init__(sandbox, dict.fromkeys(single, 1), nodes=3, partitions=3)
        self.listed()
        self.groups()
        for partition, broker in ((TRANSACTION_COORDINATOR, 1), (LOCAL, 1), (ORDERS, 2), (GROUP_COORDINATOR, 2)):
            if self.cluster.leader(partition) != f"{self.cluster.name}{broker}":
                self.move(partition, broker)
        self.end(self.begin("first"))  # The brokers connect to each other for it.
        self.described("first")

    def begin(self, name: str) -> ProducerIdentity:
        """Begin a transaction that has a record in both partitions, and commits the offset 7."""
        producer = self.new_producer(name)
        for partition in (ORDERS, LOCAL):
            self.succeed(self.batch_request(producer, 0, partition), partition)
        self.succeed(offset_request(producer, 7), GROUP_COORDINATOR, V2.offsets)
        return producer

    def delay_requests(self, sender: NamedPartition, ms: int) -> None:
        """Hold back what the leader of a partition sends on its connections to other brokers."""
        for conn in self.sandbox.net.conns.values():
            if conn.client == self.cluster.leader(sender) and conn.port == PORT:
                conn.pipes[True].not_before = self.sandbox.world.now + ms * MS

    def end_late(self, producer: ProducerIdentity, ms: int) -> None:
        """Commit a transaction whose markers need this long to reach broker 2."""
        self.delay_requests(TRANSACTION_COORDINATOR, ms)
        self.end(producer)


def slow_links_keep_transactions_apart(sandbox: Sandbox) -> None:
    """Requests wait for late markers and verifications, for a bounded time, and none ends up in another transaction."""
    client = SpreadClient(sandbox)
    _check_late_markers(client)
    _check_returned_coordinator(client)
    sandbox.sleep(3000)  # The markers that were held back arrive.
    _check_late_verifications(client)


def _check_late_markers(client: SpreadClient) -> None:
    """After EndTxn, reads and the producer's next requests wait until the markers are written, but each only for its
    promised time. Nothing waits for an open transaction. A new coordinator writes the missing markers."""
    sandbox = client.sandbox
    late_ms = sandbox.rng.randint(300, 700)
    producer = client.begin("fetched")
    with sandbox.takes("OffsetFetch in an open transaction", 0):
        sandbox.expect("a pending offset", client.stable_offset("fetched"), None)
    with sandbox.takes("OffsetFetch after EndTxn", late_ms + 50, 80):
        client.end_late(producer, late_ms)
        sandbox.expect("the offset after EndTxn", client.stable_offset("fetched"), 7)
    client.add(producer, [ORDERS])
    with sandbox.takes("AddPartitionsToTxn after EndTxn", late_ms):
        client.end_late(producer, late_ms)
        client.add(producer, [ORDERS])
    with sandbox.takes("DescribeTransactions after EndTxn", late_ms + 50, 80):
        client.end_late(producer, late_ms)
        sandbox.expect("the state after EndTxn", client.described("fetched").transaction_state, "CompleteCommit")

    producer = client.begin("slow")
    client.end_late(producer, 7500)
    with sandbox.takes("a request that does not wait for markers", 0):
        client.end(producer)
        client.expect(MUST_WAIT, broker_addition(producer, LOCAL, verify_only=True))
        client.expect(ErrorCode.NOT_ENOUGH_REPLICAS, client.batch_request(producer, 1, LOCAL), LOCAL, V1.produce)
    with sandbox.takes("a write to another broker", BROKER_WAIT_MS):
        client.expect(MUST_WAIT, client.batch_request(producer._replace(producer_epoch=1)), ORDERS)
    with sandbox.takes("OffsetFetch without a marker", READ_WAIT_MS, 20):
        sandbox.expect("an offset without its marker", client.stable_offset("slow"), None)
    with sandbox.takes("DescribeTransactions without a marker", READ_WAIT_MS, 20):
        shown = client.described("slow")
    unmarked = sorted((topic.topic, index) for topic in shown.topics for index in topic.partitions)
    sandbox.expect(
        "the description", (shown.transaction_state, unmarked), ("PrepareCommit", [GROUP_COORDINATOR, ORDERS])
    )
    sandbox.expect("the unwritten markers", client.cluster.metric("odradek_unwritten_markers"), 2)
    waiter = Connections(client.cluster)
    with sandbox.takes("AddPartitionsToTxn without a marker", CLIENT_WAIT_MS):
        for _ in range(WAITING_MAX):
            waiter.send(txn_messages.add_partitions(producer, [ORDERS]), TRANSACTION_COORDINATOR, V1.add)
        sandbox.sleep(50)
        with sandbox.takes("one waiting request too many", 0):
            client.expect(MUST_WAIT, init_request(producer), version=V2.init)
        sandbox.expect(
            "the errors", [first_error(waiter.receive()) for _ in range(WAITING_MAX)], [MUST_WAIT] * WAITING_MAX
        )

    waiter.send(end_request(producer, commit=False), TRANSACTION_COORDINATOR, V2.end)
    former = client.cluster.leader(TRANSACTION_COORDINATOR)
    client.move(TRANSACTION_COORDINATOR, 3)
    sandbox.expect("the error when the coordinator moves", first_error(waiter.receive()), ErrorCode.NOT_COORDINATOR)
    sandbox.expect("the offset after the move", client.stable_offset("slow"), 7)
    for total in ("limits.transactional.ids.bytes", "limits.open.transactions.bytes"):
        used_bytes = client.cluster.metrics(former).value("odradek_limit_used", setting=total)
        sandbox.expect(f"the use of {total} at the former coordinator", used_bytes, 0)


def _check_returned_coordinator(client: SpreadClient) -> None:
    """Move the coordinator back to broker 1, to which the client is still connected. An EndTxn of version 1 on that
    connection may be older than a transaction that another coordinator has begun."""
    inherited, changed, bumping = [client.begin(name) for name in ("inherited", "changed", "bumping")]
    client.move(TRANSACTION_COORDINATOR, 1)
    client.add(changed, [(TOPIC, 2)])
    client.end(changed)
    client.expect(OK, end_request(bumping), version=V2.end)
    client.dropped(end_request(inherited, commit=False), TRANSACTION_COORDINATOR, V1.end)
    client.end(inherited)


def _check_late_verifications(client: SpreadClient) -> None:
    """The first write of a transaction waits for its coordinator, and later requests do not overtake it. A marker that
    arrives meanwhile voids the verification. Without a coordinator, a first write gets an error that clients retry."""
    sandbox = client.sandbox
    cluster = client.cluster
    verified = client.begin("verified")
    producers = [client.new_producer(f"writer-{number}") for number in range(7)]
    for producer in producers[:2]:
        client.add(producer, [ORDERS])
    cases = [  # The producer, the version of its Produce, and its error.
        (producers[0], V1.produce, ErrorCode.TRANSACTION_ABORTABLE),
        (producers[1], V1.produce, OK),
        (producers[2], V2.produce, MUST_WAIT),
        (producers[3], V2.produce, OK),
        (producers[4], V1.produce, ErrorCode.TRANSACTION_ABORTABLE),
        (producers[5]._replace(producer_epoch=1), V2.produce, ErrorCode.INVALID_PRODUCER_EPOCH),
    ]
    sandbox.rng.shuffle(cases)
    writer = Connections(cluster)
    quitter = Connections(cluster)
    client.delay_requests(ORDERS, 500)
    with sandbox.takes("a write whose verification is delayed", 500):
        for producer, version, _ in cases:
            writer.send(client.batch_request(producer), ORDERS, version)
        writer.send(client.batch_request(verified, 2), ORDERS)
        quitter.send(client.batch_request(producers[6]), ORDERS)
        sandbox.sleep(50)
        quitter.close()
        with sandbox.takes("a write that needs no verification", 0):
            offset = messages.produced(client.expect(OK, client.batch_request(verified, 1), ORDERS)).base_offset
        for producer in (producers[0], producers[2]):
            client.expect(OK, marker_request(producer, ORDERS), ORDERS)
        client.expect(OK, marker_request(producers[3], ORDERS, transaction_version=2), ORDERS)
        sandbox.expect("the errors", [first_error(writer.receive()) for _ in cases], [error for _, _, error in cases])
    last_offset = offset + 6  # Three markers and two records come in between.
    sandbox.expect("the offset of the last write", messages.produced(writer.receive()).base_offset, last_offset)
    sandbox.expect("the end of the log", client.offset(ORDERS), last_offset + 1)

    reloaded = client.begin("reloaded")
    cluster.stop(cluster.leader(TRANSACTION_COORDINATOR))
    client.expect(ErrorCode.NOT_ENOUGH_REPLICAS, client.batch_request(producers[4]), ORDERS)
    for version, error in ((1, ErrorCode.COORDINATOR_NOT_AVAILABLE), (2, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)):
        client.expect(error, offset_request(producers[4], 1), GROUP_COORDINATOR, version)
    with sandbox.takes("OffsetFetch without the transaction's coordinator", READ_WAIT_MS):
        sandbox.expect("a pending offset", client.stable_offset("verified"), None)
    cluster.start()
    cluster.restart(cluster.leader(GROUP_COORDINATOR))
    client.groups()
    client.end(producers[1])  # The brokers connect to each other again.
    client.described(producers[1].transactional_id)
    client.end_late(reloaded, 400)
    sandbox.expect("an offset that was pending in a restart", client.stable_offset("reloaded"), 7)
    cluster.stop(cluster.leader(ORDERS))
    client.end(verified)
    sandbox.sleep(3000)
    cluster.start()
    sandbox.expect("the offset after its marker was retried", client.stable_offset("verified"), 7)
