"""This module runs a client library as a process, so that the tests are written once for all libraries.

The process prints a line when it is ready. For each line `COMMAND TOPIC NUMBER` of its input, it then prints a number:

| command | what it does | prints |
|---|---|---|
| `create`, `delete` | creates or deletes the topic, which has one partition | 0 |
| `produce`, `transact` | writes NUMBER records with a new producer, without or with a transaction, and closes it | 0 |
| `subscribe` | starts a consumer, whose group has the topic's name; with NUMBER 1 it reads only committed records | 0 |
| `next` | polls, unless the consumer has a record already | the record's offset |
| `commit`, `close` | commits synchronously; closes the consumer | 0 |
| `end` | looks up the end offset with the consumer | that offset |
| `rewind`, `seek` | seeks to the beginning, or to the offset NUMBER | 0 |

Invariant: the clients have their default settings, except that a new group begins at the earliest offset.
"""

import select
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

from tests.bench import go_programs
from tests.bench.command_line import progress
from tests.support import jvm

HERE = Path(__file__).parent
COMMAND_S_MAX = 120


class Library(NamedTuple):
    title: str
    command: Callable[[], list[str]]
    """Builds the program if necessary, and returns its command without the arguments."""
    protocol: str = "classic"


def _java() -> list[str]:
    return jvm.java(jvm.compiled(HERE / "SuiteClient.java"), "SuiteClient")


def _confluent() -> list[str]:
    return [sys.executable, str(HERE / "confluent_client.py")]


def _aiokafka() -> list[str]:
    return [sys.executable, str(HERE / "aiokafka_client.py")]


def _franz() -> list[str]:
    return [str(go_programs.built(HERE / "franz"))]


LIBRARIES = {
    "java": Library("Java", _java),
    "java-848": Library("Java, KIP-848", _java, "consumer"),
    "confluent": Library("confluent-kafka", _confluent),
    "confluent-848": Library("confluent-kafka, KIP-848", _confluent, "consumer"),
    "aiokafka": Library("aiokafka", _aiokafka),
    "franz": Library("franz-go", _franz),
    "franz-848": Library("franz-go, KIP-848", _franz, "consumer"),
}


class RunningClient(NamedTuple):
    process: subprocess.Popen[str]

    def run(self, command: str, topic: str, number: int = 0) -> int:
        print(command, topic, number, file=self.process.stdin, flush=True)
        return self.result(f"`{command} {topic} {number}`")

    def result(self, awaited: str) -> int:
        is_readable = select.select([self.process.stdout], [], [], COMMAND_S_MAX)[0]
        if not (line := is_readable and self.process.stdout.readline()):
            raise SystemExit(f"the client has failed in {awaited}, or has needed more than {COMMAND_S_MAX} s")
        return int(line)


@contextmanager
def running(library: Library, servers: str) -> Iterator[RunningClient]:
    command = [*library.command(), servers, library.protocol]
    with (
        TemporaryFile("w+") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as process,
    ):
        try:
            client = RunningClient(process)
            client.result("its start")
            yield client
        except SystemExit:
            log.seek(0)
            progress(log.read())
            raise
        finally:
            process.kill()
