"""A server is a database process that the test starts, prepares and dumps through commands. A `Recipe` knows those
commands for one product, such as MariaDB. With `--real` it may instead be a server of the user that is running already,
which the test only resets, dumps and disconnects.

The first run of a test initializes the data directory, starts the server, prepares it, and stops it. Each run then
starts the server on a copy of that directory. On simulated time all these commands are traced, so even the prepared
data is the same each time.

Invariant: no process of a store is among `World.services`, so only the faults of stores strike it.
"""

import asyncio
import shutil
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Final

from odradek.sim.testing.network.addresses import LOCALHOST, Endpoint
from odradek.sim.testing.network.escapes import trusted
from odradek.sim.testing.network.scheduler import Scheduler
from odradek.sim.testing.observing.observed import START
from odradek.sim.testing.services.stage import Process, Stage
from odradek.sim.testing.stores.database import Store, checked_seconds
from odradek.sim.testing.stores.description import Product, StoreDescription, StoreUrl
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.mongodb import MongoDb
from odradek.sim.testing.stores.mysql import MySql
from odradek.sim.testing.stores.proxy import Proxy
from odradek.sim.testing.stores.psql import Psql
from odradek.sim.testing.stores.recipe import Recipe, Row, rows_in
from odradek.sim.testing.stores.tools import POLL_S, Tools

START_S_MAX: Final = 300.0
STOP_S_MAX: Final = 60.0
READY_POLL_S: Final = 0.25
RECIPES: Final[dict[Product, type[Recipe]]] = {Product.MYSQL: MySql, Product.MONGODB: MongoDb, Product.POSTGRES: Psql}


def recipe_for(descriptions: list[StoreDescription]) -> Recipe:
    """Return the recipe of the server that holds these stores."""
    return RECIPES.get(descriptions[0].product, Recipe)(descriptions)


