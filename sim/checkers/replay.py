"""This checker verifies that derived state equals a replay of its log: the metadata image, the state of each kind of
coordinator, and the leader epochs and producers of each replica. It compares whenever such state is stored or loaded,
whenever a replica gets a role, and at intervals.

Invariant: it compares only when all appends are written and no decision is in flight, so that both sides have the same
records. A comparison that is due waits for that. A replay continues the previous replay only if the files still begin
with the bytes that were read then.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any, Final

from odradek.core import effects as ef
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.controller.state.records import decode
from odradek.core.coordinator.checkpoint import HEADER_NAME, checkpoint_in
from odradek.core.coordinator.host import ShardHost
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import Budget, ShardOut
from odradek.core.features.groups.stored.stored_groups import StoredGroups
from odradek.core.features.share_partitions.coordinator_shard import ShareShard
from odradek.core.features.transactions.schema import entry_record
from odradek.core.log.config import Durability
from odradek.core.log.partition import producer_snapshots
from odradek.core.log.partition.log import Log
from odradek.core.log.producers import producer_table
from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.metadata import snapshots
from odradek.core.node import Node
from odradek.core.records.batch import Header, scan
from odradek.core.records.build import Record
from odradek.core.types import Now, Offset, WallMs
from odradek.sim.checkers.changes import Replica
from odradek.sim.checkers.evictions import Evictions
from odradek.sim.checkers.files import Shown, epochs_of, headers, parsed, producers_of
from odradek.sim.checkers.unpacked import ABORT_KEY, unpacked
from odradek.sim.world import Violation
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import Host

REPLAY_EVERY: Final = 211
"""After this many steps of a node, all its state is compared, even if none was stored or loaded."""

REPLAYED: Final = "replayed: "
"""The prefix of the counters, which continue with the kind of state."""

decoded = lru_cache(maxsize=4096)(decode)
"""A cached `decode` of metadata records, because each node has the same ones."""


class Replays:
    """The replays of one node's logs, each with the bytes that it has read."""

    def __init__(self, count: Callable[[str], None]) -> None:
        self._count = count
        self._compared: dict[object, tuple[object, ...]] = {}
        """For each part of the node's state, the values at its last comparison that change when it is stored or loaded.
        A part is due if these differ."""
        self.image: Image | None = None
        self.read = b""
        self.base = (0, b"")
        """The end and the bytes of the snapshot with which `image` began."""
        self.replayed_groups: dict[tuple[str, int], tuple[StoredGroups, bytes]] = {}
        """A cache of the group state that a replay has given, with the bytes that were replayed. The key is the log's
        name and the limit `foreign_records_per_shard` that the replay used."""

    def check_all_again(self) -> None:
        """Make all comparisons due."""
        self._compared.clear()

    def check_machines(self, node: Node, disk: Disk, is_trusted: Callable[[], bool] = lambda: True) -> None:
        """Compare the metadata image and the coordinators with a replay of their logs, as far as that is due and
        possible. `is_trusted` returns whether the disk can be expected to have what the node has written."""
        metadata = node.broker.metadata
        version: tuple[object, ...] = (metadata.snapshots.latest,)
        if self._compared.get(metadata) != version and metadata.applied == metadata.log.end == metadata.log.written:
            self._compared[metadata] = version
            if is_trusted() and (data := whole(metadata.log, disk)) is not None:
                if self._image(node, disk, data) != metadata.image:
                    raise Violation("StateEqualsReplay", "the metadata image differs from a replay of its log")
                self._count(REPLAYED + "metadata")
        for topic, coordinator in node.broker.coordinators.items():
            for host in coordinator.hosts.values():
                log = host.leader.log
                # These change when the shard is loaded, and when it begins or ends a checkpoint of its state.
                version = (host.shard, host.history.since, host.history.restating)
                if host.loading or self._compared.get(host) == version or log.written != log.end:
                    continue
                self._compared[host] = version
                if is_trusted() and (data := whole(log, disk)) is not None:
                    self._check_shard(node, host, data)
                    self._count(REPLAYED + topic)

    def _check_shard(self, node: Node, host: ShardHost[Any], data: bytes) -> None:
        """Compare a coordinator with a replay of `data`, its whole log, and with a replay from its last checkpoint."""
        from_start = data if host.leader.log.start == 0 else None
        from_checkpoint = since_checkpoint(data, host.kind.checkpoint_key)
        for rule, batches in (("StateEqualsReplay", from_start), ("CheckpointSuffices", from_checkpoint)):
            if batches is None:
                continue
            if host.kind.topic == OFFSETS_TOPIC:
                stored_groups = self._replay_groups(
                    f"{host.name} {rule}", node.limits.foreign_records_per_shard, batches
                )
                is_equal = _content(stored_groups) == _content(host.shard.stored_groups)
            elif host.kind.topic == TRANSACTIONS_TOPIC:
                live = dict([entry_record(txn_id, host.shard.entries[txn_id]) for txn_id in host.shard.entries])
                newest = {record.key: record.value for _, record in records_in(batches)}
                is_equal = {key: value for key, value in newest.items() if value is not None} == live
            else:
                is_equal = _share_states(batches) == host.shard.stored
            if not is_equal:
                raise Violation(rule, f"shard {host.name} differs from a replay of its log")

    def check_replicas(
        self,
        host: Host,
        replicas: list[Replica],
        effects: list[ef.Effect],
        is_trusted: Callable[[str], bool],
        wall: WallMs,
        evictions: Evictions,
    ) -> None:
        """Compare the epochs and producers of these replicas, as far as that is due, and the snapshots of producers
        that a step stores. `wall` is the latest time by which producers may have expired."""
        assert host.node is not None
        for replica in replicas:
            log = replica.log
            version = (replica, log.producers, log.generation)
            if self._compared.get(log.name) != version and log.written == log.end and log.rebuild is None:
                self._compared[log.name] = version
                if not log.quarantined and is_trusted(log.name):
                    check_derived(replica.name, log, host.disk, wall, evictions)
                    self._count(REPLAYED + "epochs and producers")
        for effect in effects:
            if type(effect) is ef.Replace and effect.file.endswith(producer_snapshots.SUFFIX):
                stored = host.node.store.logs.get(effect.file.partition("/")[0])
                if stored is not None and is_trusted(stored.name):
                    _check_snapshot(stored, host.disk, effect.data, wall, evictions)
                    self._count(REPLAYED + "snapshots of producers")

    def _image(self, node: Node, disk: Disk, data: bytes) -> Image:
        """Return the metadata image that results from the newest snapshot, if there is one, and the later records."""
        latest = node.broker.metadata.snapshots.latest
        begins, snapshot = 0, b""
        if latest is not None:
            begins, snapshot = latest.end, bytes(disk.files[snapshots.file_of(latest)].cache or b"")
        if self.image is None or self.base != (begins, snapshot) or not data.startswith(self.read):
            self.image, self.read, self.base = Image(node.broker.cluster_id), b"", (begins, snapshot)
            for kept in snapshots.decode(snapshot)[1].records if latest is not None else ():
                self.image.apply(kept)
        for header, record in records_in(data[len(self.read) :]):
            if record.value is not None and not header.is_control and record.offset >= begins:
                self.image.apply(decoded(record.value))
        self.read = data
        return self.image

    def _replay_groups(self, name: str, foreign_max: int, data: bytes) -> StoredGroups:
        stored_groups, read = self.replayed_groups.get((name, foreign_max), (None, b""))
        if stored_groups is None or not data.startswith(read):
            stored_groups, read = StoredGroups(foreign_max, CoordinatorMemory(1 << 60)), b""
        for header, record in records_in(data[len(read) :]):
            assert record.key is not None
            if header.is_control:
                stored_groups.end_txn(header.producer_id, record.key != ABORT_KEY)
            else:
                stored_groups.apply(record.key, record.value, header.producer_id)
        self.replayed_groups[name, foreign_max] = (stored_groups, data)
        return stored_groups


