"""This module runs `odradek mirror` as a process, for tests with real servers."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

PROGRAM = (sys.executable, "-P", "-m", "odradek.io.main")
COMMAND = (*PROGRAM, "mirror")
TIMEOUT_S = 240


class MirrorProcess:
    """This context manager runs `odradek mirror run` with these options, and writes its log into the folder."""

    def __init__(self, folder: Path, *options: object, program: tuple[str, ...] = PROGRAM) -> None:
        self._file = folder / "mirror.log"
        self._command = [*program, "mirror", "run", *map(str, options)]

    def __enter__(self) -> MirrorProcess:
        with self._file.open("ab") as log:
            self.process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def __exit__(self, *error: object) -> None:
        self.process.kill()
        self.process.wait()

    def kill_and_start(self) -> None:
        assert self.process.poll() is None, self.log()
        self.__exit__()
        self.__enter__()

    def log(self) -> str:
        return self._file.read_text(errors="replace")


def mirror_command(verb: str, *options: object) -> list[Any]:
    """Run a subcommand of `odradek mirror`, which must succeed, and return the JSON objects that it prints."""
    command = [*COMMAND, verb, "-o", "json", *map(str, options)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return [json.loads(line) for line in done.stdout.splitlines()]
