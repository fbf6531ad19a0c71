"""The supervisor runs the nodes of a machine as processes: it starts them, passes on their logs, and restarts those
that end. A node prints one line when it is ready, and stops when its standard input ends.

Invariant: no node outlives this process for longer than it needs to stop.  The first node of `commands` is stopped
last, because it may be the only controller, which the others need in order to stop cleanly.
"""

import math
import os
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping, Sequence

import trio

from odradek.core.base.backoff import ExponentialBackoff
from odradek.io.base.launcher import for_this_host
from odradek.io.base.signals import endings
from odradek.io.broker.logs.notes import Notes
from odradek.io.broker.startup.process import ERROR_LOG_VARIABLE, STOP_TIMEOUT_S

BACKOFF = ExponentialBackoff(first_ms=250, max_ms=30_000)
STEADY_S = 60.0
"""After a process has run this long, the pause before its restart is the shortest again. Otherwise the pause
doubles."""

REPEAT_S = 0.5
"""Signals that arrive within this time count as one, because the `timeout` command signals first the process and then
its process group."""

LINE_BYTES_MAX = 1 << 20
NOT_INHERITED = ("ODRADEK_", "NOTIFY_SOCKET", "WATCHDOG_")
"""The prefixes of the environment variables that nodes do not inherit, because they are meant for the supervisor. The
values of Odradek's variables are in the nodes' settings already."""

INHERITED = (ERROR_LOG_VARIABLE, "ODRADEK_COMPILED", "ODRADEK_INTERPRETED")
"""The exceptions to `NOT_INHERITED`: the variables of Odradek that are not settings."""


class Supervisor:
    """A `Supervisor` keeps one process running for each node. `commands` has the command line for each node id.
    `on_ready()` is called once, when each node has been ready at least once."""

    def __init__(self, commands: Mapping[int, Sequence[str]], notes: Notes, on_ready: Callable[[], None]) -> None:
        self._commands = commands
        self._notes = notes
        self._on_ready = on_ready
        self._running: dict[int, trio.Process] = {}
        self._awaited = set(commands)
        """The nodes that have not yet become ready for the first time."""
        self._stopping = trio.Event()
        self._failure = ""

    async def run(self) -> str:
        """Run until a signal, or until a node fails at its first start.  Returns the failure, '' after a clean stop."""
        first, *others = self._commands
        with trio.open_signal_receiver(*endings()) as signals:
            async with trio.open_nursery() as signal_nursery:
                signal_nursery.start_soon(self._handle_signals, signals)
                async with trio.open_nursery() as node_nursery:
                    for node in self._commands:
                        node_nursery.start_soon(self._keep_running, node)
                    await self._stopping.wait()
                    await self._stop(others)
                    await self._stop([first])
                signal_nursery.cancel_scope.cancel()
        return self._failure

    async def _handle_signals(self, signals: AsyncIterator[int]) -> None:
        """Handle the stop signals: the first stops the nodes, and the second kills them."""
        kills_from = math.inf
        async for _ in signals:
            kills_from = min(kills_from, trio.current_time() + REPEAT_S)
            if trio.current_time() > kills_from:
                for process in self._running.values():
                    process.kill()
            self._stopping.set()

    async def _stop(self, nodes: list[int]) -> None:
        processes = [self._running[node] for node in nodes if node in self._running]
        for process in processes:
            process.terminate()
        with trio.move_on_after(STOP_TIMEOUT_S):
            for process in processes:
                await process.wait()
        for process in processes:
            process.kill()

    async def _keep_running(self, node: int) -> None:
        pause_s = 0.0
        while not self._stopping.is_set():
            began = trio.current_time()
            try:
                failure = await self._run_process(node)
            except OSError as error:
                failure = f"no process: {error.strerror}"
            if self._stopping.is_set():
                if failure and node not in self._awaited:
                    self._failure = self._failure or f"node {node} did not stop in order ({failure})"
            elif node in self._awaited:
                self._failure = f"node {node} did not start ({failure or 'it was stopped'})"
                self._stopping.set()
            else:
                pause_s = next_pause(pause_s, trio.current_time() - began)
                text = "a node ended and is started again"
                self._notes.tell(text, level="error", node=node, how=failure or "it was stopped", pause_s=pause_s)
                with trio.move_on_after(pause_s):
                    await self._stopping.wait()

    async def _run_process(self, node: int) -> str:
        """Run the process of one node until it ends. Returns a description of its failure, or '' if it stopped
        cleanly."""
        process = self._running[node] = await trio.lowlevel.open_process(
            for_this_host(self._commands[node]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
            env={name: value for name, value in os.environ.items() if _is_inherited(name)},
        )
        assert process.stdin and process.stdout and process.stderr
        if self._stopping.is_set():
            process.kill()
        async with process.stdin, trio.open_nursery() as readers:
            readers.start_soon(_lines, process.stdout, lambda line: self._ready(node, process.pid))
            readers.start_soon(_lines, process.stderr, lambda line: self._notes.write_line(labelled(node, line)))
            code = await process.wait()
            readers.cancel_scope.deadline = trio.current_time() + 1  # A child of the node may hold the pipes.
        del self._running[node]
        return "" if code == 0 else f"exit code {code}" if code > 0 else f"signal {-code}"

    def _ready(self, node: int, pid: int) -> None:
        if node not in self._awaited:
            self._notes.tell("a node is ready again", level="warning", node=node, pid=pid)
            return
        self._awaited.remove(node)
        if not self._awaited and not self._stopping.is_set():
            self._on_ready()


def next_pause(last_s: float, ran_s: float) -> float:
    """Return how long to wait before restarting a node that ran for `ran_s` seconds. The previous pause `last_s` is
    doubled, up to a maximum, unless the node ran for at least STEADY_S."""
    return BACKOFF.after(0 if ran_s >= STEADY_S else round(last_s * 1000)) / 1000


async def _lines(stream: trio.abc.ReceiveStream, take: Callable[[str], None]) -> None:
    rest = b""
    async with stream:
        async for data in stream:
            *lines, rest = (rest[:LINE_BYTES_MAX] + data).split(b"\n")
            for line in lines:
                take(line.decode(errors="replace"))
    if rest:
        take(rest.decode(errors="replace"))


def labelled(node: int, line: str) -> str:
    """Add the id of the node to a log line that it wrote. A JSON line gets a field, so that it stays valid JSON."""
    return f'{{"from_node": {node}, {line[1:]}' if line.startswith('{"') else f"[node {node}] {line}"


def _is_inherited(variable: str) -> bool:
    return variable in INHERITED or not variable.startswith(NOT_INHERITED)
