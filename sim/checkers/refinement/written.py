"""This module finds the step in which a fetch request was built, if the request had to wait for its connection.

A request reflects the state of its sender when it was built. It may be sent much later: a lane sends nothing until it
knows the API versions of the other node, and by then the sender may have another role.

Invariant: a request that is sent in the step in which it was built is not stored.
"""

from odradek.core.cluster.links import LinkRequest
from odradek.core.node import Node
from odradek.core.wire.fetch import FetchRequest
from odradek.sim.world.socket import Sent


class Written:
    """This class tracks the queued fetch requests of all nodes."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[LinkRequest, int]] = {}
        """For each host, the step in which each queued request was built."""
        self._left: dict[int, dict[tuple[str, int], int]] = {}
        """The step in which a request was built, by the step in which it was sent, and then by host and correlation
        id."""

    def stepped(self, name: str, node: Node, step: int) -> None:
        """Record which fetch requests a node queued or sent in step number `step`."""
        waiting = self._waiting.get(name)
        if waiting:
            for request in list(waiting):
                if request.body is None:
                    self._left.setdefault(step, {})[name, request.correlation_id] = waiting.pop(request)
        queued: dict[LinkRequest, int] = {}
        for link in node.broker.links.links.values():
            if not link.queued:
                continue
            for request in link.queued:
                if type(request.body) is FetchRequest:
                    queued[request] = waiting.get(request, step) if waiting else step
        if queued or waiting:
            self._waiting[name] = queued

    def dies(self, name: str) -> None:
        """Forgets the unsent requests of a process that has ended."""
        self._waiting.pop(name, None)

    def of(self, sent: Sent, frame: memoryview) -> Sent:
        """Returns the sender of this request, and the step in which the request was built."""
        left = self._left.get(sent.step)
        return Sent(sent.by, left.pop((sent.by, int.from_bytes(frame[4:8], "big")), sent.step)) if left else sent
