"""Stream processors rebuild their state from a compacted changelog."""

from collections import Counter
from random import Random

import pytest
from confluent_kafka import Producer

from odradek.io.testing import Broker
from tests.compat.harness import REFERENCE, Worker
from tests.support.waiting import wait_until

PATIENCE_S = 120
WORDS = [b"word%d" % number for number in range(40)]
EAGER = {
    "log.cleaner.backoff.ms": "200",
    "log.cleaner.max.compaction.lag.ms": "500",
    "offsets.topic.num.partitions": "1",
}
CHANGELOGS = {"quix_words.py": "changelog__counting--words--default", "faust_words.py": "counting-totals-changelog"}


@pytest.fixture
def broker():
    with Broker(config=EAGER) as running:
        yield running


@pytest.fixture
def reader(broker):
    worker = Worker(REFERENCE, broker.bootstrap_servers)
    yield worker
    worker.crash()


@pytest.mark.parametrize("program", CHANGELOGS)
def test_a_word_count_goes_on_after_kill_9_in_another_state_directory(program, broker, reader, app):
    rng, written = Random(1), Counter()
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "log_level": 0})

    def write_and_await_counts(running):
        if program.startswith("faust"):
            # Of the input that it fetches before the seek that ends its recovery, faust drops some and repeats some.
            wait_until(running.output.read_bytes, "the recovery", accept=lambda output: b"Worker ready" in output)
        for word in WORDS + rng.choices(WORDS, k=1000):
            producer.produce("words", key=word, value=word)
            written[word] += 1
        assert producer.flush(PATIENCE_S) == 0
        wait_until(lambda: counts(running), "the counts", accept=lambda found: found == written)

    def counts(running):
        assert running.process.poll() is None
        return {bytes.fromhex(record.key): int(bytes.fromhex(record.value)) for record in reader.consume("counts")}

    def changelog():
        return sorted(int(bytes.fromhex(record.value)) for record in reader.consume(CHANGELOGS[program]))

    def committed():
        return sum(reader.committed(group="counting", topic="words").values())

    for topic in ("words", "counts"):
        reader.create_topic(topic=topic, partitions=2, configs={})
    first = app(program, broker.bootstrap_servers)
    write_and_await_counts(first)
    # These programs process at least once: only after their commit is no word counted twice.
    wait_until(committed, "the committed offsets", accept=lambda total: total == written.total())
    wait_until(changelog, "one record for each word", accept=lambda found: found == sorted(written.values()))
    assert sum(end for _, end in reader.ends(topic=CHANGELOGS[program]).values()) > 2 * len(WORDS)
    first.kill()

    write_and_await_counts(app(program, broker.bootstrap_servers))
