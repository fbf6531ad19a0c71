"""A service is a process of a scenario that is restarted when it is killed or fails, as by an orchestrator.

Each start of a service is called a life.

Invariant: at most one life runs at a time. By default, a service whose code returns by itself is not restarted.
"""

import asyncio
import os
import pkgutil
import re
import shlex
import sys
from collections.abc import Callable, Sequence
from functools import partial
from importlib.util import find_spec
from typing import Final

from odradek.sim.testing.observing.observed import CRASH, FAULT, START
from odradek.sim.testing.services.faults import OF_SERVICES, OUTAGE
from odradek.sim.testing.services.stage import Launch, Process, Program, Stage

LOOK_S: Final = 0.25
ARRIVAL_S: Final = 0.1
"""A request reaches its server within this time, unless a fault delays it."""
RESTART_S: Final = 1.0
GRACE_S: Final = 30.0
"""The time from SIGTERM to SIGKILL."""
MODULE: Final = re.compile(r"[A-Za-z_]\w*(?:\.\w+)*")
FUNCTION: Final = re.compile(rf"{MODULE.pattern}:[A-Za-z_][\w.]*")

Code = Callable[..., object] | Sequence[str] | os.PathLike[str]
"""A function; a script, a module or `module:function`; or a command, as one string or as a list of words."""


def program_of(code: Code, arguments: Sequence[object], directory: str = "") -> Program:
    """Bind a service's code to its arguments.  Raises ValueError if a script or a module does not exist."""
    if callable(code):
        return partial(code, *arguments)
    if isinstance(code, str) and FUNCTION.fullmatch(code):
        _check_module(code.partition(":")[0], directory or os.getcwd())
        return partial(call_by_name, code, *arguments)
    words = _words(code)
    if words[0].endswith(".py"):
        words = [sys.executable, _script(words[0], directory), *words[1:]]
    elif isinstance(code, str) and MODULE.fullmatch(code):
        _check_module(code, directory or os.getcwd())
        words = [sys.executable, "-m", code]
    return [*words, *map(str, arguments)]


def call_by_name(name: str, *arguments: object) -> object:
    """Import `module:function`, also from the working directory, and call it."""
    sys.path.append(os.getcwd())
    return pkgutil.resolve_name(name)(*arguments)


def name_of(code: Code) -> str:
    """Return the name that a service has by default: that of its function, script or module."""
    if callable(code):
        return getattr(code, "__name__", "service")
    if not isinstance(code, str | os.PathLike):
        return "service"
    words = _words(code)
    named = [word for word in words if word.endswith(".py") or FUNCTION.fullmatch(word)]
    word = named[0] if named else words[words.index("-m") + 1] if "-m" in words[:-1] else words[0]
    return os.path.basename(word).removesuffix(".py").partition(":")[0].rpartition(".")[2]


def _words(code: Sequence[str] | os.PathLike[str]) -> list[str]:
    if isinstance(code, os.PathLike) or (isinstance(code, str) and os.path.isfile(code)):
        return [os.fspath(code)]
    words = shlex.split(code) if isinstance(code, str) else [str(word) for word in code]
    if not words:
        raise ValueError("the command of a service is empty")
    return words


def _script(path: str, directory: str) -> str:
    """Return the absolute path of a script in `directory` or on the import path, or raise ValueError. The import path
    has the folder of the scenario, wherever pytest was started."""
    for folder in (directory, *sys.path):
        if os.path.isfile(os.path.join(folder, path)):
            return os.path.abspath(os.path.join(folder, path))
    raise ValueError(f"there is no script {path} in {os.path.abspath(directory)} or on the import path")


def _check_module(module: str, directory: str) -> None:
    package = module.partition(".")[0]
    in_directory = any(os.path.exists(os.path.join(directory, package + suffix)) for suffix in ("", ".py"))
    if not (in_directory or package in sys.modules or find_spec(package)):
        raise ValueError(f"there is no module {module}: give a script with its .py, and a command as a list of words")


