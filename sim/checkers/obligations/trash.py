"""This checker verifies the rule that whatever a node discards by its own judgement goes to the trash.

It sees that a replica is truncated, emptied or moved away. At that moment the simulated disk still has the segments, so
it knows which records the node had. No note of the node is evidence.

Invariant (DiscardedIsInTrash): each of those records is in a file in the trash folder of the same disk. The manual
excuses a disk that is full or damaged, and settings that switch the trash off.
"""

from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.log.partition.log import Log
from odradek.core.log.store import partition_of
from odradek.core.types import FileName, Offset
from odradek.sim.checkers.account.stored import batches
from odradek.sim.checkers.excuses import has_damage, may_be_unable_to_save, was_damaged
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.obligations.deadlines import count_fulfilled
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "DiscardedIsInTrash"


class Extent(NamedTuple):
    """What a log had after a step."""

    log: Log
    generation: int
    start: Offset
    end: Offset
    files: list[FileName]
    is_quarantined: bool

    @staticmethod
    def of(log: Log) -> Extent:
        files = [segment.file for segment in log.segments]
        return Extent(log, log.generation, log.start, log.end, files, bool(log.quarantined))


class Discards:
    """This `Watcher` follows the extent of each replica's log."""

    def __init__(self, marks: dict[str, Marks]) -> None:
        self._marks = marks
        self._extents: dict[str, dict[str, Extent]] = {}
        """By machine and name of the log, for the machine's latest process."""

    def began(self, host: Host) -> None:
        self._extents[host.name] = {}

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: `recovery.py` judges what a crash has lost."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        changes, extents = self._marks[host.name].changes, self._extents[host.name]
        if changes.node_changed:
            logs, image = host.node.store.logs, host.node.broker.metadata.image
            for name in [name for name, extent in extents.items() if logs.get(name) is not extent.log]:
                removed, partition = extents.pop(name), partition_of(name)
                is_moved = partition is not None and image.partition(partition) is not None
                if is_moved and host.node.broker.config.log_trash_ms:
                    check_kept(host, removed, range(removed.start, removed.end))
        for replica in changes.replicas:
            log = replica.log
            before = extents.get(log.name)
            extents[log.name] = Extent.of(log)
            if before is None or before.generation == log.generation or not host.node.broker.config.log_set_aside_ms:
                continue
            if log.start >= before.end:
                check_kept(host, before, range(before.start, before.end))
            elif log.end < before.end:
                check_kept(host, before, range(max(before.start, log.end), before.end))


def check_kept(host: Host, before: Extent, discarded: range, rule: str = RULE) -> None:
    """Check that the trash has each record of `before` at the offsets `discarded` that the disk has."""
    if not discarded or may_be_unable_to_save(host, host.world.now) or has_damage(host):
        return
    if before.is_quarantined and was_damaged(host):
        return
    files, name = host.disk.files, before.log.name
    segments = [files[file] for file in before.files if file in files and files[file].cache]
    had = {record for file in segments for batch in batches(file) for record in batch.records}
    had = {record for record in had if record.offset in discarded}
    if not had:
        return
    copies = [file for path, file in files.items() if path.startswith(TRASH_FOLDER) and name in path and file.cache]
    missing = had.difference(*[batch.records for file in copies for batch in batches(file)])
    if missing:
        first = min(record.offset for record in missing)
        raise Violation(rule, f"{host.name} discards {len(missing)} records of {name} from offset {first} for good")
    count_fulfilled(host.world, rule)
