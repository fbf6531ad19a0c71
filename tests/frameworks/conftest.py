"""Runs the programs in `apps/` with the interpreter that FRAMEWORKS_PYTHON names (see requirements.txt).

Without it the tests skip; under CI=true they fail.
"""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

HERE = Path(__file__).parent


class App:
    """One process of a program, with a directory of its own."""

    def __init__(self, command: list[str], home: Path) -> None:
        home.mkdir()
        self.output = home / "output"
        environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        with self.output.open("wb") as file:
            self.process = subprocess.Popen(
                command, cwd=home, env=environment, stdout=file, stderr=file, start_new_session=True
            )

    def kill(self) -> None:
        """`kill -9`, children included."""
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()


@pytest.fixture
def frameworks_python():
    """The path of the interpreter that has the frameworks."""
    python = os.environ.get("FRAMEWORKS_PYTHON")
    if not python:
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"see {HERE / 'requirements.txt'}")
    return os.path.abspath(python)


@pytest.fixture
def app(tmp_path, frameworks_python):
    """`app(program, *arguments)` starts it in a new directory, and returns an `App`."""
    started = []

    def start(program: str, *arguments: str) -> App:
        command = [frameworks_python, str(HERE / "apps" / program), *arguments]
        started.append(App(command, tmp_path / f"app-{len(started)}"))
        return started[-1]

    yield start

    for program in started:
        program.kill()
        print(program.output.read_text("utf-8", "replace")[-4000:])  # shown when the test fails
