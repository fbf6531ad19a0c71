"""This module implements `Stage` in real time with a view of the wire: it listens on the addresses that the services
know, and starts a relay for each connection.

Invariant: it listens only on 127.0.0.1. The scenario's own client reaches the nodes directly.
"""

import asyncio
import re
import socket
import tempfile
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any, Final

from odradek.sim.testing.network.addresses import Endpoint, parse_endpoint
from odradek.sim.testing.network.security.gateway import Gateway
from odradek.sim.testing.observing.observed import LOGIN_REFUSED, service_of
from odradek.sim.testing.observing.service_calls import ServiceCallTap
from odradek.sim.testing.observing.watching import Watcher
from odradek.sim.testing.observing.wire import Conversation
from odradek.sim.testing.real.databases import RealDatabase
from odradek.sim.testing.real.owners import owning_session
from odradek.sim.testing.real.proxy import RealProxy
from odradek.sim.testing.real.relay import HOST, Life, Relay, RelayedConnection, Stream, relay_between_services
from odradek.sim.testing.real.stage import FAULTS, RealCluster, RealStage
from odradek.sim.testing.real.warden import Warden
from odradek.sim.testing.scenarios.kept import stem_of
from odradek.sim.testing.services.stage import Launch, Program, cluster_variables
from odradek.sim.testing.stores.exchanges import Dialect
from odradek.sim.testing.stores.recorder import Recorder

RELAYED_FAULTS: Final = (*FAULTS, "cut", "db-restart")
ADDRESS: Final = re.compile(r"(?:^|(?<=//)|(?<=[@,=\s]))([\w.-]+):(\d{2,5})(?=$|[/,;?\s])")
"""A host and a port, alone or in a URL."""

Relaying = Callable[[Life, Stream], Coroutine[Any, Any, None]]


