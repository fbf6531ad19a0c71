"""A proxy is the front of a store whose server is an ordinary process. It passes on bytes without decoding them."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.core.types import MS
from odradek.sim.testing.network.addresses import Endpoint, Network
from odradek.sim.testing.network.sockets import SimulatedSocket
from odradek.sim.testing.observing.observed import Observed, service_of
from odradek.sim.testing.stores.exchanges import Dialect, Exchanges
from odradek.sim.testing.stores.front import Front, serve
from odradek.sim.testing.stores.recorder import Recorder, Write
from odradek.sim.world.net import Conn

LAST_RESPONSE_NS: Final = 200 * MS
"""The last request of a client that is gone may still commit, so the proxy waits this long for its response."""


def server_machine(store: str) -> str:
    """Return the name of the machine on which the server of a store runs."""
    return f"{store}.server"


def tool_machine(store: str) -> str:
    """Return the name of the machine on which the commands that prepare and dump a store run."""
    return f"{store}.tool"


class Proxy(Front, ABC):
    """This is what the proxies on simulated time and in real time have in common."""

    server: Endpoint
    """The address at which the server itself listens."""

    def __init__(self, name: str, observed: Observed, dialect: Callable[[Recorder], Dialect]) -> None:
        super().__init__(name, observed)
        self.is_open = False
        """Whether it accepts connections."""
        self.responses = 0
        """How often the server has sent something to a service. While this stays the same, the last dump is valid."""
        self._dialect = dialect
        self._open_writes: dict[object, list[Write]] = {}

    @abstractmethod
    async def is_server_listening(self) -> bool: ...

    @abstractmethod
    def disconnect(self) -> None:
        """End all connections, and refuse new ones until `is_open` is set again."""

    def exchanges_of(self, life: str) -> Exchanges | None:
        """Return what follows a new connection of a process; None if that belongs to the store itself."""
        if service_of(life) in (server_machine(self.name), tool_machine(self.name)):
            return None
        self.clients.add(service_of(life))
        recorder = Recorder(self, life)
        return Exchanges(recorder, self._dialect(recorder), self._open_writes)


class SimulatedProxy(Proxy):
    """To the simulated network this is the `Listener` of the store's machine. For each connection it opens a second one
    to the machine of the server, on which no fault strikes."""

    def __init__(
        self, name: str, address: Endpoint, observed: Observed, dialect: Callable[[Recorder], Dialect]
    ) -> None:
        super().__init__(name, observed, dialect)
        self.server = Endpoint(server_machine(name), address.port)
        self.machine = f"{name}.proxy"
        """The name under which the proxy connects to the server."""
        self.net = Network.active.net
        self.links: dict[_Link, None] = {}
        Network.active.undigested.add(self.machine)  # The digest has what the services send, as with any other store.
        serve(self, name, address)

    def accepts(self, port: int) -> bool:
        return self.is_open and self.server in self.net.listeners

    def opened(self, conn: Conn) -> _Link:
        client = conn.pipes[False].to
        assert isinstance(client, SimulatedSocket)
        return _Link(self, conn, client.process.name)

    async def is_server_listening(self) -> bool:
        return self.server in self.net.listeners

    def disconnect(self) -> None:
        self.is_open = False
        self.net.died(self.name)
        for link in list(self.links):
            link.close()


class _Link:
    """A link joins the connection of a client to one with the server. It is the `End` of both."""

    def __init__(self, proxy: SimulatedProxy, client: Conn, life: str) -> None:
        self._proxy = proxy
        self._client = client
        self._life = life
        self._server: Conn | None = None
        self._unsent = b""
        """What the client has sent before the server has accepted the connection."""
        self._exchanges = proxy.exchanges_of(life)
        self._is_client_gone = False
        proxy.links[self] = None
        proxy.net.dial(proxy.machine, *proxy.server, self, self._connected)

    def arrived(self, conn: Conn, data: bytes) -> None:
        if conn is not self._client:
            self._from_server(data)
            return
        if self._exchanges is not None:
            self._exchanges.from_client(data)
        if self._server is None:
            self._unsent += data
        else:
            self._server.send(to_server=True, data=data)

    def broke(self, conn: Conn) -> None:
        if conn is self._client and self._exchanges is not None and self._exchanges.awaits_response:
            self._is_client_gone = True
            self._proxy.net.world.after(LAST_RESPONSE_NS, "", self.close)
        else:
            self.close()

    def close(self) -> None:
        if self not in self._proxy.links:
            return
        del self._proxy.links[self]
        if self._exchanges is not None:
            self._exchanges.closed()
        self._client.close(by_server=True)
        if self._server is not None:
            self._server.close(by_server=False)

    def _connected(self, server: Conn | None) -> None:
        self._server = server
        if server is None:
            self.close()
        elif self not in self._proxy.links:
            self._proxy.net.world.soon(partial(server.close, by_server=False))
        else:
            server.send(to_server=True, data=self._unsent)

    def _from_server(self, data: bytes) -> None:
        if self._exchanges is not None:
            self._proxy.responses += 1
            data, has_committed = self._exchanges.from_server(data)
            if has_committed and not self._is_client_gone and self._proxy.loses_reply(self._life):
                self.close()
                return
        self._client.send(to_server=False, data=data)
