"""A process ends with its starter, also behind launchers, and with no other ancestor.

Each test runs a chain of small programs, of which the last one calls `end_with_parent` in place of a broker.
"""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager, suppress

import pytest

from odradek.io.base import parent
from tests.support.waiting import wait_until

FLAG = "--exit-with-parent"
HAS_PROC = os.path.exists("/proc/self/stat")

PROGRAM = """
import json, os, runpy, socket, subprocess, sys, time
number = int(sys.argv[1])
kinds = json.loads(os.environ["CHAIN"])
def report(name):
    with open(name + ".new", "w") as file:
        file.write(str(os.getpid()))
    os.rename(name + ".new", name)
report(f"pid-{number}")
if number == len(kinds):
    while not os.path.exists("go"):
        time.sleep(0.01)
    runpy.run_path(os.environ["MODULE"])["end_with_parent"]()
    report("watching")
    time.sleep(120)
kind = kinds[number]
held, theirs = socket.socketpair()
streams = {
    "pipes": {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE},
    "closes": {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE},
    "closes only input": {"stdin": subprocess.PIPE},
    "socket": {"stdin": theirs},
    "output": {"stdout": subprocess.PIPE},
}.get(kind, {})
has_flag = [*kinds, "launcher"][number + 1] == "launcher"
command = [sys.executable, "-S", sys.argv[0], str(number + 1), *["--exit-with-parent"] * has_flag]
child = subprocess.Popen(command, **streams)
if kind.startswith("closes"):
    child.stdin.close()
child.wait()
"""
"""A link of the chain. A "launcher" has the flag among its arguments, and a "script" has not. Both pass their streams
on, as does the starter "inherits". The other kinds are starters that make pipes."""


def runs(pid):
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout
    return state.strip()[:1] not in ("", "Z")


@contextmanager
def chain(folder, kinds, *, waits=False):
    """Yield the ids of the processes. With `waits`, the last one does nothing until there is a file `go`."""
    (folder / "link.py").write_text(PROGRAM)
    if not waits:
        (folder / "go").touch()
    variables = os.environ | {"CHAIN": json.dumps(kinds), "MODULE": parent.__file__}
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
    command = [sys.executable, "-S", "link.py", "0"]
    with subprocess.Popen(command, cwd=folder, env=variables, start_new_session=True, **streams) as first:
        try:
            wait_until((folder / (f"pid-{len(kinds)}" if waits else "watching")).exists, "the start of the chain")
            yield [int((folder / f"pid-{number}").read_text()) for number in range(len(kinds) + 1)]
        finally:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(first.pid, signal.SIGKILL)


def survives(pid):
    time.sleep(3 * parent.LOOK_S)
    return runs(pid)


@pytest.mark.parametrize(
    "kinds",
    [
        ["inherits"],
        ["inherits", "launcher"],
        ["pipes", "launcher", "launcher"],
        ["closes", "launcher"],
        *([["socket", "script"], ["output", "script", "launcher"], ["closes", "script"]] if HAS_PROC else []),
    ],
    ids="-".join,
)
def test_a_process_lives_as_long_as_its_starter(tmp_path, kinds):
    with chain(tmp_path, kinds) as pids:
        assert survives(pids[-1])

        os.kill(pids[0], signal.SIGKILL)

        wait_until(lambda: not runs(pids[-1]), "the end of the process")


def test_a_process_ends_with_its_launcher_too(tmp_path):
    with chain(tmp_path, ["pipes", "launcher"]) as pids:
        os.kill(pids[1], signal.SIGKILL)

        wait_until(lambda: not runs(pids[-1]), "the end of the process")


def test_a_process_ends_if_the_starter_has_ended_while_the_launcher_was_still_preparing(tmp_path):
    with chain(tmp_path, ["pipes", "launcher"], waits=True) as pids:
        os.kill(pids[0], signal.SIGKILL)
        wait_until(lambda: not runs(pids[0]), "the end of the starter")

        (tmp_path / "go").touch()

        wait_until(lambda: not runs(pids[-1]), "the end of the process")


@pytest.mark.parametrize(
    "kinds",
    [
        ["inherits", "inherits"],
        ["inherits", "inherits", "launcher"],
        ["pipes", "output"],
        ["pipes", "closes", "launcher"],
        ["pipes", "closes only input"],
    ],
    ids="-".join,
)
def test_a_starter_that_outlives_its_own_parent_keeps_the_process(tmp_path, kinds):
    with chain(tmp_path, kinds) as pids:
        os.kill(pids[0], signal.SIGKILL)
        wait_until(lambda: not runs(pids[0]), "the end of the starter's parent")

        assert survives(pids[-1])


def test_ps_describes_a_process_as_proc_does():
    with subprocess.Popen(
        ["sh", "-c", "echo; read line", FLAG], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        child.stdout.readline()
        descriptions = [parent._described_by_ps(child.pid), parent._described(child.pid)]

    assert [(found.parent, FLAG in found.arguments) for found in descriptions] == [(os.getpid(), True)] * 2
    assert parent._described_by_ps(child.pid) is None
