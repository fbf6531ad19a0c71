"""This module maps the partitions of a source cluster, and their mirrored copies in a target cluster, to the
specification Mirror.

    history, srcEnd    the batches that the source has committed
    copy, end, known   the batches that the target has committed since the last reset
    resets, state      the committed metadata of the target
    issued, acked      the producer ids and acknowledgements that the producers of the target received

An append is checked from its commit on. A batch counts as accepted from the mirror if its leader epoch is from before
the promotion. Every other replica of the target must commit the same records.

Invariant: every batch below a high watermark of either cluster is read from the disk before compaction can change it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from time import perf_counter_ns
from typing import Final
from zlib import crc32

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import Image
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.partition.log import Log
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS, outcome_in
from odradek.core.log.segments.segment import log_file
from odradek.core.records.batch import HEADER_BYTES, Header, parse, scan
from odradek.core.records.build import Record, records
from odradek.core.replica.leader import Leader
from odradek.core.types import FileName, TopicPartition
from odradek.core.wire import mirrors as wire
from odradek.sim.checkers.account.stored import log_of, segment_contents, segments
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import POWER_CUT
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import FALSE, TRUE, Fn, Value, boolean

EMPTY: Final[frozenset[Value]] = frozenset()


@lru_cache(maxsize=1)
def module() -> Spec:
    """The specification."""
    return load_module("Mirror")


def described(record: Record, header: Header) -> Value:
    """Returns a record as a value of the specification."""
    outcome = outcome_in(record) if header.is_control else None
    kind = "tombstone" if record.value is None else "value"
    return Fn(
        off=record.offset,
        kind=kind if outcome is None else "commit" if outcome.commit else "abort",
        key="" if header.is_control else (record.key or b"").hex(),
        pid=header.producer_id,
        txn=boolean(header.is_transactional),
        body=crc32(repr(record[1:]).encode()),
    )


class CommittedReader:
    """This reader returns each committed batch of one log of one process once. It remembers the next offset, and the
    probable position of that offset's batch."""

    def __init__(self, log: Log, resets: int) -> None:
        self.log = log
        self.resets = resets
        self.next = log.start
        self._generation = log.generation
        self._position = ("", -1, 0)

    def fresh(self, host: Host, first: int, high_watermark: int) -> Iterator[tuple[Header, list[Record]]]:
        """Yield the committed batches that end after `first` and have not been read yet. The step that commits a batch
        may also move the log start beyond it."""
        self.next = max(self.next, first)
        if self._generation != self.log.generation:  # It may have been emptied, and its old files say nothing.
            self._generation, self.next = self.log.generation, max(self.next, self.log.start)
        while self.next < high_watermark and (file := self._file(host)) is not None:
            data = host.disk.files[file].cache or b""
            at = self._position[2] if self._position[:2] == (file, self.log.generation) else 0
            header = parse(data, at)
            if header.next_offset > high_watermark:
                return
            self._position = (file, self.log.generation, at + header.size)
            if header.next_offset > self.next:
                self.next = header.next_offset
                yield header, list(records(bytes(data[at : at + header.size]))) if header.size > HEADER_BYTES else []

    def _file(self, host: Host) -> str | None:
        """Returns the file that holds the next offset. The file of a segment that was deleted in this step is still on
        the disk."""
        segment = self.log.segment_of(self.next)
        if segment is not None and segment.base <= self.next:
            return segment.file
        there = [name for name, file in host.disk.files.items() if file.cache and name.endswith(".log")]
        first, last = (log_file(self.log.name, base).removesuffix("log") for base in (0, self.next))
        return max([name for name in there if first <= name[: len(last)] <= last], default=None)


