"""This module recovers a stopped node's data directory in memory, to find its quarantined logs, and its metadata as far
as that is intact.

Invariant: the image has no record that follows a lost one.
"""

from typing import NamedTuple

from odradek.core.base.machine import Out
from odradek.core.controller.state.image import Image
from odradek.core.effects import List
from odradek.core.errors import Refused, Unusable
from odradek.core.limits import Limits
from odradek.core.log.config import LogConfig
from odradek.core.log.files.inventory import Inventory
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.epochs import EPOCH_MAX
from odradek.core.log.store import Store
from odradek.core.metadata import snapshots, tail
from odradek.core.metadata.loading import impossible_epoch
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.offline.overlay import Overlay
from odradek.core.offline.ports import OfflineDisk, StoppedNode
from odradek.core.offline.recovering import perform_all
from odradek.core.offline.salvage import IntactBatch, salvage
from odradek.core.offline.voter_evidence import VoterEvidence
from odradek.core.raft.election_store import ELECTION_FILE, ElectionState, decode_election
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.ports import SnapshotId
from odradek.core.types import FileName, Now, Offset
from odradek.core.wire.primitives import WireError

LIMITS = Limits(disk_reserve_bytes=0, producers_max=1 << 62)
"""The limits for an offline recovery. The node's settings are not known here, so the disk reserve is left unchanged and
no producer state is evicted."""


METADATA_END_FILE = "damaged/metadata-end"
"""The file in which a repair that shortens the metadata log notes its former end offset, in decimal. Until the node has
fetched the log up to there again, its metadata is older than its partitions, and no repair may rely on it."""


class KnownMetadata(NamedTuple):
    """The cluster metadata that could be read from a node's disk: the result of all metadata records below the offset
    `last.end`, committed or not."""

    image: Image
    history: VoterHistory
    last: SnapshotId
    covered: Offset
    """The end of the newest snapshot."""
    complete: bool
    """Whether the metadata log was read to its end, so that no durable record after the offset `last.end` was lost to
    damage."""
    voters: VoterEvidence
    written_at: int | None = None
    """The timestamp of the last batch that was read, in milliseconds; None if no batch follows the snapshot."""

    @property
    def voter_ids(self) -> tuple[int, ...]:
        """The voters that the last intact record about them names, even if it follows damage; empty if unknown."""
        return self.voters.ids


def recovered(disk: OfflineDisk, node: StoppedNode) -> Store:
    """Run the recovery on `disk`, and return a store that has every log open but does not serve yet. Raises
    `Unusable`."""
    now = node.now
    store, out = Store(LIMITS, node.rng, lambda file: True), Out()
    store.begin(now, out, node.boot_id)
    drain(store, disk, now, out)
    for name in logs_to_open(store):
        store.open(name, LogConfig(), now, out)
        drain(store, disk, now, out)
    return store


def logs_to_open(store: Store) -> tuple[str, ...]:
    """Return the names of the logs in a directory whose journal has been replayed.

    If a damaged journal may have lost records, the metadata log is among them even if it has no files. A node opens
    that log in any case, and then refuses to start, so the tools must see it too.
    """
    assert store.directory is not None
    if store.directory.may_lack_records and METADATA_LOG not in store.strays:
        return (METADATA_LOG, *store.strays)
    return store.strays


def drain(store: Store, disk: OfflineDisk, now: Now, out: Out) -> None:
    """Perform all effects.  Raises `Unusable` if the directory has failed."""
    for _ in perform_all(store, disk, now, out):
        pass
    if store.dead:
        raise Unusable(store.dead)


def inventory(disk: OfflineDisk) -> Inventory:
    listing = disk.perform(List(None))
    assert isinstance(listing, tuple)
    return Inventory(listing)


def segment_sizes(files: Inventory, log: str) -> dict[FileName, int]:
    """Return the size of each segment file of a log."""
    return {file: files[file] for file in files.of(log) if file.endswith(".log")}


def stored_election(disk: OfflineDisk) -> ElectionState:
    """Return the content of the vote file, or the initial state if the file is missing or damaged."""
    try:
        return decode_election(disk.read(ELECTION_FILE, 0, 1024))
    except Refused, OSError:
        return ElectionState()


def extent_of(log: Log) -> tuple[Offset, Offset]:
    return log.extent if log.quarantined else (log.start, log.end)


