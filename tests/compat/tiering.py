"""Java and librdkafka read tiered topics from offset 0 while nodes are killed, and again after all disks were removed.

    python -m tests.compat.tiering [--records 40000] [--kills 4] [--seed 1]

The bucket is SeaweedFS on the loopback address, behind a proxy that delays, drops and answers 503.
Invariant: every reader gets exactly the acknowledged records, with their offsets.
"""

import argparse
import json
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random
from time import time

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import SERVE, Broker, Cluster
from tests.compat.harness import CLIENTS, Rec, Worker, assert_same, made_records, placed
from tests.support import seaweed
from tests.support.scraping import http_port, scrape
from tests.support.waiting import wait_until

READERS = ("java", "librdkafka")
PARTITIONS = 2
PATIENCE_S = 120
EARLIEST_LOCAL = -4
FAILED_READS = "kafka_server_brokertopicmetrics_remotefetcherrors_total"
"""Counts the fetches that wait for a download which has failed.  A replica's own checks of the bucket do not count."""

WEATHER = {"delay": 0.1, "busy": 0.1, "drop": 0.05, "lose": 0.05}
QUICK = {
    "broker.heartbeat.interval.ms": "300",
    "broker.session.timeout.ms": "3000",
    "log.retention.check.interval.ms": "300",
    "log.segment.delete.delay.ms": "0",
    "offsets.topic.num.partitions": "2",
    "remote.log.manager.task.interval.ms": "300",
    "remote.storage.description.interval.ms": "500",
    "remote.storage.upload.interval.ms": "500",
}
TIERED = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": "200000",
    "local.retention.ms": "1000",
    "retention.ms": "-1",
}


