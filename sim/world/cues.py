"""A cue is a text such as "sends AlterPartition" or "receives RemoveRaftVoter", which can trigger a fault.

Cues let a fault wait for a request in the same way as it can wait for a note. This module only reads. A node sends
requests on the connections that it opened, which have negative ids.
"""

from collections.abc import Callable
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.wire.registry import APIS
from odradek.sim.world.host import Host

CUES: Final = ("sends ", "receives ")


class Cues:
    """This `Watcher` reports a cue for each request that a node sends or receives."""

    def __init__(self, on_cue: Callable[[Host, str], None]) -> None:
        self.on_cue = on_cue
        """The callback that receives each cue; it is the same one that receives the notes of a node."""

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if type(event) is ev.Received and event.conn > 0:
            self._cue(host, "receives", bytes(event.frame[:2]))
        for effect in effects:
            if type(effect) is ef.Send and effect.conn < 0:
                self._cue(host, "sends", b"".join(effect.chunks)[4:6])  # type: ignore[arg-type]

    def _cue(self, host: Host, verb: str, key: bytes) -> None:
        if (api := APIS.get(int.from_bytes(key))) is not None:
            self.on_cue(host, f"{verb} {api.name}")