def _content(stored_groups: StoredGroups) -> tuple[object, ...]:
    return (
        stored_groups.metadata,
        stored_groups.records,
        stored_groups.offsets,
        stored_groups.pending,
        stored_groups.by_topic,
    )


def _share_states(data: bytes) -> object:
    """Return the states that a new share coordinator loads from the batches `data`."""
    shard = ShareShard(CoordinatorMemory(1 << 60), lambda topic_id: False)
    for header, record in records_in(data):
        shard.replayed(header, [record])
    shard.loaded(Budget(1 << 60), Now(0, 0), ShardOut())
    return shard.stored


def check_derived(topic: str, log: Log, disk: Disk, latest_wall: WallMs, evictions: Evictions) -> None:
    """Check that the epochs and producers of a log equal what replaying its batches gives. The state of a producer may
    omit the batches that are older than `producer.id.expiration.ms` at the time `latest_wall`, and those that one
    of the `evictions` has taken."""
    if log.written != log.end or log.rebuild is not None:
        return
    found = _batches(log, disk, log.end)
    shown = tuple([(epoch, max(start, log.start)) for epoch, start in epochs_of(found)])
    held = tuple([(epoch, max(start, log.start)) for epoch, start in log.epochs.entries if start < log.end])
    if found and shown != held:
        raise Violation("EpochCacheMatchesLog", f"{topic} {log.name}: batches show {shown}, the log knows {held}")
    _check_producers(f"{topic} {log.name}", log, disk, log.producers.table, found, latest_wall, evictions)


