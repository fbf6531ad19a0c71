"""This module finds the logs that a power cut, or the loss of a commit journal, can have changed.

Both faults strike a whole disk, but most logs on it are complete in their own segment files. A log is *exposed* on a
node if those files are not enough: a power cut has changed their bytes, or the node has deleted, truncated or
compacted records, which only its journal shows. If the files lack what a process had appended, however that process
ended, the log is exposed to the loss of the journal alone. Only the journal distinguishes such a torn log from a
damaged one.

Invariant: a log that is not exposed has the same records after a recovery as before, whatever became of the journal.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.store import partition_of
from odradek.core.types import FileName
from odradek.sim.checkers.account.risks import Risks
from odradek.sim.checkers.account.stored import log_of, segment_contents
from odradek.sim.world.disk import POWER_CUT, WIPE
from odradek.sim.world.host import Host


class Exposure:
    """This class follows the exposed logs of each node, and reports them to `risks` if the node's journal is damaged.

    It is called when a process begins, takes a step or dies. A process has `served` once its recovery is over.
    """

    def __init__(self, hosts: Mapping[str, Host], risks: Risks) -> None:
        self._risks = risks
        self._is_single_node = len(hosts) == 1
        self.after_power_cut: set[str] = set()
        """The logs that may have lost unsynced records in the latest power cut. In a cluster, these include those that
        were exposed in earlier cuts or wiped, because the replica that lost records then may be elected now."""
        self._changed: defaultdict[str, set[str]] = defaultdict(set)
        """By node, the logs whose segments a power cut has changed since the node last served."""
        self._torn: defaultdict[str, set[str]] = defaultdict(set)
        """By node, the logs that have lost appends at the end of a process since the node last served."""
        self._trimmed: defaultdict[str, set[str]] = defaultdict(set)
        """By node, the logs of which it has deleted, truncated or compacted records."""
        self._bad_journals: set[str] = set()
        """The nodes whose journal may be damaged: an fsync has failed, or a fault has struck a file of no log."""
        for host in hosts.values():
            host.disk.fault_observers.append(partial(self._around_fault, host))
            host.timed_disk.on_appends_lost = partial(self._appends_lost, host)

    @contextmanager
    def _around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        """Compare a disk before and after a fault that strikes one file, or all if `file` is empty."""
        before = set() if file else segment_contents(host.disk)
        yield
        if kind == POWER_CUT:
            self._changed[host.name].update(log_of(name) for name, _ in before ^ segment_contents(host.disk))
            if self._is_single_node:
                self.after_power_cut.clear()
            self.after_power_cut.update(self._exposed(host))
        elif kind == WIPE:
            self.after_power_cut.update(log_of(name) for name, _ in before)
            self._changed[host.name].clear()
            self._torn[host.name].clear()
            self._trimmed[host.name].clear()
            self._bad_journals.discard(host.name)
        elif partition_of(log_of(file)) is None:
            self._bad_journals.add(host.name)
        if not host.served:
            self._report(host)

    def _appends_lost(self, host: Host, files: set[FileName]) -> None:
        self._torn[host.name].update(log_of(file) for file in files if file.endswith(".log"))
        self._report(host)

    def _exposed(self, host: Host) -> set[str]:
        return self._changed[host.name] | self._trimmed[host.name]

    def _report(self, host: Host) -> None:
        """Put the exposed logs of a node at risk, if it has to recover them with a bad journal."""
        if host.name in self._bad_journals:
            self._risks.nodes_with_bad_journals.add(host.plan.node_id)
            for log in self._exposed(host) | self._torn[host.name]:
                self._risks.damage_in(log)

    def began(self, host: Host) -> None:
        self._report(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if not host.served:
            return
        for effect in effects:
            if (type(effect) is ef.Truncate or type(effect) is ef.Remove) and effect.file.endswith(".log"):
                self._trimmed[host.name].add(log_of(effect.file))

    def dies(self, host: Host, power: bool) -> None:
        if host.node is None or not host.served:
            return
        self._changed[host.name].clear()
        self._torn[host.name].clear()
        has_stopped_cleanly = host.halted == ""  # That exposes no further log, so the client's checks stay on.
        if not has_stopped_cleanly:
            for name, log in host.node.store.logs.items():
                if log.start > 0 or any(segment.revision for segment in log.segments):
                    self._trimmed[host.name].add(name)
        self._report(host)
