"""This program measures how long clients wait when a node is killed: from the kill to the next ack, for every
partition.

    python -m tests.soak.failover                 20 kills, default settings of brokers and clients
    python -m tests.soak.failover --tuned         the same with settings that trade false alarms for speed
    python -m tests.soak.failover --client kafka-python --kills 40

Every node leads some partitions.  One is killed each time (kill -9), in turn the controller and one that is not,
and started again when every partition was written to.  A wait ends with the ack of a record that was sent after the
kill, with acks=all and two replicas in sync at least.  So it includes the detection of the failure, the election of a
controller if necessary, the election and start of new leaders, and the client's search for them.

To see why a failover takes as long as it does, keep the logs of the nodes with `--log`.
Invariant: all times are measured at the client.
"""

import argparse
import math
import sys
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from odradek.io.testing import Cluster
from tests.soak.cluster_faults import wait_until_in_sync
from tests.soak.faults import started

TOPIC = "pulse"
PARTITIONS = 6
BEAT_S = 0.01
WAIT_S_MAX = 60.0
LATE_S = 0.2

TUNED_BROKER = {
    "broker.heartbeat.interval.ms": "300",
    "broker.session.timeout.ms": "1500",
    "controller.quorum.fetch.timeout.ms": "600",
    "controller.quorum.election.timeout.ms": "300",
    "controller.quorum.election.backoff.max.ms": "100",
}


class Wait(NamedTuple):
    """How long one partition stood still.  `controller`: it was the one that died.  `led`: the dead node led it."""

    controller: bool
    led: bool
    seconds: float


class Pulse:
    """A producer that writes to every partition all the time.  `send(partition, told)` calls `told()` on an ack."""

    def __init__(self, client: str, bootstrap: str, tuned: bool) -> None:
        self.send, self.poll, self.close = CLIENTS[client](bootstrap, tuned)
        self.lock = threading.Lock()
        self.since = math.inf
        self.waits: dict[int, float] = {}
        self.stop = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def begin(self) -> None:
        """A node dies now."""
        with self.lock:
            self.since, self.waits = time.monotonic(), {}

    def _run(self) -> None:
        while not self.stop.wait(BEAT_S):
            for partition in range(PARTITIONS):
                self.send(partition, self._told(partition, time.monotonic()))
            self.poll()
        self.close()

    def _told(self, partition: int, sent: float) -> Callable[[], None]:
        def told() -> None:
            with self.lock:
                if sent >= self.since:
                    self.waits.setdefault(partition, time.monotonic() - self.since)

        return told

    def ended(self) -> dict[int, float]:
        """How long each partition waited.  Raises TimeoutError."""
        by = time.monotonic() + WAIT_S_MAX
        while len(self.waits) < PARTITIONS:
            if time.monotonic() > by:
                missing = sorted(set(range(PARTITIONS)) - set(self.waits))
                raise TimeoutError(f"no ack in {WAIT_S_MAX:.0f} s from partitions {missing}")
            time.sleep(BEAT_S)
        return dict(self.waits)


class Metronome:
    """Sleeps for moments, and knows the longest that lasted too long: then the machine had no time for anybody here."""

    def __init__(self) -> None:
        self.late = 0.0
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while True:
            began = time.monotonic()
            time.sleep(BEAT_S)
            self.late = max(self.late, time.monotonic() - began - BEAT_S)


Sender = tuple[Callable[[int, Callable[[], None]], None], Callable[[], object], Callable[[], object]]
"""How to send, to look for acks, and to end."""


def librdkafka(bootstrap: str, tuned: bool) -> Sender:
    from confluent_kafka import Producer  # noqa: PLC0415 (only a run needs it)

    # It looks for a new leader again and again, up to so much later each time: a second, if nobody says otherwise.
    patience = {"retry.backoff.ms": 20, "retry.backoff.max.ms": 100}
    more = {**patience, "reconnect.backoff.max.ms": 200, "topic.metadata.refresh.interval.ms": 100}
    quiet = {"log_level": 0, "error_cb": lambda _: None}
    producer = Producer({"bootstrap.servers": bootstrap, **quiet, **(more if tuned else {})})

    def send(partition: int, told: Callable[[], None]) -> None:
        producer.produce(TOPIC, b"beat", partition=partition, on_delivery=lambda error, _: error or told())

    return send, lambda: producer.poll(0), lambda: producer.flush(WAIT_S_MAX)


