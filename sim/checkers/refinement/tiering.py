"""This module checks that tiered storage takes only steps that the specification `specs/Tiering.tla` allows.

A partition's *tier* is the part of its log that is in the bucket. The leader uploads segments and a manifest that lists
them, and proposes that manifest to the controller. Once the metadata has it, replicas may delete their local copies.

This module observes the nodes and the bucket, and repeats each change as an action of the specification. The run fails
if the action is not allowed, or breaks an invariant. The variables of the specification get their values as follows:

    log             the records in a replica's files, read when its local start moves, and when it leads or proposes
    leader, epoch   the partition in the newest metadata that any node has applied
    tier            the tier in that metadata; its objects (`needs`) and records (`recs`) are read from the bucket
    hw              the leader's high watermark at the time when it proposes a manifest or a log start offset
    store           the objects that exist in the bucket

A tier's `number` counts the versions of its manifest. Each of the `needs` has the `id` of an object, and `next`, the
offset after its last record: the object is needed until the log start offset reaches `next`. The class `Fn` holds such
a TLA+ value with named fields.

A record is identified by its offset, and by the leader epoch and the CRC of its batch. The comparison of a partition
ends when its topic is deleted, its tiering is switched off, or a replica is repaired or loses records through damage.
It also ends with an erasure, which changes the CRCs (see `specs/Erasure.tla`).

The rule RetainedAsConfigured is checked here too: a leader proposes a higher log start offset only if a client has
requested it, or if each batch below it is older than `retention.ms`, or is followed by at least `retention.bytes`.
"""

from collections.abc import Iterable
from functools import cache
from time import perf_counter_ns
from typing import NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import Image
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import formats, names
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Tier
from odradek.core.log.segments.segment import Segment
from odradek.core.log.store import log_name
from odradek.core.records.batch import Header, check_crc, scan
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import TopicPartition
from odradek.sim.checkers.discarded import check_discarded
from odradek.sim.checkers.files import parsed_file
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.damage import Damage, intact
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Compared, Tie
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation, World
from odradek.sim.world.bucket import Objects, SimulatedBucket
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value


@cache
def module(nodes: int) -> Spec:
    """Return the specification for a cluster with this number of nodes."""
    return load_module("Tiering", {"Replicas": set(range(1, nodes + 1))})


def _records(headers: Iterable[Header]) -> list[tuple[int, str]]:
    """Return the records of these batches as the specification has them."""
    return [
        (offset, f"{header.leader_epoch} {header.crc:x}")
        for header in headers
        for offset in range(header.base_offset, header.next_offset)
    ]


def _object_id(text: str) -> Value:
    """Return the specification's id for the object with this name: the `number` of the manifest for which it was
    uploaded, and its name within the folder of the tier."""
    name = names.parse_name(text)
    assert name is not None, text
    return (name.number, text.removeprefix(name.folder))


class Content(NamedTuple):
    """What one object in the bucket stands for, including the objects that it refers to: `needs` lists the objects that
    must exist for it, and `records` the records in them."""

    needs: list[Value]
    records: list[tuple[int, str]]


class ObservedLog(NamedTuple):
    """The state of a replica's log after the last step of its node."""

    log: Log
    generation: int
    """`Log.generation`, which changes when the log is truncated or emptied."""
    start: int
    end: int
    segments: list[Segment]


