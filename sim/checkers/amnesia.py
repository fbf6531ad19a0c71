"""This module detects that a node has lost a durable part of a log in a way that the node itself cannot detect.

Damage to the newest bytes looks like a write that a crash has torn. And only the journal knows the end of a log that
has no files (`docs/reference/limits.md`). No replication protocol survives either loss. `Amnesia` detects both, so that
the checks of each step accept a shorter leader of that log. `LastFrame` stops the clients of a single node. Neither
excuses a lost record: `account` judges those.

Invariant: a log is reported only if recovery has shortened it, on a disk with silent damage.
"""

from collections.abc import Callable
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import JOURNAL_DAMAGED, TORN_FRAME, TORN_TAIL
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.world.host import AMONG_NODES, Host

TORN: Final = frozenset({TORN_FRAME, TORN_TAIL})


class Amnesia:
    """This class compares each node's recovered logs with their durable ends before the restart."""

    def __init__(self) -> None:
        self.shortened: set[str] = set()
        """The logs of which a replica has lost records without noticing."""
        self.stood: dict[str, list[tuple[str, int, bool]]] = {}
        """By node: the name, the durable end offset and whether it had files, for each log at the end of the node's
        last process."""
        self.recovering: dict[str, set[str]] = {}
        """The nodes that started on a damaged disk and have not opened their logs yet, each with the texts of the notes
        that it has emitted since."""

    @property
    def happened(self) -> bool:
        """Whether a node has lost metadata without noticing. The nodes may then disagree on everything."""
        return METADATA_LOG in self.shortened

    def dies(self, host: Host) -> None:
        """Record the durable end of each log of a process that is about to die."""
        if host.node is not None and host.node.life.stage in AMONG_NODES:
            logs = host.node.store.logs
            self.stood[host.name] = [(name, log.durable, bool(log.segments)) for name, log in logs.items()]

    def wiped(self, host: Host) -> None:
        """Forget the logs of a node that has lost its disk."""
        self.stood.pop(host.name, None)

    def began(self, host: Host) -> None:
        """Add the node to `recovering` if its new process starts on a damaged disk."""
        if any(file.corruptions for file in host.disk.files.values()):
            self.recovering.setdefault(host.name, set())

    def stepped(self, host: Host, effects: list[ef.Effect]) -> None:
        """Observe a step of a node in `recovering`. Once its logs are open, check whether one has become shorter
        without the node noticing."""
        assert host.node is not None
        notes = self.recovering[host.name]
        notes.update([effect.text for effect in effects if type(effect) is ef.Note])
        if host.node.life.stage not in AMONG_NODES:
            return
        del self.recovering[host.name]
        for name, durable, had_files in self.stood.get(host.name, ()):
            log = host.node.store.logs.get(name)
            shorter = durable > 0 if log is None else log.end < durable and not log.quarantined
            if shorter and (notes & TORN or (JOURNAL_DAMAGED in notes and not had_files)):
                self.shortened.add(name)


class LastFrame:
    """This observer of a simulated node calls `lost` on a loss that the node cannot detect: recovery mistakes the
    damaged last frame of the journal for a torn write and drops it, and then truncates a damaged log.

    That frame may have been the only proof that the log's records were durable. Damage to the journal's first frame
    does not count.
    """

    def __init__(self, lost: Callable[[], None]) -> None:
        self.lost = lost
        self.dropped = False
        """Whether the recovery of this process has mistaken a damaged last frame of its journal for a torn write, and
        dropped it."""
        self.scarred: set[str] = set()
        """The logs that had damage when this process started."""

    def began(self, host: Host) -> None:
        self.dropped = False
        self.scarred = {name.partition("/")[0] for name, file in host.disk.files.items() if file.corruptions}

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: only the next process shows what was lost."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.ready:
            return
        for note in [effect for effect in effects if type(effect) is ef.Note]:
            if note.text == TORN_FRAME:
                at, file = note.fields["at"], host.disk.files[note.fields["file"]]
                self.dropped |= at > 0 and any(position >= at for position in file.corruptions)
            elif note.text == TORN_TAIL and self.dropped and note.fields["log"] in self.scarred:
                self.lost()