class RelayedStage(RealStage):
    """This is the stage of `sim service --real`."""

    sees_wire = True

    def __init__(self, cluster: RealCluster, home: Path, operator: ThreadPoolExecutor, warden: Warden) -> None:
        super().__init__(cluster, home, operator, warden)
        ports = [parse_endpoint(address).port for address in cluster.bootstrap_servers.split(",")]
        self._node_names = dict(zip(ports, self.nodes, strict=True))
        self._relay_ports: dict[int, int] = {}
        """The port at which the services reach each node, by the node's own port."""
        self._lives: dict[int, Life] = {}
        """The lives, by the id of their session of processes."""
        self._topics: dict[bytes, str] = {}
        self._clients: dict[int, str] = {}
        """For each port from which a relay has connected, the service for which it did."""
        self._web_services: dict[int, str] = {}
        """The address of each stand-in, by the port of the scenario that serves it."""
        self._service_ports: dict[str, int] = {}
        """The port of the relay for each `name:port` at which a service is called."""
        self._node_connections: set[Stream] = set()
        """The services' ends of their open connections to the nodes."""
        self._shut_out_until = 0.0
        self._databases: list[RealDatabase] = []
        self._listeners: list[socket.socket] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, service: str, life: str, program: Program, launch: Launch) -> Life:
        self._relay_ports = self._relay_ports or {
            port: self._listen(0, partial(self._relay, [port])) for port in self._node_names
        }
        variables = cluster_variables(",".join(f"{HOST}:{port}" for port in self._relay_ports.values()))
        given = {name: ADDRESS.sub(self._relayed_address, value) for name, value in launch.environment.items()}
        variables |= {"PYTHONUNBUFFERED": "1"} | self.credentials.authority.with_variables(given)
        # As in a container, each life has its own temporary files, such as the state of Kafka Streams.
        temporary = variables.setdefault("TMPDIR", tempfile.mkdtemp(dir=self._home))
        variables["JAVA_TOOL_OPTIONS"] = f'-Djava.io.tmpdir="{temporary}" {variables["JAVA_TOOL_OPTIONS"]}'
        output = self._home / f"output-{stem_of(life)}"
        child = self._start_child(life, program, launch._replace(environment=variables), output)
        conversation = Conversation(life, self.observed, self._topics)
        self._lives[child.pid] = Life(life, child, conversation, Watcher(self.observed, str(output)), self.calls)
        return self._lives[child.pid]

    def close(self) -> None:
        super().close()
        for database in self._databases:
            database.stop()
        for listener in self._listeners:
            listener.close()

    async def start_database[SomeDatabase: RealDatabase](
        self, kind: Callable[..., SomeDatabase], url: str, *more_urls: str
    ) -> SomeDatabase:
        """Start a database server, and serve it at the port of its URL."""
        home = self._home / ".databases" / "run"
        home.mkdir(parents=True, exist_ok=True)
        database = kind(url, str(home), self.observed, *more_urls)
        self._databases.append(database)
        await database.start(self._warden)
        self._listen(database.port, database.relay)
        return database

    def serve_store(
        self, name: str, port: int, running: Endpoint | None, dialect: Callable[[Recorder], Dialect]
    ) -> RealProxy:
        """Return a proxy that listens at the port of a store's URL."""
        proxy = RealProxy(name, running, self.observed, dialect)
        self._listen(port, proxy.relay)
        return proxy

    def expose_cluster(self, address: str) -> None:
        self._listen(parse_endpoint(address).port, partial(self._relay, list(self._node_names)))

    def refuse_connections(self, address: str) -> None:
        """Do nothing: the command has checked that no program listens there."""

    def forward(self, address: str, port: int) -> bool:
        self._listen(parse_endpoint(address).port, partial(self._relay, [port]))
        self._web_services[port] = address
        return True

    def client_at(self, host: str, port: int) -> str:
        return self._clients.get(port, host)

    def servers_at(self, host: str, port: int) -> dict[str, str]:
        """All real services share the ports of this computer, so the host does not matter."""
        running = {session: life for session, life in self._lives.items() if life.ending() is None}
        session = owning_session(port, running)
        return {} if session is None else {service_of(running[session].name): HOST}

    def can(self, fault: str) -> bool:
        return fault in RELAYED_FAULTS

    def cut(self, service: str, node: str, seconds: float) -> None:
        self._life(self.observed.latest_life(service)).cut_until[node] = monotonic() + seconds

    def shut_out_services(self, seconds: float) -> None:
        """The relays keep their ports, and close each new connection at once."""
        self._shut_out_until = monotonic() + seconds
        for client in self._node_connections:
            client.writer.transport.abort()

    def delay_writes(self, life: str, seconds: float) -> None:
        self._life(life).writes_delayed_until = monotonic() + seconds

    def _relayed_address(self, address: re.Match[str]) -> str:
        """Return the address of a relay in place of that of a service, whose name no real resolver knows."""
        if address[1] not in self.calls.services or len(self.calls.services) == 1:
            return address[0]
        if address[0] not in self._service_ports:
            callee = Endpoint(address[1], int(address[2]))
            self._service_ports[address[0]] = self._listen(0, partial(self._relay_to_service, callee))
        return f"{HOST}:{self._service_ports[address[0]]}"

    async def _relay_to_service(self, callee: Endpoint, life: Life, client: Stream) -> None:
        """Relay a connection only if a service of this run listens at the port, and not some other program."""
        for instance in self.servers_at(*callee):
            if (server := await self._connect(life, callee.port)) is not None:
                tap = ServiceCallTap(self.observed, life.name, self.observed.latest_life(instance), str(callee))
                await relay_between_services(life, tap, client, server)

    def _life(self, name: str) -> Life:
        return next(life for life in self._lives.values() if life.name == name)

    def _listen(self, port: int, relay: Relaying) -> int:
        """Give the connections to a port, or with 0 to a free one, to `relay`. Returns the port."""
        listener = socket.create_server((HOST, port))
        listener.settimeout(0)  # Non-blocking.
        self._listeners.append(listener)
        self._in_background(self._accept(listener, relay))
        return int(listener.getsockname()[1])

    def _in_background(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _accept(self, listener: socket.socket, relay: Relaying) -> None:
        while True:
            with suppress(ConnectionError):
                connection, (_, port) = await asyncio.get_running_loop().sock_accept(listener)
                if (life := self._owner(port)) is None:
                    connection.close()
                else:
                    self._in_background(self._serve(life, connection, relay))

    def _owner(self, client_port: int) -> Life | None:
        """Return the life that has connected from this port. If only one runs, the look-up is saved."""
        running = {session: life for session, life in self._lives.items() if life.ending() is None}
        session = next(iter(running)) if len(running) == 1 else owning_session(client_port, running)
        return None if session is None else running[session]

    async def _serve(self, life: Life, connection: socket.socket, relay: Relaying) -> None:
        client = await _stream_of(connection)
        with closing(client.writer), suppress(OSError):
            await relay(life, client)

    async def _relay(self, targets: list[int], life: Life, client: Stream) -> None:
        """Relay a connection to the first of these ports that accepts it."""
        if targets[0] in self._node_names and monotonic() < self._shut_out_until:
            return
        for port in targets:
            if (server := await self._connect(life, port)) is not None:
                node = self._node_names.get(port, "")
                report = partial(self.observed.add, life.name, LOGIN_REFUSED)
                gateway = Gateway(self.credentials, HOST, bool(node), report, self._web_services.get(port, ""))
                connection = RelayedConnection(life, node or self._web_services[port], client)
                if node:
                    self._node_connections.add(client)
                await Relay(life, node, gateway, self._relay_ports, connection).run(client, server)
                self._node_connections.discard(client)
                return

    async def _connect(self, life: Life, port: int) -> Stream | None:
        connection = socket.socket()
        connection.settimeout(0)  # Non-blocking.
        connection.bind((HOST, 0))
        self._clients[connection.getsockname()[1]] = service_of(life.name)
        try:
            await asyncio.get_running_loop().sock_connect(connection, (HOST, port))
        except OSError:
            connection.close()
            return None
        return await _stream_of(connection)


async def _stream_of(connection: socket.socket) -> Stream:
    with suppress(OSError):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return Stream(*await asyncio.open_connection(sock=connection))
