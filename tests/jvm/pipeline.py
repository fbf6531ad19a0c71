"""This module runs an application between an input and a topic on three nodes, and kills the application and a node
with `kill -9`.

It reads what was committed; the caller judges whether that is the right output.
Invariant: each kill hits an open transaction, and input keeps coming until the last kill is survived.
"""

import signal
import subprocess
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from random import Random

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from odradek.io.client import Client
from odradek.io.client.admin.txns import list_transactions
from odradek.io.testing import Cluster
from tests.compat.transactors import FEW_SHARDS, create_topics
from tests.support.jvm import java
from tests.support.waiting import wait_until

PARTITIONS = 3
KEYS = 7
FEED_PAUSE_S = 0.04
STALL_S = 150
CLIENT = {"log_level": 0, "reconnect.backoff.max.ms": 300, "topic.metadata.refresh.interval.ms": 1000}

RUN_S = (0.02, 0.3)
"""The least and the most time that the application runs between two stops.  It commits as soon as it continues, so
fixed times would always stop it at the same points of its commit interval."""


class Pipeline:
    """`fed` counts the inputs, which are the numbers from 0.  `output` has (key, value) of each committed record."""

    def __init__(self, cluster: Cluster, folder: Path, sink: str, stack: ExitStack) -> None:
        self.cluster, self.servers, self.folder = cluster, cluster.bootstrap_servers, folder
        self.fed = 0
        self.output: list[tuple[str | None, str | None]] = []
        self._command: list[str] = []
        self._random = Random(0)
        self._process: subprocess.Popen[bytes] | None = None
        create_topics(self.servers, ["numbers", sink], PARTITIONS)
        settings = CLIENT | {"bootstrap.servers": self.servers}
        self._producer = Producer(settings | {"enable.idempotence": True})
        reading = {"group.id": "reader", "enable.auto.commit": False, "isolation.level": "read_committed"}
        self._reader = stack.enter_context(closing(Consumer(settings | reading | {"fetch.wait.max.ms": 100})))
        self._reader.assign([TopicPartition(sink, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        stack.callback(self._kill)

    def start(self, class_path: str, main: str, *arguments: object, flags: tuple[str, ...] = ()) -> None:
        """Start the application.  Its temporary files are in the folder: after a kill it cannot remove them."""
        self._command = java(class_path, main, *arguments, flags=(f"-Djava.io.tmpdir={self.folder}", *flags))
        self._launch()

    def produce(self, number: int) -> None:
        """The usual input: the topic `numbers`."""
        self._producer.produce("numbers", str(number), partition=number % PARTITIONS)

    def run_through_kills(self, feed: Callable[[int], object]) -> None:
        """Returns when the output has at least as many records as there were inputs."""
        with self._feeding(feed):
            self.catch_up("after the start")

            self.wait_for(self._stopped_in_a_transaction, "an open transaction")
            self._kill()
            self._launch()
            self.catch_up("after the kill of the application")

            node = self.cluster.nodes[self.wait_for(self._stopped_in_a_transaction, "an open transaction") - 1]
            node.kill()
            self._signal(signal.SIGCONT)
            self.catch_up("without the coordinator of the transaction")
            node.start()
            self.catch_up("after the return of the node")
        assert self._producer.flush(STALL_S) == 0
        self.read(self.fed, "at the end")

    def catch_up(self, when: str) -> None:
        """Wait until the output is longer than the input is now."""
        self.read(self.fed + 2 * KEYS, when)

    def read(self, count: int, when: str) -> None:
        def enough() -> bool:
            for record in self._reader.consume(10_000, 0.1):
                assert record.error() is None, record.error()
                key, value = (None if part is None else part.decode() for part in (record.key(), record.value()))
                self.output.append((key, value))
            return len(self.output) >= count

        self.wait_for(enough, f"{count} records {when}")

    def wait_for[T](self, look: Callable[[], T | None], what: str) -> T:
        """The first result of `look` that is true.  The application must not end by itself."""

        def look_while_it_runs() -> T | None:
            if not (found := look()):
                assert self._process is not None
                assert self._process.poll() is None, f"the application ended:\n{self.log()}"
            return found

        return wait_until(look_while_it_runs, what, 0.02, details=lambda: f"{len(self.output)} results:\n{self.log()}")

    def by_key(self) -> dict[str | None, list[str | None]]:
        values = defaultdict(list)
        for key, value in self.output:
            values[key].append(value)
        return values

    def assert_counted_once(self) -> None:
        """Each number is there once, as `NUMBER COUNT` under its remainder; the counts of a key are 1, 2, 3, …"""
        found = {key: [tuple(map(int, value.split())) for value in values] for key, values in self.by_key().items()}
        expected = {str(key): range(key, self.fed, KEYS) for key in range(KEYS)}
        assert found.keys() == expected.keys(), list(found)
        for key, numbers in expected.items():
            surplus = Counter(number for number, _ in found[key])
            surplus.subtract(numbers)
            assert not any(surplus.values()), f"doubled: {list(+surplus)}; lost: {list(-surplus)}"
            counts = [count for _, count in found[key]]
            assert counts == list(range(1, len(numbers) + 1)), f"the counts of key {key}: {counts}"

    def log(self) -> str:
        return (self.folder / "application.log").read_text(errors="replace")[-6000:]

    @contextmanager
    def _feeding(self, feed: Callable[[int], object]) -> Iterator[None]:
        over = threading.Event()

        def run() -> None:
            while not over.wait(FEED_PAUSE_S):
                feed(self.fed)
                self.fed += 1

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join(STALL_S)

    def _stopped_in_a_transaction(self) -> int | None:
        """Stop the application, and return the coordinator of its open transaction.  Without one, it goes on."""
        self._signal(signal.SIGSTOP)
        time.sleep(0.1)  # Its last request may be on its way.
        with Client(self.servers) as client:
            for transaction in list_transactions(client, states=["Ongoing"]):
                return transaction.coordinator
        self._signal(signal.SIGCONT)
        time.sleep(self._random.uniform(*RUN_S))
        return None

    def _launch(self) -> None:
        with open(self.folder / "application.log", "ab") as log:
            self._process = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder
            )

    def _signal(self, number: int) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def _kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@contextmanager
def pipeline(folder: Path, sink: str = "counts", config: Mapping[str, str] | None = None) -> Iterator[Pipeline]:
    """A cluster with the topics `numbers` and `sink`.  `config` has more settings for its nodes."""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(config=FEW_SHARDS | dict(config or {})))
        yield Pipeline(cluster, folder, sink, stack)