class Trial:
    """Each reader has a topic of its own in each round, so that it finds nothing in a cache."""

    def __init__(self, stack: ExitStack, seed: int) -> None:
        self.stack = stack
        self.thread = stack.enter_context(ThreadPoolExecutor(1))  # It is joined last, when no worker can block it.
        self.rng = Random(seed)
        self.proxy = stack.enter_context(seaweed.Proxy(stack.enter_context(seaweed.seaweed(warm=False)), seed))
        self.proxy.shares, self.proxy.delay_s = WEATHER, 0.2
        self.store = seaweed.settings(self.proxy.port, "trial")
        self.keys = Path(stack.enter_context(tempfile.TemporaryDirectory()), "store.properties")
        self.keys.write_text("".join(f"{name}={value}\n" for name, value in self.store.items()), "utf-8")
        self.written: dict[str, list[Rec]] = {}
        self.logs = ""
        self.workers: dict[str, Worker] = {}
        self.start()

    def start(self) -> None:
        cluster = Cluster(3, config=self.store | QUICK, log_level="info", command=(*SERVE, "--http", "0"))
        self.cluster = self.stack.enter_context(cluster)
        servers = self.cluster.bootstrap_servers
        self.admin = self.stack.enter_context(closing(Client(servers, patience_s=PATIENCE_S)))
        for name in READERS:
            self.workers[name] = Worker(CLIENTS[name], servers, PATIENCE_S)
            self.stack.callback(self.workers[name].crash)

    def write(self, topic: str, count: int) -> None:
        assert create_topics(self.admin, [topic], partitions=PARTITIONS, replicas=3, configs=TIERED)[topic] is None
        records = made_records(count, PARTITIONS, seed=self.rng.getrandbits(32))
        parts = [records[at : at + 400] for at in range(0, count, 400)]
        produce = self.workers["librdkafka"].produce
        self.written[topic] = placed(
            records, [at for part in parts for at in produce(topic=topic, records=part, compression="none")]
        )

    def read_through_a_kill(self, reader: str, topic: str) -> None:
        """The leader dies while the reader waits for the bucket."""
        places = [TopicPartition(topic, number) for number in range(PARTITIONS)]
        wait_until(
            lambda: offsets_at(self.admin, dict.fromkeys(places, EARLIEST_LOCAL)),
            "the oldest records to leave the disks",
            accept=lambda starts: min(starts.values()) > 0,
        )
        self.proxy.withholds = True
        reading = self.thread.submit(self.workers[reader].consume, topic)
        wait_until(lambda: self.waiting_for_bucket(topic) or reading.done(), "a waiting fetch")
        assert not reading.done(), f"{reader} got {len(reading.result())} records without the bucket"
        victim = self.rng.choice(self.waiting_for_bucket(topic))
        victim.kill()
        self.proxy.withholds = False
        assert_same(self.written[topic], reading.result())
        victim.start()

    def waiting_for_bucket(self, topic: str) -> list[Broker]:
        """The nodes at which a fetch of this topic has waited for the bucket.  Readers fetch only from leaders, and
        only after they have looked up the offsets, which librdkafka would not repeat at another leader."""
        metric = f"{FAILED_READS}{{topic={topic}}}"
        return [node for node in self.cluster.nodes if scrape(http_port(node.ready_line)).get(metric)]

    def lose_all_disks(self) -> None:
        """Wait until the bucket has everything; then make the cluster again from it."""
        first = TopicPartition(next(iter(self.written)), 0)
        commit(self.admin, "readers", {first: 7})
        ends, since_ms = offsets_at(self.admin, {first: LATEST}), time() * 1000

        def has_everything(listed: dict) -> bool:
            """Whether the output of `restore --list` has a current row for the metadata, for the group offsets and for
            each topic, and reports no damage.  The row for the group offsets appears as soon as their batches are in
            the bucket, but a restore reports damage until the object that lists these batches has arrived too."""
            rows = listed.get("parts", [])
            are_current = all((row["as_of_ms"] or 0) > since_ms for row in rows)
            return len(rows) == 2 + len(self.written) and are_current and not listed.get("bad_objects")

        wait_until(lambda: self.restore("--list"), "a backup of everything in the bucket", accept=has_everything)
        self.logs += "".join(node.log() for node in self.cluster.nodes)
        self.cluster.close()
        for worker in self.workers.values():
            worker.crash()
        self.start()

        report = self.restore("-b", self.cluster.bootstrap_servers)
        assert report.get("records") == sum(map(len, self.written.values())), report
        assert offsets_at(self.admin, {first: LATEST}) == ends
        assert self.workers["librdkafka"].committed(group="readers", topic=first.topic) == {"0": 7}
        for topic, records in self.written.items():
            for worker in self.workers.values():
                assert_same(records, worker.consume(topic))
        self.logs += "".join(node.log() for node in self.cluster.nodes)

    def restore(self, *words: str) -> dict:
        command = [sys.executable, "-P", "-m", "odradek.io.main", "restore", "--json", "--timeout", "60", *words]
        command += ["--from-bucket", self.store["remote.storage.url"], "--store-config", str(self.keys)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=5 * PATIENCE_S, check=False)
        self.logs += done.stdout + done.stderr
        return json.loads(done.stdout) if done.returncode == 0 else {"failed": done.stderr}


def run(records: int, kills: int, seed: int) -> dict[str, int]:
    """`records` go into each topic; the readers take turns at the `kills`.  Returns what the proxy has done."""
    with ExitStack() as stack:
        trial = Trial(stack, seed)
        for number in range(kills):
            trial.write(f"events-{number}", records)
        for number in range(kills):
            trial.read_through_a_kill(READERS[number % len(READERS)], f"events-{number}")
        trial.lose_all_disks()
        assert seaweed.KEY_ID not in trial.logs
        assert seaweed.KEY_SECRET not in trial.logs
        return dict(trial.proxy.counts)


def _terminated(number: int, frame: object) -> None:
    """Unwind, so that what was started ends.  A second signal, as `timeout` sends it, must not interrupt that."""
    signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + number)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, _terminated)
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=40_000, help="in each topic (40000)")
    parser.add_argument("--kills", type=int, default=4, help="each has a topic of its own (4)")
    parser.add_argument("--seed", type=int, default=1)
    chosen = parser.parse_args()
    print("Every record was read, also after the restore.  Requests:", run(chosen.records, chosen.kills, chosen.seed))
