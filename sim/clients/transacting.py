"""This module simulates a transactional producer, of transaction version 1 or 2.

Invariant: the producer requests a commit only after every part of the transaction was acknowledged. After it has given
up on a request, it gets a new epoch (unless the option `careless` is set).

These options of the client's plan are probabilities:

* `aborts`: the producer aborts a transaction.
* `dies`: the producer dies in the middle of a transaction.
* `stalls`: the producer stalls for longer than its transaction timeout, and continues as a zombie.
* `delays`: the network holds a request back (only of the API in the option `delayed`, if that is given).
* `delivers`: the network delivers a delayed request before a later one.
* `gives_up`: the producer gives up on a request that got no response.
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import AddOffsetsToTxnRequest, EndTxnRequest
from odradek.sim.checkers.atomicity import GROUP, SIDE, Atomicity, Standing, Txn
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import txn_words, words
from odradek.sim.clients.client import ELSEWHERE, RETRIABLE, Client, Sleep, Wish
from odradek.sim.clients.delays import Delays
from odradek.sim.clients.members import NOT_COMMITTED
from odradek.sim.clients.txn_words import DIALECTS, Holder
from odradek.sim.world.chance import between
from odradek.sim.world.host import EPOCH_WALL_MS

TRANSACTION: Final = 1
"""The key type of FindCoordinator."""

PATIENCE_MS: Final = 3000
KEYS: Final = 3
NO_MEMBER: Final = words.Membership(GROUP, "", -1)

AGAIN: Final = RETRIABLE | {ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.OPERATION_NOT_ATTEMPTED}
"""Errors after which the producer retries the request."""
OVER: Final = NOT_COMMITTED | {
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.TRANSACTION_ABORTABLE,
}
"""Errors that end a transaction."""

Succeeds = Generator[Wish, Any, bool]


class Transacting:
    """This is one transactional producer, through all its epochs."""

    def __init__(self, client: Client, atomicity: Atomicity, transactional_id: str) -> None:
        self.client = client
        self.atomicity = atomicity
        self.options = client.plan.options
        self.dialect = DIALECTS[self.options.get("dialect", "v2")]
        self.timeout_ms = int(self.options.get("timeout_ms", 30_000))
        self.who = Holder(transactional_id)
        """The transactional id, with the current producer id and epoch."""
        self.ready = False
        """Whether the next transaction may use `who`."""
        self.since = 0
        """When the last InitProducerId succeeded."""
        self.sequences: dict[NamedPartition, int] = {}
        self.delays = Delays(client)
        self.attempts = 0
        """How often the last request was sent."""

    def name(self) -> str:
        """A name for the next transaction."""
        return f"{self.client.name}.{len(self.atomicity.txns)}"

    def initialize(self) -> Generator[Wish, Any, None]:
        """Get a new epoch if one is needed: as the same producer (KIP-360), or else as a new one."""
        while not self.ready:
            fresh = Holder(self.who.transactional_id)
            who, sent_at = self.who if self.dialect.init >= 3 else fresh, self.client.world.now
            request = InitProducerIdRequest(**who._asdict(), transaction_timeout_ms=self.timeout_ms)
            response = yield from self._ask(who.transactional_id, request, self.dialect.init)
            if response is None:
                self.who = fresh
                yield self.client.pause()
                continue
            self._continue_as(response)
            self.ready, self.since = True, self.client.world.now
            sessions = self.atomicity.sessions
            sessions[who.transactional_id] = max(sent_at, sessions.get(who.transactional_id, 0))

    def perform(self, txn: Txn, member: words.Membership = NO_MEMBER) -> Succeeds:
        """Write a transaction and end it. Returns whether it is known to be committed."""
        client = self.client
        process = client.history.process()
        self.atomicity.begin(txn)
        self._record("invoke", process, txn)
        written = yield from self._write(txn, member)
        if self._happens("dies"):
            self.atomicity.aborted(txn)
            self.who, self.ready = Holder(self.who.transactional_id), False
            client.world.count("transactions abandoned")
        elif written and not self._happens("aborts"):
            yield from self._commit(txn)
        else:
            self.atomicity.aborted(txn)
            yield from self._end(commit=False)
            self.ready &= written or self.dialect.second or bool(self.options.get("careless"))
        self._record({Standing.COMMITTED: "ok", Standing.ABORTED: "fail"}.get(txn.standing, "info"), process, txn)
        client.world.count(f"transactions {txn.standing.value}, version {1 + self.dialect.second}")
        return self.ready and txn.standing is Standing.COMMITTED

    def _write(self, txn: Txn, member: words.Membership) -> Succeeds:
        transactional_id, dialect = self.who.transactional_id, self.dialect
        for place, texts in txn.records.items():
            adding = txn_words.add_partitions(self.who, [place])
            if not dialect.second and not (yield from self._ask(transactional_id, adding, dialect.add, gives_up=True)):
                return False
            cut = between(self.client.rng, 1, len(texts))
            for some in filter(None, (texts[:cut], texts[cut:])):
                if not (yield from self._produce(txn, place, some)):
                    return False
        if not txn.offsets:
            return True
        request = AddOffsetsToTxnRequest(**self.who._asdict(), group_id=GROUP)
        if not dialect.second and not (yield from self._ask(transactional_id, request, dialect.add, gives_up=True)):
            return False
        commit = txn_words.commit(self.who, member, txn.offsets)
        txn.offsets_acked = bool((yield from self._ask(GROUP, commit, dialect.offsets, gives_up=True)))
        return txn.offsets_acked

    def _produce(self, txn: Txn, place: NamedPartition, texts: list[str]) -> Succeeds:
        client, sequence = self.client, self.sequences.get(place, 0)
        self.sequences[place] = sequence + len(texts)
        batch = words.batch(
            [Payload(text, 0) for text in texts],
            [EPOCH_WALL_MS + client.world.now // MS] * len(texts),
            b"k%d" % between(client.rng, 1, KEYS),
            producer_id=self.who.producer_id,
            producer_epoch=self.who.producer_epoch,
            base_sequence=sequence,
            transactional=True,
        )
        request = words.produce(place, batch, -1)
        request.transactional_id = self.who.transactional_id
        response = yield from self._ask(place, request, self.dialect.produce, gives_up=True)
        if response is not None:
            txn.acked |= {(place, text): at for at, text in enumerate(texts, words.produced(response).base_offset)}
        return response is not None

    def _commit(self, txn: Txn) -> Generator[Wish, Any, None]:
        yield from self._stall()
        if self.atomicity.sessions[self.who.transactional_id] > self.since:
            self.atomicity.doom(txn, "EpochFence", "a newer producer had its transactional id")
        txn.standing = Standing.ASKED
        if (yield from self._end(commit=True)):
            self.atomicity.committed(txn)
        elif self.attempts == 1:
            self.atomicity.aborted(txn)

    def _end(self, commit: bool) -> Succeeds:
        request = EndTxnRequest(**self.who._asdict(), committed=commit)
        if self.atomicity.witness is not None:
            self.atomicity.witness.ends(*self.who[1:], commit, self.dialect.second)
        response = yield from self._ask(self.who.transactional_id, request, self.dialect.end)
        self.ready = response is not None
        if self.ready and self.dialect.second:
            self._continue_as(response)
        return self.ready

    def _continue_as(self, answer: Any) -> None:
        self.who = Holder(self.who.transactional_id, answer.producer_id, answer.producer_epoch)
        self.sequences = {}
        if self.atomicity.witness is not None:
            self.atomicity.witness.told(*self.who)

    # Requests --------------------------------------------------------------------------------------------------------

    def _ask(
        self, to: NamedPartition | str, body: Any, version: int, gives_up: bool = False
    ) -> Generator[Wish, Any, Any]:
        """Repeat a request until it succeeds: to the leader of a partition, or to a coordinator.  Returns None after an
        error that ends the transaction.  `gives_up`: sometimes also when no response came."""
        client, what = self.client, type(body).__name__.removesuffix("Request")
        if gives_up:
            yield from self._stall()
        self.attempts = 0
        while True:
            self.attempts += 1
            response = yield from self._attempt(to, body, version)
            code = txn_words.error_of(response) if response is not None else ErrorCode.REQUEST_TIMED_OUT
            if code == 0:
                client.world.count("operations acknowledged")
                return response
            client.doing = f"{what} of {self.who}: {ErrorCode(code).name}"
            client.world.count(f"{what} in a transaction: {ErrorCode(code).name}")
            if code not in AGAIN and code not in OVER and not self.options.get("careless"):
                self.atomicity.broken("TxnAnswers", f"{client.name}: {client.doing}")
            if code not in AGAIN or (response is None and gives_up and self._happens("gives_up")):
                return None
            if not isinstance(to, str):
                client.guide.forget(to)
            elif code in ELSEWHERE or response is None:
                client.coordinators.pop(to, None)
            yield client.pause() if self.attempts < 20 else Sleep(PATIENCE_MS)

    def _attempt(self, to: NamedPartition | str, body: Any, version: int) -> Generator[Wish, Any, Any]:
        client = self.client
        if self.delays.held and self._happens("delivers"):
            self.delays.deliver()
            yield Sleep(between(client.rng, 0, 3) ** 3)
        if isinstance(to, str):
            node = yield from client.coordinator(to, 0 if to == GROUP else TRANSACTION)
        else:
            node = yield from client.leader(to)
        client.world.count("client operations")
        if self._happens("delays") and type(body).__name__.startswith(self.options.get("delayed", "")):
            self.delays.hold(node, body, version)
            return None
        return (yield from client.one(body, PATIENCE_MS, version, node))

    def _stall(self) -> Generator[Wish, Any, None]:
        if self._happens("stalls"):
            yield Sleep(between(self.client.rng, 0, int(self.options.get("stall_ms", 2 * self.timeout_ms))))

    def _happens(self, option: str) -> bool:
        return self.client.rng.random() < float(self.options.get(option, 0)) and not self.client.final

    def _record(self, kind: str, process: int, txn: Txn) -> None:
        """Write an entry for the history checker."""
        history = self.client.history
        value = [
            ["send", history.key(*place), text if kind == "invoke" else [txn.acked.get((place, text)), text]]
            for place, texts in txn.records.items()
            for text in texts
            if place[0] != SIDE
        ]
        if value and self.atomicity.in_history:
            history.add(kind, process, "txn", value)
