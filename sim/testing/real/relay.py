"""A relay carries one real connection of a service to a node or a stand-in, and decodes its traffic into events.

The nodes advertise their own ports. A relay replaces these in each response, so that the service's further connections
pass through relays too.

Invariant: bytes that a fault has held back are lost if their sender ends meanwhile.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Final, NamedTuple

from odradek.sim.testing.network.security.gateway import Gateway
from odradek.sim.testing.observing.service_calls import ServiceCallTap
from odradek.sim.testing.observing.watching import Watcher
from odradek.sim.testing.observing.wire import ConnectionTap, Conversation
from odradek.sim.testing.services.calls import Call, Calls
from odradek.sim.testing.services.stage import Process

HOST: Final = "127.0.0.1"
READ_BYTES: Final = 1 << 16
POLL_S: Final = 0.02


class Life:
    """This `stage.Process` is a real process whose output and traffic are observed."""

    def __init__(self, name: str, process: Process, conversation: Conversation, output: Watcher, calls: Calls) -> None:
        self.name = name
        self.calls = calls
        self.conversation = conversation
        self.paused_until = 0.0
        """This and the next two are the ends of its faults, as values of `time.monotonic`."""
        self.writes_delayed_until = 0.0
        self.cut_until: dict[str, float] = {}
        self._process = process
        self._output = output

    def ending(self) -> str | None:
        """Return how the process has ended, and record its new output. Its supervisor calls this regularly."""
        ending = self._process.ending()
        self._output.begin_turn(self.name)
        self._output.end_turn()
        return ending

    def error_line(self) -> str:
        return self._process.error_line()

    def kill(self) -> None:
        self._process.kill()

    def terminate(self) -> None:
        self._process.terminate()

    def quit(self) -> bool:
        return self._process.quit()

    def pause(self, seconds: float) -> None:
        self.paused_until = time.monotonic() + seconds
        self._process.pause(seconds)

    async def hold(self, until: Callable[[], float]) -> None:
        """Wait until this time, which may move. Raises OSError if the process ends meanwhile."""
        while time.monotonic() < until():
            await asyncio.sleep(POLL_S)
            if self.ending() is not None:
                raise ConnectionAbortedError


class Stream(NamedTuple):
    """A stream is one end of a TCP connection."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


class RelayedConnection:
    """This is the `services.calls.Connection` of a relay between a life and `server`. `client` is the life's end."""

    def __init__(self, life: Life, server: str, client: Stream) -> None:
        self._life = life
        self._server = server
        self._client = client
        self._held_until = {True: 0.0, False: 0.0}
        self._dropped: set[bool] = set()

    def hold(self, to_server: bool, seconds: float) -> None:
        self._held_until[to_server] = time.monotonic() + seconds

    def drop(self, to_server: bool, seconds: float) -> None:
        self._dropped.add(to_server)
        asyncio.get_running_loop().call_later(seconds, self._client.writer.transport.abort)

    def reply(self, data: bytes, seconds: float) -> None:
        asyncio.get_running_loop().call_later(seconds, self._client.writer.write, data)

    async def carries_call(self, requests: Sequence[tuple[int, str]] = (), name: str = "") -> bool:
        """Report that the life sends bytes, wait while they are held, and return whether they go on to the server."""
        self._life.conversation.clients.servers.add(self._server)
        if self._life.calls.on_send is not None:
            self._life.calls.on_send(Call(self._life.name, self._server, self, requests, name))
        return await self._carries(to_server=True)

    async def carries_reply(self) -> bool:
        """Wait while the server's bytes are held, and return whether they go on to the life."""
        return await self._carries(to_server=False)

    async def _carries(self, to_server: bool) -> bool:
        await self._life.hold(lambda: self._held_until[to_server])
        return to_server not in self._dropped


class Relay:
    """This is the relay between a life and `node`, which is empty for a stand-in. `ports` maps the port of each node to
    the port of its relays."""

    def __init__(
        self, life: Life, node: str, gateway: Gateway, ports: Mapping[int, int], connection: RelayedConnection
    ) -> None:
        self._life = life
        self._node = node
        self._connection = connection
        self._gateway = gateway
        self._addresses = {_encoded(own): _encoded(relayed) for own, relayed in ports.items()}
        self._tap = ConnectionTap(life.conversation if node else None, node, lambda data: None)

    async def run(self, client: Stream, server: Stream) -> None:
        """Carry bytes in both directions until one end closes."""
        await asyncio.gather(self._carry_requests(client, server), self._carry_responses(client, server))

    async def _carry_requests(self, client: Stream, server: Stream) -> None:
        with closing(server.writer), suppress(OSError):
            while not self._gateway.is_closed and (data := await client.reader.read(READ_BYTES)):
                await self._hold(lambda: self._life.paused_until)
                plain = self._gateway.from_client(data)
                self._flush(client)
                if plain and not await self._connection.carries_call(self._tap.sent(plain)):
                    continue
                await self._hold(lambda: self._life.writes_delayed_until if self._tap.has_produced else 0)
                server.writer.write(plain)
                await server.writer.drain()

    async def _carry_responses(self, client: Stream, server: Stream) -> None:
        with closing(client.writer), suppress(OSError, asyncio.IncompleteReadError):
            while plain := await self._read_response(server.reader):
                await self._hold(lambda: self._life.paused_until)
                if not await self._connection.carries_reply():
                    continue
                self._tap.received(plain)
                self._gateway.from_server(plain)
                self._flush(client)
                await client.writer.drain()

    async def _read_response(self, reader: asyncio.StreamReader) -> bytes:
        if not self._node:
            return await reader.read(READ_BYTES)
        size = await reader.readexactly(4)
        frame = await reader.readexactly(int.from_bytes(size))
        for own, relayed in self._addresses.items():
            frame = frame.replace(own, relayed)
        return size + frame

    def _flush(self, client: Stream) -> None:
        client.writer.write(bytes(self._gateway.to_client))
        self._gateway.to_client.clear()

    async def _hold(self, until: Callable[[], float]) -> None:
        """Wait until this time, and until the path to the node is open."""
        await self._life.hold(lambda: max(until(), self._life.cut_until.get(self._node, 0)))


async def relay_between_services(life: Life, tap: ServiceCallTap, client: Stream, server: Stream) -> None:
    """Carry the bytes of a connection from a life to another service, until one end closes."""
    connection = RelayedConnection(life, tap.address, client)

    async def carry_calls() -> None:
        with suppress(OSError):
            while data := await client.reader.read(READ_BYTES):
                if await connection.carries_call(name=tap.from_caller(data)):
                    server.writer.write(data)
                    await server.writer.drain()
        with suppress(OSError):
            server.writer.write_eof()

    async def carry_replies() -> None:
        with closing(client.writer), closing(server.writer), suppress(OSError):
            while data := await server.reader.read(READ_BYTES):
                tap.from_callee(data)
                if await connection.carries_reply():
                    client.writer.write(data)
                    await client.writer.drain()

    await asyncio.gather(carry_calls(), carry_replies())


def _encoded(port: int) -> bytes:
    """Return a node's address as every response of Kafka's protocol has it: the host, directly followed by the port. No
    record contains these bytes, because no service learns that port."""
    return HOST.encode() + port.to_bytes(4)
