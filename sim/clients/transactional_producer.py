"""The transactions of the simulated producer, in version 1 or 2 of the protocol (the option `dialect`).

Invariant: the producer requests a commit only after every part of the transaction was acknowledged. After it has given
up on a request, it gets a new epoch (unless the option `careless` is set, or it `reuses` a sequence number).

These options of the client's plan are probabilities:

* `aborts`: the producer aborts a transaction.
* `dies`: the producer dies in the middle of a transaction.
* `stalls`: the producer stalls for longer than its transaction timeout, and continues as a zombie.
* `delays`: the network holds a request back (only of the API in the option `delayed`, if that is given).
* `delivers`: the network delivers a delayed request before a later one.
* `gives_up`: the producer gives up on a request that got no response.
* `reuses`: in version 1, the response to a stored batch is lost, and the producer aborts as librdkafka does: it keeps
  its epoch, and gives the sequence number of that batch to its next one.
* `combines`: the producer adds all partitions of a transaction with one request, and sends their batches at once.
"""

from collections.abc import Generator
from itertools import count
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import parse
from odradek.core.types import MS
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import AddOffsetsToTxnRequest, EndTxnRequest
from odradek.sim.checkers.atomicity import GROUP, SIDE, Atomicity, Txn, TxnStatus
from odradek.sim.checkers.model import Model, Moment, NamedPartition, Payload
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.client import (
    COORDINATOR_MOVED,
    QUICK_RETRIES,
    RETRIABLE,
    Client,
    ClientOperation,
    Program,
    Sleep,
)
from odradek.sim.clients.delays import Delays
from odradek.sim.clients.members import NOT_COMMITTED
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.producer import Batch, Producer, join_batches
from odradek.sim.clients.reactions import RETRIES, Reaction
from odradek.sim.clients.txn_messages import DIALECTS, ProducerIdentity
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

TRANSACTION: Final = 1
"""The key type that selects a transaction coordinator in a FindCoordinator request."""

REQUEST_TIMEOUT_MS: Final = 3000
KEYS: Final = 3
RECORDS_MAX: Final = 4
"""The most records in a transaction. A producer that `combines` sometimes adds as many again."""
NO_MEMBER: Final = messages.Membership(GROUP, "", -1)

RETRIABLE_IN_TXN: Final = RETRIABLE | {ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.OPERATION_NOT_ATTEMPTED}
"""Errors after which the producer retries the request."""
ENDS_TXN: Final = NOT_COMMITTED | {
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.TRANSACTION_ABORTABLE,
}
"""Errors that end a transaction."""
REUSE_REFUSED: Final = (ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.UNKNOWN_PRODUCER_ID)
"""The errors for a batch with the sequence number of an aborted one, in newer and in older versions of Produce."""

Succeeds = Generator[ClientOperation, Any, bool]


def _is_expected(code: int, request: Any, emulates_kafka: bool) -> bool:
    """Return whether a correct producer may get this error for this request. INVALID_TXN_STATE for a commit ends a
    Kafka Streams application, so a commit that comes too late must fail as fenced, unless Kafka is emulated."""
    if code == ErrorCode.INVALID_TXN_STATE and isinstance(request, EndTxnRequest):
        return not request.committed or emulates_kafka
    return code in RETRIABLE_IN_TXN or code in ENDS_TXN


