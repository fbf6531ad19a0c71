"""These walkthroughs check how a coordinator lists, expires and evicts transactional ids, and counts their bytes."""

import re
from functools import partial
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.transactions import DescribeTransactionsRequest, ListTransactionsRequest
from odradek.sim.clients.scripted.requests import end_request, init_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.walkthroughs.connections import Connections
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import ORDERS, TOPIC, V2, TxnClient

IDLE_TOTAL, OPEN_TOTAL = "limits.transactional.ids.bytes", "limits.open.transactions.bytes"
IDLE_ID_BYTES: Final = 180
"""The memory of an idle transactional id without its name."""
SMALL_PARTITIONS: Final = 32
"""A transaction with at most this many partitions may use twice `OPEN_TOTAL`."""
MUST_WAIT: Final = ErrorCode.CONCURRENT_TRANSACTIONS


def ids_are_listed_until_they_expire(sandbox: Sandbox) -> None:
    """ListTransactions applies all its filters, also when several requests are served in slices. An id expires when it
    has been idle for `transactional.id.expiration.ms`, also after a restart, and never inside a transaction."""
    rng = sandbox.rng
    expiration_ms = 6000
    settings = {"transactional.id.expiration.ms": expiration_ms, "transaction.state.log.num.partitions": 2}
    client = TxnClient(sandbox, settings, {"shard_work_per_step": rng.choice((5, 1000)), "shard_history_min": 5})
    producers = [client.new_producer(f"job-{number}") for number in range(7)]
    expiries_ms = {producer.transactional_id: sandbox.now_ms + expiration_ms for producer in producers}
    for producer in rng.sample(producers, 6):
        sandbox.sleep(400)
        client.add(producer, [ORDERS])
        del expiries_ms[producer.transactional_id]
        if sandbox.happens(0.7):
            client.end(producer, commit=sandbox.happens())
            expiries_ms[producer.transactional_id] = sandbox.now_ms + expiration_ms
    sandbox.sleep(100)  # An id is idle from the record that completes its transaction, which is written after EndTxn.
    _check_filters(client, [producer.transactional_id for producer in producers])

    remaining = client.listed()
    long_names = [str(number).ljust(25_000, "x") for number in range(9)]
    for name in long_names:
        client.new_producer(name)
    long_expiry_ms = sandbox.now_ms + expiration_ms
    _check_concurrent_listings(client, sorted(remaining + long_names))
    client.cluster.maybe_crash()
    for name, expiry_ms in expiries_ms.items():
        sandbox.sleep(expiry_ms - 150 - sandbox.now_ms)
        sandbox.require(client.described(name).transaction_state, f"{name} expires early")
        sandbox.sleep(300)
        sandbox.expect(f"the error for {name}", client.described(name).error_code, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
        remaining.remove(name)
    sandbox.sleep(long_expiry_ms + 150 - sandbox.now_ms)
    sandbox.expect("the ids that do not expire", client.listed(), remaining)
    sandbox.expect("the bytes of idle ids", client.cluster.metric("odradek_limit_used", setting=IDLE_TOTAL), 0)
    client.cluster.stop()
    client.cluster.reconfigure({"transactional.id.expiration.ms": None})
    _check_loading(client)
    sandbox.expect("the ids after a restart with a longer expiration", client.listed(), remaining)


def _check_loading(client: TxnClient) -> None:
    """Start the node, and let its disk hang before the coordinator is loaded. It must not report that it has no ids."""
    (host,) = client.cluster.hosts.values()
    host.start()
    client.sandbox.run_until(lambda: host.ready)
    host.timed_disk.hung_until = client.sandbox.world.now + 500 * MS
    for request in (ListTransactionsRequest(), DescribeTransactionsRequest(transactional_ids=("job-0", "job-1"))):
        client.expect(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, request)


def _check_filters(client: TxnClient, names: list[str]) -> None:
    """Compare listings with the descriptions of these ids, whose transactions began 400 ms apart."""
    sandbox = client.sandbox
    rng = sandbox.rng
    described = [client.described(name) for name in names]
    for _ in range(20):
        states = rng.sample(("Empty", "Ongoing", "CompleteCommit", "CompleteAbort", "Dead", "Odd"), rng.choice((0, 3)))
        producer_ids = [shown.producer_id for shown in rng.sample(described, rng.choice((0, 4)))]
        begun_before_ms = rng.choice(described).transaction_start_time_ms - 200
        duration_ms = rng.choice((-1, sandbox.now_ms - begun_before_ms))
        pattern = rng.choice((None, "", "job-[0-3]", ".*[246]", "job"))
        request = ListTransactionsRequest(
            state_filters=tuple(states),
            producer_id_filters=tuple(producer_ids),
            duration_filter=duration_ms,
            transactional_id_pattern=pattern,
        )
        promised = [
            (shown.transactional_id, shown.producer_id, shown.transaction_state)
            for shown in described
            if not states or shown.transaction_state in states
            if not producer_ids or shown.producer_id in producer_ids
            if duration_ms < 0 or shown.transaction_start_time_ms < begun_before_ms
            if re.fullmatch(pattern or ".*", shown.transactional_id)
        ]
        response = client.succeed(request)
        actual = [(row.transactional_id, row.producer_id, row.transaction_state) for row in response.transaction_states]
        sandbox.expect(f"the response to {request}", sorted(actual), promised)
        sandbox.expect("the unknown states", response.unknown_state_filters, ("Odd",) if "Odd" in states else ())


def _check_concurrent_listings(client: TxnClient, promised: list[str]) -> None:
    """Let the node read three requests at the same instant. The connection of the second has closed by then."""
    readers = [Connections(client.cluster) for _ in range(3)]
    (host,) = client.cluster.hosts.values()
    host.pause(50)
    for reader in readers:
        reader.send(ListTransactionsRequest())
    readers.pop(1).close()
    for reader in readers:
        names = sorted(row.transactional_id for row in reader.receive().transaction_states)
        client.sandbox.expect("the ids of a listing in slices", names, promised)


def transactions_keep_their_totals(sandbox: Sandbox) -> None:
    """Beyond the total of idle ids, the largest family loses its oldest ids. Beyond that of open transactions, new ids
    and large transactions must wait, and small ones are accepted up to twice the total."""
    capacity = sandbox.rng.randint(12, 20)
    id_bytes = IDLE_ID_BYTES + len("sink-00")
    client = TxnClient(sandbox, {}, {"txn_bytes_total": capacity * id_bytes}, partitions=SMALL_PARTITIONS + 1)
    cluster = client.cluster
    used_bytes = partial(cluster.metric, "odradek_limit_used")
    names = ["billing", *[f"sink-{number:02}" for number in range(capacity + 6)]]
    producers = []
    for name in names:
        producers.append(client.new_producer(name))
        sandbox.sleep(10)
        kept = client.listed()
        forgotten = len(producers) - len(kept)
        sandbox.expect("the ids that are kept", kept, [names[0], *names[1 + forgotten : len(producers)]])
        fewest = len(producers) if len(producers) <= capacity else capacity - capacity // 8
        sandbox.require(fewest <= len(kept) <= capacity, f"{len(kept)} ids are kept in the memory for {capacity}")
    sandbox.expect("the bytes of idle ids", used_bytes(setting=IDLE_TOTAL), len(kept) * id_bytes)
    sandbox.expect("the forgotten ids", cluster.metric("odradek_transactional_ids_forgotten_total"), forgotten)
    for warning in ("a total is near its limit", "idle transactional ids are forgotten early"):
        sandbox.expect(
            f"the lines {warning!r}", [fields["setting"] for fields in cluster.logged(warning)], [IDLE_TOTAL]
        )
    client.add(producers[1], [ORDERS], ErrorCode.INVALID_PRODUCER_ID_MAPPING)

    first, second, third = producers[-3:]
    *small, last = [(TOPIC, index) for index in range(SMALL_PARTITIONS + 1)]
    client.add(first, small)
    cluster.restart(limits={"txn_open_bytes_total": int(used_bytes(setting=OPEN_TOTAL))})
    sandbox.expect("the ids after a restart", client.listed(), kept)
    client.add(first, [last], MUST_WAIT)
    client.new_producer("at the limit")
    client.add(second, small)
    client.add(third, [last], MUST_WAIT)
    client.expect(MUST_WAIT, init_request(ProducerIdentity("beyond the limit")), version=V2.init)
    client.expect(ErrorCode.NONE, end_request(third, commit=False), version=V2.end)
    client.delete_topic(TOPIC)
    for producer in (first, second):
        client.end(producer)
    sandbox.sleep(100)
    sandbox.expect("the bytes of open transactions after their end", used_bytes(setting=OPEN_TOTAL), 0)
