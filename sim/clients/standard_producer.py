"""The program of the standard producers, whose records `Model` and the history checker judge.

Without idempotence, a producer sends each batch once. An idempotent one retries each batch until it is acknowledged, or
abandons it and continues in a new epoch (KIP-360). One with a transactional id writes transactions.

Invariant: a record is reported as written only if it was acknowledged. An unknown outcome is reported as unknown, and
ends the logical process in the history.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from enum import Enum
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant, made
from odradek.sim.checkers.model import Model, Moment, NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.producer import Batch, Producer, RoutedBatch
from odradek.sim.clients.reactions import Reaction
from odradek.sim.clients.transactional_producer import TransactionalProducer
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

STEADY_PAUSE_MS: Final = 20
JOINED_PARTITIONS_MAX: Final = 4
JOINED_REQUESTS_MAX: Final = 3
"""The most partitions in one request, and the most such requests in flight."""
ONE_LEADER_SHARE: Final = 0.85
"""The share of those requests whose partitions are drawn among those of one leader."""
STALE_MAX: Final = 8
"""How many abandoned batches are kept to be sent again later."""
NOT_WRITTEN: Final = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.INVALID_RECORD,
        ErrorCode.CORRUPT_MESSAGE,
        ErrorCode.INVALID_TIMESTAMP,
        ErrorCode.RECORD_LIST_TOO_LARGE,
    }
)
"""Errors that guarantee that the batch was not written. After any other error its outcome is unknown."""


class End(Enum):
    """The outcome of the batches that an idempotent producer has sent together."""

    ACKED = "all are acknowledged"
    FORGOTTEN = "the broker has forgotten this producer, where it may"
    GIVEN_UP = "some took too long"
    RESTARTED = "the producer has abandoned some, and its producer id with them"


class StandardProducer(Producer):
    """A producer of records with unique texts. Its plan has these options besides those of `ClientOptions`:

    * `records_max`, `pad_max`: the most records in a batch, and the most bytes of padding in a record.
    * `spread_ms`: the greatest age of a record when its batch is built. Timestamps within a batch are in no order.
    * `in_flight`: the most batches that an idempotent producer sends together, each in a request of its own.
    * `gives_up`: the probability that it gives up after a failure, as with Java's `delivery.timeout.ms`.
    * `backoff_ms_max`: its longest pause before a retry.
    * `combines`: the probability that a producer lingers, and then sends batches for several partitions at once.
    """

    def __init__(self, client: Client, model: Model) -> None:
        preset = ClientOptions(idempotent=client.plan.kind == "idempotent", refreshes_eagerly=False)
        super().__init__(client, preset)
        self.model = model
        self.partitions = self.options.partitions
        self.process = client.history.process()
        self.generated = 0
        """The number of records generated so far, which makes the text of each record unique."""
        self.padding_bytes = 0
        """The padding that each record gets in addition to its drawn one."""
        self.known: dict[NamedPartition, int] = {}
        """The partitions that have accepted a batch of this producer id and epoch, each with the offset of the newest
        such batch."""
        self.stale: list[Batch] = []
        """Batches of older epochs that were given up."""
        client.metadata.track(self.partitions)

    def run(self) -> Program:
        """Write `ops` batches or transactions to random partitions, in the way that the options select."""
        client = self.client
        if self.options.transactional_id:
            assert self.model.atomicity is not None, "the plan lacks the workload `transactions`"
            yield from TransactionalProducer(client, self.model.atomicity, self.model).write(self.partitions)
        elif self.options.idempotent:
            yield from self._write_idempotently()
        else:
            while client.more():
                client.activity = f"{client.left} left of {client.plan.ops}"
                yield client.gap()
                if client.combines():
                    yield from self._send_combined()
                else:
                    yield from self.send_once(chosen(client.rng, self.partitions))

    def run_steadily(self, acked: Callable[[NamedPartition, Instant], None]) -> Program:
        """Write continuously to the partition with the index in the option `at`, and so notice every delay. `acked` is
        called for each acknowledged batch, with the time at which the client first wanted to send it."""
        client = self.client
        partition = self.partitions[client.plan.options["at"]]
        while client.more():
            client.activity = f"{client.left} left of {client.plan.ops}"
            yield client.gap()
            sent = client.world.now
            while not (yield from self.send_once(partition)):
                yield Sleep(STEADY_PAUSE_MS)
                sent = client.world.now
            acked(partition, sent)

    def _draw_batch(self, partition: NamedPartition) -> Batch:
        """Generate the next batch for a partition, and report it to the checkers as sent."""
        client, rng, options = self.client, self.client.rng, self.client.plan.options
        now_ms = EPOCH_WALL_MS + client.world.now // MS
        spread_ms = options.get("spread_ms", 0)
        payloads, times = [], []
        for _ in range(between(rng, 1, options["records_max"])):
            self.generated += 1
            padding_bytes = self.padding_bytes + between(rng, 0, options["pad_max"])
            payloads.append(made(Payload, (f"{client.name}-{self.generated}", padding_bytes)))
            times.append(now_ms - (between(rng, 0, spread_ms) if spread_ms else 0))
        if len(set(times)) > 1:
            client.world.count("batches whose records differ in time")
        batch = self.batch(partition, messages.records(payloads, times, client.name.encode()))
        self.model.send(partition, dict(zip(batch.texts, times, strict=True)))
        if self.options.idempotent and self.model.witness is not None:
            self.model.witness.sends(partition, *batch.identity[1:], batch.sequence, len(payloads))
        return batch

    def _acked(self, batch: Batch, result: Any, since: Moment) -> None:
        """Report an acknowledged batch to the checkers. `since` is the partition's moment when it was sent."""
        model, base, is_idempotent = self.model, batch.base_offset, self.options.idempotent
        model.ack(
            batch.partition, base, batch.texts, since=since, committed=self.options.acks == -1, once=is_idempotent
        )
        model.appended_at(batch.partition, batch.texts, result.log_append_time_ms)
        if is_idempotent and model.witness is not None:
            model.witness.acknowledged(batch.partition, *batch.identity[1:], batch.sequence, base)
        if is_idempotent and batch.identity == self.identity:
            self.known[batch.partition] = max(base, self.known.get(batch.partition, -1))

    def _record(self, kind: str, batches: list[Batch]) -> None:
        """Add an entry of this `kind` to the history, without the partitions that the history checker does not cover.
        After "info", which is an unknown outcome, the producer goes on as a new process."""
        history = self.client.history
        value: list[Any] = []
        for batch in batches:
            if self.model.partitions[batch.partition].judged:
                key = history.key(*batch.partition)
                # With acks=1 the leader alone had the batch, and a power cut may lose it.
                is_placed = batch.base_offset >= 0 and self.options.acks == -1
                for offset, text in enumerate(batch.texts, batch.base_offset):
                    value.append(["send", key, text if kind == "invoke" else [offset if is_placed else None, text]])
        if value:
            history.add(kind, self.process, "send", value)
        if kind == "info":
            self.process = history.process()

    def send_once(self, partition: NamedPartition, node: str = "") -> Generator[ClientOperation, Any, bool]:
        """Send one batch, by default to the leader of its partition, and return whether it was acknowledged."""
        node = node or (yield from self.client.leader(partition))
        batch = self._draw_batch(partition)
        yield from self._send_without_retry([(node, batch)])
        return batch.base_offset >= 0

    def _send_combined(self) -> Program:
        """Send batches for several partitions once. Each batch counts as one of the client's operations."""
        client = self.client
        partitions = (yield from self._linger())[: max(0, client.left) + 1]
        client.left -= len(partitions) - 1
        nodes: dict[NamedPartition, str] = {}
        for partition in partitions:
            nodes[partition] = yield from client.leader(partition)
        routed = [(nodes[partition], self._draw_batch(partition)) for partition in partitions]
        yield from self._send_without_retry(routed, joined=client.joins())

    def _send_without_retry(self, routed: list[RoutedBatch], *, joined: bool = False) -> Program:
        """Send batches once, as one operation of the history. If their outcomes differ, its outcome is unknown, but
        the acknowledged batches are still judged."""
        batches = [batch for _, batch in routed]
        self._record("invoke", batches)
        since = {batch.partition: self.model.moment(batch.partition) for batch in batches}
        results = yield from self.send_all(routed, joined=joined)
        self.client.world.count("client operations", len(batches))
        outcomes = []
        for batch, result in zip(batches, results, strict=True):
            if result is None:
                outcomes.append("info")
            elif result.error_code:
                self.client.world.count(f"produce refused: {ErrorCode(result.error_code).name}")
                outcomes.append("fail" if result.error_code in NOT_WRITTEN else "info")
            else:
                self._acked(batch, result, since[batch.partition])
                outcomes.append("ok" if self.options.acks == -1 else "info")
        self._record(outcomes[0] if len(set(outcomes)) == 1 else "info", batches)

    def _linger(self) -> Generator[ClientOperation, Any, list[NamedPartition]]:
        """Draw the partition of each batch that is sent at once, and pause as a producer does that collects them.

        Partitions with a common leader are preferred, because only those share a request. Requests that follow each
        other mostly have the same partitions, as those of a busy producer do.
        """
        client, rng, leaders = self.client, self.client.rng, self.client.metadata.leaders
        by_node: dict[str, list[NamedPartition]] = {}
        for partition in self.partitions:
            by_node.setdefault(leaders[partition].node if partition in leaders else "", []).append(partition)
        sharing = [led for led in by_node.values() if len(led) > 1]
        candidates = chosen(rng, sharing) if sharing and rng.random() < ONE_LEADER_SHARE else self.partitions
        partitions = rng.sample(candidates, min(len(candidates), between(rng, 2, JOINED_PARTITIONS_MAX)))
        for _ in partitions[1:]:
            yield client.gap()
        drawn = list(partitions)
        for _ in range(chosen(rng, (0, between(rng, 1, JOINED_REQUESTS_MAX - 1)))):
            drawn += chosen(rng, (partitions, partitions, rng.sample(partitions, between(rng, 1, len(partitions)))))
        return drawn

    # Idempotence -------------------------------------------------------------------------------------------------

    def begin_epoch(self, producer_id: int, epoch: int, first_sequence: int = 0) -> None:
        super().begin_epoch(producer_id, epoch, first_sequence)
        self.known.clear()

    def _write_idempotently(self) -> Program:
        client = self.client
        yield from self.init_producer_id()
        while client.left > 0:
            client.activity = f"{client.left} batches left of {client.plan.ops}"
            yield client.gap()
            joined = client.combines()
            batches = self._draw_batches((yield from self._linger()) if joined else self._draw_partitions())
            self._record("invoke", batches)
            end = yield from self._send_until_acked(batches, joined=joined)
            client.world.count("client operations", len(batches))
            self._record("ok" if end is End.ACKED else "info", batches)
            if end in (End.FORGOTTEN, End.RESTARTED):
                client.world.count("idempotent producer began anew")
                yield from self.init_producer_id()
                self.stale.clear()
            elif end is End.GIVEN_UP:  # The broker learns of the new epoch from the next batch.
                client.world.count("idempotent producer raised its epoch")
                self.begin_epoch(self.identity.producer_id, self.identity.producer_epoch + 1)
            else:
                yield from self._repeat_stale()

    def _draw_partitions(self) -> Iterator[NamedPartition]:
        """Draw the partition of each batch that is sent together with the others, but in a request of its own."""
        client = self.client
        for _ in range(min(client.left, between(client.rng, 1, client.plan.options["in_flight"]))):
            yield chosen(client.rng, self.partitions)

    def _draw_batches(self, partitions: Iterable[NamedPartition]) -> list[Batch]:
        """Draw the batches that are sent together: one for each entry of `partitions`, as far as that is safe."""
        client = self.client
        batches: list[Batch] = []
        for partition in partitions:
            if partition not in self.known and any(batch.partition == partition for batch in batches):
                # A broker accepts any first sequence from an unknown producer (KIP-360).  If it rejected the first
                # batch and accepted the second, the first could never be written.
                break
            batches.append(self._draw_batch(partition))
        client.left -= len(batches)
        return batches

    def _send_until_acked(self, batches: list[Batch], *, joined: bool) -> Generator[ClientOperation, Any, End]:
        """Send the batches, and retry those that are not acknowledged. Returns how the retries ended."""
        client, options = self.client, self.client.plan.options
        while True:
            routed = yield from self.route(batches)
            since = {batch.partition: self.model.moment(batch.partition) for batch in batches}
            results = yield from self.send_all(routed, joined=joined)
            unacked: list[Batch] = []
            for batch, result in zip(batches, results, strict=True):
                if result is not None and result.error_code == 0:
                    self._acked(batch, result, since[batch.partition])
                elif result is None or self._may_repeat(batch, ErrorCode(result.error_code), unacked):
                    unacked.append(batch)
                else:
                    return End.FORGOTTEN
            batches = unacked
            if not batches:
                return End.ACKED
            client.world.count("batches sent again", len(batches))
            yield Sleep(between(client.rng, 50, options.get("backoff_ms_max", 500)))
            reaction = client.react(Reaction.GIVE_UP, Reaction.RESTART)
            if reaction is Reaction.RESTART:
                return End.RESTARTED
            gives_up = options.get("gives_up") and not client.final and client.rng.random() < options["gives_up"]
            if gives_up or reaction is Reaction.GIVE_UP:
                self.stale = [*self.stale, *batches][-STALE_MAX:]
                return End.GIVEN_UP

    def _may_repeat(self, batch: Batch, code: ErrorCode, unacked: list[Batch]) -> bool:
        """Return whether a rejected batch may be sent again. `unacked` are the earlier batches that were sent together
        with it, and were not accepted either."""
        name = self.client.name
        if code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
            if any(earlier.partition == batch.partition for earlier in unacked):
                return True
            if self._may_forget(batch.partition):
                return False
            raise Violation("NoGap", f"{name}: sequence {batch.sequence} of {batch.partition} refused as out of order")
        if code not in RETRIABLE:
            raise Violation("RetryIsAnswered", f"{name}: {code.name} for a repeated batch")
        return True

    def _may_forget(self, partition: NamedPartition) -> bool:
        """Return whether the partition may have lost or deleted records, and with them the state of their producers."""
        expected = self.model.partitions[partition]
        return self.model.may_lose(partition) or expected.was_exposed or expected.shrinks

    def _repeat_stale(self) -> Program:
        """Send an abandoned batch again to a partition that knows the new epoch: it must be rejected."""
        batch = next((batch for batch in self.stale if batch.partition in self.known), None)
        if batch is None:
            return
        self.stale.remove(batch)
        client, newest = self.client, self.known[batch.partition]
        node = yield from client.leader(batch.partition)
        since = self.model.moment(batch.partition)
        response = yield from client.request(
            self.request(batch), self.options.request_timeout_ms, messages.BY_NAME, node
        )
        if response is None or self._may_forget(batch.partition):
            return
        result = messages.produced(response)
        if result.error_code == ErrorCode.INVALID_PRODUCER_EPOCH:
            client.world.count("batches of an old epoch refused")
        elif result.error_code == 0 and result.base_offset < newest:
            # A replaced leader that knows no newer epoch correctly returns the offset of the first attempt.
            batch.base_offset = result.base_offset
            self._acked(batch, result, since)
        elif result.error_code not in RETRIABLE:
            what = f"{client.name}: {batch.identity} wrote {batch.texts} to {batch.partition} after {self.identity}"
            raise Violation("EpochFence", f"{what}: {ErrorCode(result.error_code).name} at {result.base_offset}")