class TransactionalProducer(Producer):
    """A producer with a transactional id, which by default is the name of its client. `Atomicity` judges its
    transactions, and `Model` also its records in the standard topics."""

    def __init__(self, client: Client, atomicity: Atomicity, model: Model) -> None:
        super().__init__(client, ClientOptions(transactional_id=client.name, request_timeout_ms=REQUEST_TIMEOUT_MS))
        self.atomicity = atomicity
        self.model = model
        self.behaviour = client.plan.options
        self.dialect = DIALECTS[self.behaviour.get("dialect", "v2")]
        self.produce_version = self.dialect.produce
        self.timeout_ms = int(self.behaviour.get("timeout_ms", 30_000))
        self.ready = False
        """Whether the next transaction may use `identity`."""
        self.initialized_at = 0
        """When the last InitProducerId succeeded."""
        self.reused: set[NamedPartition] = set()
        """The partitions in which the next batch gets the sequence number of an aborted one."""
        self.response_lost = False
        """Whether the current transaction has failed only because of the option `reuses`."""
        self.delays = Delays(client)
        self.unacknowledged: list[tuple[ProduceRequest, Txn, set[tuple[NamedPartition, str]]]] = []
        """The Produce requests that may arrive late, each with its transaction and its records."""
        self.attempts = 0
        """How often the last request was sent."""
        self.has_left_txn = False
        """Whether the producer has reacted to an error by leaving its transaction to the next InitProducerId."""

    def write(self, partitions: list[NamedPartition]) -> Program:
        """Write `ops` transactions, each with a few records for some of these partitions."""
        client = self.client
        while client.more():
            yield from self.initialize()
            txn = Txn(self.name(), {}, {})
            records = between(client.rng, 1, RECORDS_MAX) + (RECORDS_MAX if client.combines() else 0)
            for number in range(records):
                txn.records.setdefault(chosen(client.rng, partitions), []).append(f"{txn.name}-{number}")
            yield from self.perform(txn)
            if client.rng.random() < 0.6:
                yield client.gap()

    def name(self) -> str:
        """A name for the next transaction."""
        return f"{self.client.name}.{len(self.atomicity.txns)}"

    def initialize(self) -> Generator[ClientOperation, Any]:
        """Send InitProducerId if the producer needs a new epoch. The request names the current producer id and epoch
        (KIP-360); if that fails or the version is too old, it names none, as a new instance does."""
        while not self.ready:
            fresh = ProducerIdentity(self.identity.transactional_id)
            identity, sent_at = self.identity if self.dialect.init >= 3 else fresh, self.client.world.now
            request = InitProducerIdRequest(**identity._asdict(), transaction_timeout_ms=self.timeout_ms)
            response = yield from self._request(identity.transactional_id, request, self.dialect.init)
            if response is None:
                self.identity = fresh
                yield self.client.pause()
                continue
            self._continue_as(response)
            self.ready, self.initialized_at = True, self.client.world.now
            sessions = self.atomicity.sessions
            sessions[identity.transactional_id] = max(sent_at, sessions.get(identity.transactional_id, 0))

    def perform(self, txn: Txn, member: messages.Membership = NO_MEMBER) -> Succeeds:
        """Write a transaction and end it. Returns whether it is known to be committed."""
        client = self.client
        process = client.history.process()
        txn.epoch_of_version_1 = None if self.dialect.is_v2 else self.identity[1:]
        self.atomicity.begin(txn)
        self._record("invoke", process, txn)
        self.response_lost = False
        self.has_left_txn = False
        written = yield from self._write(txn, member)
        if self._happens("dies"):
            self.atomicity.aborted(txn)
            self.identity, self.ready = ProducerIdentity(self.identity.transactional_id), False
            client.world.count("transactions abandoned")
        elif self.has_left_txn:
            self.atomicity.aborted(txn)
        elif written and not self._happens("aborts"):
            yield from self._commit(txn)
        else:
            self.atomicity.aborted(txn)
            yield from self._end(commit=False)
            self.ready &= written or self.response_lost or self.dialect.is_v2 or bool(self.behaviour.get("careless"))
        self._record({TxnStatus.COMMITTED: "ok", TxnStatus.ABORTED: "fail"}.get(txn.status, "info"), process, txn)
        client.world.count(f"transactions {txn.status.value}, version {1 + self.dialect.is_v2}")
        return self.ready and txn.status is TxnStatus.COMMITTED

    def _write(self, txn: Txn, member: messages.Membership) -> Succeeds:
        transactional_id, dialect = self.identity.transactional_id, self.dialect
        # The refusal of a reused sequence number would also fail the batches that follow it.
        write_records = self._write_at_once if self.client.combines() and not self.reused else self._write_in_turn
        if not (yield from write_records(txn)):
            return False
        if not txn.offsets:
            return True
        request = AddOffsetsToTxnRequest(**self.identity._asdict(), group_id=GROUP)
        if not dialect.is_v2 and not (yield from self._request(transactional_id, request, dialect.add, gives_up=True)):
            return False
        commit = txn_messages.commit(self.identity, member, txn.offsets, grouped=self.client.combines())
        txn.offsets_acked = bool((yield from self._request(GROUP, commit, dialect.offsets, gives_up=True)))
        return txn.offsets_acked

    def _write_in_turn(self, txn: Txn) -> Succeeds:
        """Write the records of a transaction with one partition in each request, and one request at a time."""
        for partition, texts in txn.records.items():
            if not (yield from self._add([partition])):
                return False
            cut = between(self.client.rng, 1, len(texts))
            for chunk in filter(None, (texts[:cut], texts[cut:])):
                if not (yield from self._produce(txn, partition, chunk)):
                    return False
        return True

    def _write_at_once(self, txn: Txn) -> Succeeds:
        """Write the records of a transaction as real clients do: with all its batches in flight together."""
        if not (yield from self._add(list(txn.records))):
            return False
        batches: list[Batch] = []
        for partition, texts in txn.records.items():
            cut = len(texts) // 2 if self._keeps_order(partition) else 0
            batches += [self._new_batch(partition, chunk) for chunk in (texts[:cut], texts[cut:]) if chunk]
        since = {partition: self._moment(partition) for partition in txn.records}
        for partition in txn.records:
            yield from self._learn_topic_id(partition)
        yield from self._stall()
        joined = self.client.joins()
        for attempts in count(1):
            results = yield from self._attempt_at_once(txn, batches, joined=joined)
            for batch, result in zip(batches, results, strict=True):
                if result is not None and result.error_code == 0:
                    self.client.world.count("operations acknowledged")
                    self._acknowledged(txn, batch, result, since[batch.partition])
            failures = [
                (batch, result) for batch, result in zip(batches, results, strict=True) if batch.base_offset < 0
            ]
            if not failures or not self._retries_batches(failures):
                break
            batches = [batch for batch, _ in failures]
            yield self._backoff(attempts)
        return not failures

    def _keeps_order(self, partition: NamedPartition) -> bool:
        """Return whether a partition refuses a batch whose predecessor it has refused. In version 1, one that does not
        know the producer may accept any sequence number (KIP-360), and the earlier batch could never be written."""
        modelled = self.model.partitions.get(partition)
        may_forget = partition[0] == SIDE or (modelled is not None and modelled.shrinks)
        return self.dialect.is_v2 or (self.sequences.get(partition, 0) > 0 and not may_forget)

    def _attempt_at_once(
        self, txn: Txn, batches: list[Batch], *, joined: bool
    ) -> Generator[ClientOperation, Any, list[Any]]:
        """Send each batch once. If the network holds the first request back, its connection carries no other one."""
        yield from self._deliver_sometimes()
        routed = yield from self.route(batches)
        self.client.world.count("client operations", len(batches))
        node, first = join_batches(routed if joined else routed[:1])[0]
        if self._is_delayed(request := self.request(*first)) and node in self.client.channels:
            self.delays.hold(node, request, self.dialect.produce)
            records = {(batch.partition, text) for batch in first for text in batch.texts}
            self.unacknowledged.append((request, txn, records))
        return (yield from self.send_all(routed, joined=joined))

    def _retries_batches(self, failures: list[tuple[Batch, Any]]) -> bool:
        """Judge the errors of batches that were sent at once, and return whether they are sent again. Each batch comes
        with its part of the response, or with None."""
        is_retriable = True
        failed: set[NamedPartition] = set()
        for batch, result in failures:
            code = ErrorCode.REQUEST_TIMED_OUT if result is None else result.error_code
            if code != ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER or batch.partition not in failed:
                self._judge_error(code, batch.partition, self.request(batch))
                is_retriable &= code in RETRIABLE_IN_TXN
            failed.add(batch.partition)
            self.client.metadata.forget(batch.partition)
        gives_up = any(result is None for _, result in failures) and self._happens("gives_up")
        return is_retriable and not gives_up and self._retries(may_abort=True)

    def _add(self, partitions: list[NamedPartition]) -> Succeeds:
        """Add partitions to the transaction. In version 2, their leaders do that."""
        if self.dialect.is_v2:
            return True
        request = txn_messages.add_partitions(self.identity, partitions)
        return bool(
            (yield from self._request(self.identity.transactional_id, request, self.dialect.add, gives_up=True))
        )

    def _new_batch(self, partition: NamedPartition, texts: list[str]) -> Batch:
        """Build the next batch for a partition, and report it to the checkers as sent."""
        client, model = self.client, self.model
        times = [EPOCH_WALL_MS + client.world.now // MS] * len(texts)
        key = b"k%d" % between(client.rng, 1, KEYS)
        batch = self.batch(partition, messages.records([Payload(text, 0) for text in texts], times, key))
        witness = self.atomicity.batch_witness
        if witness is not None:
            witness.sends_in_transaction(partition, parse(batch.data))
        if partition in model.partitions:
            model.send(partition, dict(zip(texts, times, strict=True)))
        return batch

    def _moment(self, partition: NamedPartition) -> Moment | None:
        """Return the moment of a partition in the model, or None if the model does not judge it."""
        return self.model.moment(partition) if partition in self.model.partitions else None

    def _learn_topic_id(self, partition: NamedPartition) -> Program:
        """Look up the id of a partition's topic, if Produce requests need it."""
        client = self.client
        if partition[0] not in client.metadata.ids and client.versions.get("Produce", 0) > messages.BY_NAME:
            yield from client.leader(partition)

    def _produce(self, txn: Txn, partition: NamedPartition, texts: list[str]) -> Succeeds:
        batch = self._new_batch(partition, texts)
        since = self._moment(partition)
        yield from self._learn_topic_id(partition)
        request = self.request(batch)
        response = yield from self._request(partition, request, self.dialect.produce, gives_up=True)
        if response is None:
            self.unacknowledged.append((request, txn, {(partition, text) for text in texts}))
            return False
        self.reused.discard(partition)
        if self.behaviour.get("reuses") and not self.dialect.is_v2 and self._happens("reuses"):
            self.sequences[partition] = batch.sequence
            self.reused.add(partition)
            self.response_lost = True
            return False
        self._acknowledged(txn, batch, messages.produced(response), since)
        return True

    def _acknowledged(self, txn: Txn, batch: Batch, result: Any, since: Moment | None) -> None:
        """Report an acknowledged batch to the checkers. `since` is the partition's moment when it was built."""
        model, witness = self.model, self.atomicity.batch_witness
        partition, texts = batch.partition, batch.texts
        base_offset = result.base_offset
        if since is not None:
            model.ack(partition, base_offset, texts, since=since, committed=True, once=True)
            model.appended_at(partition, texts, result.log_append_time_ms)
        txn.acked |= {(partition, text): at for at, text in enumerate(texts, base_offset)}
        if witness is not None:
            witness.acknowledged_in_transaction(partition, parse(batch.data), base_offset)

    def _commit(self, txn: Txn) -> Generator[ClientOperation, Any]:
        yield from self._stall()
        if self.atomicity.sessions[self.identity.transactional_id] > self.initialized_at:
            self.atomicity.forbid_commit(txn, "EpochFence", "a newer producer had its transactional id")
        txn.status = TxnStatus.ASKED
        if (yield from self._end(commit=True)):
            self.atomicity.committed(txn)
        elif self.attempts == 1 and not self.has_left_txn:
            self.atomicity.aborted(txn)

    def _end(self, commit: bool) -> Succeeds:
        request = EndTxnRequest(**self.identity._asdict(), committed=commit)
        if self.atomicity.witness is not None:
            self.atomicity.witness.ends(*self.identity[1:], commit, self.dialect.is_v2)
        response = yield from self._request(self.identity.transactional_id, request, self.dialect.end)
        self.ready = response is not None
        if self.ready and self.dialect.is_v2:
            self._continue_as(response)
        return self.ready

    def _continue_as(self, response: Any) -> None:
        self.begin_epoch(response.producer_id, response.producer_epoch)
        self.reused.clear()
        if self.atomicity.witness is not None:
            self.atomicity.witness.initialized(*self.identity)

    # Requests --------------------------------------------------------------------------------------------------------

    def _request(
        self, to: NamedPartition | str, body: Any, version: int, gives_up: bool = False
    ) -> Generator[ClientOperation, Any, Any]:
        """Send a request to the leader of a partition or to a coordinator, and retry until it succeeds. Returns the
        response, or None after an error that ends the transaction. With `gives_up`, it sometimes also returns None when
        no response came. It returns None too after a `Reaction` other than a retry."""
        client = self.client
        if gives_up:
            yield from self._stall()
        self.attempts = 0
        while True:
            self.attempts += 1
            response = yield from self._attempt(to, body, version)
            code = txn_messages.error_of(response) if response is not None else ErrorCode.REQUEST_TIMED_OUT
            if code == 0:
                client.world.count("operations acknowledged")
                return response
            self._judge_error(code, to, body)
            if code not in RETRIABLE_IN_TXN or (response is None and gives_up and self._happens("gives_up")):
                return None
            if not isinstance(to, str):
                client.metadata.forget(to)
            elif code in COORDINATOR_MOVED or response is None:
                client.coordinators.pop(to, None)
            if not self._retries(may_abort=gives_up):
                return None
            yield self._backoff(self.attempts)

    def _judge_error(self, code: int, to: NamedPartition | str, body: Any) -> None:
        """Count the error of a request, and report it if no correct producer may get it."""
        client, what = self.client, type(body).__name__.removesuffix("Request")
        client.activity = f"{what} of {self.identity}: {ErrorCode(code).name}"
        client.world.count(f"{what} in a transaction: {ErrorCode(code).name}")
        if to in self.reused and code in REUSE_REFUSED:
            client.world.count("reused sequence numbers refused")
        elif not _is_expected(code, body, client.cluster_emulates_kafka) and not self.behaviour.get("careless"):
            self.atomicity.refused("TxnAnswers", f"{client.name}: {client.activity}")

    def _backoff(self, attempts: int) -> Sleep:
        """Return the pause before the retry of a request that was sent this often."""
        return self.client.pause() if attempts < QUICK_RETRIES else Sleep(REQUEST_TIMEOUT_MS)

    def _retries(self, may_abort: bool) -> bool:
        """React to a retriable error, and return whether the request is sent again. An abort is legal only before
        EndTxn was sent, but a producer may initialize again at any time."""
        abandoning = (Reaction.REINITIALIZE, Reaction.RESTART)
        reaction = self.client.react(*abandoning, Reaction.GIVE_UP) if may_abort else self.client.react(*abandoning)
        if reaction is Reaction.RESTART:
            self.identity = ProducerIdentity(self.identity.transactional_id)
        if reaction in abandoning:
            self.has_left_txn = True
            self.ready = False
        return reaction in RETRIES

    def _attempt(self, to: NamedPartition | str, body: Any, version: int) -> Generator[ClientOperation, Any, Any]:
        client = self.client
        yield from self._deliver_sometimes()
        if isinstance(to, str):
            node = yield from client.coordinator(to, 0 if to == GROUP else TRANSACTION)
        else:
            node = yield from client.leader_for_retry(to)
        client.world.count("client operations")
        if self._is_delayed(body):
            self.delays.hold(node, body, version)
            return None
        return (yield from client.request(body, REQUEST_TIMEOUT_MS, version, node))

    def _is_delayed(self, body: Any) -> bool:
        return self._happens("delays") and type(body).__name__.startswith(self.behaviour.get("delayed", ""))

    def _deliver_sometimes(self) -> Program:
        if self.delays.held and self._happens("delivers"):
            self._deliver_delayed()
            yield Sleep(between(self.client.rng, 0, 3) ** 3)

    def _deliver_delayed(self) -> None:
        delivered = self.delays.deliver()
        for request, txn, records in self.unacknowledged:
            if request is delivered and txn.status is TxnStatus.ABORTED:
                txn.late |= records - txn.acked.keys()

    def _stall(self) -> Generator[ClientOperation, Any]:
        if self._happens("stalls"):
            yield Sleep(between(self.client.rng, 0, int(self.behaviour.get("stall_ms", 2 * self.timeout_ms))))

    def _happens(self, option: str) -> bool:
        return self.client.rng.random() < float(self.behaviour.get(option, 0)) and not self.client.final

    def _record(self, kind: str, process: int, txn: Txn) -> None:
        """Write an entry for the history checker."""
        history, modelled = self.client.history, self.model.partitions
        value = [
            ["send", history.key(*partition), text if kind == "invoke" else [txn.acked.get((partition, text)), text]]
            for partition, texts in txn.records.items()
            for text in texts
            if partition[0] != SIDE and (partition not in modelled or modelled[partition].judged)
        ]
        if value and self.atomicity.in_history:
            history.add(kind, process, "txn", value)