class MirroredPartition:
    """This class checks one mirrored partition against the specification."""

    def __init__(self, world: World, partition: NamedPartition, compacts: bool, is_synced: bool) -> None:
        values: dict[str, Value] = dict.fromkeys(module().variables, EMPTY)
        values |= dict.fromkeys(("srcStart", "srcEnd", "end", "resets", "copied"), 0)
        values |= {"compacts": boolean(compacts), "timely": TRUE, "late": FALSE}
        state = tuple([(values | {"state": "mirroring"})[name] for name in module().variables])
        self.walk = Walk(module(), f"the copy of {partition}", state, world.count)
        self.is_synced = is_synced
        self.timely = True
        """Whether no clock of the source can have let a tombstone or a marker expire early."""
        self.source_end = self.end = 0
        self.resets = -1
        self.state = wire.MIRRORING
        self.promoted_in = -1
        """The first leader epoch of the promotion, or -1 before it."""
        self.stored: dict[int, Value] = {}
        self._highest_source_start = 0
        self._starts_moved_back: dict[int, int] = {}
        """For a log start of the source, the lowest one that a leader of the source has had after it."""

    def source_starts_at(self, start: int) -> None:
        """Record the log start of a leader of the source. Each replica deletes by itself, so it may be lower than that
        of the previous leader."""
        highest = self._highest_source_start = max(self._highest_source_start, start)
        if start < self._starts_moved_back.get(highest, highest):
            self._starts_moved_back[highest] = start

    def source_moved_back_from(self, copy_start: int) -> bool:
        """Whether the source partition's log start offset has once reached `copy_start`, and has later moved back below
        it, as it can after a change of leader."""
        return any(lowest < copy_start <= highest for highest, lowest in self._starts_moved_back.items())

    def written(self, header: Header, found: list[Record]) -> None:
        """Take the action Write for a batch that the source cluster has committed."""
        self.source_end = header.next_offset
        self.walk.take([("Write", (frozenset(described(record, header) for record in found), self.source_end))], {})

    def decided(self, image: Image, partition: TopicPartition) -> None:
        """Take the actions for resets and changes of the mirror's state, after the target cluster has committed more
        metadata."""
        stored, state = image.mirrors.partition(partition), image.mirrors.topics[partition.topic_id].state
        if self.resets < 0:
            self.resets, self.end = 0, stored.start_offset
            self.walk.set_variables({"end": self.end, "copied": self.end})
        while self.resets < stored.resets:
            self.resets, self.end, self.stored = self.resets + 1, stored.start_offset, {}
            self.walk.take([("Reset", (self.end,))], {"resets": self.resets})
        if self.state == wire.MIRRORING < state:
            self.state = wire.PROMOTING
            self.promoted_in = image.topics_by_id[partition.topic_id].partitions[partition.partition].leader_epoch
            self.walk.take([("Promote", ())], {})
        if self.state == wire.PROMOTING and stored.sealed_epoch >= 0:
            self.state = wire.PROMOTED
            self.walk.take([("Seal", ())], {})

    def committed(self, node: str, header: Header, found: list[Record]) -> None:
        """Check a batch that a replica in the target cluster has committed."""
        values = {record.offset: described(record, header) for record in found}
        if header.next_offset <= self.end:
            if any(self.stored.get(offset) != value for offset, value in values.items()):
                raise Violation(
                    "CommittedStable", f"{self.walk.name}: {node} has other records at {header.base_offset}"
                )
            return
        self.stored |= values
        self.end = header.next_offset
        if not 0 <= self.promoted_in <= header.leader_epoch:
            sent = {"from": header.base_offset, "to": self.end, "recs": frozenset(values.values())}
            self.walk.take([("Commit", (Fn(resets=self.resets, **sent),))], {"end": self.end})
        elif header.is_control:
            label = ("Forget", ()) if header.producer_id == ALL_PRODUCERS else ("Abort", (header.producer_id,))
            self.walk.take([label], {"end": self.end})
        else:
            self.walk.take([("Produce", (value,)) for value in values.values()], {"end": self.end})

    def acknowledged(self, record: Record, header: Header) -> None:
        """A producer of the target has received the acknowledgement of this record, with its offset."""
        acked = self.walk["acked"]
        assert isinstance(acked, frozenset)
        self.walk.set_variables({"acked": acked | {described(record, header)}})


def _has_delete_horizon(host: Host, log: str) -> bool:
    files = segments(host.disk, log)
    return any(header.has_delete_horizon for _, file in files for _, header in scan(bytes(file.cache or b"")))


def _leads_uncleanly(replica: object, image: Image) -> bool:
    """Return whether a replica leads a partition that has had an unclean election."""
    state = image.partition(replica.partition) if isinstance(replica, Leader) else None
    return state is not None and state.unclean_epoch >= 0


