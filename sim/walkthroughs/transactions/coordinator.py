"""This walkthrough compares a transaction coordinator, and the partitions that it writes markers to, with a model.

The rules are those of KIP-98, KIP-360 and KIP-890. The model has no prepared states, because every request that can
observe a transaction waits for its markers.
"""

from collections import Counter
from collections.abc import Callable
from typing import Any, Final

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.wire import transactions as wire
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.scripted.requests import end_request, init_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import ORDERS, TOPIC, V2, TxnClient, broker_addition, offset_request

EPOCH_MAX: Final = 2
"""The last epoch of a producer id. It is low, so that producers often get new ids."""
PARTITIONS: Final = (ORDERS, (TOPIC, 1))
EMPTY, ONGOING = "Empty", "Ongoing"
COMPLETE: Final = {True: "CompleteCommit", False: "CompleteAbort"}
OK: Final = ErrorCode.NONE
FENCED: Final = ErrorCode.PRODUCER_FENCED
ABORTABLE: Final = ErrorCode.TRANSACTION_ABORTABLE
LATENCY_MS: Final = 25
"""A bound on the time that a request takes."""


@attrs.define
class IdModel:
    """The state of one transactional id."""

    current: ProducerIdentity
    timeout_ms: int
    state: str = EMPTY
    started_ms: int = -1
    retrying: ProducerIdentity | None = None
    """What the producer still uses if it has not learned of its last new epoch. None if it may not continue."""
    earlier: ProducerIdentity | None = None
    """The producer id and epoch before the current ones, whether or not they are still accepted."""
    replaced_id: int = -1
    """The last producer id whose epochs were used up."""
    written: dict[NamedPartition, list[int]] = attrs.Factory(dict)
    """The partitions of the open transaction, each with the offsets of its records. For the partition of the group
    coordinator, these are the offsets that it commits."""

    def error_for(self, sender: ProducerIdentity) -> ErrorCode:
        if sender.producer_id not in (self.current.producer_id, self.replaced_id):
            return ErrorCode.INVALID_PRODUCER_ID_MAPPING
        return OK if sender == self.current and sender.producer_epoch <= EPOCH_MAX else FENCED

    def raise_epoch(self, retrying: ProducerIdentity | None) -> None:
        self.earlier = self.current
        self.retrying = retrying
        self.current = self.current._replace(producer_epoch=self.current.producer_epoch + 1)


def _for_old_client(error: ErrorCode, *, knows_fenced: bool, knows_abortable: bool = True) -> ErrorCode:
    if error is FENCED and not knows_fenced:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    return ErrorCode.INVALID_TXN_STATE if error is ABORTABLE and not knows_abortable else error


