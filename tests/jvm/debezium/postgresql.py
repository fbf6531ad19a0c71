"""A PostgreSQL server of the test's own, on loopback, with logical decoding.

Invariant: when the block ends, its processes and files are gone.
"""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from odradek.io.testing import held_port
from tests.support.peers import unavailable
from tests.support.waiting import wait_until

USER = DATABASE = "postgres"
TIMEOUT_S = 60


def programs() -> Path:
    """The folder of the server's programs.  Debian keeps them off `PATH`."""
    on_path = shutil.which("postgres")
    for server in [*sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"), reverse=True), on_path]:
        if server:
            return Path(server).resolve().parent
    unavailable("needs the server of PostgreSQL")


@contextmanager
def postgresql() -> Iterator[tuple[int, Callable[[str], str]]]:
    """The port, and a function that runs a statement and returns its one line of output when it is committed."""
    folder = programs()
    with ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="postgresql-"))
        port = stack.enter_context(held_port()).getsockname()[1]
        how: dict[str, Any] = {"cwd": home, "stdin": subprocess.DEVNULL}
        if os.geteuid() == 0:  # The server refuses to run as root.
            account = pwd.getpwnam("nobody")
            os.chown(home, account.pw_uid, account.pw_gid)
            how |= {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
        initdb = [folder / "initdb", "-D", home, "-U", USER, "--auth=trust", "--no-sync", "--no-locale", "-E", "UTF8"]
        subprocess.run(initdb, timeout=TIMEOUT_S, check=True, **how)

        settings = ["--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--wal_level=logical", "--fsync=off"]
        server = subprocess.Popen([folder / "postgres", "-D", home, f"--port={port}", *settings], **how)
        stack.callback(server.wait, TIMEOUT_S)
        stack.callback(server.send_signal, signal.SIGQUIT)
        where = ["-h", "127.0.0.1", "-p", str(port), "-U", USER, "-d", DATABASE]
        ready = [folder / "pg_isready", "--quiet", *where]
        wait_until(lambda: subprocess.call(ready, timeout=TIMEOUT_S), "pg_isready", accept=lambda code: code == 0)

        psql = [folder / "psql", "--no-psqlrc", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1", *where]
        environment = os.environ | {"PGCLIENTENCODING": "UTF8", "PGOPTIONS": f"--statement_timeout={TIMEOUT_S}s"}
        session = stack.enter_context(
            subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8", env=environment)
        )

        def execute(statement: str) -> str:
            print(f"{statement};", file=session.stdin, flush=True)
            line = session.stdout.readline()
            assert line, f"psql ended at: {statement}"
            return line

        yield port, execute
