"""This module maps the leader of a partition to the specification TxnPartition, and a group coordinator to TxnOffsets.
The group is that of the copiers, the simulated clients that commit offsets in transactions.

    image.open, image.aborted, Lso     `Producers.txns`, `Log.last_stable_offset`
    image.visible, Unstable            `GroupLedger.offsets`, `.pending`
    gen, members                       the `Group`, when offsets of a transaction are appended

Invariant: a walk belongs to one leader in one epoch. It begins with the image that earlier walks derived for the same
log, so the state that a node has built as a follower, or in recovery, is compared too.
"""

from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any, Final

from odradek import specs
from odradek.core.features.groups.schema import OffsetKey, read_key, read_offset
from odradek.core.features.groups.shard import Shard
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.atomicity import GROUP
from odradek.sim.checkers.refinement.groups import classic
from odradek.sim.checkers.refinement.txn_logs import Link
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec

CONSTANTS: Final = {"TxnPartition": {"Remembers": False}, "TxnOffsets": {"Others": True}}


@cache
def module(name: str) -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    return Spec.load(Path(specs.__path__[0]) / f"{name}.tla", constants=CONSTANTS[name])


class ImageWalk:
    """This class checks one leader against a TLA+ specification whose variables are `base` (the state after the
    committed records), `tail` (the uncommitted records) and `image` (the state after all records). It stores with each
    batch the image after that batch, and the batch's records."""

    def __init__(self, name: str, title: str, count: Callable[[str], None]) -> None:
        spec = module(name)
        self.name = name
        self.walk = Walk(spec, title, spec.initial()[0], count)

    def load(self, base: Link, head: Link) -> None:
        image = base.notes[self.name][0] if base.data else self.walk.spec.evaluate("Nothing")
        self.walk.take([("Load", (image, self._records(head.since(base.end))))], {})

    def append(self, link: Link, labels: list[Label]) -> None:
        walk, before = self.walk, len(self.walk["tail"])
        walk.take(labels, {})
        link.notes[self.name] = (walk["image"], walk["tail"][before:])

    def advance(self, links: list[Link]) -> None:
        if count := len(self._records(links)):
            self.walk.take([("AdvanceHw", (count,))], {})

    def _records(self, links: list[Link]) -> tuple[Any, ...]:
        return tuple([record for link in links for record in link.notes[self.name][1]])


def partition_labels(link: Link) -> list[Label]:
    header = link.header
    producer, size = (header.producer_id, header.producer_epoch), header.last_offset_delta + 1
    if header.is_control:
        return [("Marker", (*producer, int.from_bytes((link.records[0].value or b"")[2:6], "big"), link.kind))]
    return [("TxnAppend", (*producer, size)) if header.is_transactional else ("Plain", (size,))]


def compare_partition(walk: Walk, leader: Leader, compacted: bool) -> None:
    """Compares the leader's open and aborted transactions, and its last stable offset, with the specification.

    An aborted transaction may be forgotten when its records are deleted or compacted. A new leader may not know yet how
    much is committed, and then has a lower last stable offset.
    """
    log = leader.log
    if log.start > walk["start"]:
        walk.take([("Delete", (log.start,))], {})
    if log.rebuild is not None:
        return
    txns, lso, stable = (
        log.producers.txns,
        walk.spec.evaluate("Lso", walk.state),
        log.last_stable_offset(leader.high_watermark),
    )
    _equal(walk, "LsoIsFirstOpen", set(txns.open.items()), walk["image"]["open"])
    _equal(
        walk, "LsoIsFirstOpen", {stable}, {lso if leader.high_watermark == walk["base"]["end"] else min(lso, stable)}
    )
    aborted, wanted = set(txns.aborted(log.start, log.end)), walk["image"]["aborted"]
    if aborted != wanted:
        floor = lso if compacted else log.start
        spared = {marker for _, first, marker in wanted if first < floor}
        _equal(
            walk, "AbortedIndexExact", *[{txn for txn in side if txn[2] not in spared} for side in (aborted, wanted)]
        )


def offsets_labels(link: Link, shard: Shard) -> list[Label]:
    """Returns the actions of TxnOffsets for one batch. Simulated clients write their generation and member id into the
    metadata of an offset, from where they are read here."""
    producer_id = link.header.producer_id
    if link.header.is_control:
        return [("Marker", (producer_id, link.kind))]
    labels: list[Label] = []
    for record in link.records:
        key = read_key(record.key or b"")
        if not isinstance(key, OffsetKey) or key.group != GROUP:
            continue
        value = None if record.value is None else read_offset(record.value)
        if value is None or link.kind == "plain":
            labels.append(("CommitOffset", (key[1:], -1 if value is None else value.offset)))
            continue
        # A group without members is gone if an abort in the same step took its only offsets.
        group, (generation, _, member) = classic(shard, GROUP), value.metadata.partition(" ")
        labels.append(("Rebalance", (group.generation, frozenset(group.members)) if group else (0, frozenset())))
        labels.append(("TxnOffsetCommit", (producer_id, member, int(generation), key[1:], value.offset)))
    return labels


def compare_offsets(walk: Walk, shard: Shard) -> None:
    visible = {(partition, value.offset) for partition, value in shard.ledger.offsets_of(GROUP).items()}
    wanted = {(entry["part"], entry["offset"]) for entry in walk["image"]["visible"] if entry["offset"] >= 0}
    _equal(walk, "MaterializedBeforeMarkerAck", visible, wanted)
    offers = shard.ledger.pending_of(GROUP)
    pending = {(pid, partition, value.offset) for partition in offers for pid, value in offers[partition]}
    unstable = {(entry["pid"], entry["part"], entry["offset"]) for entry in walk.spec.evaluate("Unstable", walk.state)}
    _equal(walk, "StableReadHasNoPending", pending, unstable)


def _equal(walk: Walk, rule: str, found: set[Any], wanted: set[Any]) -> None:
    if found != wanted:
        what = f"only the node has {sorted(found - wanted)}, only the specification {sorted(wanted - found)}"
        raise Violation(rule, f"{walk.name}: {what}")
