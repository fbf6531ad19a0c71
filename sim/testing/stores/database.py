"""`Store` has the faults that can be aimed at any server. `Database` adds what a scenario sees of PostgreSQL and
Redis: their address, and requests of its own."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import ClassVar, Final
from urllib.parse import urlsplit

from odradek.sim.testing.network.addresses import LOCAL_NAMES, Endpoint, Network
from odradek.sim.testing.network.scheduler import Scheduler, current
from odradek.sim.testing.observing.observed import SCENARIO, Observed
from odradek.sim.testing.services.faults import Fault
from odradek.sim.testing.services.service import Service
from odradek.sim.testing.stores.bridge import Bridge, Engine, Link, in_world
from odradek.sim.testing.stores.description import DEFAULT_PORTS, StoreUrl, parse_url
from odradek.sim.testing.stores.front import Front, serve

POLL_S: Final = 0.05
"""How often a request of the scenario looks whether the server is back, or has answered."""


class QueryError(Exception):
    """The server has refused a request of the scenario."""


def server_name(url: StoreUrl) -> str:
    """Return the name of a server in reports: its host, or its scheme if that host is `localhost`."""
    name = {"postgresql": "postgres"}.get(url.scheme, url.scheme) if url.host in LOCAL_NAMES else url.host
    return name if url.port == DEFAULT_PORTS.get(url.scheme) else f"{name}-{url.port}"


class Store(ABC):
    """A store is a server in which services keep data."""

    name: str
    """The server's name in the report."""
    front: Front

    @property
    def clients(self) -> frozenset[str]:
        """The names of the services that have ever connected."""
        return frozenset(self.front.clients)

    @abstractmethod
    def restart(self, seconds: float = 1.0) -> None:
        """Crash the server now, and start it again after `seconds`. Committed changes survive."""

    def cut(self, seconds: float, service: Service | None = None) -> None:
        """Let no bytes pass between the server and a service, or all services, from now on for `seconds`."""
        who = self.name if service is None else _checked_service(service).life
        self.front.cut("*" if service is None else service.name, who, checked_seconds(seconds))

    def lose_commit_reply(self, service: Service | None = None) -> None:
        """Let the next change that a service, or any service, commits take effect, and close its connection before
        the reply. Each call loses one reply."""
        self.front.replies_to_lose.append("*" if service is None else _checked_service(service).name)

    async def strike(self, fault: Fault, services: list[Service]) -> None:
        """Apply a database fault that the seed has drawn, and return when it is over. The affected service is chosen
        among those that have connected to this server, or among all if none has."""
        clients = [service for service in services if service.name in self.front.clients] or services
        service = clients[fault.target % len(clients)]
        seconds = fault.ms / 1000
        if fault.kind == "db-restart":
            self.restart(seconds)
        elif fault.kind == "db-cut":
            self.cut(seconds, service)
        else:
            self.lose_commit_reply(service)
        await asyncio.sleep(seconds)
        if fault.kind == "db-lost-reply":
            with suppress(ValueError):  # The service has committed nothing in this time.
                self.front.replies_to_lose.remove(service.name)


class Database(Store):
    """A database is a real server that exists for one run. As text it is its URL."""

    SCHEMES: ClassVar[tuple[str, ...]]
    """The schemes of its URLs."""
    DEFAULT_PORT: ClassVar[int]

    def __init__(self, url: str) -> None:
        if not isinstance(url, str):
            raise TypeError(f"the URL of a database is a string, not {url!r}")
        parts = urlsplit(url.removeprefix("jdbc:"))
        if parts.scheme.partition("+")[0] not in self.SCHEMES or not parts.hostname:
            example = f"{self.SCHEMES[0]}://user:password@host:{self.DEFAULT_PORT}/database"
            raise ValueError(f"the URL must look like {example}, not {url!r}")
        parsed = parse_url(url)
        self.url = url
        self.host = parsed.host
        self.port = parsed.port
        self.user = parsed.user
        self.password = parsed.password
        self.database = parsed.database
        self.name = server_name(parsed)
        self._check_address()

    def _check_address(self) -> None:
        if Scheduler.active is None:
            raise RuntimeError("the world has databases only on simulated time: in real time, start your own server")
        if (self.name, self.port) in Network.active.net.listeners:
            raise ValueError(f"{self.host}:{self.port} is served already: give this database a URL with another host")

    def __str__(self) -> str:
        return self.url

    def _serve(self, make_engine: Callable[[], Engine], observed: Observed) -> None:
        """Start the server. The first server on a port is also at `localhost`."""
        self.front = self._bridge = Bridge(self.name, in_world(lambda: _with_lockstep(make_engine())), observed)
        current().process.at_exit(self._bridge.stop)
        in_world(self._bridge.start)
        serve(self._bridge, self.name, Endpoint(self.host, self.port))

    def restart(self, seconds: float = 1.0) -> None:
        """Crash the server now, and start it again after `seconds`. Committed changes survive."""
        in_world(partial(self._bridge.crash, checked_seconds(seconds)))

    # The scenario's own requests ---------------------------------------------------------------------------------

    async def _request[T](self, request: bytes, parse: Callable[[bytes], list[T] | None]) -> list[T]:
        """Send bytes on a connection of their own, once the server is up. `parse` returns None until the response is
        complete."""
        while (link := in_world(partial(self._send, request))) is None:
            await asyncio.sleep(POLL_S)
        try:
            while (response := parse(bytes(link.output))) is None:
                if link.server_closed:
                    raise ConnectionError(f"{self.name} closed the connection before it had answered the scenario")
                await asyncio.sleep(POLL_S)
            return response
        finally:
            in_world(partial(link.broke, None))

    def _send(self, request: bytes) -> Link | None:
        if not self._bridge.is_up:
            return None
        link = self._bridge.connect(SCENARIO)
        link.arrived(None, request)
        return link


def _with_lockstep(engine: Engine) -> Engine:
    engine.directory.add_lockstep_library()
    return engine


def checked_seconds(seconds: float) -> float:
    """Return the duration of a fault. Raises ValueError."""
    if not 0 <= seconds < math.inf:
        raise ValueError(f"a fault lasts 0 or more seconds, not {seconds}")
    return seconds


def _checked_service(service: Service) -> Service:
    if not isinstance(service, Service):
        raise TypeError(f"a service is the result of world.spawn, not {service!r}")
    return service
