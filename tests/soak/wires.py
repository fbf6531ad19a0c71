"""This program runs TCP proxies for all traffic between the nodes of a cluster, in a process of their own.

    python wires.py NODE:PORT…       a proxy for each; their ports are printed in one line

    A B MS       bytes from node A to node B take MS longer, from now on
    A B hold     they wait: to both ends it looks like a network that loses them
    A B cut      connections that A opened to B break, and new ones are refused
    A B free     no fault

A proxy learns which node connects from the client id in the first request, and parses nothing else.
Invariant: a stream's bytes arrive complete and in order, or it closes. The process ends when stdin closes.
"""

import os
import struct
import sys
from collections import defaultdict
from contextlib import suppress
from functools import partial

import trio

HERE = "127.0.0.1"
CHUNK_BYTES = 256 * 1024
CLIENT_ID = struct.Struct(">ihhih")
"""A request begins with its size, key, version, correlation id, and the length of the client id."""

BROKEN = (OSError, trio.BrokenResourceError, trio.ClosedResourceError)

Pair = tuple[int, int]
"""From this node to that one."""


class Line:
    """One direction between two nodes."""

    def __init__(self) -> None:
        self.delay_s = 0.0
        self.held = False
        self.changed = trio.Event()

    def set(self, delay_s: float, held: bool) -> None:
        self.delay_s, self.held = delay_s, held
        self.changed.set()
        self.changed = trio.Event()

    async def way(self) -> None:
        """Return when what was sent now has arrived."""
        await trio.sleep(self.delay_s)
        while self.held:
            await self.changed.wait()


class Wires:
    def __init__(self) -> None:
        self.lines: defaultdict[Pair, Line] = defaultdict(Line)
        self.refused: set[Pair] = set()
        self.dialled: defaultdict[Pair, set[trio.CancelScope]] = defaultdict(set)

    def order(self, pair: Pair, word: str) -> None:
        self.lines[pair].set(int(word) / 1000 if word.isdigit() else 0.0, word == "hold")
        if word == "cut":
            self.refused.add(pair)
            for scope in self.dialled[pair]:
                scope.cancel()
        else:
            self.refused.discard(pair)

    async def door(self, node: int, port: int, caller: trio.SocketStream) -> None:
        """One connection to a node, until one of its ends closes it."""
        async with caller:
            with suppress(*BROKEN):
                first = await caller.receive_some(CHUNK_BYTES)
                pair = (dialler(first), node)
                if pair not in self.refused:
                    async with await trio.open_tcp_stream(HERE, port) as called:
                        await self.connected(pair, caller, called, first)

    async def connected(self, pair: Pair, caller: trio.SocketStream, called: trio.SocketStream, first: bytes) -> None:
        async with trio.open_nursery() as nursery:
            self.dialled[pair].add(nursery.cancel_scope)
            nursery.start_soon(carry, caller, called, self.lines[pair], nursery.cancel_scope, first)
            nursery.start_soon(carry, called, caller, self.lines[pair[::-1]], nursery.cancel_scope)
        self.dialled[pair].discard(nursery.cancel_scope)


async def carry(
    source: trio.SocketStream, sink: trio.SocketStream, line: Line, both: trio.CancelScope, first: bytes = b""
) -> None:
    """One direction; its end is the end of both."""
    with suppress(*BROKEN):
        chunk = first or await source.receive_some(CHUNK_BYTES)
        while chunk:
            await line.way()
            await sink.send_all(chunk)
            chunk = await source.receive_some(CHUNK_BYTES)
        await line.way()
    both.cancel()


def dialler(request: bytes) -> int:
    """The node that sent it; -1 for one that does not say."""
    size = CLIENT_ID.unpack_from(request)[-1] if len(request) >= CLIENT_ID.size else 0
    name, _, number = request[CLIENT_ID.size : CLIENT_ID.size + size].partition(b"-")
    return int(number) if name == b"node" and number.isdigit() else -1


async def main() -> None:
    wires = Wires()
    async with trio.open_nursery() as nursery:
        ports = []
        for target in sys.argv[1:]:
            node, port = map(int, target.split(":"))
            (listener,) = await trio.open_tcp_listeners(0, host=HERE)
            ports.append(str(listener.socket.getsockname()[1]))
            nursery.start_soon(trio.serve_listeners, partial(wires.door, node, port), [listener])
        print(*ports, flush=True)
        told = b""
        while True:
            await trio.lowlevel.wait_readable(0)
            more = os.read(0, 4096)
            if not more:
                break
            *lines, told = (told + more).split(b"\n")
            for line in lines:
                here, there, word = line.decode().split()
                wires.order((int(here), int(there)), word)
                print("done", flush=True)
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(main)
