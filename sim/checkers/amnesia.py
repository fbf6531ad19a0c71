"""This module detects that a node has lost a durable part of a log in a way that the node itself cannot detect.

Damage to the newest bytes looks like a write that a crash has torn. And only the journal knows the end of a log that
has no files (`docs/reference/limits.md`). No replication protocol survives either loss. `Amnesia` detects both, so that
the checks of each step accept a shorter leader of that log. `LastFrame` stops the clients of a single node. Neither
excuses a lost record: `account` judges those.

Invariant: a log is reported only if recovery has shortened it, and the bytes of the disk show damage that explains
this. No note of a broker is evidence.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.types import FileName
from odradek.sim.checkers.account.evidence import JOURNAL
from odradek.sim.checkers.account.stored import damaged_last_frames, damaged_tails, is_damaged, log_of
from odradek.sim.world.disk import DAMAGE, MISREAD
from odradek.sim.world.host import AMONG_NODES, Host


class Amnesia:
    """This class compares each node's recovered logs with their durable ends before the restart."""

    def __init__(self) -> None:
        self.shortened: set[str] = set()
        """The logs of which a replica has lost records without noticing."""
        self.stood: dict[str, list[tuple[str, int, bool]]] = {}
        """By node: the name, the durable end offset and whether it had files, for each log at the end of the node's
        last process."""
        self.recovering: defaultdict[str, set[str]] = defaultdict(set)
        """The nodes that have not opened their logs since a fault, each with the logs that it may have shortened."""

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
        self.recovering.pop(host.name, None)

    def began(self, host: Host) -> None:
        """Look for damage on the disk of a process that starts."""
        if any(file.corruptions for file in host.disk.files.values()):
            self._inspect(host)

    @contextmanager
    def around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        """Observe the faults that `began` cannot see: those during a recovery."""
        yield
        is_recovering = host.node is not None and host.node.life.stage not in AMONG_NODES and not host.served
        if kind in (DAMAGE, MISREAD) and is_recovering:
            self._inspect(host, file if kind == MISREAD else "")

    def _inspect(self, host: Host, misread: FileName = "") -> None:
        """Add the logs to `recovering` that the damage on a disk, or a faulty read of the file `misread`, may cost
        durable records."""
        tails = damaged_tails(host.disk, misread)
        loses_last_frame = log_of(misread) == JOURNAL or bool(damaged_last_frames(host.disk))
        has_bad_journal = is_damaged(host.disk, JOURNAL)
        for name, _, had_files in self.stood.get(host.name, ()):
            if name in tails or loses_last_frame or (has_bad_journal and not had_files):
                self.recovering[host.name].add(name)

    def stepped(self, host: Host) -> None:
        """Observe a step of a node in `recovering`. Once its logs are open, check whether one has become shorter
        without the node noticing."""
        assert host.node is not None
        if host.node.life.stage not in AMONG_NODES:
            return
        struck = self.recovering.pop(host.name)
        for name, durable, _ in self.stood.get(host.name, ()):
            log = host.node.store.logs.get(name)
            shorter = durable > 0 if log is None else log.end < durable and not log.quarantined
            if shorter and name in struck:
                self.shortened.add(name)


class LastFrame:
    """This observer of a simulated node calls `lost` on a loss that the node cannot detect: recovery mistakes the
    damaged last frame of the journal for a torn write and drops it, and then truncates a damaged log.

    That frame may have been the only proof that the log's records were durable. Damage to the journal's first frame
    does not count.
    """

    def __init__(self, lost: Callable[[], None]) -> None:
        self.lost = lost
        self.tails: dict[str, int] = {}
        """If this process cannot notice that the last frame is damaged: the offset at which it may truncate each
        damaged log that it has not opened yet."""

    def began(self, host: Host) -> None:
        self.tails = {}
        if any(end > 0 for end in damaged_last_frames(host.disk)):
            self.tails = damaged_tails(host.disk)

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: only the next process shows what was lost."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if not self.tails or host.node is None:
            return
        for name in sorted(self.tails.keys() & host.node.store.logs.keys()):
            log = host.node.store.logs[name]
            if log.end <= max(self.tails.pop(name), log.start) and not log.quarantined:
                self.lost()
