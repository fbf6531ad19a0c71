"""This module tracks which uploaded records this broker has itself read from its bucket.

The metadata has a tier for each tiered partition: the range of offsets that its leaders have uploaded.  That does not
prove that this broker has the same bucket, that its credentials allow reading, or that the objects are still there.  So
a replica gives up local records only after it has read them from its own bucket, with the right checksums, shortly
before.  Until then it keeps them.

The *manifest* is an object in the bucket that lists the uploaded segments of a partition, directly or through further
objects, its *pages*. The *periodic check* visits the broker's tiered replicas every
`remote.log.manager.task.interval.ms`. A *loss* is a range of offsets whose object is missing or damaged.

Four kinds of inspection (`inspections.py`) gather the evidence:

* A `ReadBackAttempt` reads the records that are about to leave a disk: by local retention, because a log must be
  emptied, or by a reassignment.  `read_backs.py` keeps its progress and its queues.
* A `BucketAudit` compares listings of the bucket with the manifest, a few in each periodic check.
* A `LossInvestigation` follows a read that has failed.
* A `LossRecheck` reads the known losses again in each periodic check, and uploads those again that the local log still
  has.

Nothing here is stored.  After a restart the audit finds missing objects again, and a reader finds damaged ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.events import MISSING
from odradek.core.features.tiering.bucket.bucket_health import BEHIND_MS
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.caching.downloads import ChunkDownload, DownloadQueue, Downloads
from odradek.core.features.tiering.evidence.inspections import BucketAudit, Inspection, LossInvestigation, LossRecheck
from odradek.core.features.tiering.evidence.losses import Losses, LostRange
from odradek.core.features.tiering.evidence.postponed_reports import PostponedReports
from odradek.core.features.tiering.evidence.read_backs import Purpose, ReadBack, ReadBackQueue
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Tier, local_range
from odradek.core.log.store import partition_of
from odradek.core.replica.follower import Follower
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

RUNNING_MAX: Final[dict[type[Inspection], int]] = {LossInvestigation: 2, LossRecheck: 2, BucketAudit: 1}
"""How many inspections (checks of uploaded objects) of each kind may run at a time. Each kind has its own queue, so
that none starves another."""

AUDITS_PER_CHECK: Final = 10
"""The most audits that begin in one periodic check of the tiered replicas. An audit compares one listing of the bucket
with the objects that should be there, and clouds charge for listings."""

AUDIT_PAUSE_CHECKS: Final = 20
"""After all uploaded objects of a partition were compared with listings of the bucket (an audit), the next audit waits
for this many periodic checks."""

EVIDENCE_MS: Final = 600_000
"""A replica reads uploaded records back from the bucket before it deletes its local copy. If that reading has not
advanced for this long, its result is too old to rely on, and it begins again. Its time in the queue does not count."""

WARN_MS: Final = 60_000
"""The shortest time between two warnings about objects that readers have found missing or damaged."""

BAD_OBJECT: Final = "an object of the bucket is missing or damaged"
LOST: Final = "records of a tiered partition cannot be read from the bucket"
FOUND: Final = "no records of a tiered partition are missing from the bucket any more"
WAITS_LONG: Final = "records stay on a disk until they are read back from the bucket, which takes long"


class UnreadableRange(NamedTuple):
    """A range of offsets that the metadata places in the bucket, and that this broker cannot read there. It is an entry
    of the node's health report."""

    topic: str
    partition: int
    first: Offset
    end: Offset
    """The offset after the last one."""
    why: str
    """The reason: either `LostRange.why`, or the error of the request that should have confirmed these records."""
    name: str
    """The name of the first object that is lost; empty if the cause is a failed request to the store."""
    is_local: bool
    """Whether the replica still has these records on its disk."""


class OverdueReadBack(NamedTuple):
    """Uploaded records whose reading from the bucket has been waited for since `BEHIND_MS` or longer, although it does
    not fail. It is an entry of the node's health report."""

    topic: str
    partition: int
    purpose: str
    """The value of a `Purpose`."""
    first: Offset
    """The first offset that is not read yet."""
    end: Offset
    """The offset after the last one."""
    waited_ms: int


