"""This module starts the lives of services as simulated processes, each with its own globals and resources.

Invariant: a life that has ended holds nothing. Its sockets, files and locks are released, and its threads never run.
"""

import asyncio
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.sim.testing.in_process import imports, process_globals, programs, signals
from odradek.sim.testing.in_process.files import close_files_of
from odradek.sim.testing.in_process.process_globals import ProcessGlobals
from odradek.sim.testing.in_process.sharing import SharedGlobals
from odradek.sim.testing.network.escapes import Escapes, innermost_line
from odradek.sim.testing.network.scheduler import SECOND, SimulatedProcess, SimulatedThread, scheduler
from odradek.sim.testing.network.sockets import close_sockets_of
from odradek.sim.testing.observing.observed import SCENARIO
from odradek.sim.testing.services.service import call_by_name
from odradek.sim.testing.services.stage import Launch, Program


class VirtualProcess:
    """This `stage.Process` is simulated. It ends when `main` ends, which runs in its main thread."""

    def __init__(self, process: SimulatedProcess, main: Callable[[], object]) -> None:
        self._process = process
        process.at_exit(scheduler().world.interrupt)
        process.at_exit(partial(close_files_of, process))
        process.at_exit(partial(close_sockets_of, process))
        thread: Any = threading.Thread(target=main, name="MainThread", daemon=False)
        thread._simulated = SimulatedThread(process, thread, process.end)

    @property
    def error(self) -> BaseException | None:
        """What ended the process; None if it runs, was killed, or has ended in order."""
        error = self._process.error
        orderly = isinstance(error, asyncio.CancelledError) or (isinstance(error, SystemExit) and not error.code)
        return None if orderly else error

    def ending(self) -> str | None:
        if not self._process.dead:
            return None
        return "" if self.error is None else "".join(traceback.format_exception_only(self.error)).strip()

    def error_line(self) -> str:
        return innermost_line(reversed(list(traceback.walk_tb(self.error.__traceback__)))) if self.error else ""

    def kill(self) -> None:
        self._process.end()

    def terminate(self) -> None:
        signals.deliver(self._process, signal.SIGTERM)

    def quit(self) -> bool:
        """Do nothing: Python prints no stacks on that signal."""
        return False

    def pause(self, seconds: float) -> None:
        self._process.paused_until = scheduler().world.now + int(seconds * SECOND)


class Lives:
    """This class starts the processes of one run, and shows each thread the globals of its own process."""

    def __init__(self, scenario: Callable[..., object], home: str, escapes: Escapes) -> None:
        self._home = home
        self._escapes = escapes
        self._shared = SharedGlobals(scenario)
        self._globals: dict[SimulatedProcess, ProcessGlobals] = {}
        self._last_process: SimulatedProcess | None = None
        self._fingerprints: dict[str, dict[str, object]] = {}
        """For each service, a summary of the Python objects that survive its restarts, taken when its latest process
        started."""

    def before_turn(self, thread: SimulatedThread) -> None:
        """Prepare the interpreter for the turn of a thread."""
        if thread.process is not self._last_process:
            self._last_process = thread.process
            self._shared.switch(self._globals.get(thread.process, process_globals.SCENARIO))
        self._escapes.before_turn()

    def start(self, service: str, life: str, program: Program, launch: Launch) -> VirtualProcess:
        """Start a new simulated process named `life` that runs `program`: a process of a service, or the scenario
        itself."""
        if service == SCENARIO:
            assert not isinstance(program, list)
            main = partial(programs.call_of(program).run, None)
            return VirtualProcess(SimulatedProcess(life, service), partial(_as_main_thread, main))
        process = SimulatedProcess(life, service, self._home)
        if isinstance(program, list):
            code, main = None, partial(programs.command_of(program, launch.directory).run)
            self._shared.add_service(None, [], fresh=True)
        else:
            code, main = self._function(program, life)
            process.on_terminate = lambda: process.threads[0].interrupt(sys.exit)
        self._globals[process] = ProcessGlobals()
        directory = launch.directory or process_globals.SCENARIO.directory

        def begin() -> None:
            self._warn_of_surviving_state(service, code)
            _enter(launch.environment, directory)
            programs.run_as_process(main, isinstance(program, list))

        return VirtualProcess(process, partial(_as_main_thread, begin))

    def _function(self, program: Callable[[], object], life: str) -> tuple[object, partial[None]]:
        """Prepare a service's function to run in the new process `life`. Returns the function if all processes share
        it, or None if each imports its own copy; and the main function of the new process."""
        call = programs.call_of(program)
        if call.function is call_by_name:
            imports.add_application_package(str(call.arguments[0]).partition(":")[0])
        location = programs.locate(call.function, self._shared.scenario_module)
        self._shared.add_service(call.function, [*call.arguments, *call.keywords.values()], fresh=location is not None)

        def main() -> None:
            sys.argv = [life]
            call.run(location)

        return call.function if location is None else None, partial(main)

    def _warn_of_surviving_state(self, service: str, code: object) -> None:
        before = self._fingerprints.get(service, {})
        now = self._fingerprints[service] = self._shared.fingerprints(code)
        for name in before:
            if name in now and now[name] is not before[name] and now[name] != before[name]:
                warning = (
                    f"{name} has changed, and is shared with the scenario, so it survives the end of a service. That "
                    "hides what a real process would lose. If it stands for a database, pass it as an argument of "
                    "spawn. If not, keep it in a module of the service, and do not use it in the scenario"
                )
                self._escapes.warnings[warning] = None


def _as_main_thread(main: Callable[[], object]) -> None:
    vars(threading)["_main_thread"] = threading.current_thread()
    main()


def _enter(environment: dict[str, str], directory: str) -> None:
    os.environ.update(environment)
    if directory:
        os.chdir(directory)
    if "PYTHONPATH" in environment:
        sys.path[:0] = map(os.path.abspath, environment["PYTHONPATH"].split(os.pathsep))
