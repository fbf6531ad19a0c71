"""`odradek consume` gives the committed records, and all of them."""

import signal
import subprocess
import sys
from itertools import count

import pytest
from confluent_kafka import Producer

from odradek.io.cli.records import partition_reader
from odradek.io.cli.records.pipe_reader import FIRST_READ_WAIT_S, SINGLE_RECORDS
from odradek.io.client import Client, TopicPartition
from odradek.io.testing import Broker
from tests.support.waiting import BOUND_S, wait_until

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
}
numbers = count()


@pytest.fixture(scope="module")
def cli_broker():
    with Broker(config=SETTINGS) as broker:
        yield broker


@pytest.fixture
def client(at_broker):
    with Client(at_broker.bootstrap_servers) as connected:
        yield connected


@pytest.fixture
def topic(odradek, at_broker):
    """An empty topic; groups have the same name."""
    name = f"complete{next(numbers)}"
    odradek.ok("topic", "create", name)
    return name


@pytest.fixture
def transact(at_broker, topic):
    """Write values in a transaction, and end it with "commit" or "abort", or leave it "open"."""
    producers = {}

    def write(values, end, name="first"):
        if name not in producers:
            settings = {"bootstrap.servers": at_broker.bootstrap_servers, "transactional.id": f"{topic}-{name}"}
            producers[name] = Producer(settings | {"log_level": 0})
            producers[name].list_topics(topic, BOUND_S)
            producers[name].init_transactions(BOUND_S)
        producers[name].begin_transaction()
        for value in values:
            producers[name].produce(topic, value)
        assert producers[name].flush(BOUND_S) == 0
        if end != "open":
            getattr(producers[name], f"{end}_transaction")(BOUND_S)

    return write


def test_aborted_records_and_markers_are_neither_printed_nor_counted(odradek, topic, transact):
    for values, end in (("abc", "commit"), ("xxxxx", "abort"), ("d", "commit"), ("yy", "abort"), ("z", "open")):
        transact(values, end)

    def printed(*options):
        return "".join(odradek.ok("consume", topic, "-e", *options).lines)

    wait_until(lambda: printed() == "abcd", "the markers")
    assert [printed("-o", f"-{last}") for last in range(6)] == ["", "d", "cd", "bcd", "abcd", "abcd"]
    assert printed("-o", "-4", "--isolation", "read_uncommitted") == "dyyz"


@pytest.mark.parametrize("in_group", [False, True])
@pytest.mark.parametrize("behind", ["plain", "commit"])
def test_the_end_is_not_reached_while_an_open_transaction_hides_committed_records(
    odradek, topic, transact, monkeypatch, behind, in_group
):
    monkeypatch.setattr(partition_reader, "TRANSACTION_WAIT_S", 0)
    command = ("consume", topic, "-e", *(("-g", topic) if in_group else ()))
    transact("a", "open")
    transact("b", "abort", "second")
    assert odradek.ok(*command).lines == []

    if behind == "plain":
        odradek.ok("produce", topic, stdin=b"c\n")
    else:
        transact("c", "commit", "second")

    wait_until(lambda: "an open transaction hides" in odradek(*command).err, "the marker")
    assert odradek(*command).code == 1


def test_a_replay_counts_letters_and_fails_if_an_open_transaction_hides_some(odradek, topic, transact):
    odradek.ok("topic", "create", f"{topic}-again")
    command = ("topic", "replay", topic, "--to", f"{topic}-again", "--from", "-1", "--execute")
    transact("ab", "commit")
    transact("c", "open")
    odradek.ok(*command)
    odradek.ok("produce", topic, stdin=b"d\n")

    assert odradek(*command).code == 1
    assert odradek.ok("consume", f"{topic}-again", "-e").lines == ["b", "b"]


@pytest.mark.parametrize("in_group", [False, True])
def test_an_added_partition_is_read_from_its_start(odradek, spawned, topic, in_group):
    odradek.ok("produce", topic, stdin=b"first\n")
    everything = spawned("consume", topic, *(("-g", topic) if in_group else ("-o", "-1")))
    only_first = spawned("consume", topic, "-p", "0")
    assert [everything.stdout.readline(), only_first.stdout.readline()] == [b"first\n"] * 2

    odradek.ok("topic", "alter", topic, "-p", 2)
    odradek.ok("produce", topic, "-p", 1, stdin=b"added\nmore\n")

    assert everything.stdout.readline() == b"added\n"
    odradek.ok("produce", topic, "-p", 0, stdin=b"last\n")
    assert only_first.stdout.readline() == b"last\n"


