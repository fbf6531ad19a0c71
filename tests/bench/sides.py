"""This module starts and stops the kinds of broker that are measured, called sides. Each trial has its own process.

Invariant: a side's process ends before `running` returns, and nothing of its data is left.
"""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from confluent_kafka.admin import AdminClient, NewTopic

from tests.bench import leaders, wire

CHECKOUT = Path(__file__).resolve().parents[2]
READY_S_MAX = 20.0
LED_S_MAX = 120.0
STOP_S_MAX = 15.0
WARM_CHUNK = 8 * 1024 * 1024
DURABILITIES = ("sync", "replicated", "interval")
GUARDED = """authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
http.listener=127.0.0.1:0
"""
GUARDED_NODES = """listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0
controller.listener.names=CONTROLLER
"""
GUARDS = (
    "acl add --allow-principal User:ANONYMOUS --operation All --topic *",
    "quota set --default-user producer_byte_rate=100000000000 consumer_byte_rate=100000000000",
)
"""Rules that every request is checked against, and that refuse none."""


class Side(NamedTuple):
    """`kind` is odradek, floor or mock; `durability` is Odradek's, or `sync` for a floor that syncs."""

    kind: str
    durability: str

    @property
    def name(self) -> str:
        return f"{self.kind} {self.durability}".rstrip()

    @property
    def peer(self) -> "Side":
        """The floor that this side is measured against: like with like, fsync against fsync."""
        return Side("floor", "sync" if self.durability == "sync" else "")


MOCK = Side("mock", "")


