"""`FirstClientWatch` lets `odradek run` find out whether its command has used the brokers at all."""

from contextlib import suppress

from odradek.core.cluster.links import NODE_CLIENT_ID
from odradek.core.effects import Effect
from odradek.core.events import Event, Received
from odradek.core.node import Node
from odradek.core.types import Instant, Now
from odradek.core.wire.frames import peek_client_id
from odradek.io.base.private_files import private_opener
from odradek.io.broker.driver import Hub
from odradek.io.broker.startup.process import STARTER_CLIENT_IDS


class FirstClientWatch:
    """It stands between a hub and its node until the first request of a client. It then creates the file `path`, and
    steps aside, so that it costs nothing. The requests of other nodes and of the node's starter do not count."""

    def __init__(self, hub: Hub, node: Node, path: str) -> None:
        self._hub = hub
        self._node = node
        self._path = path
        hub.node = self

    @property
    def deadline(self) -> Instant | None:
        return self._node.deadline

    def step(self, event: Event, now: Now) -> list[Effect]:
        # A connection without a session is one that this node has opened, and carries responses.
        if isinstance(event, Received) and event.conn in self._node.broker.sessions:
            client_id = peek_client_id(event.frame)
            if client_id not in STARTER_CLIENT_IDS and not NODE_CLIENT_ID.fullmatch(client_id):
                self._hub.node = self._node
                with suppress(OSError):
                    open(self._path, "wb", opener=private_opener).close()
        return self._node.step(event, now)
