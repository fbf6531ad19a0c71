"""The command line and the environment with which a traced life starts."""

import os
import shutil
import sys
from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.sim.testing.network.escapes import trusted
from odradek.sim.testing.network.scheduler import SimulatedProcess
from odradek.sim.testing.services.stage import PYTHON, Launch
from odradek.sim.testing.traced import bytecode
from odradek.sim.testing.traced.account import USER_NAME
from odradek.sim.testing.traced.probe import why_impossible

HOME_ALIAS: Final = "/world.home"
"""The path at which a traced program finds the directory of the run (calls/paths.py)."""
PYTHON_VARIABLES: Final = {
    "PYTHONUNBUFFERED": "1",
    "PYTHONDONTWRITEBYTECODE": "1",
    "PYTHONPYCACHEPREFIX": bytecode.PREFIX,
}
"""Output appears in the timeline when it is printed, and compiled modules come from the simulator (bytecode.py)."""
PROCESSORS_VARIABLE: Final = "ODRADEK_PROCESSORS"
PROCESSORS_MAX: Final = 32
JAVA_OPTIONS: Final = (
    "-XX:-UsePerfData -XX:TieredStopAtLevel=1 -Xbatch "
    "-XX:Tier3InvocationThreshold=2000 -XX:Tier3MinInvocationThreshold=1000 -XX:Tier3CompileThreshold=15000"
)
"""The JVM writes no statistics to the real /tmp. A life is too short to gain from the optimising compiler. A thread
waits for the compilation of its hot method, because the compiler's thread gets no turn while another one computes.
Each compilation costs about twenty stops, so a method must be some ten times hotter than usual."""


class Command(NamedTuple):
    """A command is a program with its arguments, its whole environment and its working directory."""

    words: list[str]
    environment: dict[str, str]
    directory: str

    def with_alias_for(self, home: str) -> Command:
        """Return the command with `HOME_ALIAS` in place of the run's directory in its arguments and variables."""
        program, *arguments = self.words
        environment = {name: value.replace(home, HOME_ALIAS) for name, value in self.environment.items()}
        return Command([program, *(word.replace(home, HOME_ALIAS) for word in arguments)], environment, self.directory)


def processors_of(environment: Mapping[str, str]) -> int:
    """Return how many processors a service with these variables sees. Raises ValueError. One is the default, because
    runtimes start threads for each processor, and the threads of a life run in turn anyway."""
    text = environment.get(PROCESSORS_VARIABLE, "1")
    if not (text.isdecimal() and 1 <= int(text) <= PROCESSORS_MAX):
        raise ValueError(f"{PROCESSORS_VARIABLE} takes a number from 1 to {PROCESSORS_MAX}, not {text!r}")
    return int(text)


def command_for(process: SimulatedProcess, words: list[str], launch: Launch, like_shell: bool) -> Command:
    """Return the command that starts a life. Raises ValueError if tracing is impossible, and OSError if there is no
    such program.

    With `like_shell`, the program is the one that the user's shell would start. Otherwise Python and its installed
    commands are those of the scenario.
    """
    directory = launch.directory or os.getcwd()
    machine = {"TMPDIR": process.home, "HOSTNAME": process.machine, "PWD": directory}
    machine |= {"USER": USER_NAME, "LOGNAME": USER_NAME}
    environment = {**os.environ, **PYTHON_VARIABLES, **machine, **launch.environment}

    java_files = os.path.join(process.home, f"{process.machine}.tmp")  # The JVM ignores TMPDIR.
    os.makedirs(java_files, exist_ok=True)
    given_options = environment.get("JAVA_TOOL_OPTIONS", "")
    environment["JAVA_TOOL_OPTIONS"] = f'{JAVA_OPTIONS} "-Djava.io.tmpdir={java_files}" {given_options}'.strip()

    search_path = environment.get("PATH", os.defpath)
    shell_path = search_path if like_shell else ""
    program = shutil.which(words[0], path=shell_path) if os.sep not in words[0] else None
    program = os.path.abspath(program or _find_program(words[0], directory, search_path))
    with trusted():
        if reason := why_impossible():
            advice = "Run it in real time, with `sim service --real` or `simulate(..., real=Cluster)`"
            raise ValueError(f"{words[0]} cannot run on simulated time: {reason}. {advice}")
    if os.path.dirname(program) == os.path.dirname(sys.executable):  # It finds the modules that the scenario finds.
        folders = [folder for folder in sys.path if not folder.startswith(_python_libraries())]
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [environment.get("PYTHONPATH"), *folders]))
    return Command([*_with_interpreter(program, shell_path), *words[1:]], environment, directory)


def _with_interpreter(program: str, shell_path: str) -> list[str]:
    """Return the words that start a program. A Python script runs with the simulator's interpreter, unless it is
    executable and names the path of another one, or names one that is on `shell_path`."""
    with open(program, "rb") as file:
        first_line = file.readline(256)
    is_executable = os.access(program, os.X_OK)
    if first_line.startswith(b"#!"):
        has_crlf = first_line.endswith(b"\r\n")
        if b"python" in first_line and (has_crlf or not is_executable or b"/env " in first_line):
            name = os.fsdecode(first_line.partition(b"/env ")[2].strip())
            return [shutil.which(name, path=shell_path) or sys.executable, program]
        if has_crlf:
            raise ValueError(f"the script {program} has CRLF line endings, with which Linux cannot start it: use LF")
    if not is_executable:
        raise PermissionError(f"{program} is not executable: use `chmod +x`, or name its interpreter")
    return [program]


def _python_libraries() -> tuple[str, ...]:
    return os.path.join(sys.prefix, "lib"), os.path.join(sys.base_prefix, "lib")


def _find_program(name: str, directory: str, search_path: str) -> str:
    """Return the path of a program. Python and its installed commands are those of the simulator's environment."""
    if os.sep in name:
        path = os.path.join(directory, name)
    elif name in ("python", "python3"):
        path = sys.executable
    else:
        folders = [os.path.dirname(sys.executable), search_path]
        is_virtual_environment = sys.prefix != sys.base_prefix
        found = shutil.which(name, path=os.pathsep.join(folders if is_virtual_environment else folders[::-1]))
        path = found or (sys.executable if PYTHON.fullmatch(name) else "")
    if not os.path.isfile(path):
        raise FileNotFoundError(f"there is no command {name!r}")
    return path
