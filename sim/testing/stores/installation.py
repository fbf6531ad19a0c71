"""This module finds the installed database servers (PostgreSQL and Redis), and gives each one a private directory.

A run executes a scenario with one seed, and starts its own servers. The search is the process that performs all runs of
one `simulate` call. It has a temporary directory, in which each run has a subdirectory, called `run_home` here.

Invariant: every file lies in the directory of the run or in that of the search, so none is left behind. `simulate`
removes these directories when it ends. If its process is killed, a watchdog process (`warden.py`) removes them.
"""

import fcntl
import glob
import os
import pwd
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from odradek.sim.testing.traced.building import C_STANDARD
from odradek.sim.testing.traced.probe import IN_CONTAINER

UNPRIVILEGED_USER: Final = "nobody"
"""The user as whom a server runs if the simulation runs as root, which PostgreSQL refuses."""
UNPRIVILEGED_ID: Final = 65534
POSTGRES_DIRECTORIES: Final = ("/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/local/pgsql/bin")
LOG_CHARS_MAX: Final = 1500


class ServerError(RuntimeError):
    """A database server is not installed, or does not work."""


def find_postgres() -> Path:
    """Return the directory of PostgreSQL's programs: from PATH, or else of the newest installed version."""
    _check_linux()
    installed = [directory for pattern in POSTGRES_DIRECTORIES for directory in glob.glob(pattern)]
    installed.sort(key=lambda directory: [int(number) for number in re.findall(r"\d+", directory)], reverse=True)
    advice = "install it (`apt install postgresql`), or add the directory of `postgres` and `initdb` to PATH"
    return find_program(["postgres"], "the server of PostgreSQL", advice, installed).resolve().parent


def find_redis() -> Path:
    """Return the path of the server of Redis."""
    _check_linux()
    advice = "install it (`apt install redis-server`), or add the directory of `redis-server` to PATH"
    return find_program(["redis-server"], "the server of Redis", advice, [])


def _check_linux() -> None:
    if sys.platform != "linux":
        advice = f"{IN_CONTAINER}. Or use `sim service --real` with a running server"
        raise ServerError(f"the database of a test needs Linux, and this is {sys.platform}: {advice}")


def find_program(names: list[str], what: str, advice: str, more_directories: list[str]) -> Path:
    """Return the first of these programs that is on PATH or in `more_directories`. Raises ServerError."""
    for name in names:
        if found := shutil.which(name, path=os.pathsep.join([*os.get_exec_path(), *more_directories])):
            return Path(found).absolute()
    raise ServerError(f"{what} was not found: {advice}")


def made_once(run_home: str, name: str, make: Callable[[Path], object]) -> Path:
    """Return the path of a file or directory that the runs of all seeds of one `simulate` call share. It lies beside
    `run_home`, the directory of the calling run. The first run creates it with `make(path)`."""
    path = Path(run_home).with_name(name)
    with open(f"{path}.lock", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            unfinished = Path(run_home, f"unfinished-{name}")  # The search may kill this run at any moment.
            make(unfinished)
            unfinished.rename(path)
    return path


def _compile_library(source_name: str, target: Path) -> None:
    advice = f"it compiles {source_name}, which the server needs. Install one (`apt install gcc libc6-dev`)"
    compiler = find_program(["cc", "gcc", "clang"], "a C compiler", advice, [])
    source = Path(__file__).with_name(source_name)
    command = [str(compiler), C_STANDARD, "-shared", "-fPIC", "-o", str(target), str(source), "-ldl"]
    log = target.with_suffix(".log")
    with log.open("wb") as output:
        environment = {**os.environ, "TMPDIR": str(target.parent)}
        if subprocess.call(command, stdout=output, stderr=output, env=environment):
            raise ServerError(f"{compiler} could not compile {source_name}:\n{log.read_text()[-LOG_CHARS_MAX:]}")


@contextmanager
def _explaining_denial(program: str) -> Iterator[None]:
    try:
        yield
    except PermissionError as error:
        advice = f"under root it runs as the user {UNPRIVILEGED_USER}, who must be able to read its directories"
        raise ServerError(f"{program} could not be started ({error.strerror}): {advice}") from None


def _unprivileged_user() -> tuple[int, int]:
    try:
        account = pwd.getpwnam(UNPRIVILEGED_USER)
    except KeyError:
        return UNPRIVILEGED_ID, UNPRIVILEGED_ID
    return account.pw_uid, account.pw_gid


class ServerDirectory:
    """This directory holds the data, the socket and the log of one server. No other user can enter it."""

    def __init__(self, path: Path) -> None:
        path.mkdir(0o700)
        self._run_home = str(path.parent)
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self.path = Path(f"/proc/self/fd/{self._descriptor}")
        """The path for this process and for the server, which inherits the descriptor. It is short enough for a Unix
        socket, and the server needs no right to enter the directories above it."""
        self.lockstep_library = str(self.path / "lockstep.so")
        self._user = _unprivileged_user() if os.geteuid() == 0 else None
        """The ids of the user and the group as which the server runs; None for those of this process."""
        self.hand_over(path)

    def add_lockstep_library(self) -> None:
        """Copy the compiled `lockstep.c` to the path `lockstep_library`. That library is preloaded into the database
        server to run it on simulated time. Raises ServerError if the library cannot be compiled."""
        self._add_library("lockstep")

    def account_variables(self) -> dict[str, str]:
        """Return the variables with which a program finds an account for the server's user id, even if it has none."""
        try:
            pwd.getpwuid(os.geteuid() if self._user is None else self._user[0])
        except KeyError:
            return {"LD_PRELOAD": self._add_library("account")}
        return {}

    def _add_library(self, name: str) -> str:
        library = str(self.path / f"{name}.so")
        shutil.copy(made_once(self._run_home, f"{name}.so", partial(_compile_library, f"{name}.c")), library)
        self.hand_over(library)
        return library

    def hand_over(self, path: str | Path) -> None:
        """Let the server's user own a file or directory. Raises ServerError."""
        if self._user is None:
            return
        try:
            os.chown(path, *self._user)
        except PermissionError:
            reason = f"under root a server runs as the user {UNPRIVILEGED_USER}, and this root may not give files away"
            raise ServerError(f"{reason}: run the test as another user, as with `docker run --user 1000`") from None

    def start(
        self, command: list[str], environment: dict[str, str], *descriptors: int, new_session: bool = False
    ) -> subprocess.Popen[bytes]:
        """Start a program as the server's user, with its output in the log. It inherits none of this process's
        environment variables: it gets only `environment`, a default PATH and TZ=UTC."""
        identity: dict[str, Any] = {}
        if self._user is not None:
            identity = {"user": self._user[0], "group": self._user[1], "extra_groups": []}
        with open(self.path / "log", "ab") as log, _explaining_denial(command[0]):
            return subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env={"PATH": os.defpath, "TZ": "UTC", **environment},
                pass_fds=(self._descriptor, *descriptors),
                start_new_session=new_session,
                **identity,
            )

    def end_of_log(self) -> str:
        """Return the last output of the server."""
        return (self.path / "log").read_text(errors="replace")[-LOG_CHARS_MAX:]
