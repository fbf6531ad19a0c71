"""Real commands as traced processes, whose requests and writes the harness can see and disturb.

A *step* is a system call with which a command changes something outside itself: it sends a request, or changes a file.
"""

import json
import signal
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from odradek.core.wire.registry import APIS, NAMES
from odradek.sim.testing.network.scheduler import SECOND
from odradek.sim.testing.running.simulated_stage import VirtualStage
from odradek.sim.testing.services.stage import Launch
from odradek.sim.testing.traced.calls.paths import argument
from odradek.sim.testing.traced.commands import HOME_ALIAS
from odradek.sim.testing.traced.memory import NOW
from odradek.sim.testing.traced.threads import NEVER, Process, Thread, Wait
from tests.sim.commands import launcher

HOST = "workstation"
ODRADEK = "odradek.io.main:main"
WORK = "work"
"""The working directory of the commands, within the directory of the run."""
FILE_CALLS = ("pwrite64", "ftruncate", "fsync", "fdatasync", "mkdir", "rmdir", "rename", "link", "unlink", "unlinkat")
POLL_S = 0.1
LOGGED_LINES = 5


class Step(NamedTuple):
    """One step of a command, such as its second OffsetCommit or its first rename."""

    name: str
    number: int
    is_request: bool


Action = Callable[["Command", Thread], Iterable[Wait]]
"""What happens when a thread of a command is about to make a system call. The thread first performs these waits."""


class Command:
    """One process of a command."""

    process: Process | None = None

    def __init__(self, words: Sequence[str], stem: Path, actions: dict[Step, Action]) -> None:
        self.words = words
        self.steps: list[Step] = []
        self.at_next_call: dict[Thread, Action] = {}
        """What happens just after the step that a thread is taking."""
        self._stem = stem
        self._actions = actions
        self._counts: Counter[str] = Counter()
        self._has_returned = False
        self._paused_until = 0
        stem.with_suffix(".output").touch()

    @property
    def is_running(self) -> bool:
        return self.process is None or bool(self.process.threads)

    @property
    def code(self) -> int | None:
        """The exit code; None while the command runs, and after a kill."""
        link = self._stem.with_suffix(".code")
        return int(str(link.readlink())) if link.is_symlink() else None

    @property
    def output(self) -> str:
        """Standard output and standard error together."""
        return self._stem.with_suffix(".output").read_text()

    def __str__(self) -> str:
        ending = "runs" if self.is_running else "was killed" if self.code is None else f"exited with {self.code}"
        return "\n".join([f"`{' '.join(self.words)}` {ending}", *self.output.splitlines()[-LOGGED_LINES:]])

    def send_signal(self, number: int) -> None:
        for thread in self.process.threads[:1]:
            thread.life.soon(partial(thread.life.send_signal, self.process, number))

    def pause(self, thread: Thread, seconds: float) -> Iterator[Wait]:
        """Suspend the thread now, and each other thread of the command at its next system call."""
        self._paused_until = thread.clock[NOW] + int(seconds * SECOND)
        yield self._paused_until, ()

    def kill(self, thread: Thread) -> Iterator[Wait]:
        """`kill -9` before the system call that the thread is about to make."""
        self._paused_until = NEVER
        self.send_signal(signal.SIGKILL)
        yield NEVER, ()

    def before_call(self, thread: Thread) -> Iterator[Wait]:
        while thread.clock[NOW] < self._paused_until:
            yield self._paused_until, ()
        if action := self.at_next_call.pop(thread, None):
            yield from action(self, thread)
        self._has_returned |= thread.call_name == "symlink"
        if not self._has_returned and (name := _step_name(thread)):
            self._counts[name] += 1
            self.steps.append(Step(name, self._counts[name], name in NAMES))
            if action := self._actions.get(self.steps[-1]):
                yield from action(self, thread)


def _step_name(thread: Thread) -> str | None:
    """Return the name of the step that a thread is about to take, or None if its system call is no step."""
    if thread.call_name == "sendto" and thread.file(argument(thread, 0)).channel is not None:
        api_key = int.from_bytes(thread.memory.read(argument(thread, 1) + 4, 2))
        return APIS[api_key].name if api_key in APIS else "HTTP"
    if thread.call_name == "write" and thread.file(argument(thread, 0)).identity is not None:
        return "print" if argument(thread, 0) in (1, 2) else "write"
    return thread.call_name if thread.call_name in FILE_CALLS else None


class Workstation:
    """The machine on which the commands of a seed run. See `launcher.main` for `modules` and `preparations`."""

    def __init__(
        self, stage: VirtualStage, home: Path, variables: dict[str, str], modules: str, preparations: Sequence[str]
    ) -> None:
        self.commands: list[Command] = []
        self.directory = home / WORK
        self.directory.mkdir()
        self.modules_file = home / "modules"
        self.modules_file.write_text(modules)
        self._home = home
        self._by_process: dict[Process, Command] = {}
        words = [sys.executable, "-P", launcher.__file__, str(self.modules_file), *preparations]
        launch = Launch({"HOME": str(home), **variables}, str(self.directory), traced=True)
        self._life = stage.start(HOST, f"{HOST}#1", words, launch)
        self._life.before_call = self._before_call
        self._wait_for_launcher(lambda: stage.servers_at(HOST, launcher.PORT))

    def start(self, words: Sequence[str], actions: dict[Step, Action], function: str = ODRADEK) -> Command:
        """Start `odradek WORDS`, or another function that takes a list of words."""
        name = f"command-{len(self.commands)}"
        command = Command(words, self._home / name, actions)
        self.commands.append(command)
        with socket.create_connection((HOST, launcher.PORT)) as connection:
            connection.sendall(json.dumps([f"{HOME_ALIAS}/{name}", function, words]).encode() + b"\n")
            self._wait_for_launcher(lambda: command.process)
        return command

    def run(self, line: str, function: str = ODRADEK) -> str:
        """Run a command that must succeed, and return its output."""
        command = self.start(line.split(), {}, function)
        while command.is_running:
            time.sleep(POLL_S)
        assert command.code == 0, str(command)
        return command.output

    def _wait_for_launcher(self, condition: Callable[[], object]) -> None:
        while not condition():
            assert self._life.ending() is None, f"the launcher has ended: {self._life.ending()}"
            time.sleep(0.005)

    def _before_call(self, thread: Thread) -> Iterable[Wait]:
        process = thread.process
        if process.parent is None:
            return ()
        if thread.call_name == "dup2" and not process.has_executed and self.commands[-1].process is None:
            self.commands[-1].process = process
            self._by_process[process] = self.commands[-1]
        command = self._by_process.get(process)
        return () if command is None else command.before_call(thread)
