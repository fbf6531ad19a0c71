"""This module maps a partition and its producers to the specification IdempotentProducer.

    log, end          the batches and markers of `Append` effects; a batch without a producer only moves `end`
    prodState         `Producers.by_id`: the epoch, and for each batch its first and last sequence and its last offset
    hw                the largest high watermark (`Leader.high_watermark`) so far
    files, snapshot   not observable: the removal of a segment implies that its producer state was durable elsewhere

In a cluster, the walk follows the leader of the newest epoch. An election is a crash that leaves what both leaders
have, after which the new leader takes its other batches. So the state that a follower has built is compared when it
leads.

The specification numbers a client's records from its first sequence number on, without wrapping.

Invariant: the mapping only reads the log, its effects and the batches that it has not appended. `client`, `sent` and
`acked` come from the requests that clients sent and the responses that they received.
"""

from bisect import bisect_left
from collections.abc import Callable
from functools import lru_cache
from operator import attrgetter
from typing import Any, Final

from odradek.core.log.config import Durability
from odradek.core.log.partition.log import Log
from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.log.producers.producers import BATCHES_KEPT, Producer, UnappendedBatch
from odradek.core.records.batch import SEQUENCES, Header
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import WallMs
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean, function

BATCHES_MAX: Final = 300
"""A partition is no longer checked once its producers have stored more than this number of batches."""

_BASE_OFFSET: Final = attrgetter("base_offset")

Key = tuple[int, int, int]
"""Identifies a batch by its producer id, epoch and first sequence number."""


@lru_cache(maxsize=1)
def module() -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    given = {"Sequences": SEQUENCES, "Window": BATCHES_KEPT, "Kept": BATCHES_KEPT}
    return load_module("IdempotentProducer", given)


def remembered(producer: Producer) -> Value:
    batches = tuple([Fn({"first": b[0], "last": b[1], "offset": b[2]}) for b in producer.batches])
    return Fn({"epoch": producer.epoch, "batches": batches})