class TransactionsModel:
    """The transactional ids of one node, and the operations that compare the node with them."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        limits = {"producer_epoch_max": EPOCH_MAX, "shard_history_min": 20}
        self.client = TxnClient(sandbox, {"transaction.state.log.num.partitions": 2}, limits)
        timeouts_ms = {"billing": 3000, "shipping": 6000}
        self.ids = {name: IdModel(self.client.new_producer(name, ms), ms) for name, ms in timeouts_ms.items()}
        self.producer_ids = [model.current.producer_id for model in self.ids.values()]
        self.group_offsets = {name: self.client.committed(name, ORDERS) for name in self.ids}
        self.ends: Counter[NamedPartition] = Counter()
        self.committed: dict[NamedPartition, list[int]] = {partition: [] for partition in PARTITIONS}
        self.sequences: Counter[tuple[ProducerIdentity, NamedPartition]] = Counter()
        self.outcomes: Counter[bool] = Counter()
        """How many transactions the node's process has committed (True) and aborted (False)."""

    def draw_sender(self, model: IdModel) -> ProducerIdentity:
        current = model.current
        ahead = current._replace(producer_epoch=current.producer_epoch + 1)
        senders = [current, model.retrying or model.earlier or current, ahead, current._replace(producer_id=999_999)]
        return self.rng.choices(senders, (20, 8 if model.retrying else 2, 1, 1))[0]

    def start_instance(self, model: IdModel, sender: ProducerIdentity) -> None:
        """Send InitProducerId without a producer id. Aborting an open transaction takes an epoch of its own."""
        request = init_request(ProducerIdentity(sender.transactional_id), model.timeout_ms)
        response = self.client.expect(OK, request, version=self.rng.randint(0, 5))
        if model.state == ONGOING:
            model.raise_epoch(None)
        model.raise_epoch(None)
        self._initialized(model, response)

    def request_epoch(self, model: IdModel, sender: ProducerIdentity) -> None:
        """Send InitProducerId with a producer id and an epoch (KIP-360)."""
        version = self.rng.randint(3, 5)
        error = OK if sender in (model.current, model.retrying) else _for_old_client(FENCED, knows_fenced=version >= 4)
        response = self.client.expect(error, init_request(sender, model.timeout_ms), version=version)
        if sender == model.current:
            model.raise_epoch(sender)
        if not error:
            self._initialized(model, response)

    def add_partition(self, model: IdModel, sender: ProducerIdentity) -> None:
        version = self.rng.randint(0, 5)
        partition = self.rng.choice((*PARTITIONS, GROUP_COORDINATOR))
        verifies = version >= 4 and self.sandbox.happens(0.7)
        if version >= 4:
            request = broker_addition(sender, partition, verify_only=verifies)
        elif partition == GROUP_COORDINATOR:
            request = wire.AddOffsetsToTxnRequest(group_id=sender.transactional_id, **sender._asdict())
        else:
            request = txn_messages.add_partitions(sender, [partition, partition])
        error = self._admitted(model, sender, partition, adds=not verifies)
        self.client.expect(
            _for_old_client(error, knows_fenced=version >= 2, knows_abortable=version >= 5), request, version=version
        )

    def produce(self, model: IdModel, sender: ProducerIdentity) -> None:
        version = self.rng.randint(10, 13)
        partition = self.rng.choice(PARTITIONS)
        error = self._admitted(model, sender, partition, adds=version >= 12)
        request = self.client.batch_request(sender, self.sequences[sender, partition], partition)
        promised = _for_old_client(error, knows_fenced=False, knows_abortable=version >= 11)
        response = self.client.expect(promised, request, partition, version)
        if not error:
            self.sandbox.expect("the offset of a record", messages.produced(response).base_offset, self.ends[partition])
            model.written[partition].append(self.ends[partition])
            self.ends[partition] += 1
            self.sequences[sender, partition] += 1

    def commit_offset(self, model: IdModel, sender: ProducerIdentity, lowest_version: int = 3) -> None:
        version = self.rng.randint(lowest_version, 6)
        offset = self.rng.randrange(1000)
        request = offset_request(sender, offset)
        request.topics[0].topic_id = self.client.cluster.image.topics[TOPIC].topic_id
        error = self._admitted(model, sender, GROUP_COORDINATOR, adds=version >= 5)
        promised = _for_old_client(error, knows_fenced=False, knows_abortable=version >= 4)
        self.client.expect(promised, request, GROUP_COORDINATOR, version)
        if not error:
            model.written[GROUP_COORDINATOR].append(offset)

    def end_in_same_epoch(self, model: IdModel, sender: ProducerIdentity) -> None:
        """Send EndTxn in version 1 of the protocol. It may be repeated, but only with the same outcome."""
        version = self.rng.randint(1, 4)
        commit = self.sandbox.happens()
        error = _for_old_client(model.error_for(sender), knows_fenced=version >= 2)
        if not error and model.state not in (ONGOING, COMPLETE[commit]):
            error = ErrorCode.INVALID_TXN_STATE
        self.client.expect(error, end_request(sender, commit=commit), version=version)
        if not error and model.state == ONGOING:
            self._completed(model, commit=commit)

    def end_with_new_epoch(self, model: IdModel, sender: ProducerIdentity) -> None:
        """Send EndTxn in version 2 of the protocol, in which a producer may abort without an open transaction."""
        commit = self.sandbox.happens()
        if sender == model.retrying:
            aborts_a_commit = not commit and model.state == COMPLETE[True]
            refusal = ErrorCode.INVALID_TXN_STATE if aborts_a_commit else FENCED
            error = OK if model.state == COMPLETE[commit] else refusal
        else:
            error = model.error_for(sender) or (
                ErrorCode.INVALID_TXN_STATE if commit and model.state != ONGOING else OK
            )
            if not error:
                self._begun(model)
                self._completed(model, commit=commit)
                model.raise_epoch(sender)
        response = self.client.expect(error, end_request(sender, commit=commit), version=V2.end)
        if not error:
            self._check_identity(model, response)

    def open_in_last_epoch(self, model: IdModel) -> None:
        """Leave a transaction open that has a pending offset, and the last epoch of its producer id."""
        while model.current.producer_epoch != EPOCH_MAX:
            self.request_epoch(model, model.current)
        self.commit_offset(model, model.current, V2.offsets)

    def time_out(self, model: IdModel) -> None:
        """Wait until an open transaction is aborted. Its producer may then request the new epoch (KIP-588)."""
        self.sandbox.sleep(model.started_ms + model.timeout_ms - LATENCY_MS - self.sandbox.now_ms)
        self.check_description(model)
        self.sandbox.sleep(2 * LATENCY_MS)
        self._completed(model, commit=False)
        model.raise_epoch(model.current)
        self.check_description(model)

    def check_description(self, model: IdModel) -> None:
        shown = self.client.described(model.current.transactional_id)
        partitions = sorted((topic.topic, index) for topic in shown.topics for index in topic.partitions)
        identity = ProducerIdentity(shown.transactional_id, shown.producer_id, shown.producer_epoch)
        actual = (identity, shown.transaction_state, shown.transaction_timeout_ms, partitions)
        self.sandbox.expect(
            "the description", actual, (model.current, model.state, model.timeout_ms, sorted(model.written))
        )
        late_ms = shown.transaction_start_time_ms - model.started_ms
        self.sandbox.require(abs(late_ms) <= LATENCY_MS, f"the start of {shown} is {late_ms} ms late")
        model.started_ms += late_ms

    def check_readers(self) -> None:
        """Compare what consumers see, and the metrics."""
        client = self.client
        expect = self.sandbox.expect
        for name, model in self.ids.items():
            is_pending = bool(model.written.get(GROUP_COORDINATOR))
            with self.sandbox.takes("OffsetFetch", 0, 200):
                expect(
                    f"the offset of {name}",
                    client.stable_offset(name),
                    None if is_pending else self.group_offsets[name],
                )
        metrics = client.cluster.metrics()
        for partition in PARTITIONS:
            pending = [offset for model in self.ids.values() for offset in model.written.get(partition, ())]
            stable = min(pending, default=self.ends[partition])
            visible = sorted(offset for offset in self.committed[partition] if offset < stable)
            expect(
                "the committed records", [record.offset for record in client.read(partition, committed=True)], visible
            )
            lag = metrics.value("kafka_cluster_partition_laststableoffsetlag", topic=TOPIC, partition=partition[1])
            expect("the lag of the last stable offset", lag or 0, self.ends[partition] - stable)
        ongoing = [name for name, model in self.ids.items() if model.state == ONGOING]
        expect("the listed open transactions", client.listed(state_filters=(ONGOING,)), ongoing)
        promised = {
            "odradek_transactions_committed_total": self.outcomes[True],
            "odradek_transactions_aborted_total": self.outcomes[False],
            "odradek_open_transactions": len(ongoing),
            "odradek_transactional_ids": len(self.ids),
        }
        expect("the metrics", {name: metrics.value(name) for name in promised}, promised)

    def _admitted(
        self, model: IdModel, sender: ProducerIdentity, partition: NamedPartition, *, adds: bool
    ) -> ErrorCode:
        """Add a partition to the model's transaction, or verify that it is in it. Returns the promised error."""
        if error := model.error_for(sender):
            return error
        if adds:
            self._begun(model)
            model.written.setdefault(partition, [])
        return OK if partition in model.written else ABORTABLE

    def _begun(self, model: IdModel) -> None:
        if model.state != ONGOING:
            model.state = ONGOING
            model.started_ms = self.sandbox.now_ms
            model.retrying = None

    def _completed(self, model: IdModel, *, commit: bool) -> None:
        for partition, offsets in model.written.items():
            self.ends[partition] += 1  # The marker.
            if commit and partition != GROUP_COORDINATOR:
                self.committed[partition] += offsets
            elif commit and offsets:
                self.group_offsets[model.current.transactional_id] = offsets[-1]
        model.written = {}
        model.state = COMPLETE[commit]
        self.outcomes[commit] += 1

    def _initialized(self, model: IdModel, response: Any) -> None:
        if model.state == ONGOING:
            self._completed(model, commit=False)
        model.state = EMPTY
        model.started_ms = -1
        self._check_identity(model, response)

    def _check_identity(self, model: IdModel, response: Any) -> None:
        """Check the producer id and epoch in a response. After the last epoch, it must have an unused producer id."""
        issued = model.current._replace(producer_id=response.producer_id, producer_epoch=response.producer_epoch)
        if model.current.producer_epoch > EPOCH_MAX:
            self.sandbox.require(issued.producer_id > max(self.producer_ids), f"{issued} has no new producer id")
            self.producer_ids.append(issued.producer_id)
            model.replaced_id = model.current.producer_id
            model.current = issued._replace(producer_epoch=0)
        self.sandbox.expect("the producer id and epoch", issued, model.current)