def kafka_python(bootstrap: str, tuned: bool) -> Sender:
    from kafka import KafkaProducer  # noqa: PLC0415 (only a run needs it)

    more = {"reconnect_backoff_max_ms": 200, "retry_backoff_ms": 20}
    producer = KafkaProducer(bootstrap_servers=bootstrap.split(","), acks="all", **(more if tuned else {}))

    def send(partition: int, told: Callable[[], None]) -> None:
        producer.send(TOPIC, b"beat", partition=partition).add_callback(lambda _: told())

    return send, lambda: None, lambda: producer.close(WAIT_S_MAX)


CLIENTS = {"librdkafka": librdkafka, "kafka-python": kafka_python}


def measured(cluster: Cluster, client: str, kills: int, tuned: bool, tell: Callable[[str], None]) -> list[Wait]:
    """Kill so often, and wait each time."""
    from confluent_kafka import ElectionType  # noqa: PLC0415 (only a run needs it)
    from confluent_kafka.admin import AdminClient, NewTopic  # noqa: PLC0415

    quiet: dict[str, Any] = {"log_level": 0, "error_cb": lambda _: None}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, **quiet})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(30)
    pulse, metronome = Pulse(client, cluster.bootstrap_servers, tuned), Metronome()
    waits = []
    last = 0
    for number in range(kills):
        wait_until_in_sync(cluster)
        admin.elect_leaders(ElectionType.PREFERRED).result(30)
        pulse.begin()
        pulse.ended()
        seen = admin.list_topics(timeout=10)
        leaders = {index: part.leader for index, part in seen.topics[TOPIC].partitions.items()}
        deciding = number % 2 == 0
        others = [node for node in sorted(set(leaders.values())) if node != seen.controller_id]
        victim = seen.controller_id if deciding else next((node for node in others if node != last), others[0])
        last = victim
        metronome.late = 0.0
        pulse.begin()
        cluster.nodes[victim - 1].kill()
        found = [Wait(deciding, leaders[index] == victim, wait) for index, wait in pulse.ended().items()]
        waits += found
        slowest, late = max(wait.seconds for wait in found), metronome.late
        who = f"kill {number + 1:2} of node {victim}{' (controller)' if deciding else ''}"
        tell(f"{who}: {slowest:.2f} s at most" + (f", {late:.2f} s without a processor" if late > LATE_S else ""))
        started(cluster.nodes[victim - 1])
    pulse.stop.set()
    pulse.thread.join()
    return waits


def quantile(values: Iterable[float], share: float) -> float:
    """The smallest value that so large a share does not exceed."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)]


def table(waits: list[Wait]) -> str:
    """One line for each kind of wait, and one for each kill: its slowest partition is what a client feels."""
    rows = [f"{'kill to next ack, seconds':45}{'p50':>7}{'p99':>7}{'max':>7}{'of':>5}"]
    kinds = {
        "the leader died": lambda wait: wait.led and not wait.controller,
        "a follower died": lambda wait: not wait.led and not wait.controller,
        "the leader died, which was the controller": lambda wait: wait.led and wait.controller,
        "a follower died, which was the controller": lambda wait: not wait.led and wait.controller,
        "all": lambda _: True,
    }
    for name, wanted in kinds.items():
        some = [wait.seconds for wait in waits if wanted(wait)]
        if some:
            figures = "".join(f"{value:7.2f}" for value in (quantile(some, 0.5), quantile(some, 0.99), max(some)))
            rows.append(f"{name:45}{figures}{len(some):5}")
    return "\n".join(rows)


def main() -> int:
    made = argparse.ArgumentParser(
        prog="python -m tests.soak.failover", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    made.add_argument("--kills", type=int, default=20)
    made.add_argument("--client", choices=CLIENTS, default="librdkafka")
    made.add_argument("--tuned", action="store_true", help="settings that trade false alarms for speed")
    made.add_argument("--log", metavar="DIR", help="keep the nodes' data there, and what they said")
    wanted = made.parse_args()
    level = "info" if wanted.log else "warning"
    config = TUNED_BROKER if wanted.tuned else None
    with Cluster(3, config=config, durability="replicated", log_level=level, home=wanted.log) as cluster:
        waits = measured(cluster, wanted.client, wanted.kills, wanted.tuned, lambda line: print(line, flush=True))
    print(table(waits))
    return 0


if __name__ == "__main__":
    sys.exit(main())
