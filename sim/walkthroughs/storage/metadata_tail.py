"""This module garbles the last batch of a single node's metadata log, in the header fields that no CRC covers.

That batch either creates a topic, or is the control batch with which the node begins to lead an epoch.

Invariant: the node never uses a garbled batch. It drops one that was not durable, and otherwise does not start.
"""

from collections.abc import Callable
from typing import Final

from odradek.core.effects import Append
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.records.batch import parse
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import CERTIFICATE_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.crash_points import copy_of
from odradek.sim.walkthroughs.storage.damage import BATCH_DAMAGE, with_header
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import StoredBatch, batches_in
from odradek.sim.walkthroughs.storage.repair_command import execute_repair

SEGMENT: Final = f"{METADATA_LOG}/{0:020}.log"
NEW_TOPIC: Final = "created-last"
EPOCH_DAMAGE: Final[dict[str, Callable[[bytes], bytes]]] = {
    "the next epoch": lambda batch: with_header(batch, leader_epoch=parse(batch).leader_epoch + 1),
    "a future epoch": BATCH_DAMAGE["a future epoch"],
    "a negative epoch": BATCH_DAMAGE["a negative epoch"],
    "the epoch 0": lambda batch: with_header(batch, leader_epoch=0),
}
OTHER_KINDS: Final = (
    "a higher base offset",
    "a lower base offset",
    "a negative length",
    "a length beyond the file",
    "a wrong magic byte",
)
HEADER_DAMAGE: Final[dict[str, Callable[[bytes], bytes]]] = {
    **EPOCH_DAMAGE,
    **{kind: BATCH_DAMAGE[kind] for kind in OTHER_KINDS},
    "a shorter length": lambda batch: with_header(batch, length=parse(batch).length - 1),
    "a wrong CRC": lambda batch: with_header(batch, crc=parse(batch).crc ^ 1),
}
HALT_REASON: Final = "the metadata log cannot be used"


class CrashedNode:
    """The disk of a node that was killed after it had appended a batch to its metadata log."""

    def __init__(self, cluster: StorageCluster, is_control: bool, is_durable: bool) -> None:
        self.cluster = cluster
        self.label = "a leader's first batch" if is_control else "a batch that creates a topic"
        self.topics_before = sorted(cluster.image.topics)
        self.topics_after = self.topics_before if is_control else sorted([*self.topics_before, NEW_TOPIC])
        self._append_and_kill(is_control, is_durable)
        self.intact = _content(cluster)
        self.last: StoredBatch = batches_in(self.intact)[-1]
        assert self.last.header.is_control == is_control
        self.preceding = self.intact.removesuffix(self.last.data)
        self._disk = copy_of(cluster.host.disk)

    def _append_and_kill(self, is_control: bool, is_durable: bool) -> None:
        cluster = self.cluster
        cluster.rest()
        if is_control:
            cluster.end()
        size = len(_content(cluster))
        if is_control:
            cluster.host.start()
        else:
            cluster.client.send(topic_creation(NEW_TOPIC, 1, {}))
        has_grown = cluster.sandbox.run_until(lambda: len(_content(cluster)) > size)
        cluster.sandbox.require(has_grown, f"the node does not append {self.label}")
        if is_durable:
            with cluster.device.delaying(Calls(Append, SEGMENT), 10 * CERTIFICATE_MS):
                cluster.sandbox.sleep(3 * CERTIFICATE_MS)
        cluster.kill_at_once()

    def garble(self, kind: str) -> str:
        """Put the disk back as the kill has left it, but with this damage. Returns what a failure calls the case."""
        damaged_disk(self.cluster.host).files = copy_of(self._disk).files
        self.cluster.rewrite(SEGMENT, self.preceding + HEADER_DAMAGE[kind](self.last.data))
        return f"{self.label} with {kind}"

    def repairs(self) -> tuple[bytes, bytes]:
        """Return the logs that a repair of the epoch may leave. It cannot always detect that a batch began an epoch,
        so it may give that batch the epoch of its predecessor."""
        earlier_epoch = batches_in(self.preceding)[-1].header.leader_epoch
        return self.intact, self.preceding + with_header(self.last.data, leader_epoch=earlier_epoch)

    def expect_start(self, case: str, kept: bytes, topics: list[str]) -> None:
        """Start the node. It must keep these bytes of its log, and continue them as the leader of a new epoch."""
        cluster = self.cluster
        sandbox = cluster.sandbox
        cluster.start()
        sandbox.expect(f"the topics after {case}", sorted(cluster.image.topics), topics)
        content = _content(cluster)
        sandbox.require(content.startswith(kept), f"the metadata log lacks intact batches after {case}")
        first = parse(content, len(kept))
        sandbox.expect(
            f"the offset of the next batch after {case}, and whether it begins an epoch",
            (first.base_offset, first.is_control),
            (batches_in(kept)[-1].header.next_offset, True),
        )
        epochs = first.leader_epoch - self.last.header.leader_epoch
        # A restart takes two epochs, and two more if the log is still being truncated at the first attempt to lead.
        sandbox.require(1 <= epochs <= 4, f"after {case}, the epoch of the quorum changes by {epochs}")


def _content(cluster: StorageCluster) -> bytes:
    return cluster.files(SEGMENT)[SEGMENT]


def _drawn_kinds(cluster: StorageCluster) -> list[str]:
    """Draw some kinds of damage. An epoch that is too high is always among them: only the vote file shows it."""
    rng = cluster.sandbox.rng
    too_high = ("the next epoch", "a future epoch")
    return [*rng.sample([kind for kind in HEADER_DAMAGE if kind not in too_high], 3), rng.choice(too_high)]


def tear_metadata(cluster: StorageCluster) -> None:
    """A garbled batch that was not durable is dropped, and the node starts without it."""
    for is_control in (True, False):
        crashed = CrashedNode(cluster, is_control, is_durable=False)
        for number, kind in enumerate(_drawn_kinds(cluster)):
            if number:
                cluster.end(Ending.KILL)
            case = crashed.garble(kind)
            garbled = _content(cluster)
            cluster.host.boots += cluster.sandbox.happens()  # The machine may have restarted too.
            crashed.expect_start(case, crashed.preceding, crashed.topics_before)
            cluster.sandbox.require(not _content(cluster).startswith(garbled), f"the node keeps {case}")


def damage_metadata(cluster: StorageCluster) -> None:
    """With a garbled batch that was durable, the node stops and keeps its log. A repair restores a wrong epoch."""
    sandbox = cluster.sandbox
    for is_control in (True, False):
        crashed = CrashedNode(cluster, is_control, is_durable=True)
        for kind in _drawn_kinds(cluster):
            case = crashed.garble(kind)
            garbled = _content(cluster)
            cluster.expect_halt(f"it has {case}")
            sandbox.require(HALT_REASON in str(cluster.host.halted), f"after {case}: {cluster.host.halted}")
            sandbox.require(_content(cluster) == garbled, f"the node changes a metadata log that ends in {case}")
            if kind in EPOCH_DAMAGE:
                rows = [(row["kind"], row.get("offset")) for row in execute_repair(cluster).rows]
                promised = [("damaged", None), ("restored", crashed.last.header.base_offset)]
                sandbox.expect(f"the rows of a repair of {case}", rows, promised)
                sandbox.require(_content(cluster) in crashed.repairs(), f"a repair does not restore {case}")
        crashed.expect_start("the repair of an epoch", _content(cluster), crashed.topics_after)
