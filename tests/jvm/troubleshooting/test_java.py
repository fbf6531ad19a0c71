"""The entries of the page on troubleshooting hold for Kafka's Java clients. `cases.py` of the page has the tests."""

import queue
import subprocess
import threading
from functools import partial
from pathlib import Path

import pytest

from tests.docs.troubleshooting.cases import *  # noqa: F403 - the tests and their fixtures
from tests.io.conftest import odradek  # noqa: F401 - a fixture
from tests.support import jvm
from tests.support.waiting import BOUND_S


class Client:
    """A client in the JVM. Its methods are the commands of `Application.java`."""

    def __init__(self, library, name):
        self._library = library
        self._name = name

    def __getattr__(self, method):
        return partial(self._library.run, self._name, method)


class Java:
    """The library, as `cases.py` describes it."""

    name = "Java"

    def __init__(self, process):
        self.printed = ""
        self._process = process
        self._clients = []
        self._lines = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()

    def open(self, kind, settings):
        client = Client(self, f"client-{len(self._clients)}")
        self._clients.append(client)
        assert client.open(kind, *[f"{name}={value}" for name, value in settings.items()]), self.printed[-3000:]
        return client

    def close_all(self):
        while self._clients:
            self._clients.pop().close()

    def run(self, *words):
        print(*words, sep="\t", file=self._process.stdin, flush=True)
        while not (line := self._lines.get(timeout=BOUND_S)).startswith("@@ "):
            if not line.startswith("\t"):  # Such lines are stack frames, and the settings that each client lists.
                self.printed += line
        return line == "@@ true\n"

    def _read(self):
        for line in self._process.stdout:
            self._lines.put(line)


@pytest.fixture(scope="module")
def library():
    classes = jvm.compiled(Path(__file__).with_name("Application.java"))
    command = jvm.java(classes, "Application", flags=("-Dlog4j2.level=WARN",))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, **pipes) as process:
        yield Java(process)
        process.kill()
