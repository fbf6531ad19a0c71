"""A service is a process of a scenario that is restarted when it is killed or fails, as by an orchestrator.

Each start of a service is called a life.

Invariant: at most one life runs at a time. A service whose code returns by itself is not restarted.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from odradek.sim.testing.observed import CRASH, START
from odradek.sim.testing.stage import Process, Program, Stage

LOOK_S: Final = 0.25
RESTART_S: Final = 1.0
GRACE_S: Final = 30.0
"""The time from SIGTERM to SIGKILL."""


def program_of(code: Callable[..., object] | Sequence[str], arguments: Sequence[object]) -> Program:
    """A function or a command, with its arguments."""
    if isinstance(code, str):
        raise TypeError(f"give a command as a list of words, not as the string {code!r}")
    return partial(code, *arguments) if callable(code) else [*code, *map(str, arguments)]


class Service:
    """A service is the handle with which a scenario kills, stops, pauses or upgrades one of its processes."""

    def __init__(self, stage: Stage, name: str, program: Program) -> None:
        self.name = name
        self.lives = 0
        """The number of times that the service has been started."""
        self.life = ""
        """The name of its latest process, such as `billing-2#1`."""
        self._stage = stage
        self._program = program
        self._down_s: float | None = None
        """The delay before the restart after `kill` or `stop`; None if neither was called for this life."""
        self._deadline: asyncio.TimerHandle | None = None
        self._process = self._start()
        self.supervisor = asyncio.create_task(self._supervise())

    @property
    def running(self) -> bool:
        return self._process.ending() is None

    def kill(self, down_s: float = RESTART_S) -> None:
        """`kill -9`: no `finally` block runs.  It starts again after `down_s`."""
        self._down_s = down_s
        self._process.kill()

    def stop(self, down_s: float = RESTART_S) -> None:
        """SIGTERM; without a handler, its task is cancelled or its thread gets `SystemExit`.  It starts again `down_s`
        after its end."""
        if self._down_s is None:
            self._down_s = down_s
            self._process.terminate()
            self._deadline = asyncio.get_running_loop().call_later(GRACE_S, self._process.kill)

    def pause(self, seconds: float) -> None:
        """Suspend the process, as a long garbage collection or a frozen machine would."""
        self._process.pause(seconds)

    def upgrade(self, code: Callable[..., object] | Sequence[str], *arguments: object) -> None:
        """Stop the service gracefully, and run this code from its next start on."""
        self._program = program_of(code, arguments)
        self.stop()

    def _start(self) -> Process:
        self.lives += 1
        self.life = f"{self.name}#{self.lives}"
        self._down_s = None
        self._stage.observed.add(self.life, START, "started")
        return self._stage.start(self.name, self.life, self._program)

    async def _supervise(self) -> None:
        try:
            while True:
                while (ending := self._process.ending()) is None:
                    await asyncio.sleep(LOOK_S)
                if self._deadline is not None:
                    self._deadline.cancel()
                if self._down_s is None and not ending:
                    return
                if self._down_s is None:
                    self._stage.observed.add(self.life, CRASH, f"ended with {ending[:300]}")
                await asyncio.sleep(RESTART_S if self._down_s is None else self._down_s)
                self._process = self._start()
        finally:
            self._process.kill()
