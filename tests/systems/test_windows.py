"""On Windows, clients and the simulator work, and what is not ported says what to do.

The commands run in the imitation of `sitecustomize.py`, against a broker that does not. The imitation has none of the
calls of Windows that a node needs, so `tests/long/windows/` tests nodes under Wine.
"""

import json
import os
import pty
import subprocess
import sys
import termios
from pathlib import Path

import pytest

from odradek.io.base.system_support import not_ported
from odradek.io.testing import Broker
from odradek.sim.terminal import PIPE_CLOSED

PYTHON = (sys.executable, "-P")
ODRADEK = ("-m", "odradek.io.main")
SIM = ("-m", "odradek.sim.main")
HISTORY = ("-m", "odradek.sim.history")


@pytest.fixture(scope="module")
def broker():
    with Broker() as started:
        yield started


@pytest.fixture(autouse=True)
def windows(broker, monkeypatch, tmp_path):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent))
    monkeypatch.setenv("LIKE_SYSTEM", "windows")
    monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def closed_pipe():
    reading, writing = os.pipe()
    os.close(reading)
    yield writing
    os.close(writing)


def python(*argv, stdout=subprocess.PIPE, **more):
    return subprocess.run([*PYTHON, *argv], stdout=stdout, stderr=subprocess.PIPE, check=False, timeout=120, **more)


def output(*argv, **more):
    done = python(*argv, **more)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout


@pytest.mark.parametrize("command", ["compile", "cluster serve"])
def test_a_command_that_is_not_ported_says_what_to_do(command):
    done = python(*ODRADEK, *command.split())

    assert (done.returncode, done.stderr.decode().splitlines()) == (1, [f"odradek: {not_ported(command)}"])
    assert os.listdir() == []


@pytest.mark.parametrize("command", ["cluster describe", "cluster upgrade", "cluster unregister -h", "partition -h"])
def test_the_other_commands_for_clusters_run(command):
    assert output(*ODRADEK, *command.split())


def test_records_from_a_file_and_a_pipe_come_back_unchanged():
    data = "Žižkov 東京\r\n".encode() + b"\x1a\xff\n"
    Path("lines").write_bytes(data)
    output(*ODRADEK, "topic", "create", "exact")
    output(*ODRADEK, "produce", "exact", "lines", "-", input=data)

    assert output(*ODRADEK, "consume", "exact", "-g", "東京", "-o", "start", "-n", "4") == 2 * data
    assert "東京".encode() in output(*ODRADEK, "group", "delete", "東京")


def test_a_record_is_written_while_its_pipe_stays_open():
    output(*ODRADEK, "topic", "create", "slow")
    with subprocess.Popen([*PYTHON, *ODRADEK, "produce", "slow"], stdin=subprocess.PIPE, bufsize=0) as producer:
        producer.stdin.write(b"first\n")

        assert output(*ODRADEK, "consume", "slow", "-o", "start", "-n", "1") == b"first\n"


def test_a_typed_line_has_no_carriage_return():
    keyboard, console = pty.openpty()
    modes = termios.tcgetattr(console)
    modes[0] &= ~termios.ICRNL
    termios.tcsetattr(console, termios.TCSANOW, modes)
    with open(keyboard, "wb", buffering=0) as keys, open(console, "rb") as stdin:
        keys.write(b"typed\r\n\x04")

        assert output(*ODRADEK, "produce", "typed", "-o", "<%v>", stdin=stdin) == b"<typed>"


@pytest.mark.parametrize(
    ("argv", "code"),
    [
        ((*ODRADEK, "random-uuid"), 0),
        ((*ODRADEK, "manual", "commands"), 0),
        ((*HISTORY, "--sample", "500"), PIPE_CLOSED),
        ((*SIM, "run", "--seed", "1", "--safety-ms", "4000"), PIPE_CLOSED),
    ],
)
def test_a_closed_pipe_ends_a_command_silently(closed_pipe, argv, code):
    done = python(*argv, stdout=closed_pipe)

    assert (done.returncode, done.stderr) == (code, b"")


def test_the_manual_is_printed_in_utf_8_whatever_the_code_page(monkeypatch):
    monkeypatch.setenv("PYTHONIOENCODING", "cp437")

    assert "¹".encode() in output(*ODRADEK, "manual", r"docs\reference\apis.md#permissions")


def test_a_shim_that_is_not_ported_says_what_to_do():
    done = python("-m", "odradek.io.shims.tools", "kafka-server-stop")

    assert (done.returncode, done.stderr.decode().splitlines()) == (1, [f"odradek: {not_ported('kafka-server-stop')}"])


def test_a_seed_runs_and_its_history_can_be_checked():
    output(*SIM, "run", "--seed", "1", "--safety-ms", "4000", "--history", "history.jsonl")
    done = python(*HISTORY, "history.jsonl", "--figures")

    assert (done.returncode, json.loads(done.stderr)["peak_mib"]) == (0, None)


def test_the_simulator_prints_characters_that_the_code_page_lacks():
    code = "from odradek.sim.terminal import printing; printing(lambda: print('┌─'))"

    assert output("-c", code).decode().strip() == "┌─"