class Survey:
    """A `Survey` shows the state of a stopped node's data directory after the node's recovery. The recovery's changes
    are kept in memory (`Overlay`), so nothing is written. Raises `Unusable` or OSError."""

    def __init__(self, node: StoppedNode, disk: OfflineDisk) -> None:
        self.node = node
        self.disk = Overlay(disk)
        self.store = recovered(self.disk, node)
        self.files = inventory(self.disk)
        assert self.store.directory is not None
        self.dropped_tails = self.store.directory.dropped_tails
        """By log, the bytes at its end that the recovery takes for an interrupted write."""
        self.metadata_epoch_max = EPOCH_MAX
        """The highest epoch that a batch of the metadata log can truly have, if a batch has a higher one."""
        self._check_metadata_epoch()

    def _check_metadata_epoch(self) -> None:
        """Quarantine the metadata log if it ends in an epoch that the node has never reached."""
        election = stored_election(self.disk)
        log = self.store.logs.get(METADATA_LOG)
        if log is not None and (why := impossible_epoch(log, election)):
            log.quarantine(why, Out())
            self.metadata_epoch_max = election.epoch

    def segments(self, name: str) -> dict[FileName, int]:
        """The sizes of a log's segment files."""
        return segment_sizes(self.files, name)

    def snapshots(self) -> list[FileName]:
        """The names of the metadata snapshots."""
        return [file for file in self.files.files if snapshots.snapshot_id_of(file)]

    def snapshot_damage(self) -> str:
        """Return why the newest snapshot is damaged, or "" if it is intact or there is none."""
        newest = self._newest_snapshot()
        if newest is None:
            return ""
        file = snapshots.file_of(newest)
        return snapshots.why_damaged(self.disk.read(file, 0, self.files[file]))

    def _newest_snapshot(self) -> SnapshotId | None:
        return max(filter(None, map(snapshots.snapshot_id_of, self.files.files)), default=None)

    def metadata(self, without_snapshot: bool = False) -> KnownMetadata:
        """Read the metadata. `without_snapshot` is for a damaged snapshot; the result then counts as incomplete."""
        try:
            known = self._metadata(None if without_snapshot else self._newest_snapshot())
        except (Refused, WireError) as error:
            raise Unusable(f"the metadata in {self.node.path} cannot be read: {error}") from None
        return known._replace(complete=False) if without_snapshot else known

    def _metadata(self, newest: SnapshotId | None) -> KnownMetadata:
        image, history = Image(self.node.identity.cluster_id), VoterHistory()
        if newest is not None:
            file = snapshots.file_of(newest)
            content = snapshots.decode(self.disk.read(file, 0, self.files[file]))[1]
            history.begin(newest.end, content.voters, content.kraft_version)
            for record in content.records:
                image.apply(record)
        last = newest or SnapshotId(0, 0)
        covered = last.end
        log = self.store.logs.get(METADATA_LOG)
        extent = (0, 0) if log is None else extent_of(log)
        former_end = self.disk.read(METADATA_END_FILE, 0, 20)
        end = max(extent[1], int(former_end) if former_end.isdigit() else 0)
        voters = VoterEvidence(self.node.node_id, history)
        damaged_end = 0
        written_at = None
        for item in salvage(self.disk, METADATA_LOG, self.segments(METADATA_LOG), extent):
            if not isinstance(item, IntactBatch):
                damaged_end = item.end
                continue
            source, at, header = item
            end = max(end, header.next_offset)
            if header.is_control and header.base_offset >= covered:
                voters.learn_control(source.read(at, header.size))
            elif not voters.ids:
                voters.learn_founding(source.read(at, header.size))
            if header.base_offset == last.end:
                batch = memoryview(source.read(at, header.size))
                history.learn_batch(batch, header)
                for record in tail.read(batch)[0].records:
                    image.apply(record)
                last = SnapshotId(header.next_offset, max(last.epoch, header.leader_epoch))
                written_at = header.max_timestamp if header.max_timestamp > 0 else written_at
        voters.learn_election(stored_election(self.disk), last.epoch)
        if voters.has_others or {*image.brokers, *image.controllers} - {self.node.node_id}:
            # If the journal is damaged, nothing shows whether broken bytes at the end of the log were durable. Other
            # nodes may have those records, so a repair must not put an empty batch at their offsets.
            end = max(end, damaged_end)
        return KnownMetadata(image, history, last, covered, last.end >= end, voters, written_at)
