"""This checker compares what compaction replaces with the trash, for a topic whose `cleanup.policy` a client changes.

Invariant (RetentionIsUndoable): the records that a replica had while its topic was not compacted are in the trash
folder of its disk when a compaction first replaces their segments, if that happens within `log.trash.ms`.
"""

from typing import NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.controller.state import level
from odradek.core.node import Node
from odradek.core.types import MS, Instant
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.mistaken_retention import RULE
from odradek.sim.checkers.obligations.trash import Extent, check_kept
from odradek.sim.world.host import Host


class Uncompacted(NamedTuple):
    """What a log had when it was last seen without compaction."""

    extent: Extent
    """Its `files` are the segments that no compaction has made or replaced."""
    seen_at: Instant


class MistakenCompaction:
    """This `Watcher` follows the logs of one topic."""

    def __init__(self, marks: dict[str, Marks], topic: str) -> None:
        self._marks = marks
        self._topic = topic
        self._uncompacted: dict[str, dict[str, Uncompacted]] = {}
        """By machine and name of the log, for the machine's latest process."""

    def began(self, host: Host) -> None:
        """Forget the last process. `mistaken_retention.py` judges whether a change outlasts a restart."""
        self._uncompacted[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        marks, uncompacted = self._marks[host.name], self._uncompacted[host.name]
        if marks.last_note_step == marks.steps:
            for note in effects:
                if type(note) is ef.Note and note.text == LOG_COMPACTED and note.fields["log"] in uncompacted:
                    self._compacted(host, note.fields["log"])
        for replica in marks.changes.replicas:
            log = replica.log
            if replica.name == self._topic and log.config.compaction is None:
                originals = [segment.file for segment in log.segments if not segment.revision]
                uncompacted[log.name] = Uncompacted(Extent.of(log)._replace(files=originals), host.world.now)

    def _compacted(self, host: Host, name: str) -> None:
        assert host.node is not None
        before, seen_at = self._uncompacted[host.name].pop(name)
        log = before.log
        if host.node.store.logs.get(name) is not log or log.generation != before.generation:
            return  # The log was moved or truncated, and `DiscardedIsInTrash` has judged that.
        present = {segment.file for segment in log.segments}
        remaining = [file for file in before.files if file in present]
        self._uncompacted[host.name][name] = Uncompacted(before._replace(files=remaining), seen_at)
        # Half of the time leaves room for the drift of the node's clock.
        if host.world.now - seen_at < host.node.broker.config.log_trash_ms * MS // 2 and _can_keep(host.node):
            replaced = before._replace(files=[file for file in before.files if file not in present])
            check_kept(host, replaced, range(log.start, before.end), RULE)


def _can_keep(node: Node) -> bool:
    """Whether a node can move segments to the trash. A full disk excuses it, and the rule `RoomNoticed` limits how long
    a node may believe that its disk is full."""
    is_full = node.store.committer.fullness.full
    return level.reached(node.broker.metadata.image, level.RETENTION_IN_TRASH) and not is_full
