"""In this test, workers of Java, librdkafka and franz-go share a partition as a queue, while they and nodes are killed.

    python -m tests.compat.queueing --workers 20 --rounds 6

The first word of a job says what a worker does: see KINDS.  A worker prints `got OFFSET COUNT` for each delivery, `sent
OFFSET TYPE` before an acknowledgement, and `confirmed OFFSET TYPE` when the broker has answered it without an error.
"""

import argparse
import signal
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import closing
from itertools import cycle, islice
from pathlib import Path
from random import Random

from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP as GROUP_RESOURCE
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.testing import Cluster
from tests.compat.harness import WORKERS, java_classes
from tests.support import go, jvm
from tests.support.waiting import wait_until

LIBRARIES = ("java", "librdkafka", "franz-go")
GROUP, TOPIC, DEAD_LETTERS = "workers", "jobs", "dlq.jobs"
PLACE = TopicPartition(TOPIC, 0)
LIMIT = 4
WAIT_S = 120

KINDS = {"plain": 40, "retry": 6, "bad": 2, "poison": 1, "slow": 1}
"""How many jobs of a portion are accepted; released once; rejected; always released; renewed, and then accepted."""

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "500",
    "group.share.heartbeat.interval.ms": "500",
}


def worker_command(library, servers, slow_ms):
    arguments = [servers, GROUP, TOPIC, str(slow_ms)]
    if library == "java":
        return jvm.java(java_classes(), "QueueWorker", *arguments, flags=("-Dlog4j2.level=ERROR",))
    if library == "franz-go":
        return [go.built(), "queue", *arguments]
    return [sys.executable, WORKERS / "queue_librdkafka.py", *arguments]