class TierWalk:
    """The comparison of one tiered partition with the specification."""

    def __init__(self, title: str, world: World, nodes: int, objects: Objects, folder: str) -> None:
        self.walk = Walk(module(nodes), title, module(nodes).initial()[0], world.count)
        """The current state of the specification. `walk["hw"]` reads a variable."""
        self.objects = objects
        """The content of the simulated bucket, by the name of each object."""
        self.folder = folder
        """The prefix of the names of this tier's objects."""
        self.tier = Tier(0, 0, 0, 0)
        """The tier in the newest metadata, from which `epoch` and `leader` come too."""
        self.epoch = -1
        """The leader epoch. The specification's epoch is higher by one, because its 0 precedes the first election."""
        self.leader = 0
        self.serving = False
        """Whether the elected replica has begun to lead in this epoch."""
        self.observed_logs: dict[int, ObservedLog] = {}
        """By node id: the log of its replica when it was last observed."""
        self.local_starts: dict[int, int] = {}
        """By node id: the first offset on its disk, as the specification has it."""
        self.last_proposal: tuple[object, ...] = ()
        """The log start offset and the `Tier` that the leader wanted to propose to the controller after its last
        step. The tuple is empty before the first proposal."""
        self.proposal_epochs: dict[str, int] = {}
        """By the name of a manifest, the leader epoch in which it was proposed."""
        self.uploaded_segments: dict[str, Content] = {}
        """A cache of `_read_segment`, by the name of the segment's index."""
        self.batches: list[Header] = []
        """The batches of the latest leader, including those that it has only in the bucket."""

    def take(self, action: str, *witnesses: Value) -> None:
        """Take one action of the specification with the arguments `witnesses`. Raises Violation if it is not
        allowed."""
        self.walk.take([(action, witnesses)], {})

    def follow_metadata(self, tier: Tier, leader: int, epoch: int) -> None:
        """Take the actions that lead to the tier, leader and leader epoch of the newest metadata image: Decide
        for an accepted manifest, Advance for a higher log start offset, and Elect for a new epoch. The specification
        always has a leader, so node 1 stands in while the partition has none."""
        old = self.tier
        self.tier = tier
        if tier.manifest and tier.number != old.number:
            self._drop_rival_proposals(tier)
            self.take("Decide", self.proposal_epochs.get(tier.manifest, -1), tier.number, tier.end)
        if tier.start != old.start:
            self.take("Advance", tier.start, tier.number)
        if epoch != self.epoch:
            self.epoch = epoch
            self.leader = leader
            self.serving = False
            self.take("Elect", max(1, leader), epoch + 1)

    def follow_reconciliation(self, tier: Tier) -> None:
        """If a leader has replaced the manifest by one that it has found in its bucket, make that the specification's
        tier. Such a tier has a higher number than its manifest. `specs/BucketInventory.tla` specifies that step; here
        the invariants judge its result from the next action on."""
        manifest = names.parse_name(tier.manifest)
        if manifest is None or tier.number in (self.tier.number, manifest.number):
            return
        self.tier = tier
        needs, records = self._read_manifest(tier.manifest, tier.end)
        live = frozenset(record for record in records if record[0] >= tier.start)
        adopted = Fn(number=tier.number, start=tier.start, end=tier.end, needs=frozenset(needs), recs=live)
        still_open = frozenset(proposal for proposal in self.walk["proposals"] if proposal["number"] > tier.number)
        self.walk.set_variables({"tier": adopted, "proposals": still_open})

    def _drop_rival_proposals(self, tier: Tier) -> None:
        """Among the specification's proposals with the same number as `tier`, keep only the one with the manifest that
        the controller accepted. There can be two, because a leader that restarts within its epoch uploads the same
        records again, and the action `Decide` cannot tell them apart."""
        proposals, manifest = self.walk["proposals"], _object_id(tier.manifest)
        rivals = [proposal for proposal in proposals if proposal["number"] == tier.number]
        others = {proposal for proposal in rivals if all(need["id"] != manifest for need in proposal["needs"])}
        if 0 < len(others) < len(rivals):
            self.walk.set_variables({"proposals": proposals - others})

    def _read_log(self, node: int, disk: Disk, segments: Iterable[Segment], end: int) -> None:
        """Read the records of a replica from its files, and make them its `log` in the specification. The action Become
        stands for all appends and truncations since the last reading."""
        start = self.local_starts.get(node, 0)
        files = [disk.files.get(segment.file) for segment in dict.fromkeys(segments)]
        headers = [
            header for file in files if file is not None and file.cache for header in parsed_file(intact(file)).headers
        ]
        if self.serving and node == self.leader and headers:
            self.batches = [header for header in self.batches if header.base_offset < headers[0].base_offset] + headers
        records = frozenset([record for record in _records(headers) if start <= record[0] < end])
        self.take("Become", node, Fn(start=start, end=end, recs=records))

    def follow_replica(self, node: int, replica: Leader | Follower, disk: Disk) -> None:
        """Take the actions that explain a change of the replica on `node`: Trim if it has deleted old segments, Reset
        if it has emptied its log, and Lead if it has begun to lead."""
        log, before = replica.log, self.observed_logs.get(node)
        self.observed_logs[node] = ObservedLog(log, log.generation, log.start, log.end, log.segments[:])
        begins_to_lead = isinstance(replica, Leader) and replica.epoch == self.epoch and not self.serving
        if log.start < self.local_starts.get(node, 0):
            self.local_starts[node] = log.start
            self._read_log(node, disk, log.segments, log.end)
        elif log.start > self.local_starts.get(node, 0):
            if before is not None and self._has_kept_records(node, before, log):
                self._read_log(node, disk, [*before.segments, *log.segments], log.end)
                self.take("Trim", node, log.start)
            else:
                self.take("Reset", node, log.start)
            self.local_starts[node] = log.start
        if begins_to_lead:
            self._read_log(node, disk, log.segments, log.end)
            self.take("Lead")
            self.serving = True

    def _has_kept_records(self, node: int, before: ObservedLog, log: Log) -> bool:
        """Return whether the log has kept its records since the observation `before`, instead of being emptied.

        A restart creates a new `Log`, whose generation cannot be compared with the old one. A follower may have emptied
        its log meanwhile, so it counts as emptied. The serving leader counts as having kept its records: it may restart
        within its epoch, and apply a new log start offset before it is observed again."""
        if before.log is log:
            return before.generation == log.generation
        return self.serving and node == self.leader

    def check_proposal(self, leader: Leader, start: int, proposed: Tier | None, host: Host, deleted_below: int) -> None:
        """Check the log start offset and the manifest that the leader is about to propose to the controller. Clients
        have requested the deletion of the records before `deleted_below`."""
        if (start, proposed) == self.last_proposal:
            return
        is_retention = start > max(deleted_below, self.tier.start) and self.last_proposal[:1] != (start,)
        self.last_proposal = (start, proposed)
        self._read_log(self.leader, host.disk, leader.log.segments, leader.log.end)
        if is_retention:
            self._check_retention(leader.log, max(deleted_below, self.tier.start), start, host.now.wall)
        if leader.high_watermark > self.walk["hw"]:
            self.take("Commit", leader.high_watermark)
        if (
            proposed is not None
            and proposed.number > self.tier.number
            and proposed.manifest not in self.proposal_epochs
        ):
            self.proposal_epochs[proposed.manifest] = self.epoch + 1
            needs, records = self._read_manifest(proposed.manifest, proposed.end)
            content = {"needs": frozenset(needs), "recs": frozenset(records)}
            self.take("Propose", Fn(epoch=self.epoch + 1, number=proposed.number, end=proposed.end, **content))

    def _check_retention(self, log: Log, old_start: int, start: int, wall_ms: int) -> None:
        """Check that retention may move the log start offset from `old_start` to `start`. At least `retention.bytes`
        must follow the last deleted batch that has not expired. Appends in flight count too, although they are in no
        file yet."""
        deleted = [header for header in self.batches if old_start < header.next_offset <= start]
        fresh = [header for header in deleted if not 0 <= log.config.retention_ms < wall_ms - header.max_timestamp]
        if not fresh:
            return
        later_bytes = sum(header.size for header in self.batches if header.base_offset > fresh[-1].base_offset)
        later_bytes += sum(segment.size - segment.written.position for segment in log.segments)
        if not 0 <= log.config.retention_bytes <= later_bytes:
            what = f"offset {fresh[-1].base_offset} has not expired, and only {later_bytes} bytes follow it"
            raise Violation("RetainedAsConfigured", f"{self.walk.name} is to begin at {start}, but {what}")

    def _read_manifest(self, name: str, end: int) -> Content:
        """Return the content of the manifest `name`, which ends at the offset `end`. A long manifest is a tree: an
        entry of level 0 is a segment, and any other entry is a *page*, an object that lists further entries."""
        found = Content([Fn(id=_object_id(name), next=end)], [])
        for entry in formats.decode_manifest(self.objects[name]) if name in self.objects else ():
            if entry.next > self.tier.start:
                below = (
                    self._read_manifest(entry.name(self.folder), entry.next)
                    if entry.level
                    else self._read_segment(entry)
                )
                found.needs.extend(below.needs)
                found.records.extend(below.records)
        return found

    def _read_segment(self, entry: formats.ManifestEntry) -> Content:
        """Return the objects of an uploaded segment, and the intact records that the bucket has in them."""
        name = entry.name(self.folder)
        if name not in self.uploaded_segments:
            object_names, records = [name], []
            if name in self.objects:
                index = formats.decode_index(self.objects[name])
                object_names += [entry.name(self.folder, names.PRODUCERS)] if index.producers else []
                for chunk in index.chunks:
                    object_names.append(entry.name(self.folder, names.part_kind(chunk.part)))
                    data = self.objects.get(object_names[-1], b"")[chunk.at : chunk.at + chunk.size]
                    records += _records(header for at, header in scan(data) if check_crc(data, at))
            self.uploaded_segments[name] = Content(
                [Fn(id=_object_id(object_name), next=entry.next) for object_name in object_names], records
            )
        return self.uploaded_segments[name]


