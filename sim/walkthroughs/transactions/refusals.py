"""These walkthroughs send requests of transactions that are invalid or delayed, or that cannot be stored."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire import transactions as wire
from odradek.core.wire.produce import ProduceRequest
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import end_request, init_request, marker_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, Connections, errors_in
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

OK: Final = ErrorCode.NONE
INVALID: Final = ErrorCode.INVALID_REQUEST
UNKNOWN: Final = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
UNMAPPED: Final = ErrorCode.INVALID_PRODUCER_ID_MAPPING
OUT_OF_ORDER: Final = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
SECOND: Final = (TOPIC, 1)
TXNS_PER_REQUEST: Final = 2


def invalid_transactions_are_refused(sandbox: Sandbox) -> None:
    """Each invalid request gets its error, and changes neither the transaction nor a log. No batch overtakes a first
    batch that was refused. In version 1, a request on a connection that its sender has replaced is dropped."""
    client = TxnClient(sandbox, {}, {"txns_per_request": TXNS_PER_REQUEST})
    stranger = ProducerIdentity("stranger", 5, 0)
    client.expect(UNMAPPED, client.batch_request(stranger), ORDERS)
    producer = client.new_producer("billing")
    sandbox.require(producer.producer_id, "a transactional producer has the id 0")
    client.expect(OK, wire.AddOffsetsToTxnRequest(group_id="billing", **producer._asdict()))
    client.committed("billing", ORDERS)
    before = client.described("billing")

    for error, request, version in [*_coordinator_mistakes(producer), *_leader_mistakes(producer)]:
        with sandbox.takes("a refusal", 0):
            client.expect(error, request, version=version)
    for wrong in ((TOPIC, -1), (TOPIC, 2), ("missing", 0), GROUP_COORDINATOR):
        error = ErrorCode.TOPIC_AUTHORIZATION_FAILED if wrong == GROUP_COORDINATOR else UNKNOWN
        response = client.once(txn_messages.add_partitions(producer, [ORDERS, wrong]), version=V1.add)
        sandbox.expect(f"the errors of adding {wrong}", errors_in(response), f"{error.name} OPERATION_NOT_ATTEMPTED")
    _check_invalid_batches(client, producer)
    sandbox.expect("the transaction after refusals", client.described("billing"), before)
    sandbox.expect("the transactional ids after refusals", client.listed(), ["billing"])
    sandbox.expect("the end of the log after refusals", client.offset(ORDERS), 0)

    issued = client.expect(OK, init_request(ProducerIdentity("billing", 0, 0)), version=V2.init)
    _check_first_batches(client, producer._replace(producer_epoch=issued.producer_epoch))
    _check_delayed_requests(client)
    producer = client.new_producer("orphan")
    client.add(producer, [SECOND])
    client.delete_topic(TOPIC)
    if sandbox.happens():
        client.create_topic(TOPIC, 1)
    client.end(producer)
    sandbox.expect(
        "a transaction without its partition", client.described("orphan").transaction_state, "CompleteCommit"
    )


def _coordinator_mistakes(producer: ProducerIdentity) -> list[tuple[ErrorCode, Any, int]]:
    """Return requests to a coordinator that must change nothing, each with its error and its version."""
    unnamed = producer._replace(transactional_id="")
    stranger = producer._replace(transactional_id="stranger")
    verification = broker_addition(producer, GROUP_COORDINATOR, verify_only=True).transactions
    return [
        (INVALID, init_request(unnamed), V2.init),
        (INVALID, init_request(producer._replace(producer_id=-1)), V2.init),
        (INVALID, init_request(producer._replace(producer_epoch=-1)), V2.init),
        (ErrorCode.INVALID_TRANSACTION_TIMEOUT, init_request(producer, 0), V2.init),
        (ErrorCode.INVALID_TRANSACTION_TIMEOUT, init_request(producer, 900_001), V2.init),
        (INVALID, end_request(unnamed), V1.end),
        (UNMAPPED, end_request(stranger), V2.end),
        (UNMAPPED, end_request(producer._replace(producer_id=-1)), V2.end),
        (UNMAPPED, end_request(ProducerIdentity(producer.transactional_id)), V2.end),
        (UNMAPPED, broker_addition(stranger, ORDERS), 5),
        (ErrorCode.TOPIC_AUTHORIZATION_FAILED, broker_addition(producer, TRANSACTION_COORDINATOR), 5),
        (OK, wire.AddPartitionsToTxnRequest(), 5),
        (OK, wire.AddPartitionsToTxnRequest(transactions=verification * TXNS_PER_REQUEST), 5),
        (INVALID, wire.AddPartitionsToTxnRequest(transactions=verification * (TXNS_PER_REQUEST + 1)), 5),
        (OK, wire.DescribeTransactionsRequest(), 0),
        (INVALID, wire.DescribeTransactionsRequest(transactional_ids=("",)), 0),
        (ErrorCode.TRANSACTIONAL_ID_NOT_FOUND, wire.DescribeTransactionsRequest(transactional_ids=("stranger",)), 0),
        (ErrorCode.INVALID_REGULAR_EXPRESSION, wire.ListTransactionsRequest(transactional_id_pattern="("), 2),
    ]


def _leader_mistakes(producer: ProducerIdentity) -> list[tuple[ErrorCode, Any, int]]:
    """Return markers and commits of offsets that must change nothing, each with its error and its version."""
    misplaced = marker_request(producer, (TOPIC, 2), producer_id=0).markers
    ungrouped = messages.Membership("", "", -1)
    member = messages.Membership("missing", "member", 1)
    return [
        (INVALID, marker_request(producer, ORDERS, producer_id=-1), 2),
        (INVALID, marker_request(producer, ORDERS, producer_epoch=-1), 1),
        (ErrorCode.INVALID_TOPIC_EXCEPTION, marker_request(producer, TRANSACTION_COORDINATOR), 2),
        (UNKNOWN, wire.WriteTxnMarkersRequest(markers=misplaced * TXNS_PER_REQUEST), 2),
        (INVALID, wire.WriteTxnMarkersRequest(markers=misplaced * (TXNS_PER_REQUEST + 1)), 2),
        (ErrorCode.INVALID_GROUP_ID, txn_messages.commit(producer, ungrouped, {ORDERS: 1}), 5),
        (ErrorCode.ILLEGAL_GENERATION, txn_messages.commit(producer, member, {ORDERS: 1}), 5),
        (UNKNOWN, txn_messages.commit(producer, member, {("missing", 0): 1, (TOPIC, 2): 1}), 5),
        (ErrorCode.UNKNOWN_TOPIC_ID, offset_request(producer, 1), 6),
    ]


def _check_invalid_batches(client: TxnClient, producer: ProducerIdentity) -> None:
    """A Produce that is wrong in itself gets the same error with a transactional id as without, and adds nothing."""
    mistakes: list[dict[str, Any]] = [
        {"name": "missing"},
        {"name": TRANSACTION_COORDINATOR[0]},
        {"index": 2},
        {"records": None},
        {"records": b"short"},
    ]
    batch = client.batch_request(producer).topic_data[0].partition_data[0].records
    for mistake in mistakes:
        request = filled(ProduceRequest, V2.produce, **{"acks": -1, "name": TOPIC, "records": batch, **mistake})
        request.transactional_id = None
        error = first_error(client.once(request, ORDERS, V2.produce))
        client.sandbox.require(error, f"a Produce with {mistake} succeeds")
        request.transactional_id = producer.transactional_id
        client.expect(error, request, ORDERS, V2.produce)
    commit = txn_messages.commit(producer, messages.Membership("missing", "member", 1), {ORDERS: 1})
    commit.topics[0].topic_id = client.cluster.image.topics[TOPIC].topic_id
    client.expect(ErrorCode.GROUP_ID_NOT_FOUND, commit, GROUP_COORDINATOR, 6)


def _check_first_batches(client: TxnClient, producer: ProducerIdentity) -> None:
    """A log takes any sequence number from a producer that it does not know, so the broker must keep the order
    (KAFKA-14904). In version 2, a first batch has the sequence number 0."""
    first = client.sandbox.rng.randint(1, 9)
    for sequence in (first + 1, first, first + 2):
        client.expect(ErrorCode.TRANSACTION_ABORTABLE, client.batch_request(producer, sequence), ORDERS, V1.produce)
    client.add(producer, [ORDERS])
    for error, sequence in ((OUT_OF_ORDER, first + 1), (OK, first), (OK, first + 1)):
        client.expect(error, client.batch_request(producer, sequence), ORDERS, V1.produce)
    client.expect(OUT_OF_ORDER, client.batch_request(producer, 1, SECOND), SECOND, V2.produce)
    mixed = client.batch_request(producer._replace(producer_id=999))
    mixed.topic_data[0].partition_data += client.batch_request(producer, 0, SECOND).topic_data[0].partition_data
    client.expect(UNMAPPED, mixed, ORDERS, V2.produce)
    client.sandbox.expect("the ends of the logs", (client.offset(ORDERS), client.offset(SECOND)), (2, 1))
    client.end(producer)


def _check_delayed_requests(client: TxnClient) -> None:
    """Send a request on a new connection, and then one on an older connection (KAFKA-17754)."""
    producer = client.new_producer("delayed")
    addition = txn_messages.add_partitions(producer, [ORDERS])
    group_addition = wire.AddOffsetsToTxnRequest(group_id="delayed", **producer._asdict())
    marker = marker_request(producer, SECOND)
    batch = client.batch_request(producer)
    cases = [  # The client id, the version, the new request, the delayed request, and whether that is dropped.
        ("application", V1.add, addition, txn_messages.add_partitions(producer, [SECOND]), True),
        ("application", V1.add, group_addition, group_addition, True),
        ("application", V1.add, addition, end_request(producer), True),
        ("application", V1.offsets, offset_request(producer, 1), offset_request(producer, 2), True),
        ("application", V1.produce, batch, client.batch_request(producer, 1), True),
        ("application", V2.produce, batch, batch, False),
        ("node-2", 2, marker, marker, True),
        ("operator", 2, marker, marker, False),
        ("application", V2.end, end_request(producer), end_request(producer), False),
    ]
    for client_id, version, request, delayed, is_dropped in cases:
        old = Connections(client.cluster, client_id)
        old.succeed(wire.ListTransactionsRequest())
        Connections(client.cluster, client_id).succeed(request, ORDERS, version)
        if not is_dropped:
            old.succeed(delayed, ORDERS, version)
            continue
        before = (client.described("delayed"), client.offset(ORDERS), client.offset(SECOND))
        old.dropped(delayed, ORDERS, version)
        after = (client.described("delayed"), client.offset(ORDERS), client.offset(SECOND))
        client.sandbox.expect("the transaction and the logs after a dropped request", after, before)
    client.sandbox.expect("the committed offset", client.stable_offset("delayed"), 1)


def unstored_changes_are_undone(sandbox: Sandbox) -> None:
    """A state that is not stored yet is not listed. A change that the coordinator's log refuses has no effect
    (KAFKA-5351). Completions, timeouts and expiries are repeated at a slow pace until the log takes them."""
    client = TxnClient(sandbox, {"transactional.id.expiration.ms": 6000})
    cluster = client.cluster
    (host,) = cluster.hosts.values()
    idle, timing_out, ending = [client.new_producer(name * 600, 3000) for name in ("ii", "tt", "nn")]
    writer = Connections(cluster)
    host.timed_disk.hung_until = sandbox.world.now + 300 * MS
    writer.send(broker_addition(timing_out, ORDERS))
    Connections(cluster).send(init_request(ProducerIdentity("new")), version=V2.init)
    sandbox.sleep(100)
    stored = sorted(producer.transactional_id for producer in (idle, timing_out, ending))
    sandbox.expect("the empty ids while the disk hangs", client.listed(state_filters=("Empty",)), stored)
    with sandbox.takes("a verification while the disk hangs", 200):
        client.expect(OK, broker_addition(timing_out, ORDERS, verify_only=True))

    def states() -> list[str]:
        return [
            client.described(producer.transactional_id).transaction_state for producer in (idle, timing_out, ending)
        ]

    client.expect(OK, client.batch_request(ending, 0, SECOND), SECOND)
    client.end(ending)
    # A record with such a long id fits into no segment. The completion of the last transaction is not written yet.
    client.configure(TRANSACTION_COORDINATOR[0], {"segment.bytes": 1024})
    # The last request waits three seconds for an abort, so the idle id expires before the log takes records again.
    for request in (
        broker_addition(idle, ORDERS),
        end_request(timing_out),
        init_request(ending),
        init_request(timing_out),
    ):
        response = client.once(request, TRANSACTION_COORDINATOR, 5)
        sandbox.require(errors_in(response), f"{type(request).__name__} succeeds without its record")
    client.expect(ErrorCode.UNKNOWN_SERVER_ERROR, init_request(ProducerIdentity("x" * 1200)), version=V2.init)
    sandbox.expect("the number of ids", cluster.metric("odradek_transactional_ids"), 4)
    sandbox.sleep(3000)
    sandbox.expect("the states while the log refuses records", states(), ["Empty", "Ongoing", "CompleteCommit"])
    sandbox.expect("the ends of the logs", (client.offset(ORDERS), client.offset(SECOND)), (0, 2))
    sandbox.require(len(cluster.logged("records refused")) < 60, "refused records are repeated without a pause")
    if sandbox.happens(0.7):
        cluster.crash()
    client.configure(TRANSACTION_COORDINATOR[0], {"segment.bytes": 1 << 20})
    sandbox.sleep(1000)
    sandbox.expect("the states when the log takes records again", states()[:2], ["", "CompleteAbort"])
    sandbox.expect("the open transactions", cluster.metric("odradek_open_transactions"), 0)
    sandbox.expect("the aborted transactions", cluster.metric("odradek_transactions_aborted_total"), 1)
    sandbox.eventually("the ids after their expiry", client.listed, [], 7000)
