"""This checker compares what a new process has restored with what the world knows to be on its disk.

CommitIsRestored  a recovered log knows as committed what its stored high watermark says, as far as it has those records
EraBegins         after an operator has recovered the quorum, the survivor's metadata belongs to an era that no node
                  has been in before
"""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.commit.watermarks import Watermark
from odradek.core.types import Instant
from odradek.sim.checkers.obligations.deadlines import count_fulfilled
from odradek.sim.checkers.obligations.five_rules import stored_watermarks
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import Part
from odradek.sim.world.host import AMONG_NODES, Host


class Restarts:
    """This `Watcher` checks each process once, when it has read its disk."""

    def __init__(self) -> None:
        self._stored: dict[str, tuple[Instant, dict[str, Watermark]]] = {}
        """For each machine whose process is still reading its disk: when it began, and the watermarks on that disk."""
        self._eras: set[tuple[int, bytes]] = set()
        """The number and the id of each era in which a process has ended."""
        self._recovered: dict[str, tuple[Instant, frozenset[tuple[int, bytes]]]] = {}
        """For each survivor that has not run since the quorum was recovered: when that was, and `_eras` by then."""

    def quorum_recovered(self, host: Host) -> None:
        """Record that an operator has made a stopped node the only voter."""
        self._recovered[host.name] = (host.world.now, frozenset(self._eras))

    def began(self, host: Host) -> None:
        self._stored[host.name] = (host.world.now, stored_watermarks(host.disk))

    def dies(self, host: Host, power: bool) -> None:
        if host.node is not None and host.name not in self._stored:
            era = host.node.broker.metadata.image.era
            self._eras.add((era.number, era.id))

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.name not in self._stored or host.node is None or host.node.stage not in AMONG_NODES:
            return
        began_at, watermarks = self._stored.pop(host.name)
        struck_at = host.world.disturbances.disturbed_until(host.name, [Part.DISK_CONTENTS])
        if struck_at <= began_at:
            _check_watermarks(host, watermarks)
        if host.name in self._recovered:
            recovered_at, earlier_eras = self._recovered.pop(host.name)
            if struck_at <= recovered_at:
                _check_era(host, earlier_eras)


def _check_watermarks(host: Host, watermarks: dict[str, Watermark]) -> None:
    assert host.node is not None
    for name, stored in watermarks.items():
        log = host.node.store.logs.get(name)
        if log is None or log.quarantined or not log.start < stored.offset <= log.end:
            continue
        if log.epochs.at(stored.offset - 1) != stored.epoch:
            continue  # The log has other records there by now.
        if log.committed < stored.offset:
            what = f"{host.name} knows {name} as committed up to {log.committed}, and had stored {stored.offset}"
            raise Violation("CommitIsRestored", what)
        count_fulfilled(host.world, "CommitIsRestored")


def _check_era(host: Host, earlier_eras: frozenset[tuple[int, bytes]]) -> None:
    assert host.node is not None
    era = host.node.broker.metadata.image.era
    if era.number == 0 or (era.number, era.id) in earlier_eras:
        raise Violation("EraBegins", f"{host.name} is still in {era} after the recovery of the quorum")
    count_fulfilled(host.world, "EraBegins")
