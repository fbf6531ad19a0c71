"""PostgreSQL and Redis in real time. They are prepared and decoded as on simulated time, but run freely.

Invariant: a server ends with its run, also if the command is killed.
"""

import asyncio
import copy
import signal
import subprocess
from abc import abstractmethod
from collections.abc import Callable
from contextlib import closing, suppress
from typing import ClassVar, Final

from odradek.sim.testing.observing.observed import START, Observed, service_of
from odradek.sim.testing.real.relay import READ_BYTES, Life, RelayedConnection, Stream
from odradek.sim.testing.real.warden import Warden
from odradek.sim.testing.services.faults import Fault
from odradek.sim.testing.services.service import Service
from odradek.sim.testing.stores import postgres_wire
from odradek.sim.testing.stores.bridge import Engine
from odradek.sim.testing.stores.database import POLL_S, Database, QueryError
from odradek.sim.testing.stores.front import Front
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.postgres import SUPERUSER, Postgres
from odradek.sim.testing.stores.recorder import Recorder
from odradek.sim.testing.stores.redis import Redis

START_S_MAX: Final = 60


class RealDatabase(Database):
    """This class replaces the parts of `Database` that need the simulator. Its only fault is `db-restart`."""

    CRASH_SIGNAL: ClassVar[int]
    """The signal that ends all processes of the server at once."""

    def _check_address(self) -> None:
        """Do nothing: the command has checked that the port is free."""

    def _serve(self, make_engine: Callable[[], Engine], observed: Observed) -> None:
        self._engine = make_engine()
        self.front = Front(self.name, observed)
        self._is_restarting = False
        self._process: subprocess.Popen[bytes] | None = None

    async def start(self, warden: Warden) -> None:
        """Start the server, and wait until it responds. Raises ServerError."""
        directory = self._engine.directory
        self._warden = warden
        self._process = directory.start(self._engine.prepare_start(), {}, new_session=True)
        warden.watch(self._process.pid, self.CRASH_SIGNAL)
        for _ in range(int(START_S_MAX / POLL_S)):
            with suppress(OSError, QueryError):
                return await self._probe()
            if self._process.poll() is not None:
                break
            await asyncio.sleep(POLL_S)
        raise ServerError(f"the server of {self.name} has not started:\n{directory.end_of_log()}")

    def stop(self) -> None:
        """Crash the server."""
        if self._process is None:
            return
        self._process.send_signal(self.CRASH_SIGNAL)
        self._process.wait()
        self._warden.forget(self._process.pid)

    async def strike(self, fault: Fault, services: list[Service]) -> None:
        if self._is_restarting or fault.kind != "db-restart":
            return
        self._is_restarting = True
        seconds = fault.ms / 1000
        self.front.record_crash(seconds)
        self.stop()
        await asyncio.sleep(seconds)
        await self.start(self._warden)
        self.front.observed.add(self.name, START, "started again")
        self._is_restarting = False

    async def relay(self, life: Life, client: Stream) -> None:
        """Carry one connection of a service, and decode it into events."""
        server = await self._connect()
        self.front.clients.add(service_of(life.name))
        engine = copy.copy(self._engine)  # Connections run side by side, so each has steps of its own.
        decoder = engine.decoder(Recorder(self.front, life.name), None)
        connection = RelayedConnection(life, self.name, client)

        async def carry_requests() -> None:
            with suppress(OSError):
                while data := await client.reader.read(READ_BYTES):
                    await life.hold(lambda: life.paused_until)
                    if not await connection.carries_call():
                        continue
                    engine.before_step()
                    decoder.from_client(data)
                    server.writer.write(data)
                    await server.writer.drain()
            server.writer.write_eof()  # The last statement may still commit, so its reply must be read.

        async def carry_responses() -> None:
            with closing(client.writer), closing(server.writer), suppress(OSError):
                while data := await server.reader.read(READ_BYTES):
                    decoder.from_server(data)
                    await asyncio.sleep(0.001)  # A kill that aims at this commit strikes first.
                    if await connection.carries_reply():
                        client.writer.write(data)
                        await client.writer.drain()
            decoder.closed()

        await asyncio.gather(carry_requests(), carry_responses())

    @abstractmethod
    async def _probe(self) -> None:
        """Send the first requests. Raises OSError or QueryError while the server is starting."""

    async def _connect(self) -> Stream:
        return Stream(*await asyncio.open_unix_connection(self._engine.socket_path))

    async def _request[T](self, request: bytes, parse: Callable[[bytes], list[T] | None]) -> list[T]:
        reader, writer = await self._connect()
        with closing(writer):
            writer.write(request)
            received = b""
            while (response := parse(received)) is None:
                if not (data := await reader.read(READ_BYTES)):
                    raise ConnectionError(f"{self.name} closed the connection before it had answered the scenario")
                received += data
            return response


class RealPostgres(RealDatabase, Postgres):
    CRASH_SIGNAL = signal.SIGQUIT
    _due_statements: tuple[str, ...] = ()
    """The statements that create the role and the database, until the server has run them."""

    def _follow_log(self) -> None:
        """Do nothing: in real time, the log would not show which connection has committed."""

    def _set_up(self, sql: str) -> None:
        self._due_statements += (sql,)

    async def _probe(self) -> None:
        for sql in ("select 1", *self._due_statements):
            await self._request(postgres_wire.session(SUPERUSER, SUPERUSER, sql), postgres_wire.parse_rows)
        self._due_statements = ()


class RealRedis(RealDatabase, Redis):
    CRASH_SIGNAL = signal.SIGKILL

    async def _probe(self) -> None:
        await self.command("DBSIZE")
