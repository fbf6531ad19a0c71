"""This module checks, between the disk calls of a running node, what a crash at that instant would leave.

It copies the disk, cuts the copy's power, and recovers it as `odradek log verify` does. The node does not notice, so
one run tries a hundred points of a crash for the price of a few restarts.

Invariant: no crash damages a log, loses an acknowledged batch, or undoes an acknowledged deletion.
"""

from typing import Final

from odradek.core.effects import List, Read
from odradek.core.offline.ports import StoppedNode
from odradek.core.offline.survey import Survey
from odradek.core.types import NodeId
from odradek.sim.operating.files import SimulatedFiles
from odradek.sim.walkthroughs.storage.cluster import StorageCluster
from odradek.sim.walkthroughs.storage.model import LogModel, joined
from odradek.sim.world.disk import Disk, File
from odradek.sim.world.disk_timing import DiskEffect

LOSES_ALL: Final = 1
"""The mode of `Disk.power` in which a power cut loses every unsynced change."""
LOSES_SOME_SECTORS: Final = 2
"""The mode of `Disk.power` in which chance decides for each sector of an unsynced change."""


def copy_of(disk: Disk) -> Disk:
    """Return an independent disk with the same cached, durable and unsynced bytes."""
    copy = Disk(disk.rng, disk.sector)
    for name, file in disk.files.items():
        if file.cache is not None or file.platter is not None:
            twin = copy.files[name] = File()
            twin.cache = None if file.cache is None else file.cache.copy()
            twin.platter = None if file.platter is None else file.platter.copy()
            twin.changes = file.changes.copy()
            twin.cut = file.cut
    return copy


def cut_power(disk: Disk) -> None:
    """Lose all unsynced changes, those of some files, or some sectors of them."""
    if disk.rng.random() < 0.5:
        disk.write_back()  # The kernel has flushed a random subset of the files.
    disk.power(disk.rng.choice((LOSES_ALL, LOSES_ALL, LOSES_SOME_SECTORS)))


def survey_after_reboot(cluster: StorageCluster, disk: Disk) -> Survey:
    """Recover a copy of the node's disk in memory."""
    host = cluster.host
    node = StoppedNode(host.name, NodeId(host.plan.node_id), host.identity, "a later boot", host.now, disk.rng)
    return Survey(node, SimulatedFiles(disk))


class CrashPoints:
    """From its creation until `stop`, this class tries a power cut after each call that changes the disk, with the
    given `probability`."""

    def __init__(self, cluster: StorageCluster, logs: list[LogModel], probability: float, damaged: str = "") -> None:
        self.cluster = cluster
        self.sandbox = cluster.sandbox
        self.logs = logs
        """The logs whose acknowledged content must survive. All others must only be free of damage."""
        self.probability = probability
        self.damaged = damaged
        """The folder of a log that the walkthrough has damaged on purpose, if any."""
        if probability:
            cluster.device.after_call = self._after_call

    def stop(self) -> None:
        self.cluster.device.after_call = None

    def _after_call(self, effect: DiskEffect) -> None:
        if not isinstance(effect, Read | List) and self.sandbox.happens(self.probability):
            self.try_now(f"{type(effect).__name__} of {effect.file}")

    def try_now(self, after: str) -> None:
        """Check what a power cut would leave now. `after` says what has just happened."""
        disk = copy_of(self.cluster.host.disk)
        cut_power(disk)
        survey = survey_after_reboot(self.cluster, disk)
        crash = f"a power cut after {after}"
        damage = [log.quarantined for log in survey.store.logs.values() if log.quarantined and log.name != self.damaged]
        self.sandbox.expect(f"the damage from {crash}", damage, [])
        for model in self.logs:
            if model.end:
                self.sandbox.require(model.folder in survey.store.logs, f"{crash} loses {model.label}")
                self._compare(model, survey, crash)

    def _compare(self, model: LogModel, survey: Survey, crash: str) -> None:
        """Compare a recovered log with its model. `crash` describes the power cut, for the message of a failure."""
        subject = f"following {crash}, {model.label}"
        require = self.sandbox.require
        log = survey.store.logs[model.folder]
        require(model.start <= log.start <= model.requested_start, f"{subject} has the start {log.start}")
        require(log.end >= model.end, f"{subject} has the end {log.end}, and not {model.end}")
        sizes = survey.segments(model.folder)
        require(sum(sizes.values()) == log.size, f"{subject} has files that are not part of it: {sizes}")
        # A segment with a revision was rewritten by compaction, so only the batches after it are compared.
        first_unchanged = max([log.start, *(segment.next for segment in log.segments if segment.revision)])
        content = b"".join(survey.disk.read(file, 0, size) for file, size in sorted(sizes.items()))
        acknowledged = joined([batch for batch in model.batches if batch.header.next_offset > first_unchanged])
        require(acknowledged in content, f"{subject} lacks acknowledged batches")
        if log.end == model.end:
            known = {producer_id: state.batches[-1].last_sequence for producer_id, state in log.producers.by_id.items()}
            live = {
                batch.header.producer_id
                for batch in model.batches
                if batch.header.has_producer and batch.header.base_offset >= log.start
            }
            sequences = {producer_id: state.last_sequence for producer_id, state in model.producers.items()}
            require(live <= known.keys() and known.items() <= sequences.items(), f"{subject} has the producers {known}")


def expect_durable(logs: list[LogModel], after: str) -> None:
    """Wait until the disk is idle, and expect that these logs would survive a power cut. The node's commit journal must
    also have their lengths: recovery must notice or restore a missing last byte."""
    cluster = logs[0].cluster
    cluster.rest()
    CrashPoints(cluster, logs, 0).try_now(after)
    disk = copy_of(cluster.host.disk)
    for model in logs:
        for file, content in list(model.files().items())[-1:]:
            disk.replace(file, content[:-1])
    recovered = survey_after_reboot(cluster, disk).store.logs
    for model in logs:
        if model.end:
            log = recovered[model.folder]
            cluster.sandbox.require(
                log.quarantined or log.end == model.end, f"after {after}, {model.label} can lose its end unnoticed"
            )
