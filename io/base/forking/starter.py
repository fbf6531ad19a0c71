"""This module decides for each start of a node whether it is forked or started plainly, and keeps the fork server.

A *fork server* is a process that has imported the code of a node, and forks itself for each node. A *plain start* runs
a new Python instead. The *starter* is the process that asks for the node. Its `Inheritance` is what a new process would
inherit from it, and what a fork cannot be given afterwards, such as the user, the limits and the namespaces.

The rule: a fork server is started when two starts in a row have the same `Inheritance`, or when `warm_up` announces
them. So a program that makes only one start has no fork server. Whatever goes wrong with one, the node starts plainly.

Invariant: a process has at most one fork server, and never uses that of the process from which it was forked.
"""

import atexit
import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import IO, TYPE_CHECKING

from odradek.io.base.forking import inheritance
from odradek.io.base.forking.inheritance import Inheritance
from odradek.io.base.launcher import for_this_host, is_frozen, launch, launching
from odradek.io.base.processes import processes
from odradek.io.base.program import module_command

if TYPE_CHECKING:
    from odradek.io.base.forking.connection import ForkServer
    from odradek.io.base.forking.process import ForkedProcess

type Child = subprocess.Popen[bytes] | ForkedProcess

PLAIN_START_VARIABLE = "ODRADEK_PLAIN_START"
"""If the starter has this variable, and it is neither empty nor 0, nothing is forked."""

PLAIN_STARTS_AFTER_FAILURE = 20
"""A fork server that fails wastes the time of one start. So the next one is tried only after so many plain starts."""


class Starter:
    """A `Starter` starts children in sessions of their own, with pipes as their standard input and output.

    A command that begins with the words `forkable` may be forked. `server_module` is the program of the fork server: it
    imports what such a command needs, calls `server.serve`, and then does what the command does.
    """

    def __init__(self, forkable: Sequence[str], server_module: str) -> None:
        self._forkable = tuple(forkable)
        self._server_module = server_module
        self._owner_pid = os.getpid()
        self._server: ForkServer | None = None
        self._served: Inheritance | None = None
        """What the fork server has inherited."""
        self._latest: Inheritance | None = None
        """The inheritance of the latest start."""
        self._plain_starts_due = 0
        """How many more starts are plain because a fork server has failed at its first request."""
        atexit.register(self.close)

    def start(self, command: Sequence[str], environment: Mapping[str, str], directory: str, stderr: IO[bytes]) -> Child:
        """Start a command. `directory` is its working directory, or "" for the current one. Raises OSError."""
        if tuple(command[: len(self._forkable)]) == self._forkable:
            with launching():
                if process := self._fork(command, environment, directory, stderr):
                    return process
        return launch(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stderr,
            env=environment,
            cwd=directory or None,
            **processes.OWN_SESSION,
        )

    def warm_up(self, environment: Mapping[str, str]) -> None:
        """Start the fork server for this environment now, if forking is safe, and do not wait for it."""
        with launching():
            self._server_for(environment, is_announced=True)

    def close(self) -> None:
        """End the fork server, if this process has one."""
        server = self._server
        self._server = None
        if server is not None:
            server.close()

    def _fork(
        self, command: Sequence[str], environment: Mapping[str, str], directory: str, stderr: IO[bytes]
    ) -> ForkedProcess | None:
        server = self._server_for(environment, is_announced=False)
        if server is None:
            return None
        from odradek.io.base.forking.messages import Request  # noqa: PLC0415 - start-up time

        try:
            request = Request(
                arguments=[os.fsencode(word) for word in command[len(module_command("")) :]],
                title=[os.fsencode(word) for word in command],
                environment={os.fsencode(name): os.fsencode(value) for name, value in environment.items()},
                umask=inheritance.umask(),
            )
            return server.fork(request, directory or os.curdir, stderr)
        except BaseException as error:
            self.close()
            if not isinstance(error, Exception):  # Such as Ctrl-C.
                raise
            if not server.has_forked:
                self._plain_starts_due = PLAIN_STARTS_AFTER_FAILURE
            return None

    def _server_for(self, environment: Mapping[str, str], is_announced: bool) -> ForkServer | None:
        """Return the fork server for a start with this environment, or None. The caller holds the lock `launching`."""
        if self._owner_pid != os.getpid():
            self._owner_pid = os.getpid()
            self._latest = None
            self.close()  # This closes only the inherited socket. The server goes on for the original process.
        if is_frozen() or os.environ.get(PLAIN_START_VARIABLE, "") not in ("", "0"):
            return None
        if self._plain_starts_due:
            self._plain_starts_due -= 1
            return None
        command = module_command(self._server_module)
        wanted = inheritance.current(for_this_host(command), environment)
        is_repeated = wanted == self._latest
        self._latest = wanted
        if wanted is None:
            return None
        if self._server is not None and wanted == self._served and self._server.process.poll() is None:
            return self._server
        if not (is_repeated or is_announced):
            return None
        self.close()
        try:
            from odradek.io.base.forking.connection import ForkServer  # noqa: PLC0415 - start-up time

            self._server = ForkServer(command, environment)
        except Exception:  # A host may have replaced sockets by something that fails, as pytest-socket does.
            self._plain_starts_due = PLAIN_STARTS_AFTER_FAILURE
        self._served = wanted
        return self._server
