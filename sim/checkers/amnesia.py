"""Notices that a node has lost a durable part of a log, and cannot know it.

Knows: how far the logs of each node were durable, and what its recovery has said.  Does not know: the records.
Invariant: it reports only a log that is shorter than it was, on a disk with silent damage, in one of two cases.

Damage to the newest bytes looks like a write that a crash has torn.  And of a log without files only the journal knows
the end (`docs/reference/limits.md`).  No protocol of replication survives either, so the nodes of such a run are no
longer compared.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.sim.world.host import AMONG_NODES, Host

TORN: Final = frozenset({"torn frame at the end of the commit journal dropped", "torn tail dropped"})
DAMAGED: Final = "the commit journal is damaged: frames are missing"


class Amnesia:
    """All nodes of one run."""

    def __init__(self) -> None:
        self.happened = False
        self.stood: dict[str, list[tuple[str, int, bool]]] = {}
        """By node: each log, its durable end and whether it had files, when its last process ended."""
        self.recovering: dict[str, set[str]] = {}
        """Nodes that started on a damaged disk and have not opened their logs, and their notes."""

    def dies(self, host: Host) -> None:
        """A process is about to die."""
        if host.node is not None and host.node.life.stage in AMONG_NODES:
            logs = host.node.store.logs
            self.stood[host.name] = [(name, log.durable, bool(log.segments)) for name, log in logs.items()]

    def wiped(self, host: Host) -> None:
        """A node lost its disk."""
        self.stood.pop(host.name, None)

    def began(self, host: Host) -> None:
        """A process started."""
        if any(file.scars for file in host.disk.files.values()):
            self.recovering.setdefault(host.name, set())

    def stepped(self, host: Host, effects: list[ef.Effect]) -> None:
        """A node that is `recovering` took a step."""
        assert host.node is not None
        said = self.recovering[host.name]
        said.update([one.text for one in effects if type(one) is ef.Note])
        if host.node.life.stage not in AMONG_NODES:
            return
        del self.recovering[host.name]
        for name, durable, had_files in self.stood.get(host.name, ()):
            log = host.node.store.logs.get(name)
            shorter = durable > 0 if log is None else log.end < durable and not log.quarantined
            self.happened |= shorter and (bool(said & TORN) or (DAMAGED in said and not had_files))
