"""This module runs asyncio's own event loop on the simulated selector.

It replaces what asyncio takes from the machine besides sockets and clocks.

Invariant: tasks and futures are hashed by their order of creation, so a set of them has the same order in each run.
"""

import asyncio
import os
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.sim.testing.in_process.polling import SimulatedSelector
from odradek.sim.testing.network.addresses import Network, getaddrinfo
from odradek.sim.testing.network.scheduler import current, scheduler
from odradek.sim.testing.network.sockets import SimulatedSocket


class NumberedFuture(asyncio.Future[Any]):
    def __init__(self, **options: Any) -> None:
        self._number = scheduler().number()
        super().__init__(**options)

    def __hash__(self) -> int:
        return self._number


class NumberedTask(asyncio.Task[Any]):
    def __init__(self, coroutine: Any, **options: Any) -> None:
        self._number = scheduler().number()
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


class SimulatedLoop(asyncio.selector_events.BaseSelectorEventLoop):
    """This class replaces every new event loop."""

    def __init__(self, selector: object = None) -> None:
        super().__init__(SimulatedSelector())
        self.set_task_factory(lambda loop, coroutine, **options: NumberedTask(coroutine, loop=loop, **options))

    def create_future(self) -> asyncio.Future[Any]:
        return NumberedFuture(loop=self)

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        return getaddrinfo(host, port, **options)

    def add_signal_handler(self, sig: int, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        current().process.loop_signal_handlers[sig] = partial(self._signalled, callback, *args)

    def remove_signal_handler(self, sig: int) -> bool:
        return current().process.loop_signal_handlers.pop(sig, None) is not None

    def _signalled(self, callback: Callable[..., object], *args: Any) -> None:
        if not self.is_closed():
            self.call_soon_threadsafe(callback, *args)

    async def _make_subprocess_transport(self, *arguments: object, **options: object) -> None:
        raise Network.active.escapes.escaped("started a process")

    async def create_unix_connection(self, protocol_factory: Any, path: Any = None, **options: Any) -> Any:
        connection: Any = SimulatedSocket(socket.AF_UNIX) if options.get("sock") is None else options["sock"]
        if path is not None:
            connection.settimeout(0)  # Non-blocking.
            await self.sock_connect(connection, os.fspath(path))
        return await self.create_connection(protocol_factory, **options | {"sock": connection})
