"""These walkthroughs do each kind of damage to a segment, and let each of the node's readers find it.

Every pair of a reader and a kind has a partition of its own. All are then repaired together.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, TRUST_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import (
    CUTS,
    KINDS,
    MISSING,
    UNREADABLE,
    inflict,
)
from odradek.sim.walkthroughs.storage.metadata_tail import damage_metadata
from odradek.sim.walkthroughs.storage.model import LogModel, StoredBatch, new_log, new_logs
from odradek.sim.walkthroughs.storage.repair_command import (
    execute_repair,
    expect_reported_loss,
    expect_survivors,
    rows_of,
)

BATCHES: Final = 5
"""Each log has a closed segment of three batches, and an active one of two."""


class Victim:
    """A log, and the damage that it gets at one of its batches."""

    def __init__(self, log: LogModel, kind: str, batch: StoredBatch) -> None:
        self.log = log
        self.kind = kind
        self.batch = batch
        self.lost = range(0)
        self.damaged_files: dict[str, bytes] = {}

    def strike(self) -> None:
        destroyed = inflict(self.log, self.batch, self.kind)
        self.lost = range(max(destroyed.start, self.log.start), destroyed.stop)
        self.damaged_files = self.log.files()


def _victims(
    cluster: StorageCluster, topic: str, kinds: Sequence[str] = KINDS, positions: Sequence[int] = range(BATCHES)
) -> list[Victim]:
    """Fill a partition for each kind of damage, and draw which of the batches at `positions` will get it."""
    victims = []
    for log, kind in zip(new_logs(cluster, topic, len(kinds)), kinds, strict=True):
        log.fill(BATCHES)
        victims.append(Victim(log, kind, log.batches[cluster.sandbox.rng.choice(positions)]))
    return victims


def _strike(victims: list[Victim]) -> None:
    for victim in victims:
        victim.strike()


def _expect_quarantined(cluster: StorageCluster, victims: list[Victim]) -> None:
    """Expect that exactly these logs were newly reported, each once, and that their segments are untouched."""
    reported = cluster.newly_quarantined()
    for victim in victims:
        log = victim.log
        cluster.sandbox.expect(f"the reports of a quarantine of {log.label}", reported.count(log.folder), 1)
        cluster.sandbox.require(log.files() == victim.damaged_files, f"the node has changed the files of {log.label}")
    cluster.sandbox.expect("the number of quarantined logs", len(reported), len(victims))


def _repair(cluster: StorageCluster, victims: list[Victim]) -> None:
    """Repair the stopped node, start it, and expect exactly the loss that the damage has caused."""
    repair = execute_repair(cluster)
    cluster.sandbox.expect("the repaired logs", sorted(repair.patches), sorted(victim.log.folder for victim in victims))
    cluster.start()
    for victim in victims:
        log = victim.log
        expect_reported_loss(repair, log, victim.lost)
        restored = [] if victim.lost else [(victim.batch.header.base_offset,)]
        log.sandbox.expect(f"the restored epochs of {log.label}", rows_of(repair, log, "restored", "offset"), restored)
        notes = int(log.topic in ("compacted", "trimmed") and bool(victim.lost))
        log.sandbox.expect(f"the number of notes about {log.label}", len(rows_of(repair, log, "note")), notes)
        expect_survivors(log, victim.lost)
    _expect_quarantined(cluster, [])


def readers_find_damage(sandbox: Sandbox) -> None:
    """Fetches, searches by time, compaction and the scrub quarantine a log in which they meet damage. It then serves
    nothing and loses no file, also after a restart, while other logs work. A repair loses exactly the damaged
    batches."""
    _let_requests_find_damage(sandbox)
    _let_maintenance_find_damage(sandbox)


def _let_requests_find_damage(sandbox: Sandbox) -> None:
    """Even the request that finds the damage gets KAFKA_STORAGE_ERROR."""
    cluster = StorageCluster(sandbox)
    searched = _victims(cluster, "searched")
    cluster.cycle(Ending.SHUTDOWN)  # The node forgets where the batches of these logs begin.
    fetched = _victims(cluster, "fetched")
    timed = _victims(cluster, "timed")
    intact = new_log(cluster, "intact")
    victims = searched + fetched + timed
    _strike(victims)
    sandbox.sleep(TRUST_MS)
    for victim in victims:
        log = victim.log
        header = victim.batch.header
        if victim in timed:
            result = log.lookup(header.max_timestamp)
        else:
            result = log.fetch(header.last_offset, sandbox.rng.choice((1, log.segment_bytes)))
        sandbox.expect(f"the error of a read of {log.label}", result.error_code, ErrorCode.KAFKA_STORAGE_ERROR)
    cluster.client.configure("fetched", {"retention.bytes": 0})
    sandbox.sleep(CHECK_MS + 20)
    cluster.client.configure("fetched", {"retention.bytes": -1})
    _expect_quarantined(cluster, victims)
    _expect_no_service(sandbox.rng.choice(victims).log)
    cluster.cycle()
    _expect_quarantined(cluster, victims)
    _expect_no_service(sandbox.rng.choice(victims).log)
    sandbox.expect("the metric of quarantined logs", cluster.metric("odradek_quarantined_logs"), len(victims))
    intact.fill(2)
    intact.check()
    cluster.end()
    _repair(cluster, victims)


def _expect_no_service(log: LogModel) -> None:
    log.refuses(ErrorCode.KAFKA_STORAGE_ERROR)
    errors = [result.error_code for result in (log.fetch(0), log.fetch(log.end - 1), log.lookup(0))]
    log.sandbox.expect(f"the errors of reads of {log.label}", errors, 3 * [ErrorCode.KAFKA_STORAGE_ERROR])


def _let_maintenance_find_damage(sandbox: Sandbox) -> None:
    """Compaction and the scrub quarantine a damaged log that no client reads. Compaction leaves no copy of it."""
    cluster = StorageCluster(sandbox, {"log.cleaner.io.buffer.size": sandbox.rng.choice((0, 300, 4096))}, name="v")
    compacted = _victims(cluster, "compacted", positions=range(3))
    trimmed = _victims(cluster, "trimmed", ("a higher base offset", "a lower base offset"), positions=(2,))
    for victim in trimmed:
        # The log begins inside the last batch of a segment, so only that segment's end shows a higher base offset.
        victim.log.delete_before(victim.batch.header.last_offset)
    compacted += trimmed
    scrubbed = _victims(cluster, "scrubbed")
    cluster.rest()
    _strike(compacted)
    for topic in ("compacted", "trimmed"):
        cluster.client.configure(topic, {"cleanup.policy": "compact"})
    sandbox.sleep(3 * CHECK_MS)
    _expect_quarantined(cluster, compacted)
    sandbox.expect("the number of passes over damaged logs", len(cluster.worker.passes), len(compacted))
    cluster.restart(settings={"log.scrub.interval.ms": 500_000, "log.cleaner.enable": "false"})
    _expect_quarantined(cluster, compacted)
    _strike(scrubbed)
    sandbox.eventually("the number of finished scrubs", lambda: len(cluster.logged("scrub finished")), 1)
    _expect_quarantined(cluster, scrubbed)
    cluster.rest()
    cluster.end()
    _repair(cluster, compacted + scrubbed)


def recovery_finds_damage(sandbox: Sandbox) -> None:
    """Recovery never takes damage to durable bytes for a torn write. After a crash it checks what the last process
    wrote, and the last batch of other logs. After a clean shutdown it notices missing bytes. A repair also finds the
    damage that no node has seen. A node whose metadata log ends in a damaged batch does not start."""
    cluster = StorageCluster(sandbox, limits={"recovery_read_bytes": sandbox.rng.choice((61, 261, 4096))})
    unseen = _victims(cluster, "unseen", sandbox.rng.sample(KINDS, 6))
    idle = _victims(cluster, "idle", ("a changed record", "zeros", UNREADABLE, MISSING), positions=(-1,))
    shortened = _victims(cluster, "shortened", (*CUTS, MISSING))
    cluster.end(Ending.SHUTDOWN)
    _strike(shortened)
    cluster.start()
    _expect_quarantined(cluster, shortened)
    written = _victims(cluster, "written", positions=range(1, BATCHES))
    written += _victims(cluster, "last", ("a changed record", "a length beyond the file", "a future epoch"), (-1,))
    cluster.rest()
    cluster.end(sandbox.rng.choice((Ending.KILL, Ending.POWER_CUT)))
    _strike(idle + written)
    cluster.start()
    _expect_quarantined(cluster, shortened + idle + written)
    cluster.rest()
    cluster.end()
    _strike(unseen)
    _repair(cluster, shortened + idle + written + unseen)
    damage_metadata(StorageCluster(sandbox, name="v"))
