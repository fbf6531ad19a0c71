"""This module runs `odradek log repair` on the disk of a stopped node, and checks what holds for every repair.

Invariant: planning changes no file, and no segment is replaced or removed before it was set aside.
"""

import errno
from collections.abc import Iterable, Sequence
from typing import Any, Final

from odradek.core.offline.ports import Row
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.types import Buffer, FileName, Now
from odradek.sim.operating.files import SimulatedFiles, survey_of
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import StorageCluster
from odradek.sim.walkthroughs.storage.model import LogModel
from odradek.sim.world.disk import Disk

ALL_LOGS: Final = RepairChoice()


class RepairedFiles(SimulatedFiles):
    """The files under a repair. After `changes_max` durable changes, all further ones fail."""

    def __init__(self, disk: Disk, changes_max: int = 1 << 30) -> None:
        super().__init__(disk)
        self.changes_max = changes_max
        self.changes = 0
        self.kept: dict[FileName, bytes] = {}
        """The contents of the files that were set aside."""

    def _count_change(self) -> None:
        self.changes += 1
        if self.changes > self.changes_max:
            raise OSError(errno.EIO, "Input/output error")

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        self._count_change()
        super().replace(file, chunks)

    def remove(self, file: FileName) -> None:
        self._count_change()
        super().remove(file)

    def sync(self, file: FileName) -> None:
        self._count_change()
        super().sync(file)

    def set_aside(self, files: Iterable[FileName], report: Sequence[Row], now: Now) -> str:
        self.kept = {name: bytes(self.disk.files[name].cache or b"") for name in files if name in self.disk.files}
        return "damaged/now"


def plan_repair(cluster: StorageCluster, choice: RepairChoice = ALL_LOGS) -> Repair:
    """Run the command without `--execute`."""
    before = cluster.files()
    repair = Repair(survey_of(cluster.host), choice)
    cluster.sandbox.require(cluster.files() == before, "a repair without --execute changes files")
    return repair


def execute_repair(cluster: StorageCluster, choice: RepairChoice = ALL_LOGS) -> Repair:
    """Run the command with `--execute`."""
    repair = plan_repair(cluster, choice)
    before = cluster.files(suffix=".log")
    journals = cluster.files("journal/")
    files = RepairedFiles(damaged_disk(cluster.host))
    repair.apply(files)
    cluster.damaged.difference_update(repair.patches)
    reported = [row["log"] for row in repair.rows if row["kind"] == "damaged"]
    cluster.sandbox.expect("the logs that a repair reports as damaged", reported, list(repair.patches))
    after = cluster.files(suffix=".log")
    changed = {name: content for name, content in before.items() if not after.get(name, b"").startswith(content)}
    lost = [name for name, content in (journals | changed).items() if files.kept.get(name) != content]
    cluster.sandbox.expect("the files that a repair changes without keeping them", lost, [])
    cluster.sandbox.expect("the changes that are not durable after a repair", _unsynced(cluster.host.disk), [])
    return repair


def _unsynced(disk: Disk) -> list[FileName]:
    return [name for name, file in disk.files.items() if file.changes and name != "reserve"]


def rows_of(repair: Repair, log: LogModel, kind: str, *fields: str) -> list[tuple[Any, ...]]:
    """Return these fields of the rows of one kind that the command prints about a log."""
    rows = [row for row in repair.rows if (row["kind"], row["topic"], row["partition"]) == (kind, *log.partition)]
    return [tuple(row.get(field) for field in fields) for row in rows]


def expect_reported_loss(repair: Repair, log: LogModel, lost: Iterable[int]) -> None:
    """Expect that the rows `lost` name exactly these offsets, and estimate nothing."""
    rows = rows_of(repair, log, "lost", "first_offset", "last_offset", "offsets", "end_is_estimated")
    reported = [offset for first, last, _, _ in rows for offset in range(first, last + 1)]
    log.sandbox.expect(f"the offsets that a repair of {log.label} reports as lost", reported, list(lost))
    is_exact = all(0 < count == last + 1 - first and not estimated for first, last, count, estimated in rows)
    log.sandbox.require(is_exact, f"a repair of {log.label} reports {rows}")


def expect_survivors(log: LogModel, lost: Sequence[int]) -> None:
    """Expect that a repaired log goes on at its old end, and serves all records but the lost ones."""
    log.append()
    survivors = [record for record in log.records if record.offset not in lost]
    log.sandbox.expect(
        f"the records of {log.label} after its repair", log.cluster.client.read(log.partition), survivors
    )
