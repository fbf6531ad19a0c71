"""Kafka Streams: a count stays exact when the application and a node are killed; a standby takes over."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from odradek.io.client import Client
from odradek.io.main import main
from odradek.io.testing import Broker
from tests.compat.transactors import FEW_SHARDS, create_topics, write_plain
from tests.jvm.pipeline import PARTITIONS, pipeline
from tests.support.jvm import compiled, java
from tests.support.recording_relay import recorded_broker
from tests.support.request_shapes import assert_listed
from tests.support.waiting import wait_until

PROTOCOLS = {"classic": ("session.timeout.ms=6000", "heartbeat.interval.ms=500"), "streams": ()}
"""For each group protocol, the settings of the application that make a killed member leave its group soon."""

NODES = {
    **dict.fromkeys(("group.streams.session.timeout.ms", "group.streams.min.session.timeout.ms"), "6000"),
    **dict.fromkeys(("group.streams.heartbeat.interval.ms", "group.streams.min.heartbeat.interval.ms"), "500"),
}
"""The same for streams groups, whose coordinator decides."""


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_count_is_exact_through_kills(protocol, tmp_path):
    class_path = compiled(Path(__file__).with_name("StreamsCount.java"))
    with pipeline(tmp_path, config=NODES) as run:
        settings = f"bootstrap.servers={run.servers}", f"state.dir={tmp_path / 'state'}", f"group.protocol={protocol}"
        run.start(class_path, "StreamsCount", *settings, *PROTOCOLS[protocol], flags=("-Dlog4j2.level=WARN",))

        run.run_through_kills(run.produce)

    run.assert_counted_once()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_streams_sends_only_the_shapes_of_request_that_the_simulator_sends(protocol, tmp_path):
    class_path = compiled(Path(__file__).with_name("StreamsCount.java"))
    with recorded_broker(FEW_SHARDS | NODES) as (broker, relay), ExitStack() as stack:
        servers = relay.address
        create_topics(servers, ["numbers", "counts"], PARTITIONS)
        settings = f"bootstrap.servers={servers}", f"state.dir={tmp_path / 'state'}", f"group.protocol={protocol}"
        command = java(class_path, "StreamsCount", *settings, "repartition.purge.interval.ms=500")
        application = stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL))
        stack.callback(application.kill)

        def feed():
            """Write some input, and return how often the application has deleted records that it has processed."""
            assert application.poll() is None
            write_plain(servers, "numbers", [(number % PARTITIONS, str(number)) for number in range(30)])
            return relay.requests["DeleteRecords"]

        wait_until(feed, "a deletion in the repartition topic")
        broker.restart()
        before = feed()
        wait_until(feed, "further deletions after the restart", accept=lambda deletions: deletions > before + 2)

    assert_listed(relay.shapes, expected_apis=["transactional Produce", "Fetch", "TxnOffsetCommit", "DeleteRecords"])


def test_a_streams_group_commits_what_it_reads_from_a_recreated_topic(tmp_path):
    """The thread finds the new topic before its next heartbeat, and its producer still has the old topic's id."""
    class_path = compiled(Path(__file__).with_name("StreamsCount.java"))
    config = FEW_SHARDS | {"group.streams.initial.rebalance.delay.ms": "0"}
    with Broker(config=config) as broker, Client(broker.bootstrap_servers) as client, ExitStack() as stack:
        servers = broker.bootstrap_servers
        create_topics(servers, ["numbers", "counts"], 1)
        settings = f"bootstrap.servers={servers}", f"state.dir={tmp_path / 'state'}", "group.protocol=streams"
        application = stack.enter_context(subprocess.Popen(java(class_path, "StreamsCount", *settings)))
        stack.callback(application.kill)
        reader = Consumer({"bootstrap.servers": servers, "group.id": "reader", "enable.auto.commit": False})
        stack.callback(reader.close)
        reader.assign([TopicPartition("counts", 0, 0)])
        counted = []

        def read():
            counted.extend(int(record.value().split()[0]) for record in reader.consume(100, 0.2))
            return counted

        write_plain(servers, "numbers", [(0, str(number)) for number in range(3)])
        wait_until(read, "the counts of the first topic", accept=lambda numbers: numbers == [*range(3)])
        client.delete_topics(["numbers"]).checked()
        create_topics(servers, ["numbers"], 1)
        write_plain(servers, "numbers", [(0, str(number)) for number in range(3, 8)])

        wait_until(read, "one count for each new record", accept=lambda numbers: numbers == [*range(8)])


def test_a_standby_of_a_streams_group_takes_over_and_queries_find_it(tmp_path):
    class_path = compiled(Path(__file__).with_name("TwoInstances.java"))
    with Broker(config=FEW_SHARDS | NODES | {"group.streams.num.standby.replicas": "1"}) as broker:
        servers = broker.bootstrap_servers
        create_topics(servers, ["words"], 3)
        write_plain(servers, "words", [(partition, "k") for partition in range(3)])
        command = java(class_path, "TwoInstances", servers, tmp_path / "state", flags=("-Dlog4j2.level=WARN",))

        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)

        assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
        assert {"owner 3", "standby 3"} <= set(done.stdout.splitlines())
        assert main(["shims", str(tmp_path / "bin")]) == 0

        def tool(*arguments):
            command = [tmp_path / "bin/kafka-streams-groups", "--bootstrap-server", servers, *arguments]
            return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

        wait_until(lambda: tool("--list", "--state").split()[-2:] == ["words", "Empty"], "a group without members")
        reset = tool("--reset-offsets", "--group", "words", "--all-input-topics", "--to-earliest", "--dry-run")
        assert ["words", "words", "2", "0"] in map(str.split, reset.splitlines())
        tool("--delete", "--group", "words", "--delete-all-internal-topics")
        assert tool("--list").split() == []