@pytest.mark.parametrize("in_group", [False, True])
def test_a_topic_that_is_created_again_is_read_from_its_start(odradek, spawned, topic, in_group):
    odradek.ok("topic", "alter", topic, "-p", 2)
    odradek.ok("produce", topic, "-p", 0, stdin=b"old\n")
    consumer = spawned("consume", topic, *(("-g", topic) if in_group else ()))
    assert consumer.stdout.readline() == b"old\n"

    consumer.send_signal(signal.SIGSTOP)
    odradek.ok("topic", "delete", topic)
    odradek.ok("produce", topic, stdin=b"new\nnewer\n")
    consumer.send_signal(signal.SIGCONT)

    assert consumer.stdout.readline() == b"new\n"


def test_a_topic_that_is_restored_is_not_read_again(odradek, spawned, topic, tmp_path):
    odradek.ok("produce", topic, stdin=b"old\n")
    consumer = spawned("consume", topic)
    assert consumer.stdout.readline() == b"old\n"

    consumer.send_signal(signal.SIGSTOP)
    odradek.ok("backup", tmp_path / "saved", "--topic", topic)
    odradek.ok("topic", "delete", topic)
    odradek.ok("restore", tmp_path / "saved")
    odradek.ok("produce", topic, stdin=b"new\n")
    consumer.send_signal(signal.SIGCONT)

    assert consumer.stdout.readline() == b"new\n"


@pytest.mark.parametrize(("start", "left"), [(3, ["3"]), (4, [])])
def test_a_group_that_passes_over_deleted_records_goes_on_and_fails_once(odradek, client, topic, start, left):
    odradek.ok("produce", topic, stdin=b"0\n1\n2\n3\n")
    client.delete_records({TopicPartition(topic, 0): 1})
    assert odradek.ok("consume", topic, "-g", topic, "-n", 1).lines == ["1"]
    client.delete_records({TopicPartition(topic, 0): start})

    passed = odradek("consume", topic, "-g", topic, "-e")

    assert (passed.code, passed.lines) == (1, left)
    assert odradek.ok("consume", topic, "-g", topic, "-e").lines == []


def test_a_group_that_began_at_the_end_gets_what_was_written_between_two_runs(odradek, topic):
    odradek.ok("consume", topic, "-g", topic, "-o", "end", "-e")
    odradek.ok("produce", topic, stdin=b"between\n")

    assert odradek.ok("consume", topic, "-g", topic, "-o", "end", "-e").lines == ["between"]


@pytest.mark.parametrize("kind", ["-g", "--share"])
class TestPipes:
    def jobs(self, odradek, topic, number):
        jobs = [str(job) for job in range(number)]
        odradek.ok("produce", topic, stdin="\n".join(jobs).encode())
        return jobs

    def piped(self, topic, kind, reader):
        line = f"{sys.executable} -P -m odradek.io.main consume {topic} {kind} {topic} -o start -e | {reader}"
        done = subprocess.run(["sh", "-c", line], check=False, capture_output=True, text=True, timeout=BOUND_S)
        return done.stdout.split()

    def test_a_slow_worker_that_fails_leaves_the_other_jobs(self, odradek, topic, kind):
        jobs = self.jobs(odradek, topic, 50)

        assert self.piped(topic, kind, f"(read job; echo $job; sleep {FIRST_READ_WAIT_S + 1})") == jobs[:1]
        assert odradek.ok("consume", topic, kind, topic, "-e").lines == jobs[1:]

    def test_a_worker_that_fails_late_loses_no_job(self, odradek, topic, kind):
        jobs = self.jobs(odradek, topic, 3 * SINGLE_RECORDS)
        last = 2 * SINGLE_RECORDS

        done = self.piped(topic, kind, f"while read job; do echo $job; [ $job = {last} ] && break; done")

        assert done == jobs[: last + 1]
        assert {*done, *odradek.ok("consume", topic, kind, topic, "-e").lines} == set(jobs)

    def test_a_reader_that_takes_everything_finishes_each_job_once(self, odradek, topic, kind):
        jobs = self.jobs(odradek, topic, 3 * SINGLE_RECORDS)

        assert self.piped(topic, kind, "cat") == jobs
        assert odradek.ok("consume", topic, kind, topic, "-e").lines == []

    def test_a_parent_that_reads_after_the_exit_gets_all_records_and_they_stay(self, odradek, spawned, topic, kind):
        jobs = self.jobs(odradek, topic, 20)
        consumer = spawned("consume", topic, kind, topic, "-o", "start", "-e")

        assert consumer.wait(BOUND_S) == 0
        assert consumer.stdout.read().decode().split() == jobs
        assert b"gets them again" in consumer.stderr.read()
        assert odradek.ok("consume", topic, kind, topic, "-e").lines == jobs
