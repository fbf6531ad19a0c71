"""This module maps the leader of a partition to the specification TxnPartition, and a group coordinator to TxnOffsets.
The group is that of the copiers, the simulated clients that commit offsets in transactions.

Each batch that the leader appends (a `Link`, which knows the batch before it) becomes an action. From these actions the
specification derives an `image`: the state of the transactions after all records of the log. The parts on the left are
compared with the node's own state on the right:

    image.open, image.aborted, Lso     `Producers.txns`, `Log.last_stable_offset`
    image.visible, Unstable            `StoredGroups.offsets`, `.pending`
    gen, members                       the `Group`, when offsets of a transaction are appended

Invariant: a walk belongs to one leader in one epoch. It begins with the image that earlier walks derived for the same
log, so the state that a node has built as a follower, or in recovery, is compared too.
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import Any, Final

from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.groups.stored.schema import OffsetKey, read_key, read_offset
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.atomicity import GROUP
from odradek.sim.checkers.refinement.groups import classic
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.txn_logs import Link
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec

CONSTANTS: Final = {"TxnPartition": {"Remembers": False}, "TxnOffsets": {"Others": True}}


@cache
def module(name: str) -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    return load_module(name, CONSTANTS[name])


class ImageWalk:
    """This class checks one leader against a TLA+ specification whose variables are `base` (the state after the
    committed records), `tail` (the uncommitted records) and `image` (the state after all records). It stores with each
    batch the image after that batch, and the batch's records."""

    def __init__(self, name: str, title: str, count: Callable[[str], None]) -> None:
        spec = module(name)
        self.name = name
        self.walk = Walk(spec, title, spec.initial()[0], count)

    def load(self, base: Link, head: Link) -> None:
        """Begin with the log of a new leader, whose last committed batch is `base`, and whose last batch is `head`."""
        image = base.notes[self.name][0] if base.data else self.walk.spec.evaluate("Nothing")
        self.walk.take([("Load", (image, self._records(head.since(base.end))))], {})

    def append(self, batch: Link, labels: list[Label]) -> None:
        """Take the actions for an appended batch, and store their result with the batch, for later leaders."""
        walk, before = self.walk, len(self.walk["tail"])
        walk.take(labels, {})
        batch.notes[self.name] = (walk["image"], walk["tail"][before:])

    def advance(self, batches: list[Link]) -> None:
        """Move the high watermark past these batches."""
        if count := len(self._records(batches)):
            self.walk.take([("AdvanceHw", (count,))], {})

    def _records(self, batches: list[Link]) -> tuple[Any, ...]:
        return tuple([record for batch in batches for record in batch.notes[self.name][1]])


def partition_labels(batch: Link) -> list[Label]:
    """Return the action of TxnPartition for one batch. Bytes 2 to 5 of a marker's value are the coordinator's epoch."""
    header = batch.header
    producer, size = (header.producer_id, header.producer_epoch), header.last_offset_delta + 1
    if header.is_control:
        return [("Marker", (*producer, int.from_bytes((batch.records[0].value or b"")[2:6], "big"), batch.kind))]
    return [("TxnAppend", (*producer, size)) if header.is_transactional else ("Plain", (size,))]


def compare_partition(walk: Walk, leader: Leader, compacted: bool, *, emulates_kafka: bool) -> None:
    """Compares the leader's open and aborted transactions, and its last stable offset, with the specification.

    An aborted transaction may be forgotten when its records are deleted or compacted. A new leader may not know yet how
    much is committed, and then has a lower last stable offset.

    If Kafka is emulated, DeleteRecords may pass the last stable offset, which the specification forbids. Offsets before
    the log's start are then compared as if they were at that start.
    """
    log = leader.log
    start = min(log.start, walk.spec.evaluate("Lso", walk.state)) if emulates_kafka else log.start
    if start > walk["start"]:
        walk.take([("Delete", (start,))], {})
    if log.rebuild is not None:
        return
    txns = log.producers.txns
    lowest = log.start if emulates_kafka else 0

    def clipped(transactions: Iterable[tuple[int, ...]]) -> set[tuple[int, ...]]:
        return {(producer_id, max(first, lowest), *rest) for producer_id, first, *rest in transactions}

    lso = max(lowest, walk.spec.evaluate("Lso", walk.state))
    stable = log.last_stable_offset(leader.high_watermark)
    _require_equal(walk, "LsoIsFirstOpen", clipped(txns.open.items()), clipped(walk["image"]["open"]))
    _require_equal(
        walk, "LsoIsFirstOpen", {stable}, {lso if leader.high_watermark == walk["base"]["end"] else min(lso, stable)}
    )
    aborted, expected = clipped(txns.aborted(log.start, log.end)), clipped(walk["image"]["aborted"])
    if aborted != expected:
        floor = lso if compacted else log.start
        forgettable = {marker for _, first, marker in walk["image"]["aborted"] if first < floor}
        _require_equal(
            walk,
            "AbortedIndexExact",
            *[{txn for txn in side if txn[2] not in forgettable} for side in (aborted, expected)],
        )


def offsets_labels(batch: Link, shard: Shard) -> list[Label]:
    """Returns the actions of TxnOffsets for one batch. Simulated clients write their generation and member id into the
    metadata of an offset, from where they are read here."""
    producer_id = batch.header.producer_id
    if batch.header.is_control:
        return [("Marker", (producer_id, batch.kind))]
    labels: list[Label] = []
    for record in batch.records:
        key = read_key(record.key or b"")
        if not isinstance(key, OffsetKey) or key.group != GROUP:
            continue
        value = None if record.value is None else read_offset(record.value)
        if value is None or batch.kind == "plain":
            labels.append(("CommitOffset", (key[1:], -1 if value is None else value.offset)))
            continue
        # A group without members is gone if an abort in the same step took its only offsets.
        group, (generation, _, member) = classic(shard, GROUP), value.metadata.partition(" ")
        labels.append(("Rebalance", (group.generation, frozenset(group.members)) if group else (0, frozenset())))
        labels.append(("TxnOffsetCommit", (producer_id, member, int(generation), key[1:], value.offset)))
    return labels


def compare_offsets(walk: Walk, shard: Shard) -> None:
    """Compare the group's committed offsets, and those of its open transactions, with the specification."""
    visible = {(partition, value.offset) for partition, value in shard.stored_groups.offsets_of(GROUP).items()}
    expected = {(entry["part"], entry["offset"]) for entry in walk["image"]["visible"] if entry["offset"] >= 0}
    _require_equal(walk, "MaterializedBeforeMarkerAck", visible, expected)
    pending_offsets = shard.stored_groups.pending_of(GROUP)
    pending = {
        (pid, partition, value.offset) for partition in pending_offsets for pid, value in pending_offsets[partition]
    }
    unstable = {(entry["pid"], entry["part"], entry["offset"]) for entry in walk.spec.evaluate("Unstable", walk.state)}
    _require_equal(walk, "StableReadHasNoPending", pending, unstable)


def _require_equal(walk: Walk, rule: str, found: set[Any], expected: set[Any]) -> None:
    if found != expected:
        what = f"only the node has {sorted(found - expected)}, only the specification {sorted(expected - found)}"
        raise Violation(rule, f"{walk.name}: {what}")
