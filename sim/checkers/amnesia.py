"""Notices that a node has lost durable records, and cannot know it.

Knows: how far the logs of each node were durable, and what its recovery has dropped.  Does not know: the records.
Invariant: it reports only a log that is shorter than it was, on a disk with silent damage, after a recovery that said
it has dropped a torn end.

Damage to the newest bytes looks like a write that a crash has torn (`docs/reference/limits.md`).  No protocol of
replication survives that, so the nodes of such a run are no longer compared.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.sim.world.host import AMONG_NODES, Host

TORN: Final = ("torn frame at the end of the commit journal dropped", "torn tail dropped")


class Amnesia:
    """All nodes of one run."""

    def __init__(self) -> None:
        self.happened = False
        self.durable: dict[str, dict[str, int]] = {}
        """By node: the durable end of each log, when the last process that had opened them ended."""
        self.recovering: dict[str, bool] = {}
        """Nodes that started on a damaged disk and have not opened their logs: whether a torn end was dropped."""

    def dies(self, host: Host) -> None:
        """A process is about to die."""
        if host.node is not None and host.node.life.stage in AMONG_NODES:
            self.durable[host.name] = {name: log.durable for name, log in host.node.store.logs.items()}

    def wiped(self, host: Host) -> None:
        """A node lost its disk."""
        self.durable.pop(host.name, None)

    def began(self, host: Host) -> None:
        """A process started."""
        if any(file.scars for file in host.disk.files.values()):
            self.recovering.setdefault(host.name, False)

    def stepped(self, host: Host, effects: list[ef.Effect]) -> None:
        """A node that is `recovering` took a step."""
        assert host.node is not None
        self.recovering[host.name] |= any(type(one) is ef.Note and one.text in TORN for one in effects)
        if host.node.life.stage in AMONG_NODES and self.recovering.pop(host.name):
            before = self.durable.get(host.name, {})
            logs = host.node.store.logs
            self.happened |= any(not log.quarantined and log.end < before.get(name, 0) for name, log in logs.items())
