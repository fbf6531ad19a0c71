"""This module runs the commands of a store: its server, and those that prepare it and print its state.

They are ordinary processes of the stage. So on simulated time they are traced, and a dump repeats like all else.
"""

import asyncio
import os
import re
import shlex
import shutil
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from odradek.sim.testing.network.addresses import Endpoint
from odradek.sim.testing.network.scheduler import Scheduler
from odradek.sim.testing.services.stage import PYTHON, Launch, Process, Stage
from odradek.sim.testing.stores.installation import LOG_CHARS_MAX, ServerError
from odradek.sim.testing.stores.proxy import server_machine, tool_machine

POLL_S: Final = 0.05
COMMAND_S_MAX: Final = 900.0
OUTPUT_BYTES_MAX: Final = 256 << 20
PLACEHOLDER: Final = re.compile(r"\{(data|home|host|port)\}")
WITH_FILES: Final = 'input=$1 output=$2 errors=$3; shift 3; exec "$@" <"$input" >>"$output" 2>>"$errors"'
"""A script that keeps the output of a command out of the timeline. The words of the command stay its arguments."""


class Tools:
    """This class starts the processes of one store in one run. Its methods raise ServerError."""

    def __init__(self, stage: Stage, name: str, home: str, server: Endpoint) -> None:
        self.name = name
        self.server = server
        """The address at which a command reaches the server without passing its front."""
        self.directory = Path(home, f".store-{name}")
        self.data = self.directory / "data"
        """The data directory of the server. It survives a crash."""
        self.has_prepared_data = False
        """Whether `data` is a copy of the prepared directory, and not the one that is being prepared."""
        self.runs_as_root = os.geteuid() == 0 and Scheduler.active is None
        """Whether the processes see that they run as root. Traced ones never do."""
        self._stage = stage
        self._values = {"data": str(self.data), "home": home, "host": server.host, "port": str(server.port)}
        self._processes = 0
        self._files_in_use = asyncio.Lock()
        self.directory.mkdir()

    def filled(self, words: Sequence[str]) -> list[str]:
        """Return a command of the user with the values of its placeholders."""
        return [PLACEHOLDER.sub(lambda match: self._values[match[1]], word) for word in words]

    def start_server(self, words: Sequence[str]) -> Process:
        log = self.directory / "log"
        return self._start(server_machine(self.name), words, {}, os.devnull, log, log)

    def end_of_log(self) -> str:
        """Return the last output of the server."""
        return _end_of(self.directory / "log")

    async def run(self, words: Sequence[str], given: str = "", variables: Mapping[str, str] | None = None) -> bytes:
        """Run a command with the standard input `given`, and return its standard output."""
        async with self._files_in_use:
            return await self._run(words, given, variables or {})

    async def _run(self, words: Sequence[str], given: str, variables: Mapping[str, str]) -> bytes:
        source, output, errors = (self.directory / name for name in ("input", "output", "errors"))
        source.write_text(given, "utf-8")
        output.write_bytes(b"")
        errors.write_bytes(b"")
        command = shlex.join([os.path.basename(words[0]), *words[1:]])[:100]
        process = self._start(tool_machine(self.name), words, variables, source, output, errors)
        deadline = time.monotonic() + COMMAND_S_MAX
        try:
            while (ending := process.ending()) is None:
                if time.monotonic() >= deadline:
                    raise ServerError(f"`{command}` has not ended after {COMMAND_S_MAX:g} s")
                if output.stat().st_size > OUTPUT_BYTES_MAX:
                    raise ServerError(f"`{command}` has printed more than {OUTPUT_BYTES_MAX >> 20} MiB")
                await asyncio.sleep(POLL_S)
        finally:
            process.kill()
        if ending:
            raise ServerError(f"`{command}` has failed:\n{_end_of(errors) or _end_of(output) or ending}")
        return output.read_bytes()

    def _start(self, machine: str, words: Sequence[str], variables: Mapping[str, str], *files: str | Path) -> Process:
        program = words[0] if shutil.which(words[0]) or not PYTHON.fullmatch(words[0]) else sys.executable
        command = ["/bin/sh", "-c", WITH_FILES, "sh", *map(str, files), program, *words[1:]]
        self._processes += 1
        return self._stage.start(machine, f"{machine}#{self._processes}", command, Launch(dict(variables), traced=True))


def _end_of(path: Path) -> str:
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - LOG_CHARS_MAX))
        return file.read().decode(errors="replace").strip()