class Service:
    """A service is the handle with which a scenario kills, stops, pauses or upgrades one of its processes."""

    def __init__(self, stage: Stage, name: str, program: Program, launch: Launch) -> None:
        self.name = name
        self.lives = 0
        """The number of times that the service has been started."""
        self.crashes = 0
        """How many of the service's processes have ended with an error of their own, rather than by a fault."""
        self.last_error = ""
        self.always_restarts = False
        """Whether it is also restarted after it has ended without an error, as in a Deployment of Kubernetes."""
        self.restart_s = RESTART_S
        """The delay before the restart of a process that has ended by itself."""
        self.check_interval_s = LOOK_S
        """How often the supervisor checks whether the process has ended."""
        self.life = ""
        """The name of its latest process, such as `billing-2#1`."""
        self._stage = stage
        self._program = program
        self._launch = launch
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
        self._record_fault("kill")
        self._down_s = down_s
        self._process.kill()

    def stop(self, down_s: float = RESTART_S) -> None:
        """SIGTERM; without a handler, its task is cancelled or its thread gets `SystemExit`.  It starts again `down_s`
        after its end."""
        if self._down_s is None:
            self._record_fault("stop")
            self._down_s = down_s
            self._process.terminate()
            self._deadline = asyncio.get_running_loop().call_later(GRACE_S, self._process.kill)

    def pause(self, seconds: float) -> None:
        """Suspend the process, as a long garbage collection or a frozen machine would."""
        self._record_fault("pause", seconds)
        self.suspend(seconds)

    def suspend(self, seconds: float) -> None:
        """Like `pause`, but it does not count as a fault."""
        self._process.pause(seconds)

    def print_stacks(self) -> bool:
        """Send SIGQUIT if the process handles it, and return whether it does. Go and Java then print their stacks."""
        return self.running and self._process.quit()

    async def kill_after_sending(self, down_s: float) -> None:
        """Like `kill`, but what the process has sent so far is sure to be handled. A plain kill may lose that."""
        self._process.pause(2 * ARRIVAL_S)
        await asyncio.sleep(ARRIVAL_S)
        self.kill(down_s)

    def upgrade(self, code: Code, *arguments: object) -> None:
        """Stop the service gracefully, and run this code from its next start on."""
        self._program = program_of(code, arguments, self._launch.directory)
        self.stop()

    def _record_fault(self, kind: str, seconds: float = 0) -> None:
        if self.running:
            text = OF_SERVICES[kind].text.format(s=f"{seconds:.1f}")
            self._stage.observed.add(self.life, FAULT, text, detail=kind, seconds=seconds)

    def _start(self) -> Process:
        self.lives += 1
        self.life = f"{self.name}#{self.lives}"
        self._down_s = None
        self._stage.observed.add(self.life, START, "started")
        return self._stage.start(self.name, self.life, self._program, self._launch)

    async def _supervise(self) -> None:
        try:
            while True:
                while (ending := self._process.ending()) is None:
                    await asyncio.sleep(self.check_interval_s)
                if self._deadline is not None:
                    self._deadline.cancel()
                if self._down_s is None and not ending and not self.always_restarts:
                    return
                if self._down_s is None and ending:
                    self.crashes += 1
                    self.last_error = ending[:300]
                    where = f", at {line}" if (line := self._process.error_line()) else ""
                    self._stage.observed.add(self.life, CRASH, f"ended with {ending[:300]}{where}")
                await asyncio.sleep(self.restart_s if self._down_s is None else self._down_s)
                self._process = self._start()
        finally:
            self._process.kill()


async def shut_out(stage: Stage, instances: Sequence[Service], seconds: float, kills: bool = False) -> None:
    """Let the whole cluster refuse the connections of the services for this time. An instance that exits meanwhile is
    restarted after half of that time, as after an orchestrator's back-off, so it starts once without a cluster. If
    it `kills`, each instance is made to do so."""
    text = f"refused all connections for {seconds:.1f} s"
    stage.observed.add("the cluster", FAULT, text, detail=OUTAGE, seconds=seconds)
    stage.shut_out_services(seconds)
    for instance in instances:
        instance.restart_s = seconds / 2
        if kills:
            instance.kill(seconds / 2)
    await asyncio.sleep(seconds)
    for instance in instances:
        instance.restart_s = RESTART_S
