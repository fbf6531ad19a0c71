"""This module starts a broker for a trial, and prepares its topics and the page cache. Each trial has its own process.

Invariant: the broker's process ends before `running` returns, and nothing of its data is left.
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from confluent_kafka.admin import AdminClient, NewTopic

from tests.bench import leaders
from tests.support.waiting import wait_until

CHECKOUT = Path(__file__).resolve().parents[2]
STOP_S_MAX = 15.0
WARM_CHUNK = 8 * 1024 * 1024
GUARDED = """authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
http.listener=127.0.0.1:0
"""
GUARDS = (
    "acl add --allow-principal User:ANONYMOUS --operation All --topic *",
    "quota set --default-user producer_byte_rate=100000000000 consumer_byte_rate=100000000000",
)
"""Rules that every request is checked against, and that refuse none."""


class Broker(NamedTuple):
    address: tuple[str, int]
    pid: int

    @property
    def bootstrap(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"


def installed_odradek() -> str:
    """The command of the interpreter that runs the bench, else the first on the path."""
    beside = Path(sys.executable).parent / "odradek"
    found = str(beside) if beside.exists() else shutil.which("odradek")
    if found is None:
        raise SystemExit("there is no odradek command: install the checkout first (pip install .)")
    return found


def warm(megabytes: int) -> None:
    """Write and delete a file, so that every side gets memory the kernel has just recycled."""
    chunk = bytes(WARM_CHUNK)
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(megabytes * 1_000_000 // WARM_CHUNK):
            file.write(chunk)


@contextlib.contextmanager
def scratch() -> Iterator[Path]:
    """A directory that is removed afterwards."""
    with tempfile.TemporaryDirectory(prefix="odradek-bench-") as directory:
        yield Path(directory)


@contextlib.contextmanager
def running(durability: str, guarded: bool) -> Iterator[Broker]:
    """Start a node, yield it once it is ready, end it and remove what it wrote.  If `guarded`, it has the `GUARDS`."""
    odradek = installed_odradek()
    with scratch() as directory, open(directory / "output", "wb") as output:
        command = [odradek, "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--durability", durability]
        if guarded:
            (directory / "server.properties").write_text(GUARDED, "utf-8")
            command += ["--config", str(directory / "server.properties")]
        variables = {**os.environ, "TMPDIR": str(directory)}
        process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            broker = Broker(printed_address(directory / "output", process), process.pid)
            for words in GUARDS if guarded else ():
                subprocess.run([odradek, *words.split(), "-b", broker.bootstrap], stdout=subprocess.DEVNULL, check=True)
            yield broker
            if process.poll() is not None:
                raise SystemExit(f"the node ended by itself:\n{tail(directory / 'output')}")
        finally:
            stop(process)


def wait_until_led(address: tuple[str, int], topics: dict[str, int]) -> None:
    """In a cluster the leaders learn of a new topic after it was created."""

    def count_records() -> list[int]:
        return [leaders.records(leaders.of(address, name, count), name) for name, count in topics.items()]

    wait_until(count_records, "the leaders of the new topics", 0.05, ignoring=(RuntimeError, OSError))


def printed_address(output: Path, process: subprocess.Popen[bytes]) -> tuple[str, int]:
    """The node chooses its port, and prints it when it is ready."""

    def ready_line() -> re.Match[str] | None:
        assert process.poll() is None, f"the node did not start:\n{tail(output)}"
        return re.search(r"ready on 127\.0\.0\.1:(\d+)\D", output.read_text("utf-8"))

    return "127.0.0.1", int(wait_until(ready_line, "the start of the node", 0.01, details=lambda: tail(output))[1])


def create_topics(
    address: tuple[str, int], topics: dict[str, int], replicas: int = 1, config: dict[str, str] | None = None
) -> None:
    admin = AdminClient({"bootstrap.servers": f"{address[0]}:{address[1]}"})
    wanted = [NewTopic(name, count, replicas, config=config or {}) for name, count in topics.items()]
    for future in admin.create_topics(wanted, operation_timeout=60).values():
        future.result(timeout=60)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(STOP_S_MAX)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def tail(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")[-2000:]