class Queue:
    """The topic, its group and its workers.  `jobs` are the committed ones, by offset."""

    def __init__(self, servers, home, lock_ms, slow_ms):
        self.servers, self.home, self.slow_ms = servers, Path(home), slow_ms
        self.client = Client(servers, patience_s=WAIT_S)
        self.random = Random(1)
        self.jobs = {}
        self.workers = {}
        self.started = 0
        self.client.create_topics([TOPIC], partitions=1, configs={}).checked()
        enabled = {"errors.deadletterqueue.group.enable": "true"}
        self.client.create_topics([DEAD_LETTERS], partitions=1, configs=enabled).checked()
        settings = {
            "share.auto.offset.reset": "earliest",
            "share.delivery.count.limit": str(LIMIT),
            "share.record.lock.duration.ms": str(lock_ms),
            "share.retry.backoff.max.ms": "500",
            "errors.deadletterqueue.topic.name": DEAD_LETTERS,
            "errors.deadletterqueue.copy.record.enable": "true",
        }
        self.client.change_configs(GROUP_RESOURCE, GROUP, settings)
        settings = {"bootstrap.servers": servers, "transactional.id": TOPIC, "batch.num.messages": 10, "log_level": 0}
        self.producer = Producer(settings)
        self.producer.init_transactions(WAIT_S)

    def start(self, library):
        self.started += 1
        name = self.home / f"{library}-{self.started}"
        with open(name.with_suffix(".out"), "wb") as out, open(name.with_suffix(".err"), "wb") as err:
            command = worker_command(library, self.servers, self.slow_ms)
            self.workers[subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=err)] = library

    def kill(self, worker):
        """Returns its library."""
        worker.kill()
        worker.wait()
        return self.workers.pop(worker)

    def close(self):
        for worker in list(self.workers):
            self.kill(worker)
        self.client.close()

    def write(self, portions):
        """Each portion is a transaction, and is followed by one that is aborted."""
        for _ in range(portions):
            kinds = list(Counter(KINDS).elements())
            self.random.shuffle(kinds)
            self.jobs |= self._transaction(kinds, self.producer.commit_transaction)
            self._transaction(["aborted"] * 3, self.producer.abort_transaction)

    def _transaction(self, kinds, end):
        written = []
        self.producer.begin_transaction()
        for kind in kinds:
            value = f"{kind} {self.random.getrandbits(64)}"
            self.producer.produce(TOPIC, value, on_delivery=lambda *result: written.append(result))
        self.producer.flush(WAIT_S)
        end(WAIT_S)
        assert [error for error, _ in written] == [None] * len(kinds)
        return {message.offset(): message.value() for _, message in written}

    def reports(self):
        """For each first word and each offset, the last words of the workers' lines."""
        found = defaultdict(lambda: defaultdict(list))
        for path in self.home.glob("*.out"):
            for words in map(str.split, path.read_text().split("\n")[:-1]):
                if words and words[0] in ("got", "sent", "confirmed"):
                    found[words[0]][int(words[1])].append(words[2])
        return found

    def wait(self, look, is_done, what):
        def looking():
            ended = {
                library: worker.returncode for worker, library in self.workers.items() if worker.poll() is not None
            }
            assert not ended, (ended, [path.read_text()[-1500:] for path in self.home.glob("*.err")])
            return look()

        wait_until(looking, what, accept=is_done, ignoring=ClientError)

    def wait_for_members(self):
        def assigned():
            return sum(bool(member.assigned) for member in self.client.describe_group(GROUP).members)

        self.wait(assigned, lambda count: count >= len(self.workers), "workers with the partition")

    def wait_for_progress(self):
        """A job can spend all its deliveries on workers that never print it.  Then only its dead letter shows it."""
        before = len(self.reports()["got"])

        def progressed():
            got = self.reports()["got"].keys()
            return len(got) > before or got | self.dead_letters().keys() >= self.jobs.keys()

        self.wait(progressed, bool, "a delivery")

    def wait_until_done(self):
        """The lag of a group counts markers and aborted records too, until a member has fetched them."""

        def unfinished():
            found = self.client.share_offsets(GROUP).get(PLACE)
            return None if found is None else found.lag

        self.wait(unfinished, lambda lag: lag == 0, "a lag of 0")

    def dead_letters(self):
        """The values by the offset of their job."""
        fetcher, found = Fetcher(self.client, {TopicPartition(DEAD_LETTERS, 0): 0}, wait_ms=0), defaultdict(list)
        while not fetcher.at_end():
            for record in [record for chunk in fetcher.poll() for record in chunk.records]:
                found[int(dict(record.headers)[b"__dlq.errors.offset"])].append(record.value)
        return found

    def judge(self):
        """What holds whatever was killed, and however slow the machine is.  Returns what happened, for people."""
        reports, letters = self.reports(), self.dead_letters()
        assert reports["got"].keys() | letters.keys() == self.jobs.keys(), "each committed job arrives, and no other"
        for offset, value in self.jobs.items():
            ends = [word for word in reports["confirmed"][offset] if word in ("accept", "reject")]
            about = (offset, value, {word: lines[offset] for word, lines in reports.items()}, letters.get(offset))
            assert len(ends) <= 1, f"finished twice: {about}"
            assert all(int(count) <= LIMIT for count in reports["got"][offset]), f"beyond the limit: {about}"
            assert offset in letters or "accept" in reports["sent"][offset], f"lost: {about}"
            assert ends != ["accept"] or offset not in letters, f"accepted, and a dead letter: {about}"
            assert set(letters.get(offset, ())) <= {value}, f"another dead letter: {about}"
        confirmed = Counter(word for words in reports["confirmed"].values() for word in words)
        deliveries = sum(map(len, reports["got"].values()))
        return {"jobs": len(self.jobs), "deliveries": deliveries, **confirmed, "dead letters": len(letters)}


def victims(queue, cluster):
    """The leader of the partition, then those of the share state and of the group, and so on."""
    for topic in cycle((TOPIC, "__share_group_state", "__consumer_offsets")):
        queue.client.forget()
        yield cluster.nodes[queue.client.retry(lambda: queue.client.leader(TopicPartition(topic, 0))) - 1]  # noqa: B023


def run_through_kills(home, workers, rounds, portions):
    """Each round writes jobs, and kills a node and a third of the workers while the jobs are being done."""
    with Cluster(config=SETTINGS) as cluster, closing(Queue(cluster.bootstrap_servers, home, 4_000, 5_000)) as queue:
        for library in islice(cycle(LIBRARIES), workers):
            queue.start(library)
        queue.wait_for_members()
        for node in islice(victims(queue, cluster), rounds):
            queue.write(portions)
            queue.wait_for_progress()
            node.kill()
            for worker in queue.random.sample(list(queue.workers), workers // 3):
                queue.start(queue.kill(worker))
            node.restart()
            queue.wait_for_progress()
        queue.write(1)
        queue.wait_until_done()
        assert [node.exit_code for node in cluster.nodes] == [None] * 3
        return queue.judge()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workers", type=int, default=20)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--portions", type=int, default=20, help=f"of {sum(KINDS.values())} jobs, in each round")
    chosen = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # So that its brokers and clients are ended too.
    with tempfile.TemporaryDirectory() as home:
        found = run_through_kills(home, chosen.workers, chosen.rounds, chosen.portions)
    print(", ".join(f"{name} {count}" for name, count in found.items()))


if __name__ == "__main__":
    main()
