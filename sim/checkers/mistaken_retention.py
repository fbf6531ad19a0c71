"""This checker compares what retention removes with the trash, for a topic whose retention a client shortens by
mistake, and for its twin, whose short retention never changes.

Invariant (RetentionIsUndoable): the records that a leader had under the unlimited retention, and then removes, are in
the trash folder of its disk. No file of the twin ever gets there as removed by retention. A node that is left alone
soon stores the former retention, so that it outlasts a restart and a snapshot of the metadata.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.kernel.retention_changes import RETENTION_FILE
from odradek.core.log.files.trash_names import Reason, origin_of
from odradek.core.log.partition.log import Log
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Offset
from odradek.sim.checkers.excuses import was_damaged
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.obligations.trash import Extent, check_kept
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "RetentionIsUndoable"
STORED_MS: Final = 3_000
"""The time for that. It covers the pause after a failed write, and a slow sync."""


class MistakenRetention:
    """This `Watcher` follows the logs of the topics `shortened` and `steady`."""

    def __init__(self, marks: dict[str, Marks], shortened: str, steady: str) -> None:
        self._marks = marks
        self._shortened = shortened
        self._steady = steady
        self._extents: dict[tuple[str, str], Extent] = {}
        """By machine and log, what the log had after the last step of the machine's process."""
        self._unlimited_ends: dict[tuple[str, str], Offset] = {}
        """By machine and log, where the log ended when it last had an unlimited retention."""
        self._shortened_at: dict[str, tuple[Log, Instant]] = {}
        """By machine, the log with records whose retention its process has shortened and not stored, and when."""

    def began(self, host: Host) -> None:
        """Forget the changes of which the disk may have no evidence: the process has ended after a snapshot of the
        metadata, and before it has stored them."""
        self._shortened_at.pop(host.name, None)
        self._extents = {key: extent for key, extent in self._extents.items() if key[0] != host.name}
        if was_damaged(host) or any(file.endswith(".checkpoint") for file in host.disk.files):
            stored = b"" if was_damaged(host) else host.disk.read(RETENTION_FILE, 0, 1 << 20) or b""
            for key in [key for key in self._unlimited_ends if key[0] == host.name and key[1].encode() not in stored]:
                del self._unlimited_ends[key]

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: the next start shows what the disk has kept."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        for effect in effects:
            if type(effect) is ef.HardLink and (origin := origin_of(effect.to.rpartition("/")[0])):
                replica = (
                    host.node.broker.replicas.by_log.get(origin.log) if origin.reason is Reason.RETENTION else None
                )
                if replica is not None and replica.name == self._steady and not was_damaged(host):
                    raise Violation(RULE, f"{host.name} keeps {effect.file}, which a steady retention has removed")
        for replica in self._marks[host.name].changes.replicas:
            if replica.name != self._shortened:
                continue
            log = replica.log
            key = (host.name, log.name)
            before = self._extents.get(key)
            self._extents[key] = Extent.of(log)
            if before is not None and before.log is not log:
                self._unlimited_ends.pop(key, None)  # The replica has moved away, and has come back.
            elif before is not None and before.generation == log.generation and type(replica) is Leader:
                removed = range(before.start, min(log.start, self._unlimited_ends.get(key, 0)))
                check_kept(host, before, removed, RULE)
            if log.config.retention_ms < 0:
                self._unlimited_ends[key] = log.end
            elif log.start < self._unlimited_ends.get(key, 0) <= log.end and log.former_retention:
                self._shortened_at.setdefault(host.name, (log, host.world.now))
        if host.name in self._shortened_at:
            self._check_stored(host)

    def _check_stored(self, host: Host) -> None:
        assert host.node is not None
        log, shortened_at = self._shortened_at[host.name]
        stored = host.disk.read(RETENTION_FILE, 0, 1 << 20) or b""
        if log.name.encode() in stored or host.node.store.logs.get(log.name) is not log:
            del self._shortened_at[host.name]
        elif host.world.now - max(shortened_at, host.world.disturbances.left_alone_since([host.name])) > STORED_MS * MS:
            raise Violation(RULE, f"{host.name} has not stored the former retention of {log.name}")
