"""How long commands take from far away: `python -m tests.bench.far_commands [--ms N] [--topics N] [--groups N]`.

Three nodes have topics of one partition with three replicas and two records. Each group has offsets in four topics.
Commands reach each node through a relay that delays all bytes, and the opening of a connection, by the round trip.
A command is timed as a whole process, and the console from its start until its overview shows all topics and groups.
"""

import argparse
import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from statistics import median
from threading import Thread

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST
from odradek.io.client.producer import Producer
from odradek.io.client.tasks import together
from odradek.io.testing import Broker, Cluster, held_port
from tests.bench.console import started
from tests.io.web.console.console_scene import ask, record
from tests.support.waiting import wait_until

TOPICS_PER_GROUP = 4
COMMAND_TIMEOUT_S = 300


@contextmanager
def relay(target_port: int, round_trip_s: float) -> Iterator[int]:
    """Forward connections to a port of this machine with a delay. Yields the relay's port."""

    def accept() -> None:
        with suppress(OSError):
            while True:
                Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    def serve(near: socket.socket) -> None:
        time.sleep(round_trip_s)  # This is TCP's handshake.
        with suppress(OSError), near, socket.create_connection(("127.0.0.1", target_port)) as far:
            back = Thread(target=_copy, args=(far, near, round_trip_s / 2), daemon=True)
            back.start()
            _copy(near, far, round_trip_s / 2)
            back.join()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        Thread(target=accept, daemon=True).start()
        yield listener.getsockname()[1]


def _copy(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    pieces: SimpleQueue[tuple[float, bytes]] = SimpleQueue()

    def read() -> None:
        with suppress(OSError):
            while data := source.recv(1 << 18):
                pieces.put((time.monotonic() + delay_s, data))
        pieces.put((0, b""))

    Thread(target=read, daemon=True).start()
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for due, data in iter(pieces.get, (0, b"")):
            time.sleep(max(0, due - time.monotonic()))
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


class _NodeWithListeners(Broker):
    """A node with all the listeners of its settings. `--listen` would replace those for clients with one."""

    def _options(self) -> list[str]:
        return [option for option in super()._options() if not option.startswith("--listen=")]

    def _settle_addresses(self) -> list[str]:
        """The port is that of the first listener already, and no listener is replaced."""
        return []


@contextmanager
def far_cluster(round_trip_s: float) -> Iterator[tuple[str, str]]:
    """Run three nodes. Yields their direct addresses, and the address of one relay."""
    protocols = "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,CONTROLLER:PLAINTEXT"
    cluster = Cluster(
        config={"listener.security.protocol.map": protocols}, durability="interval", kind=_NodeWithListeners
    )
    with ExitStack() as stack:
        for node in cluster.nodes:
            port = stack.enter_context(held_port()).getsockname()[1]
            far = f"127.0.0.1:{stack.enter_context(relay(port, round_trip_s))}"
            near = f"PLAINTEXT://{node.bootstrap_servers}"
            node.config["listeners"] = f"{near},FAR://127.0.0.1:{port},{node.config['listeners']}"
            node.config["advertised.listeners"] = f"{near},FAR://{far}"
        yield stack.enter_context(cluster).bootstrap_servers, far


def fill(client: Client, topics: list[str]) -> None:
    for first in range(0, len(topics), 100):
        batch = topics[first : first + 100]
        client.create_topics(batch, partitions=1, configs={}).checked()
        client.list_offsets({TopicPartition(name, 0): LATEST for name in batch}).checked()
        producer = Producer(client, told=lambda delivery: None)
        for name in batch * 2:
            producer.put(name, 0, record(b"order"))
        producer.flush()


def commit_all(client: Client, topics: list[str], groups: int, offset: int) -> None:
    def commit(number: int) -> None:
        names = [topics[(number * TOPICS_PER_GROUP + step) % len(topics)] for step in range(TOPICS_PER_GROUP)]
        client.commit(f"group-{number}", {TopicPartition(name, 0): offset for name in names})

    together(range(groups), commit).checked()


def command(brokers: str, line: str, expected: str, code: int = 0) -> None:
    words = [sys.executable, "-P", "-m", "odradek.io.main", *line.split(), "-b", brokers]
    done = subprocess.run(words, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False)
    assert done.returncode == code and expected in done.stdout, done.stdout[-2000:] + done.stderr[-2000:]


def overview(brokers: str, topics: int, groups: int) -> float:
    """Returns the monotonic time at which the page was complete, because the console takes time to stop."""
    with started("console", "-b", brokers, "--listen=127.0.0.1:0") as (_, url):
        wait_until(
            lambda: all(f"{count:,}" in ask(url).text for count in (topics, groups)),
            "the numbers of topics and groups on the overview",
        )
        return time.monotonic()


def measure(round_trip_s: float, topic_count: int, groups: int, trials: int) -> Iterator[tuple[str, list[float]]]:
    """Yield the name of each row, and the seconds of its trials."""

    def timed(act: Callable[[], float | None]) -> list[float]:
        seconds = []
        for _ in range(trials):
            began = time.monotonic()
            seconds.append((act() or time.monotonic()) - began)
        return seconds

    topics, last_group = [f"topic-{number}" for number in range(topic_count)], f"group-{groups - 1}"
    with far_cluster(round_trip_s) as (near, far), Client(near) as client, tempfile.TemporaryDirectory() as home:
        fill(client, topics)
        commit_all(client, topics, groups, 2)
        same, changed = Path(home, "same.yaml"), Path(home, "changed.yaml")
        same.write_text("topics:\n" + "".join(f"  - {{name: {name}, partitions: 1, replicas: 3}}\n" for name in topics))
        config = json.dumps({"max.message.bytes": 2_000_000})
        changed.write_text("topics:\n" + "".join(f"  - {{name: {name}, config: {config}}}\n" for name in topics))
        run = partial(partial, command, far)
        yield "cluster health", timed(run("cluster health", "HEALTHY: 3 of 3"))
        yield "apply, no drift", timed(run(f"apply {same}", "The cluster"))
        yield "apply, a change of each topic", timed(run(f"apply {changed}", topics[-1], code=3))
        yield "group list --status, no lag", timed(run("group list --status", last_group))
        yield "the console's overview", timed(partial(overview, far, topic_count, groups))
        commit_all(client, topics, groups, 1)
        yield "group list --status, all with a lag", timed(run("group list --status", last_group))
        names = " ".join(f"group-{number}" for number in range(groups))
        yield "group describe, all groups", timed(run(f"group describe {names}", last_group))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in (("ms", 100), ("topics", 2000), ("groups", 500), ("trials", 3)):
        parser.add_argument(f"--{name}", type=int, default=default)
    args = parser.parse_args()
    for name, seconds in measure(args.ms / 1000, args.topics, args.groups, args.trials):
        print(f"{name:<40} {median(seconds):5.1f} s ({min(seconds):.1f} to {max(seconds):.1f})", flush=True)


if __name__ == "__main__":
    main()
