"""This module checks that the rights and quotas of clients never hold up a request that one node sends to another.

The network knows which connections come from nodes, so the check does not rely on how the receiver classifies their
requests. A forwarded request is denied under the address of its client, and delays only that client's connection.

Invariant: no node logs a denial for another node (`NodesAreNotDenied`), and none stops reading from another node
because of a client's quota (`NodesAreNotThrottled`).
"""

from collections.abc import Container
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import ACCESS_DENIED
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

NOT_DENIED: Final = "NodesAreNotDenied"
NOT_THROTTLED: Final = "NodesAreNotThrottled"


class NodeRequests:
    """The `Watcher` of the requests from the hosts whose names are in `nodes`."""

    def __init__(self, nodes: Container[str]) -> None:
        self._nodes = nodes

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.Pause:
                self._check_pause(host, effect)
            elif type(effect) is ef.Note and effect.text == ACCESS_DENIED and effect.fields["peer"] in self._nodes:
                raise Violation(NOT_DENIED, f"{host.name} has denied a request of another node: {effect.fields}")

    def _check_pause(self, host: Host, pause: ef.Pause) -> None:
        """A connection may be paused because too many requests are in progress, but not for a quota."""
        session = None if host.node is None else host.node.broker.sessions.get(pause.conn)
        if session is not None and session.peer[0] in self._nodes and session.muted_until and session.quota_state:
            raise Violation(NOT_THROTTLED, f"{host.name} delays {session.peer[0]} for a quota of {session.principal}")