class Broker(NamedTuple):
    address: tuple[str, int]
    pid: int
    started_s: float
    routed: bool = False
    """It may have several nodes."""

    @property
    def bootstrap(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"


class Place(NamedTuple):
    """Where the sides keep their data; how much is written there to warm the page cache; how Odradek is called, with
    what further options of `serve`."""

    directory: str
    warm_mb: int
    odradek: tuple[str, ...]
    serve: tuple[str, ...] = ()
    nodes: int = 1
    guarded: bool = False


def installed_odradek() -> tuple[str, ...]:
    """The command of the interpreter that runs the bench, else the first on the path."""
    beside = Path(sys.executable).parent / "odradek"
    found = str(beside) if beside.exists() else shutil.which("odradek")
    if found is None:
        raise SystemExit("there is no odradek command: install the checkout first (pip install .)")
    return (found,)


def warm(place: Place) -> None:
    """Write and delete a file, so that every side gets memory the kernel has just recycled."""
    path = Path(place.directory) / "warm"
    chunk = bytes(WARM_CHUNK)
    try:
        with open(path, "wb", buffering=0) as file:
            for _ in range(place.warm_mb * 1_000_000 // WARM_CHUNK):
                file.write(chunk)
    finally:
        path.unlink(missing_ok=True)


@contextlib.contextmanager
def scratch() -> Iterator[Path]:
    """A directory that is removed afterwards."""
    with tempfile.TemporaryDirectory(prefix="odradek-bench-") as directory:
        yield Path(directory)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as sock:
        return int(sock.getsockname()[1])


def command(side: Side, place: Place, port: int, directory: str, topics: dict[str, int]) -> list[str]:
    listed = [word for name, count in topics.items() for word in ("--topic", f"{name}:{count}")]
    if side.kind == "odradek":
        words = ["--durability", side.durability, *place.serve]
        if place.guarded:
            settings = Path(directory) / "server.properties"
            settings.write_text(GUARDED + (GUARDED_NODES if place.nodes > 1 else ""), "utf-8")
            words += ["--config", str(settings)]
        if place.nodes > 1:
            where = ["--data-dir", f"{directory}/data", *([] if place.guarded else ["--listen", "127.0.0.1:0"])]
            return [*place.odradek, "cluster", "serve", "--nodes", str(place.nodes), *where, *words]
        return [*place.odradek, "serve", "--ephemeral", "--listen", f"127.0.0.1:{port}", *words]
    if side.kind == "floor":
        sync = ["--sync"] if side.durability == "sync" else []
        file = ["--port", str(port), "--file", str(Path(directory) / "floor.log")]
        return [sys.executable, "-m", "tests.bench.floor", *file, *sync, *listed]
    return [sys.executable, "-m", "tests.bench.mock", *listed]


@contextlib.contextmanager
def running(side: Side, place: Place, topics: dict[str, int], warmed: bool = True) -> Iterator[Broker]:
    """Start `side` with these topics, yield it once it answers, end it and remove what it wrote."""
    with started(side, place, topics) as broker:
        if warmed:
            warm(place)  # Last, because a virtual machine may soon give free memory back to its host.
        yield broker


@contextlib.contextmanager
def started(side: Side, place: Place, topics: dict[str, int]) -> Iterator[Broker]:
    routed = side.kind == "odradek" and place.nodes > 1
    directory = tempfile.mkdtemp(prefix=f"{side.kind}-", dir=place.directory)
    said = Path(directory) / "said"
    port = free_port()
    try:
        with open(said, "wb") as output:
            began = time.perf_counter()
            process = subprocess.Popen(
                command(side, place, port, directory, topics),
                cwd=CHECKOUT,
                env={**os.environ, "TMPDIR": directory},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        try:
            address = printed_address(said, process) if side.kind == "mock" or routed else ("127.0.0.1", port)
            started_s = wait_until_it_answers(address, process, began, said)
            for words in GUARDS if side.kind == "odradek" and place.guarded else ():
                called = [*place.odradek, *words.split(), "-b", f"{address[0]}:{address[1]}"]
                subprocess.run(called, stdout=subprocess.DEVNULL, check=True, timeout=READY_S_MAX)
            if side.kind == "odradek" and topics:
                create_topics(address, topics)
            if routed:
                wait_until_led(address, topics)
            yield Broker(address, process.pid, started_s, routed)
            if process.poll() is not None:
                raise SystemExit(f"{side.name} ended by itself:\n{tail(said)}")
        finally:
            stop(process)
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def wait_until_led(address: tuple[str, int], topics: dict[str, int]) -> None:
    """In a cluster the leaders learn of a new topic after it was created."""
    end = time.monotonic() + LED_S_MAX
    while True:
        try:
            for name, count in topics.items():
                leaders.records(leaders.of(address, name, count, routed=True), name)
            return
        except (RuntimeError, OSError) as error:
            if time.monotonic() > end:
                raise SystemExit(f"a new topic is not served after {LED_S_MAX:.0f} s: {error}") from None
            time.sleep(0.05)


def printed_address(said: Path, process: subprocess.Popen[bytes]) -> tuple[str, int]:
    """The mock and `cluster serve` choose their ports and print them."""
    end = time.monotonic() + READY_S_MAX
    while time.monotonic() < end and process.poll() is None:
        found = re.search(r"(?:^|ready on )127\.0\.0\.1:(\d+)[,\n]", said.read_text(encoding="utf-8"), re.MULTILINE)
        if found:
            return "127.0.0.1", int(found[1])
        time.sleep(0.01)
    raise SystemExit(f"{process.args!r} did not start:\n{tail(said)}")


def wait_until_it_answers(
    address: tuple[str, int], process: subprocess.Popen[bytes], began: float, said: Path
) -> float:
    """Seconds from the start of the process to its first answer to ApiVersions; asked again every 2 ms."""
    end = began + READY_S_MAX
    while time.perf_counter() < end:
        if process.poll() is not None:
            raise SystemExit(f"{process.args!r} ended with {process.returncode}:\n{tail(said)}")
        try:
            with wire.connect(address, timeout_s=5) as sock:
                wire.ask(sock, wire.api_versions_frame())
                return time.perf_counter() - began
        except OSError:
            time.sleep(0.002)
    raise SystemExit(f"{process.args!r} did not answer within {READY_S_MAX:.0f} s:\n{tail(said)}")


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