class Mirrored(Tie):
    """This `Tie` observes the hosts of both clusters.

    The specification assumes that neither cluster loses committed records. So a partition without `durability=sync`
    leaves `partitions` when a replica leads after an unclean election, and a power cut has changed its segments.
    """

    modules = ("Mirror",)

    def __init__(self, partitions: dict[NamedPartition, MirroredPartition], targets: tuple[str, ...]) -> None:
        self.partitions = partitions
        self.targets = targets
        self.readers: dict[tuple[str, NamedPartition], CommittedReader] = {}
        self.last_bounds: dict[str, dict[object, tuple[int, int]]] = {}
        """By node: the high watermark and log start of each replica of its process, when it was last read."""
        self.applied = -1
        self.has_replicated_source = False
        self._compactions: dict[tuple[str, str], object] = {}
        """By node and log of the source: its `Log.cleaned` when it was last searched for delete horizons."""
        self._cut: set[str] = set()
        """The logs whose segments a power cut has changed on some node."""

    @contextmanager
    def around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        """Compare the segments of a disk before and after a power cut."""
        before = segment_contents(host.disk) if kind == POWER_CUT else None
        yield
        if before is not None:
            self._cut.update(log_of(name) for name, _ in before ^ segment_contents(host.disk))

    def _find_early_horizons(self, host: Host) -> None:
        """Find the partitions with a delete horizon on a machine of the source that has rebooted. A reboot sets the
        clock back, so such a horizon is early for the machines that copy its batch."""
        assert host.node is not None
        for name, replica in host.node.broker.replicas.by_log.items():
            if self._compactions.get((host.name, name)) is replica.log.cleaned:
                continue
            self._compactions[host.name, name] = replica.log.cleaned
            mirrored = self.partitions.get((replica.name, replica.partition.partition))
            if mirrored is not None and mirrored.timely and _has_delete_horizon(host, name):
                mirrored.timely = False
                mirrored.walk.set_variables({"timely": FALSE})

    def began(self, host: Host) -> None:
        self.last_bounds[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def ends(self) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.node is None:
            return
        broker, began = host.node.broker, perf_counter_ns()
        is_target, last_bounds = host.name in self.targets, self.last_bounds[host.name]
        if is_target and hasattr(broker, "metadata") and broker.metadata.applied > self.applied:
            self.applied = broker.metadata.applied
            self._decided(broker.metadata.image)
        if self.has_replicated_source and not is_target and host.boot_at > 0 and broker.ready:
            self._find_early_horizons(host)
        commits = broker.ready or host.node.stage in (Stage.STOPPING, Stage.HALTED)  # Waiting fetches get the records.
        for replica in broker.replicas.by_log.values() if commits else ():
            bounds = replica.high_watermark, replica.log.earliest
            if last_bounds.get(replica) == bounds:
                continue
            last_bounds[replica] = bounds
            partition, log = (replica.name, replica.partition.partition), replica.log
            mirrored = self.partitions.get(partition)
            if mirrored is None or log.quarantined:
                continue
            if not mirrored.is_synced and log.name in self._cut and _leads_uncleanly(replica, broker.metadata.image):
                host.world.count("copies that a power cut may have shortened")
                del self.partitions[partition]
                continue
            resets = broker.metadata.image.mirrors.partition(replica.partition).resets if is_target else 0
            reader = self.readers.get((host.name, partition))
            if reader is None or reader.log is not log or reader.resets != resets:
                reader = self.readers[host.name, partition] = CommittedReader(log, resets)
            if not is_target:
                if isinstance(replica, Leader):
                    mirrored.source_starts_at(log.earliest)
                for header, batch_records in reader.fresh(host, mirrored.source_end, replica.high_watermark):
                    mirrored.written(header, batch_records)
            elif resets == mirrored.resets:
                for header, batch_records in reader.fresh(host, 0, replica.high_watermark):
                    mirrored.committed(host.name, header, batch_records)
        self.spent_ns += perf_counter_ns() - began

    def _decided(self, image: Image) -> None:
        for (name, index), mirrored in self.partitions.items():
            topic = image.topics.get(name)
            if topic is not None and index < len(topic.partitions) and topic.topic_id in image.mirrors.topics:
                mirrored.decided(image, TopicPartition(topic.topic_id, index))

    def issued(self, producer_id: int) -> None:
        """Record that the target cluster has issued this producer id."""
        for mirrored in self.partitions.values():
            mirrored.walk.set_variables({"issued": frozenset({producer_id})})