class ProducerWalk:
    """This class checks one partition with all its producers, across restarts of its host."""

    def __init__(self, title: str, count: Callable[[str], None]) -> None:
        spec = module()
        self.count = count
        self.walk: Walk | None = Walk(spec, title, spec.initial()[0], count)
        self.messages: dict[Key, Value] = {}
        self.transactional_messages: set[Value] = set()
        self.known: dict[int, tuple[Producer, Value]] = {}
        self.mapped: Value = ()
        self.table: dict[int, Producer] = {}
        self.stored: tuple[dict[int, Producer], dict[int, bytes]] = ({}, {})
        self.unpacked: dict[int, Producer] = {}
        self.rereading = False
        self.deaths: list[bool] = []
        self.lost: set[Value] = set()
        """The messages whose batches a fault has taken from the log. Their acknowledgements may still arrive."""
        self.erased: frozenset[int] = frozenset()
        """The producers that have lost all their batches in that way."""
        self.leader: Leader | None = None
        """In a cluster, the leader that the walk follows."""
        self.leaders: dict[Leader, None] = {}
        """In a cluster, all leaders so far. A deposed one may still commit batches, and respond."""
        self.appended: dict[tuple[int, int], Header] = {}
        """Every batch that a leader has appended, by its leader epoch and its base offset."""
        self.batches: list[Header] = []
        """In a cluster, the batches in the log of `leader`, also those without a producer."""

    # What clients did ------------------------------------------------------------------------------------------------

    def sends(self, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        """Take the actions for a batch that a client sends for the first time."""
        walk = self.walk
        if walk is None:
            return
        labels: list[Label] = []
        client = walk["client"]
        at, before = sequence, 0
        if producer_id not in _domain(client):
            labels.append(("Begin", (producer_id, 0 if epoch else sequence)))
        else:
            known = apply(client, producer_id)
            before = known["epoch"]
            at = known["next"] if before == epoch else sequence
        labels += [("BumpEpoch", (producer_id,))] * (epoch - before)
        fresh = bool(labels)
        labels.append(("Send", (producer_id, count)))
        message = {"pid": producer_id, "epoch": epoch, "k": at, "n": count, "fresh": boolean(fresh)}
        self.messages[producer_id, epoch, sequence] = Fn(message)
        walk.take(labels, {})

    def acknowledged(self, producer_id: int, epoch: int, sequence: int, base: int) -> None:
        """A client has received the base offset of its batch in a produce response."""
        message = self.messages.get((producer_id, epoch, sequence))
        if self.walk is not None and message is not None and message not in self.lost:
            self._answer(message, base + message["n"] - 1)

    def sends_in_transaction(self, header: Header) -> None:
        """Take the actions for a batch that a transactional producer sends for the first time."""
        if self.walk is None:
            return
        if header.producer_id not in _domain(self.walk["client"]):
            self.walk.take([("Begin", (header.producer_id, 0))], {})
        message = _transactional_message(header)
        self.transactional_messages.add(message)
        self.walk.take([("SendInTxn", (message,))], {})

    def acknowledged_in_transaction(self, header: Header, base: int) -> None:
        """A transactional producer has received the base offset of its batch in a produce response."""
        message = _transactional_message(header)
        if self.walk is not None and message not in self.lost:
            self._answer(message, base + header.last_offset_delta)

    def _answer(self, message: Value, last_offset: int) -> None:
        """Take the action for a response, which in a cluster may come from any leader that has committed the batch."""
        if self.leaders and self.walk is not None and not self.walk.allows("Answer", (message, last_offset)):
            for leader in self.leaders:
                if leader.high_watermark > last_offset:
                    self._follow_commits(leader)
        if self.walk is not None:
            self.walk.take([("Answer", (message, last_offset))], {})

    # What the leader did ---------------------------------------------------------------------------------------------

    def stepped(self, log: Log, high_watermark: int, new: list[Header], removed: list[int]) -> None:
        """Checks a step of the node. `new` holds the headers of the appended batches, and `removed` the base offsets of
        the deleted segments."""
        walk = self.walk
        assert walk is not None
        if len(walk["log"]) > BATCHES_MAX:
            self._stop("too many batches")
            return
        self._remember(new)
        producers = log.producers
        if producers.unappended is None:
            producers.unappended = []
        unappended = producers.unappended
        ended = self.rereading and log.rebuild is None
        quiet = not new and not unappended and not removed and not ended and self._by_id(producers.table) == self.table
        if quiet and log.end == walk["end"] and high_watermark <= walk["hw"]:
            return
        labels = self._labels(walk, log, high_watermark, new, removed, unappended, ended)
        unappended.clear()
        self.rereading = log.rebuild is not None
        seen: Seen = {"end": log.end}
        if not self.rereading:
            seen["prodState"] = self._state(self._by_id(producers.table))
        walk.take(labels, seen)
        self._forgot(walk)

    def _labels(
        self,
        walk: Walk,
        log: Log,
        high_watermark: int,
        new: list[Header],
        removed: list[int],
        unappended: list[UnappendedBatch],
        ended: bool,
    ) -> list[Label]:
        end = new[0].base_offset if new else log.end
        labels: list[Label] = []
        if end < walk["end"]:
            labels.append(("Truncate", (end,)))
        if ended:
            labels.append(("Reread", ()))
        appends = [self._append_label(header) for header in new]
        for batch in unappended:
            if not batch.header.is_transactional and self._has_transactional_sender(batch.header):
                continue  # The result depends on whether a transaction is open; `TxnHoldsItsBatches` checks it.
            # One step may handle a batch and its retry, so a result may depend on the appends of its own step.
            label = self._unappended_label(batch)
            while appends and not walk.spec.run_labels(walk.state, [*labels, label]):
                labels.append(appends.pop(0))
            labels.append(label)
        labels += appends
        if high_watermark > walk["hw"]:
            labels.append(("AdvanceHw", (high_watermark,)))
        if removed and log.start > walk["files"]:
            first = log.bases[0] if log.bases else log.end
            if first > walk["files"]:
                labels += [("Snapshot", (first,)), ("Delete", (first,))]
        fewer = not self.table.keys() <= self._by_id(log.producers.table).keys()
        if fewer and not new and not ended and log.rebuild is None and not self.rereading:
            gone = [producer_id for producer_id in self.table if producer_id not in log.producers.table]
            kept = _domain(walk["prodState"])
            labels += [("Expire", (producer_id,)) for producer_id in gone if producer_id in kept and end >= walk["end"]]
        return labels

    def _append_label(self, header: Header) -> Label:
        if header.producer_id < 0:
            return "Other", (header.last_offset_delta + 1,)
        if header.is_control:
            return "Marker", (header.producer_id, header.producer_epoch)
        return "Take", (self._message(header), header.base_offset)

    def _unappended_label(self, batch: UnappendedBatch) -> Label:
        header = batch.header
        last = (header.base_sequence + header.last_offset_delta) % SEQUENCES
        if batch.duplicate is None:
            return "Refuse", (header.producer_id, header.producer_epoch, header.base_sequence, last)
        seen = {"first": header.base_sequence, "last": last, "offset": batch.duplicate.last}
        return "Recognise", (self._message(header), seen)

    def _has_transactional_sender(self, header: Header) -> bool:
        return _transactional_message(header) in self.transactional_messages

    def _message(self, header: Header) -> Any:
        """Returns the message that the client sent. For an unknown batch, returns a message that the specification will
        reject."""
        if self._has_transactional_sender(header):
            return _transactional_message(header)
        key = (header.producer_id, header.producer_epoch, header.base_sequence)
        never = {"pid": key[0], "epoch": key[1], "k": key[2], "n": 0, "fresh": False}
        return self.messages.get(key, never)

    def _by_id(self, table: ProducerTable) -> dict[int, Producer]:
        """Return the producers of a table by id, as `Producers.by_id` does. A packed producer is unpacked again only
        when its bytes have changed."""
        if (table._objects, table._packed_states) != self.stored:
            packed, known = self.stored[1], self.unpacked
            self.unpacked = {
                producer_id: known[producer_id] if packed.get(producer_id) == data else table[producer_id]
                for producer_id, data in table._packed_states.items()
            } | table._objects
            self.stored = dict(table._objects), dict(table._packed_states)
        return self.unpacked

    def _state(self, by_id: dict[int, Producer]) -> Value:
        """Returns the value of `prodState`. A producer is mapped again only if it has changed."""
        if by_id != self.table:
            known = self.known
            for producer_id, producer in by_id.items():
                before = known.get(producer_id)
                if before is None or before[0] != producer:
                    known[producer_id] = (producer, remembered(producer))
            self.table = dict(by_id)
            self.mapped = function({producer_id: known[producer_id][1] for producer_id in by_id})
        return self.mapped

    # Elections -------------------------------------------------------------------------------------------------------

    def replica_stepped(self, replica: Leader | Follower | None, log: Log, new: list[Header], wall: WallMs) -> None:
        """Check a step in which a node of a cluster may have changed its log, and has appended the batches `new`.
        `wall` is the latest time by which that node may have let producers expire."""
        self._remember(new)
        if not isinstance(replica, Leader) or log.quarantined:
            log.producers.unappended = None
            return
        self.leaders[replica] = None
        if self.leader is None or replica.epoch > self.leader.epoch:
            if log.rebuild is not None:
                return  # It accepts no batch before it has read its producers.
            self._elected(replica, wall - log.config.producer_expiration_ms)
            new = []
        if self.walk is None:
            return
        if replica is self.leader:
            kept = bisect_left(self.batches, new[0].base_offset if new else log.end, key=_BASE_OFFSET)
            self.batches[kept:] = new
            self.stepped(log, replica.high_watermark, new, [])
        else:
            log.producers.unappended = None

    def _follow_commits(self, leader: Leader) -> None:
        """Follow the high watermark of a leader that may have been deposed."""
        walk, committed = self.walk, leader.high_watermark
        if walk is None or not committed:
            return
        last = bisect_left(self.batches, committed, key=_BASE_OFFSET) - 1
        if last < 0 or self.batches[last].next_offset < committed or self.batches[last].leader_epoch > leader.epoch:
            self._stop("a deposed leader has committed batches that its successor lacks")
        elif committed > walk["hw"]:
            walk.take([("AdvanceHw", (committed,))], {})

    def _elected(self, leader: Leader, expired_before: WallMs) -> None:
        """Begin to follow a new leader, and compare its state of the producers."""
        if self.leader is not None:
            self._follow_commits(self.leader)
        self.leader, log, walk = leader, leader.log, self.walk
        if walk is None:
            return
        end = log.end
        kept = [
            header
            for header in self.batches
            if header.next_offset <= end
            and (header.next_offset <= log.start or log.epochs.at(header.next_offset - 1) == header.leader_epoch)
        ]
        common = kept[-1].next_offset if kept else 0
        others = self._appended_between(log, common, end)
        offset = others[-1].next_offset if others else common
        if offset != end or kept != self.batches[: len(kept)] or (common < walk["hw"] and (log.start or others)):
            self._stop("a new leader has other batches than those that were committed")
            return
        if common < walk["hw"]:
            self._give_up_after(walk, common)  # PartitionReplication judges whether the faults allow this loss.
        self.batches = kept + others
        labels = [("Crash", (common,)), ("Rebuild", ()), *map(self._append_label, others)]
        walk.take(labels, {})
        self.rereading = False
        log.producers.unappended = []
        state = self._state(self._by_id(log.producers.table))
        may_have_expired = any(header.max_timestamp <= expired_before for header in self.batches)
        if state != walk["prodState"] and (log.start or may_have_expired):
            self._stop("a new leader has forgotten producers")
            return
        walk.take([], {"prodState": state, "end": end})
        self.count("spec producers of a new leader")

    def _remember(self, new: list[Header]) -> None:
        for header in new:
            self.appended[header.leader_epoch, header.base_offset] = header

    def _appended_between(self, log: Log, offset: int, end: int) -> list[Header]:
        """Return the consecutive batches that leaders have appended from `offset` up to `end`, in the log's epochs."""
        headers: list[Header] = []
        while offset < end and (header := self.appended.get((log.epochs.at(offset), offset))) is not None:
            headers.append(header)
            offset = header.next_offset
        return headers

    def evicted(self) -> None:
        """Stop checking this partition, because a replica has forgotten producers at `limits.producers`. The
        specification has no such limit; `checkers/evictions.py` judges what the replica keeps."""
        if self.walk is not None:
            self._stop("some were evicted")

    def _stop(self, why: str) -> None:
        self.count(f"spec producers left alone: {why}")
        self.walk = None

    # Restarts --------------------------------------------------------------------------------------------------------

    def died(self, power: bool) -> None:
        """Record that the process has died, and whether the power was cut."""
        self.deaths.append(power)

    def recovered(self, log: Log, end: int, damaged: bool) -> None:
        """Check the state of the producers after the next process has read the files. `end` is the log end offset
        before that process appended anything. `damaged` means that a silent fault may have affected the files."""
        walk = self.walk
        if walk is None:
            return
        may_have_lost = damaged or (any(self.deaths) and log.config.durability is not Durability.SYNC)
        if may_have_lost and (log.start or walk["files"]):
            self._stop("the snapshot of deleted batches may be lost")
            return
        if may_have_lost and end < walk["hw"]:
            self._give_up_after(walk, end)
        self.deaths = []
        self.rereading = log.rebuild is not None
        first = log.bases[0] if log.bases else log.end
        # Batches that a full disk has undone return if the process dies before their truncation is durable.
        returned = self._appended_between(log, walk["end"], end)
        kept_end = walk["end"] if returned and returned[-1].next_offset == end else end
        labels: list[Label] = [("Crash", (kept_end,)), ("Rebuild", ()), *map(self._append_label, returned)]
        if walk["files"] < first <= walk["hw"]:
            # They were deleted shortly before, and are removed only now.
            labels = [("Snapshot", (first,)), ("Delete", (first,)), *labels]
        state = self._state(log.producers.by_id)
        expected = walk.spec.run_labels(walk.state, labels)
        if first > 0 and expected and expected[0][walk.spec.index["prodState"]] != state:
            # Producers that only deleted files knew are forgotten.  The specification allows that; it is counted.
            labels.append(("Reread", ()))
        walk.take(labels, {"prodState": state})
        self.count("spec producers rebuilt")
        self._forgot(walk)

    def _give_up_after(self, walk: Walk, end: int) -> None:
        """Treat the batches from the offset `end` on as never committed, because the faults allow their loss."""
        lost = [batch for batch in walk["log"] if batch["next"] > end]
        marks = {(batch["pid"], batch["epoch"], batch["k"]) for batch in lost}
        self.lost.update([sent for sent in walk["sent"] if (sent["pid"], sent["epoch"], sent["k"]) in marks])
        still_known = {batch["pid"] for batch in walk["log"] if batch["next"] <= end}
        self.erased |= {batch["pid"] for batch in lost} - still_known
        clients = {}
        for producer_id in _domain(walk["client"]):
            client = apply(walk["client"], producer_id)
            clients[producer_id] = Fn({**client, "pending": client["pending"] - self.lost})
        acked = frozenset([(*batch, offset) for *batch, offset in walk["acked"] if offset < end])
        walk.set_variables({"hw": end, "acked": acked, "client": function(clients), "forgotten": self.erased})

    def _forgot(self, walk: Walk) -> None:
        """Stop checking this partition if it has lost the state of some producers together with their segment files.
        The specification assumes that such producers send nothing more, which is not true of the simulated clients."""
        if walk["forgotten"] - self.erased or len(walk["sent"]) < len(self.messages) + len(self.transactional_messages):
            self._stop("some were forgotten with their files")


def _transactional_message(header: Header) -> Value:
    """Return the message for a batch of a transaction. Its producer begins each epoch at 0, and never wraps."""
    return Fn(
        pid=header.producer_id,
        epoch=header.producer_epoch,
        k=header.base_sequence,
        n=header.last_offset_delta + 1,
        fresh=boolean(header.base_sequence == 0),
    )


def _domain(value: Value) -> Any:
    """Return the domain of a function of the specification, for use with `in`."""
    return range(1, len(value) + 1) if value.__class__ is tuple else value