def _check_snapshot(log: Log, disk: Disk, data: bytes, latest_wall: WallMs, evictions: Evictions) -> None:
    """Check that a file with the producers of a log holds what replaying the batches below its offset gives."""
    snapshot = producer_snapshots.decode(data)
    if snapshot is None:
        raise Violation("StateEqualsReplayOfLog", f"{log.name}: a snapshot of its producers cannot be decoded")
    _, table = producer_table.decode(snapshot.producers) or (0, ProducerTable())
    found = _batches(log, disk, snapshot.offset)
    title = f"the snapshot of {log.name} at {snapshot.offset}"
    _check_producers(title, log, disk, table, found, latest_wall, evictions)


def _batches(log: Log, disk: Disk, end: Offset) -> list[Header]:
    """Return the headers of a log's batches from its start up to `end`."""
    return [header for header in headers(log, disk, end) if header.next_offset > log.start]


def _check_producers(
    title: str,
    log: Log,
    disk: Disk,
    table: ProducerTable,
    found: list[Header],
    latest_wall: WallMs,
    evictions: Evictions,
) -> None:
    """Compare a table of producers with the batches `found`. It may also remember batches that were deleted.

    Compaction keeps the last committed batches of a producer. Without `durability=sync`, a power cut may take these.
    The table then rightly goes back to earlier batches, which compaction has removed.
    """
    may_lack_last_batches = disk.had_power_cut and log.config.durability is not Durability.SYNC
    expired_before = latest_wall - log.config.producer_expiration_ms
    expired = {header.next_offset - 1 for header in found if header.max_timestamp <= expired_before}
    for producer_id, (epoch, shown) in producers_of(found).items():
        known = table.find(producer_id)
        batches = () if known is None else known.batches
        remembered = [Shown(*batch[:3]) for batch in batches if not 0 <= batch.last_offset < log.start]
        forgotten = shown[: max(0, len(shown) - len(remembered))]
        may_forget = forgotten and (
            forgotten[-1].offset in expired or evictions.explain(log.name, producer_id, forgotten[-1].offset)
        )
        seen = shown[len(forgotten) :] if may_forget else shown
        if not seen:
            continue
        if may_lack_last_batches and remembered and seen[-1].offset < remembered[-1].offset < log.cleaned.thinned_end:
            continue
        last = -1 if log.cleaned.thinned_end else 0  # Compaction may keep only the last batch.
        if known is None or known.epoch != epoch or remembered[last:] != seen[last:]:
            what = f"producer {producer_id} is {known}, its batches show {epoch} {seen}"
            raise Violation("StateEqualsReplayOfLog", f"{title}: {what}")


def since_checkpoint(data: bytes, key: bytes) -> bytes | None:
    """Return the batches of a coordinator's log `data` that the coordinator would replay when it loads from its last
    checkpoint. Return None if there is no checkpoint."""
    if HEADER_NAME not in data:
        return None
    view, batches = memoryview(data), list(scan(data))
    for at, header in reversed(batches):
        if (found := checkpoint_in(view[at : at + header.size], header, key)) is not None:
            return data[next(at for at, header in batches if header.next_offset > found.start) :]
    return None


def whole(log: Log, disk: Disk) -> bytes | None:
    """All batches in a log's files; None if the files are incomplete."""
    if log.written != log.end or log.quarantined:
        return None
    files, end = parsed(log, disk), log.start
    for file in files:
        if file.damaged:
            return None
        if file.headers:
            end = file.headers[-1].next_offset
    return b"".join([file.data for file in files]) if end == log.end else None


def records_in(data: bytes) -> Iterator[tuple[Header, Record]]:
    """The records of undamaged batches, each with the header of its batch."""
    for at, header in scan(data):
        for record in unpacked(data[at : at + header.size]) or ():
            yield header, record