class ReplicaEvidence:
    """What one replica has verified about the uploaded records of its partition.

    It holds for one generation of the tier.  A new generation begins when tiering is switched off and on again.
    """

    def __init__(self, checks: BucketChecks, partition: TopicPartition, log: Log, generation: int) -> None:
        self.checks = checks
        self.partition = partition
        self.log = log
        self.generation = generation
        self.losses = Losses()
        self.read_backs: dict[Purpose, ReadBack] = {}
        self._audit_from: Offset = 0
        self._audit_at_check = 0
        """The value of `BucketChecks.check_number` from which the partition's objects are due to be compared with a
        listing of the bucket again."""
        self._must_audit_again = False
        """Whether an audit (a comparison with listings of the bucket) of all of the partition's objects was requested
        while another was running. It begins when that one ends."""
        self.suspect: tuple[ObjectName, int] | None = None
        """An object and a byte position at which a reader has failed, until that is investigated."""
        self.running: set[type[Inspection]] = set()
        self._has_logged_loss = False
        """Whether the present losses were logged. Until then, they may be an effect of outdated metadata
        (`postponed_reports.py`), and health does not show them."""
        self._has_logged_wait = False

    @property
    def is_current(self) -> bool:
        """Whether this broker still has this log, its topic exists, and tiering has not been switched off for it since
        this object was created."""
        broker, tier = self.checks.broker, self.log.tier
        if self.checks.replicas.get(self.partition) is not self:
            return False
        is_here = broker.store.logs.get(self.log.name) is self.log and not self.log.closed
        exists = broker.metadata.image.partition(self.partition) is not None
        return is_here and exists and tier is not None and tier.generation == self.generation

    @property
    def tier(self) -> Tier:
        """The committed metadata of the partition's uploaded records. Use it only while `is_current` is true."""
        assert self.log.tier is not None
        return self.log.tier

    @property
    def topic(self) -> str:
        """The name of the topic."""
        return self.checks.broker.metadata.image.topics_by_id[self.partition.topic_id].name if self.is_current else ""

    @property
    def log_fields(self) -> dict[str, object]:
        """The fields that name the partition in a line of the node's log."""
        return {"topic": self.topic, "partition": self.partition.partition}

    # Reading back ------------------------------------------------------------------------------------------------

    def _read_back_from(self, first: Offset, purpose: Purpose, now: Now) -> ReadBack:
        """Return the read-back for a purpose. It begins again at `first`, unless it has read all records from there to
        its position, and its result has not expired."""
        read_back = self.read_backs.get(purpose)
        if read_back is None:
            read_back = self.read_backs[purpose] = ReadBack(self, purpose)
        elif read_back.read.first <= first <= read_back.next and read_back.idle_ns(now) <= EVIDENCE_MS * MS:
            return read_back
        read_back.restart(first, now)
        return read_back

    def deletable_until(self, wanted: Offset, empties: bool, now: Now) -> Offset:
        """Return the offset, at most `wanted`, before which the local records may be deleted now, because they were
        read back from the bucket. Queue the reading of the rest. `empties` says that the whole log is to be removed."""
        purpose = Purpose.RETENTION
        if empties:
            purpose = Purpose.EMPTYING if self._applies(Purpose.EMPTYING) else Purpose.MOVED_AWAY
        first = max(local_range(self.log)[0], self.tier.start)
        read_back = self._read_back_from(first, purpose, now)
        read_back.request(wanted, now)
        end = min(wanted, read_back.next)
        first_lost = self.losses.first_lost(first, end)
        return end if first_lost is None else first_lost

    def has_read_back(self, first: Offset, end: Offset, now: Now) -> bool:
        """Return whether the uploaded records from `first` to before `end` were read from the bucket for a
        reassignment, and none of them is known to be lost. Queue the reading of the rest.

        `end` grows while local retention deletes records of this replica. Those were read back for their deletion, and
        are not read again, so the reassignment of a busy partition does not chase its own retention.
        """
        read_back = self._read_back_from(first, Purpose.MOVE, now)
        retention = self.read_backs.get(Purpose.RETENTION)
        goal = end
        if retention is not None and 0 < read_back.wanted < end and retention.covers(read_back.wanted, end):
            goal = read_back.wanted
        read_back.request(goal, now)
        return read_back.next >= goal and self.losses.first_lost(first, end) is None

    def _applies(self, purpose: Purpose) -> bool:
        """Return whether this purpose can exist with the partition's present assignment."""
        broker = self.checks.broker
        state = broker.metadata.image.partition(self.partition)
        if state is None:
            return False
        if broker.config.node_id not in state.replicas:
            return purpose is Purpose.MOVED_AWAY
        return bool(state.removing) if purpose is Purpose.MOVE else purpose is not Purpose.MOVED_AWAY

    def forget_ended_purposes(self) -> None:
        """Forget the read-backs whose purpose has ended with a change of the assignment. So the repetition of a
        cancelled reassignment reads everything again."""
        for purpose in [purpose for purpose in self.read_backs if not self._applies(purpose)]:
            self.read_backs.pop(purpose).withdraw()

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: retry all that has waited for uploaded records to be read back from the bucket: becoming
        the leader, copying a damaged follower again, and local retention. A follower that waits to restart its log
        retries by itself."""
        broker = self.checks.broker
        retention = self.read_backs.get(Purpose.RETENTION)
        if retention is not None:
            retention.is_requested = False
        if broker.ready and self.partition in broker.replicas.by_partition and not self.log.closed:
            self.checks.lead_if_waiting(self.partition, now, out)
            replica = broker.replicas.by_partition[self.partition]
            if isinstance(replica, Follower):
                broker.replicas.recopy_if_ready(replica, now, out)
            start = replica.log.start
            if replica.failure is None:
                replica.log.retain(now, replica.high_watermark, out)
            if replica.log.start != start:
                replica.poke(out)
        if retention is not None and not retention.is_requested:
            retention.withdraw()  # The segments are deleted, or the settings have changed.

    @property
    def is_failing(self) -> bool:
        """Whether objects are known to be lost, or the last attempt to read records back has failed."""
        return bool(self.losses.ranges) or any(read_back.failure for read_back in self.read_backs.values())

    def overdue(self) -> Iterator[OverdueReadBack]:
        """Yield the read-backs that had been waited for since `BEHIND_MS` at the last periodic check. Those that
        cannot succeed are left out, because they are reported with their cause."""
        for read_back in self.read_backs.values():
            if read_back.waiting_since is None or not read_back.can_advance or read_back.is_failure_lasting:
                continue
            waited_ms = (self.checks.checked_at - read_back.waiting_since) // MS
            if waited_ms >= BEHIND_MS:
                offsets = (read_back.next, read_back.wanted)
                yield OverdueReadBack(
                    self.topic, self.partition.partition, read_back.purpose.value, *offsets, waited_ms
                )

    def _review_read_backs(self, now: Now, out: Out) -> None:
        """Withdraw the idle read-backs that were not requested since the last periodic check, log a long wait, and
        have all that waits retried."""
        self.forget_ended_purposes()
        for read_back in self.read_backs.values():
            if read_back.is_idle and not read_back.is_requested:
                read_back.withdraw()
            read_back.is_requested = False
        overdue = next(self.overdue(), None)
        if overdue is not None and not self._has_logged_wait:
            offsets = {"first_offset": overdue.first, "last_offset": overdue.end - 1}
            out.note(WAITS_LONG, level="warning", **self.log_fields, **offsets, why=overdue.purpose)
        self._has_logged_wait = overdue is not None
        self._retry_waiting(now)

    def _retry_waiting(self, now: Now) -> None:
        if any(read_back.wanted for read_back in self.read_backs.values()):
            self.checks.broker.timers.set(self, now.mono)

    # Inspections -------------------------------------------------------------------------------------------------

    def visit(self, now: Now, out: Out) -> None:
        """Do this replica's share of the periodic check of tiered replicas. Queue another read of the objects that are
        known to be lost and, if it is due, a comparison with the bucket's listing. Then have local retention evaluated
        again."""
        self.forget_deleted(out)
        if self.losses.ranges:
            self.checks.enqueue(LossRecheck, self)
        is_settled = self.checks.is_settled(self.partition)
        if is_settled and self.checks.check_number >= self._audit_at_check and self.tier.manifest:
            self.checks.enqueue(BucketAudit, self)
        if self.read_backs:
            self._review_read_backs(now, out)

    def forget_deleted(self, out: Out) -> None:
        """Forget the losses of objects that the metadata no longer names, and log when none remains. Those are the
        objects before the start of the tier, and the manifests that were replaced."""
        self.losses.remove(0, self.tier.start)
        for lost in self.losses.ranges:
            if lost.name.endswith(names.MANIFEST) and lost.name != self.tier.manifest:
                self.losses.remove(lost.first, lost.end)
                self.audit_soon()
        if self.losses.ranges:
            return
        self.checks.reports.cancel(self.partition)
        if self._has_logged_loss:
            self._has_logged_loss = False
            out.note(FOUND, level="warning", **self.log_fields)

    def audit_soon(self) -> None:
        """Queue an audit, which compares the bucket's listing with the manifest, of all of the partition's uploaded
        objects. The pause of `AUDIT_PAUSE_CHECKS` is skipped."""
        self._audit_from = 0
        self._audit_at_check = 0
        self._must_audit_again = BucketAudit in self.running
        self.checks.enqueue(BucketAudit, self)

    def new_inspection(self, kind: type[Inspection]) -> Inspection | None:
        """Create an inspection of this kind, now that it may run. Returns None if it is not needed any more."""
        if not self.is_current or not self.tier.manifest:
            return None
        tier = self.tier
        if kind is BucketAudit:
            return BucketAudit(self, tier, max(self._audit_from, tier.start))
        if kind is LossRecheck:
            return LossRecheck(self, tier, tier.start)
        suspect, self.suspect = self.suspect, None
        return None if suspect is None else LossInvestigation(self, tier, *suspect)

    def record_loss(self, lost: LostRange, now: Now, out: Out) -> None:
        """Record and log a range of offsets that cannot be read from the bucket. The first loss queues a search for
        others (`BucketAudit`). A new loss whose records are still on the local disk queues their repair
        (`LossRecheck`)."""
        known = self.losses.covering(lost.first)
        if known is not None and known.lists_segments and known.name != lost.name:
            self.losses.remove(known.first, known.end)  # That manifest or page was read, or is replaced.
            self.audit_soon()
        elif known is None and not self.losses.ranges:
            self.audit_soon()  # Objects are seldom lost alone.
        self.losses.add(lost, local_range(self.log)[0])
        if known is None and lost.first >= self.log.start:
            self.checks.enqueue(LossRecheck, self)
        if lost.why != MISSING:
            self._log_loss(now, out)
        elif not self._has_logged_loss:
            self.checks.reports.add(self.partition, self._log_loss, now, out)

    def _log_loss(self, now: Now, out: Out) -> None:
        """Log the first loss of an object that the metadata still names, unless the losses are logged already."""
        if self._has_logged_loss or not self.is_current:
            return
        self.forget_deleted(out)
        if self.losses.ranges:
            lost = self.losses.ranges[0]
            self._has_logged_loss = True
            offsets = {"first_offset": lost.first, "last_offset": lost.end - 1, "local_start": self.log.start}
            out.note(LOST, level="warning", **self.log_fields, **offsets, why=lost.why, name=lost.name)

    def inspection_ended(self, inspection: Inspection, now: Now, out: Out) -> None:
        """Free the slot of an inspection that has ended, with or without a result, and schedule what follows from
        it."""
        self.running.remove(type(inspection))
        self.checks.free_slot(type(inspection))
        if not self.is_current:
            return
        self.forget_deleted(out)
        if isinstance(inspection, BucketAudit) and self._must_audit_again:
            self.audit_soon()
        elif isinstance(inspection, BucketAudit) and not inspection.failure:
            is_complete = inspection.offset >= inspection.tier.end
            self._audit_from = 0 if is_complete else inspection.offset
            self._audit_at_check = self.checks.check_number + AUDIT_PAUSE_CHECKS if is_complete else 0
            if not is_complete:
                self.checks.enqueue(BucketAudit, self)
        if isinstance(inspection, LossRecheck):
            self._retry_waiting(now)
            if inspection.is_unfinished:
                self.checks.enqueue(LossRecheck, self)

    def unreadable(self) -> Iterator[UnreadableRange]:
        """Yield the ranges of offsets that are lost in the bucket. If there are none, yield the range that cannot be
        deleted locally because the requests to read it back have failed for `FAILING_MS`."""
        topic_partition = (self.topic, self.partition.partition)
        local_start, local_end = local_range(self.log)
        logged_losses = self.losses.ranges if self._has_logged_loss else []
        for lost in logged_losses:
            first = max(lost.first, self.tier.start)
            cuts = sorted({first, lost.end, *(at for at in (local_start, local_end) if first < at < lost.end)})
            for begin, end in pairwise(cuts) if first < lost.end else []:
                yield UnreadableRange(
                    *topic_partition, begin, end, lost.why, lost.name, local_start <= begin < local_end
                )
        if self.losses.ranges:
            return
        for read_back in self.read_backs.values():
            if read_back.purpose is not Purpose.MOVE and read_back.is_failure_lasting and read_back.can_advance:
                yield UnreadableRange(
                    *topic_partition, read_back.next, read_back.wanted, read_back.failure, name="", is_local=True
                )
                return


class BucketChecks:
    """Holds what each tiered replica of one broker has verified about its uploaded records, and the queues in which the
    replicas wait to check their objects in the bucket."""

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        is_settled: Callable[[TopicPartition], bool],
        lead_if_waiting: Callable[[TopicPartition, Now, Out], None],
    ) -> None:
        self.broker = broker
        self.store_requests = store_requests
        self.is_settled = is_settled
        """Returns whether the metadata of a partition is known not to be older than the bucket."""
        self.lead_if_waiting = lead_if_waiting
        """Tries again to make an elected replica the leader, if it waits for the bucket."""
        self.replicas: dict[TopicPartition, ReplicaEvidence] = {}
        self.check_number = 0
        """Counts the periodic checks."""
        self.checked_at: Instant = 0
        """When the last periodic check began."""
        self.repairs = 0
        """Counts the objects that were uploaded again."""
        self.reports = PostponedReports(broker)
        """The reports of missing objects that wait until the metadata is known to be current."""
        self._quiet_until: dict[Downloads, Instant] = {}
        """For the downloads of batches, and for those of indexes: the time before which they cause no further warning
        about a missing or damaged object."""
        self._audits_left = 0
        self._queues: dict[type[Inspection], dict[TopicPartition, None]] = {kind: {} for kind in RUNNING_MAX}
        self._running = dict.fromkeys(RUNNING_MAX, 0)
        needed = sum(RUNNING_MAX.values())
        self.downloads = DownloadQueue(broker, store_requests, broker.limits.tier_downloads + needed, reserved=needed)
        """The downloads of the inspections in `RUNNING_MAX`."""
        self.read_back_queues = {purpose: ReadBackQueue(self) for purpose in Purpose}

    def of(self, log: Log) -> ReplicaEvidence:
        """Return the object that records which uploaded records of this tiered log were read back from the bucket. It
        is created if it is missing or outdated."""
        partition = partition_of(log.name)
        assert partition is not None
        assert log.tier is not None
        evidence = self.replicas.get(partition)
        if evidence is None or evidence.log is not log or evidence.generation != log.tier.generation:
            self.forget(partition)
            evidence = self.replicas[partition] = ReplicaEvidence(self, partition, log, log.tier.generation)
        return evidence

    def begin_check(self, now: Now) -> None:
        """Count a new periodic check of the tiered replicas, allow `AUDITS_PER_CHECK` more listings of the bucket, and
        schedule the queued inspections."""
        self.check_number += 1
        self.checked_at = now.mono
        self._audits_left = AUDITS_PER_CHECK
        self.schedule()

    def schedule(self) -> None:
        """Have the queued inspections begun at the node's next wake-up, which is due at once."""
        self.broker.timers.set(self, 0)

    def read_failed(self, download: ChunkDownload, why: str, now: Now, out: Out) -> None:
        """Warn of a download that has found its object missing or damaged, and queue an investigation."""
        text, position, _ = download.key
        name = names.parse_name(text)
        if name is not None and download.broken == MISSING:
            self.reports.add(download.owner, partial(self._warn_if_still_named, download.owner, name), now, out)
        else:
            self._warn(download.owner, text, why, now, out)
        replica = None if name is None else self.broker.replicas.by_partition.get(name.partition)
        if name is None or replica is None:
            return
        if replica.log.tier is not None and replica.log.tier.generation == name.generation:
            evidence = self.of(replica.log)
            evidence.suspect = (name, position)
            self.enqueue(LossInvestigation, evidence)

    def _warn_if_still_named(self, cache: Downloads, name: ObjectName, now: Now, out: Out) -> None:
        """Warn of a missing object, unless the janitor may have deleted it according to the present metadata."""
        image = self.broker.metadata.image
        tier = image.tiers.get(name.partition)
        if tier is None or tier.generation != name.generation:
            return
        if image.erasures.get(name.partition, NO_ERASURES).is_pending:
            return  # Any object may have been replaced. If it is lost, its investigation reports that.
        is_named = name.text == tier.manifest if name.kind == names.MANIFEST else name.offset >= tier.start
        if is_named:
            self._warn(cache, name.text, MISSING, now, out)

    def _warn(self, cache: Downloads, name: str, why: str, now: Now, out: Out) -> None:
        if now.mono >= self._quiet_until.get(cache, 0):
            self._quiet_until[cache] = now.mono + WARN_MS * MS
            out.note(BAD_OBJECT, level="warning", name=name, why=why)

    def forget(self, partition: TopicPartition) -> None:
        """Drop what is known about the uploaded records of a partition."""
        self.reports.cancel(partition)
        if (evidence := self.replicas.pop(partition, None)) is not None:
            for read_back in evidence.read_backs.values():
                read_back.withdraw()

    def manifest_changed(self, partition: TopicPartition, out: Out) -> None:
        """Forget the losses of a partition's objects that its new metadata no longer names."""
        evidence = self.replicas.get(partition)
        if evidence is not None and evidence.is_current:
            evidence.forget_deleted(out)

    def assignment_changed(self, partition: TopicPartition) -> None:
        """Handle a possible change of the brokers to which a partition is assigned."""
        if (evidence := self.replicas.get(partition)) is not None:
            evidence.forget_ended_purposes()

    def count_repair(self) -> None:
        self.repairs += 1

    def enqueue(self, kind: type[Inspection], evidence: ReplicaEvidence) -> None:
        """Let a replica wait for an inspection.  It keeps its position if it waits already."""
        if kind not in evidence.running:
            self._queues[kind][evidence.partition] = None
            self.schedule()

    def free_slot(self, kind: type[Inspection]) -> None:
        """Free the slot of an inspection of this kind that has ended, and schedule the next one."""
        self._running[kind] -= 1
        self.schedule()

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: begin queued inspections, as far as their kinds have free slots."""
        for read_backs in self.read_back_queues.values():
            read_backs.fill_slots(now, out)
        for kind, queue in self._queues.items():
            while queue and self._running[kind] < RUNNING_MAX[kind] and (kind is not BucketAudit or self._audits_left):
                partition = next(iter(queue))
                del queue[partition]
                evidence = self.replicas.get(partition)
                inspection = None if evidence is None else evidence.new_inspection(kind)
                if inspection is not None:
                    self._running[kind] += 1
                    self._audits_left -= kind is BucketAudit
                    inspection.evidence.running.add(kind)
                    inspection.proceed(now, out)

    def unreadable(self) -> Iterator[UnreadableRange]:
        """What all replicas here cannot read from the bucket. Metadata that may be older than the bucket names objects
        that were rightly replaced, so such partitions are left out."""
        for partition, evidence in self.replicas.items():
            if evidence.is_failing and evidence.is_current and self.is_settled(partition):
                yield from evidence.unreadable()

    def overdue(self) -> Iterator[OverdueReadBack]:
        """Yield the read-backs of all replicas here that have been waited for since `BEHIND_MS`."""
        for evidence in self.replicas.values():
            yield from evidence.overdue()