def transactions_follow_model(sandbox: Sandbox) -> None:
    """Current, retrying and fenced producers get exactly the epochs and errors of `TransactionsModel`, in every version
    of their requests, through timeouts and crashes. Consumers see exactly the committed records and offsets."""
    rng = sandbox.rng
    node = TransactionsModel(sandbox)
    writes: list[Callable[[IdModel, ProducerIdentity], None]] = [node.add_partition, node.produce, node.commit_offset]
    endings = [node.end_in_same_epoch, node.end_with_new_epoch, node.end_with_new_epoch, node.request_epoch]
    for round_number in range(6):
        for operation in rng.choices([*writes * 3, *endings * 2, node.start_instance], k=35):
            model = rng.choice(list(node.ids.values()))
            operation(model, node.draw_sender(model))
            node.check_description(model)
        if round_number == 1:
            node.open_in_last_epoch(model)
        sandbox.sleep(2 * LATENCY_MS)
        if round_number % 3 == 1:
            node.client.cluster.crash()
            node.outcomes.clear()
        node.check_readers()
        timed_out = [model for model in node.ids.values() if model.state == ONGOING]
        for model in timed_out:
            node.time_out(model)
        for model in timed_out:
            node.end_in_same_epoch(model, model.current)
            for operation in (rng.choice(endings), node.end_with_new_epoch, node.request_epoch):
                operation(model, model.retrying or model.current)
                node.check_description(model)