class Server(Store):
    """This is one server in one run. It may host several databases, each with one of the `descriptions`, of which the
    first says how the server is started. Its methods raise ServerError."""

    def __init__(self, descriptions: list[StoreDescription], proxy: Proxy, stage: Stage, home: str) -> None:
        self.name = proxy.name
        self.front = self._proxy = proxy
        self.recipe = recipe_for(descriptions)
        self._descriptions = descriptions
        self._first = descriptions[0]
        self._tools = Tools(stage, proxy.name, home, proxy.server)
        self._process: Process | None = None
        self._restart: asyncio.Task[None] | None = None
        self._down_until = 0.0
        self._responses_at_last_dump: int | None = None
        """How many responses the server had sent before the last dump. While it sends no further one, `_rows` is valid.
        It is None if a crash may have changed the state."""
        self._rows: list[Row] = []

    @property
    def can_dump(self) -> bool:
        return self.recipe.CAN_DUMP or any(description.dump for description in self._descriptions)

    async def start(self, shared_directory: Path) -> None:
        """Start the server with its prepared data, which all runs keep in `shared_directory`."""
        tools = self._tools
        if self._first.server is not None:
            await self._reset()
            return
        prepared = shared_directory / f"store-{self.name}"
        if not prepared.exists():
            await self._prepare_data()
            _outside_of_simulation(lambda: _publish(tools.data, prepared))
        _outside_of_simulation(lambda: shutil.copytree(prepared, tools.data, symlinks=True, ignore=_special_files))
        tools.has_prepared_data = True
        await self._launch()

    async def rows(self) -> list[Row]:
        """Return the committed state. This waits while the server is down."""
        while True:
            await self._wait_for_restart()
            self._check_alive()
            responses = self._proxy.responses
            if responses == self._responses_at_last_dump:
                return self._rows
            restart = self._restart
            try:
                self._rows = await self._dump()
                self._responses_at_last_dump = responses
                return self._rows
            except ServerError:
                if self._restart is restart:  # Otherwise a crash has interrupted the dump.
                    raise

    async def execute(self, url: StoreUrl, sql: str) -> None:
        """Run a statement of the test in the database of a URL. This waits while the server is down."""
        await self._wait_for_restart()
        try:
            await self.recipe.execute(self._tools, url, sql)
        finally:
            self._responses_at_last_dump = None  # The statement has not passed the proxy.

    async def advance_sequences(self) -> None:
        """Move the counters of generated ids, so that these ids differ from those of the other runs."""
        await self.recipe.advance_sequences(self._tools)

    def restart(self, seconds: float = 1.0) -> None:
        """Crash the server now, and start it again after `seconds`. One that the test has not started is only
        disconnected."""
        self._down_until = max(self._down_until, time.monotonic() + checked_seconds(seconds))
        self._proxy.record_crash(seconds)
        self._proxy.disconnect()
        self._responses_at_last_dump = None
        if self._restart is not None:
            self._restart.cancel()
        self._restart = asyncio.create_task(self._crash_and_recover())

    async def _crash_and_recover(self) -> None:
        if self._process is not None:
            # The server may flush before its kill. A loss of acknowledged writes would fail even a correct service.
            await asyncio.sleep(self.recipe.flush_s)
            self._process.kill()
        await asyncio.sleep(self._down_until - time.monotonic())
        await self._launch()
        self._proxy.observed.add(self.name, START, "started again")

    async def _wait_for_restart(self) -> None:
        while self._restart is not None and not self._restart.done():
            await asyncio.wait([self._restart])
        if self._restart is not None:
            self._restart.result()

    async def _launch(self) -> None:
        tools = self._tools
        if self._first.server is None:
            self._process = tools.start_server(tools.filled(self._first.command) or self.recipe.command(tools))
        self._proxy.is_open = True
        deadline = time.monotonic() + START_S_MAX
        while not (await self._proxy.is_server_listening() and await self.recipe.is_ready(tools)):
            if self._process is None:
                raise ServerError(f"no server responds at {tools.server}: start it")
            self._check_alive()
            if time.monotonic() >= deadline:
                text = f"the server does not serve on the port {tools.server.port} after {START_S_MAX:g} s"
                raise ServerError(f"{text}. The end of its log:\n{tools.end_of_log()}")
            await asyncio.sleep(READY_POLL_S)

    def _check_alive(self) -> None:
        if self._process is not None and self._process.ending() is not None:
            raise ServerError(f"the server has exited. The end of its log:\n{self._tools.end_of_log()}")

    async def _prepare_data(self) -> None:
        tools = self._tools
        tools.data.mkdir(0o700)
        if self._first.init:
            await tools.run(tools.filled(self._first.init))
        else:
            await self.recipe.initialize(tools)
        if type(self.recipe) is Recipe and not any(description.prepare for description in self._descriptions):
            return
        await self._launch()
        await self._prepare()
        assert self._process is not None
        self._process.terminate()
        deadline = time.monotonic() + STOP_S_MAX
        while self._process.ending() is None and time.monotonic() < deadline:
            await asyncio.sleep(POLL_S)
        self._process.kill()

    async def _reset(self) -> None:
        await self._launch()
        for description in self._descriptions:
            if description.reset:
                await self._tools.run(self._tools.filled(description.reset))
        await self._prepare()

    async def _prepare(self) -> None:
        await self.recipe.prepare(self._tools)
        for description in self._descriptions:
            if description.prepare:
                await self._tools.run(self._tools.filled(description.prepare))

    async def _dump(self) -> list[Row]:
        if not any(description.dump for description in self._descriptions):
            return await self.recipe.dump(self._tools)
        rows: list[Row] = []
        for description in self._descriptions:
            if description.dump:
                assert description.url is not None
                rows += rows_in(await self._tools.run(self._tools.filled(description.dump)), description.url.database)
        return rows


class FileStore:
    """This is a store without a server, such as a file in the directory of the run, which a command can print. Its
    methods raise ServerError."""

    def __init__(self, description: StoreDescription, stage: Stage, home: str) -> None:
        self.name = description.name
        self._description = description
        self._tools = Tools(stage, description.name, home, Endpoint(LOCALHOST, 0))

    async def start(self) -> None:
        if self._description.prepare:
            await self._tools.run(self._tools.filled(self._description.prepare))

    async def rows(self) -> list[Row]:
        return list(rows_in(await self._tools.run(self._tools.filled(self._description.dump))))


def _outside_of_simulation(action: Callable[[], object]) -> None:
    """Work on the real files, without the warnings that a service would get for that."""
    with trusted() if Scheduler.active is not None else nullcontext():
        action()


def _publish(data: Path, prepared: Path) -> None:
    """Move the prepared data to where all runs find it, unless another run was faster."""
    with suppress(OSError):
        data.rename(prepared)
    if not prepared.exists():
        shutil.copytree(data, prepared, symlinks=True, ignore=_special_files)
    shutil.rmtree(data, ignore_errors=True)


def _special_files(directory: str, names: list[str]) -> list[str]:
    return [name for name in names if (path := Path(directory, name)).is_socket() or path.is_fifo()]
