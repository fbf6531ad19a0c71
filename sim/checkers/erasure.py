"""This checker compares the erasure of records with the bytes of all simulated disks and of the bucket.

A client gives each record that it will erase a unique *mark*. The invariants are those of `specs/Erasure.tla`.

`NoCopyIsLeft`: once the metadata confirms an erasure, none of its marks is in any file, in the page cache or on the
platter, or in the bucket. A snapshot that the world puts back excuses the marks that were requested before. A broker
that is not registered at the confirmation is out of reach, and so is what a misconfigured one has put elsewhere.

`OthersAreKept`: when a replica swaps in a rewritten segment, that lacks only requested records and deleted ones. The
account checks the same for the records that the leader serves at the end.
"""

from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.features.erasure.controller import era_of
from odradek.core.features.erasure.rewriting import ErasureJob
from odradek.core.features.tiering.uploading import rewrite
from odradek.core.log.files.tokens import Copied
from odradek.core.log.segments.segment import log_file
from odradek.core.types import TopicPartition
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.account.stored import records_in
from odradek.sim.checkers.deleted_topics import files_with
from odradek.sim.world import Violation
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.host import Host

NO_COPY: Final = "NoCopyIsLeft"
OTHERS_KEPT: Final = "OthersAreKept"

SEARCHED: Final = "confirmed erasures whose marks were searched"
COMPARED: Final = "rewritten segments compared with their inputs"
REWRITTEN: Final = "uploaded segments rewritten by an erasure"


class AcceptedErasure(NamedTuple):
    """An erasure to which a client has got a number."""

    partition: TopicPartition
    era: bytes
    number: int
    marks: tuple[bytes, ...]
    restores: int
    """How often a disk had returned from a snapshot when the client sent the request."""


class ErasedRecords:
    """The `Watcher` that knows what the clients have requested."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self.requested: set[bytes] = set()
        """The values of the records that a request has named by their offsets, whatever its response."""
        self.unconfirmed: list[AcceptedErasure] = []
        self._confirmed: list[tuple[AcceptedErasure, list[Host]]] = []
        """Each with the machines that the confirmation covers."""
        self.restores = 0
        self._applied = 0
        self._jobs: dict[str, ErasureJob] = {}

    def disk_restored(self) -> None:
        """Note that a disk returns from a snapshot."""
        self.restores += 1

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if type(event) is ev.Done and type(event.then) is Copied and (job := self._jobs.pop(host.name, None)):
            self._compare(host, job)
        for effect in effects:
            if type(effect) is ef.Clean:
                self._jobs.pop(host.name, None)
                if isinstance(effect.job, ErasureJob):
                    self._jobs[host.name] = effect.job
            elif type(effect) is ef.Note and effect.text == rewrite.ERASED:
                host.world.count(REWRITTEN)
        if self.unconfirmed and self._applied != self._evidence.applied:
            self._applied = self._evidence.applied
            self.note_confirmations()

    def _compare(self, host: Host, job: ErasureJob) -> None:
        """Compare the output of a pass with its input, which is removed only after the swap is in the journal."""
        assert host.node is not None
        [(name, summary)] = job.inputs
        log, files = host.node.store.logs.get(job.name), host.disk.files
        segment = None if log is None else log.segment_at(summary.base)
        if segment is None or segment.revision != job.revision:
            return
        old, new = files[name], files[log_file(job.name, summary.base, job.revision)]
        if old.corruptions or new.corruptions:
            return
        host.world.count(COMPARED)
        for record in records_in(bytes(old.cache or b"")) - records_in(bytes(new.cache or b"")):
            if record.offset >= job.start and record.value not in self.requested:
                raise Violation(OTHERS_KEPT, f"{host.name} erases offset {record.offset} of {job.name} unasked")

    def note_confirmations(self) -> None:
        """Search for the marks of the erasures that the newest metadata confirms."""
        image = self._evidence.image
        for erasure in list(self.unconfirmed):
            state = image.erasures.get(erasure.partition, NO_ERASURES)
            if erasure.era != era_of(image, erasure.partition) or erasure.number <= state.abandoned:
                self.unconfirmed.remove(erasure)
            elif erasure.number <= state.confirmed.number:
                self.unconfirmed.remove(erasure)
                hosts = [host for host in self._evidence.hosts.values() if host.plan.node_id in image.brokers]
                self._confirmed.append((erasure, hosts))
                self._search(erasure, hosts)

    def search_again(self) -> None:
        """Check that no mark of a confirmed erasure has come back."""
        for erasure, hosts in self._confirmed:
            self._search(erasure, hosts)

    def _search(self, erasure: AcceptedErasure, hosts: list[Host]) -> None:
        if erasure.restores != self.restores:
            return
        self._evidence.world.count(SEARCHED)
        for host in hosts:
            places = [f"{host.name} {file}" for file in files_with(host.disk, erasure.marks)]
            if host.bucket is not None and host is hosts[0]:
                places += _objects_with(host.bucket, erasure.marks)
            if places:
                what = f"erasure {erasure.number} of partition {erasure.partition.partition} is confirmed"
                raise Violation(NO_COPY, f"{what}, but one of {erasure.marks} is in {', '.join(places)}")


def _objects_with(bucket: SimulatedBucket, marks: tuple[bytes, ...]) -> list[str]:
    names = sorted(bucket.objects.keys() - bucket.ever_misplaced)
    return [name for name in names if any(mark in bucket.objects[name] for mark in marks)]