class Tiers(Tie):
    """The comparison of all tiered partitions of one run. The simulator calls it after each step of a node, and after
    each change of the bucket."""

    def __init__(
        self,
        world: World,
        nodes: int,
        bucket: SimulatedBucket,
        marks: dict[str, Marks],
        deletions: dict[NamedPartition, int],
        damage: Damage,
    ) -> None:
        self.damage = damage
        """Knows which logs the injected faults of disks may have changed."""
        self.excluded: set[TopicPartition] = set()
        """The partitions that are no longer compared, because a replica was repaired, or has lost records through
        damage."""
        self.deletions = deletions
        """For each partition, the offset below which clients have requested the deletion of records."""
        self.world = world
        self.nodes = nodes
        self.bucket = bucket
        self.marks = marks
        """By the name of a node: what other checkers know of it, including the replicas that its last step changed."""
        self.applied = 0
        """The highest offset of the metadata log that any node has applied."""
        self.walks: dict[TopicPartition, TierWalk] = {}
        self.known: dict[TopicPartition, None] = {}
        """The partitions that have ever had a tier. Switching tiering off and on again begins a new tier, with another
        `Tier.generation`. Only the first tier of each partition is compared."""

    def compared(self) -> Compared:
        """Return True for each tiered partition that is being compared, and False for each one in `excluded`."""
        return {"Tiering": [partition in self.walks for partition in (*self.walks, *self.excluded)]}

    def repaired(self, host: Host, log: str) -> None:
        """Stop comparing a partition whose log was rewritten."""
        for partition in [partition for partition in self.walks if log_name(partition) == log]:
            self._exclude(partition)

    def _exclude(self, partition: TopicPartition) -> None:
        del self.walks[partition]
        self.excluded.add(partition)

    def began(self, host: Host) -> None:
        """Do nothing: `stepped` examines a log once its replica is a leader or a follower."""

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: lost records are noticed when the node has restarted."""

    def ends(self) -> None:
        """Do nothing at the end of the run: the checker of each partition has already counted the specification's
        actions that it took."""

    def changed(self, effect: ef.PutObject | ef.DeleteObject) -> None:
        """Take the action Put or Collect for an object that was written to the bucket or deleted from it."""
        name = names.parse_name(effect.name)
        walk = next(
            (candidate for candidate in self.walks.values() if name is not None and candidate.folder == name.folder),
            None,
        )
        if walk is not None and not self.stopped:
            walk.take("Put" if isinstance(effect, ef.PutObject) else "Collect", _object_id(effect.name))

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check what a step of a node has changed: the metadata, then its replicas, then the proposals of its
        leaders."""
        node = host.node
        if node is None or node.life.stage not in AMONG_NODES:
            return
        began, broker = perf_counter_ns(), node.broker
        if broker.metadata.applied > self.applied:
            self.applied = broker.metadata.applied
            self._follow_image(broker.metadata.image)
        tiering = TIERING.if_loaded(broker)
        if broker.ready and tiering is not None:
            for replica in self.marks[host.name].changes.replicas:
                if replica.partition in self.walks and not replica.log.quarantined:
                    self._check_replica(host, broker.config.node_id, replica)
            for partition, led in tiering.led.items():
                walk = self.walks.get(partition)
                if walk is not None and walk.serving and led.leader.epoch == walk.epoch and led.is_current:
                    deleted_below = self.deletions.get((led.leader.name, partition.partition), 0)
                    walk.check_proposal(led.leader, led.start, led.proposed, host, deleted_below)
        self.spent_ns += perf_counter_ns() - began

    def _check_replica(self, host: Host, node: int, replica: Leader | Follower) -> None:
        """Check a changed replica, and that it has verified the bucket's copy before it deleted local records."""
        walk, log = self.walks[replica.partition], replica.log
        before = walk.observed_logs.get(node)
        is_shorter = before is not None and before.log is not log and log.end < before.log.durable
        if is_shorter and self.damage.affects(host, log.name):
            self._exclude(replica.partition)
            return
        walk.follow_replica(node, replica, host.disk)
        if before is not None and before.log is log:
            check_discarded(self.bucket, host.name, walk.tier, before.start, min(before.end, log.start))

    def _follow_image(self, image: Image) -> None:
        """Apply newer metadata: stop comparing the tiers that are gone, begin with new ones, and update the others."""
        for partition, walk in list(self.walks.items()):
            tier = image.tiers.get(partition)
            has_ended = tier is None or names.folder_of(image.incarnation, partition, tier.generation) != walk.folder
            if has_ended or partition in image.erasures:
                del self.walks[partition]
        for partition, tier in image.tiers.items():
            if partition not in self.known and partition not in image.erasures and (tier.number, tier.end) == (0, 0):
                title = f"{image.topics_by_id[partition.topic_id].name} {log_name(partition)}"
                folder = names.folder_of(image.incarnation, partition, tier.generation)
                self.walks[partition] = TierWalk(title, self.world, self.nodes, self.bucket.objects, folder)
            self.known[partition] = None
            state = image.partition(partition)
            if state is None:
                raise Violation("TierEndsWithItsTopic", f"{log_name(partition)} has a tier, and does not exist")
            if partition in self.walks:
                if self.bucket.was_split:  # A leader then lacks the decided manifest, and may have a rival of it.
                    self.walks[partition].follow_reconciliation(tier)
                self.walks[partition].follow_metadata(tier, state.leader, state.leader_epoch)
