"""`odradek consume --share`, and the other commands with a share group, at a real broker."""

import json
import subprocess
import sys
from functools import partial
from itertools import count

import pytest
from confluent_kafka import Producer

from odradek.io.cli.records import consuming
from odradek.io.client import Client, TopicPartition, share_member
from odradek.io.client.admin.configs import GROUP, change_configs
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.share_consumer import ACCEPT, REJECT, RELEASE, ShareConsumer
from odradek.io.client.share_session import runs
from odradek.io.main import main
from odradek.io.shims import tools
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console import console_scene as scene
from tests.support.waiting import wait_until

SETTINGS = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}
NUMBERS = count()


@pytest.fixture(scope="module")
def broker():
    with Broker(config=SETTINGS) as running:
        yield running


@pytest.fixture
def client(broker):
    with Client(broker.bootstrap_servers) as connected:
        yield connected


@pytest.fixture
def name(client):
    """A topic with the records 0 to 5 in one batch; its group has the same name."""
    topic = f"jobs-{next(NUMBERS)}"
    scene.topic(client, topic, [scene.record(b"%d" % number) for number in range(6)])
    return topic


@pytest.fixture
def odradek(broker, capfd, name):
    def run(line, code=0):
        found = main([*line.replace("NAME", name).split(), "-b", broker.bootstrap_servers])
        out, err = capfd.readouterr()
        assert found == code, err
        return out, err

    return run


def taken(consumer, most=6):
    for _ in range(100):
        if found := [record for _, record in consumer.poll(most)]:
            return found
    raise AssertionError("no record was delivered")


def test_each_record_is_printed_once_and_no_other_delivery_is_spent(odradek):
    first, _ = odradek("consume NAME --share NAME -o start -n 2 -f %v/%D,")
    rest, _ = odradek("consume NAME --share NAME -e -f %v/%D,")

    assert (first, rest) == ("0/1,1/1,", "2/1,3/1,4/1,5/1,")


def test_a_record_that_could_not_be_written_is_delivered_again(odradek, monkeypatch):
    def full(data):
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(consuming, "put", full)
        odradek("consume NAME --share NAME -o start -n 2", code=1)

    assert odradek("consume NAME --share NAME -n 2 -f %v/%D,")[0] == "0/2,1/2,"


def test_what_was_printed_before_sigterm_is_accepted_and_the_member_leaves(broker, client, name):
    command = [sys.executable, "-P", "-m", "odradek.io.main", "consume", name, "--share", name, "-o", "start"]
    with subprocess.Popen([*command, "-b", broker.bootstrap_servers], stdout=subprocess.PIPE) as worker:
        try:
            assert [worker.stdout.readline() for _ in range(6)][-1] == b"5\n"
            wait_until(lambda: client.share_offsets(name)[TopicPartition(name, 0)].lag == 0, "the acknowledgements")
            worker.terminate()
            assert worker.wait(60) == 143
        finally:
            worker.kill()

    assert client.describe_group(name).members == ()


def test_a_new_group_is_told_how_to_read_the_records_that_it_skips(odradek):
    out, err = odradek("consume NAME --share NAME -e")
    assert out == ""

    odradek(err.splitlines()[0].partition("To read them: odradek ")[2])

    assert odradek("consume NAME --share NAME -n 1")[0] == "0\n"


@pytest.mark.expects_errors("replication.factor is larger than the number of brokers")
def test_a_group_whose_state_cannot_be_stored_is_an_error_and_no_empty_queue(monkeypatch):
    monkeypatch.setattr(share_member, "UNASSIGNED_S", 2)
    with (
        Broker(config=SETTINGS | {"share.coordinator.state.topic.replication.factor": "3"}) as alone,
        Client(alone.bootstrap_servers) as connected,
    ):
        scene.topic(connected, "jobs", [scene.record(b"0")])

        with ShareConsumer(connected, "workers", ["jobs"]) as consumer, pytest.raises(ClientError, match="no part"):
            wait_until(lambda: list(consumer.poll()) or consumer.at_end(), "the error")


def test_a_partition_that_got_no_state_is_an_error_and_no_end_of_the_queue(monkeypatch):
    with (
        Broker(config=SETTINGS | {"limits.shares.bytes": "1048576"}) as small,
        Client(small.bootstrap_servers) as connected,
    ):
        group = "g" * 30_000  # The name counts for each partition, so there is room for only some.
        connected.create_topics(["jobs"], partitions=20, replicas=1, configs={}).checked()

        with ShareConsumer(connected, group, ["jobs"], wait_ms=10) as consumer:
            wait_until(lambda: list(consumer.poll()) or consumer.assigned, "some partitions")
            monkeypatch.setattr(share_member, "UNASSIGNED_S", 0)
            with pytest.raises(ClientError, match="to no member"):
                wait_until(lambda: list(consumer.poll()) or consumer.at_end(), "the error")


@pytest.mark.parametrize("wrong", ["-g g", "-p 0", "-o 3", "--isolation read_committed"])
def test_options_that_a_share_group_cannot_honour_are_refused(odradek, wrong):
    odradek(f"consume NAME --share NAME {wrong}", code=2)


def test_a_group_of_another_type_is_neither_joined_nor_converted(odradek):
    odradek("consume NAME -g NAME -n 1")

    assert "not a share group" in odradek("consume NAME --share NAME -n 1", code=1)[1]
    assert "not a share group" in odradek("group reset-offsets NAME --share --all-topics --to earliest", code=1)[1]


def test_describe_shows_the_start_and_the_unfinished_records(odradek, client, name):
    place = TopicPartition(name, 0)
    client.set_share_offsets(name, {place: 0})
    with ShareConsumer(client, name, [name]) as consumer:
        for record, outcome in zip(taken(consumer), (ACCEPT, RELEASE, REJECT, ACCEPT), strict=False):
            consumer.acknowledge(place, record.offset, outcome)
        consumer.commit()

        row = json.loads(odradek("group describe NAME -o json")[0])
        assert (row["start_offset"], row["lag"], row["members"]) == (1, 3, 1)
        assert "stop its consumers" in odradek("group reset-offsets NAME --all-topics --to earliest", code=1)[1]
        assert [(read_record.offset, read_record.deliveries) for read_record in taken(consumer)][0] == (1, 2)

    odradek("group delete NAME")
    assert client.share_offsets(name) == {}


def test_an_acknowledgement_that_was_lost_with_its_connection_is_reported(client, name):
    place = TopicPartition(name, 0)
    client.set_share_offsets(name, {place: 0})
    with ShareConsumer(client, name, [name]) as consumer:
        consumer.acknowledge(place, taken(consumer, 1)[0].offset)
        client.close()
        consumer.commit()

        assert [(at, number) for at, number, _ in consumer.failed] == [(place, 1)]
        with pytest.raises(ValueError, match="not from the last poll"):
            consumer.acknowledge(place, 0)
        assert taken(consumer, 1)


def test_a_restored_group_continues_with_its_settings(odradek, tmp_path):
    odradek("consume NAME --share NAME -o start -n 4")
    odradek("topic create dlq.NAME -c errors.deadletterqueue.group.enable=true")
    odradek("group alter NAME -c errors.deadletterqueue.topic.name=dlq.NAME")
    odradek(f"backup {tmp_path}/b --topic NAME")
    assert json.loads((tmp_path / "b/manifest.json").read_text())["groups"] == {}

    assert "gets no dead-letter topic" in odradek(f"restore {tmp_path}/b --prefix old.")[1]

    assert odradek("consume old.NAME --share old.NAME -n 2")[0] == "4\n5\n"


def test_the_console_previews_and_resets_the_start_offsets(odradek, broker, client, name):
    odradek("consume NAME --share NAME -o start -n 4")

    with console(
        partial(Client, broker.bootstrap_servers), Site(bound("127.0.0.1:0")), Options(writable=True)
    ) as pages:
        assert "share group" in scene.ask(f"{pages.url}/group?group={name}").text
        url = f"{pages.url}/reset-offsets?group={name}"
        assert "reads 3 again" in scene.ask(url, {"to": "at", "at": "1"}).text
        assert scene.ask(url, {"offsets": f"{name}:0:1"}).status < 400

    assert client.share_offsets(name)[TopicPartition(name, 0)].start == 1


def test_the_command_and_the_console_show_what_waits(odradek, broker, client, name):
    odradek("consume NAME --share NAME -o start -n 4")
    assert "No record" in odradek("group describe NAME --waiting")[1]
    client.change_configs(GROUP, name, {"share.retry.backoff.ms": "3600000"})
    consumer = ShareConsumer(client, name, (name,))
    taken(consumer)
    consumer.close()
    client.change_configs(GROUP, name, {"share.delivery.delay.ms": "7200000"})
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    producer.produce(name, b"young")
    assert producer.flush(60) == 0

    rows = [json.loads(line) for line in odradek("group describe NAME --waiting -o json")[0].splitlines()]

    assert [(row["first_offset"], row["records"], row["reason"]) for row in rows] == [(4, 2, "retry"), (6, 1, "delay")]
    assert 0 < rows[0]["remaining_ms"] <= 3_600_000 < rows[1]["remaining_ms"] <= 7_200_000
    wait_until(lambda: "a delay: 3 records" in odradek("group describe NAME")[1], "the hint")
    with console(partial(Client, broker.bootstrap_servers), Site(bound("127.0.0.1:0")), Options()) as pages:
        wait_until(lambda: "4 to 5" in scene.ask(f"{pages.url}/group?group={name}").text, "the list")


def test_the_command_and_the_console_name_a_full_partition(odradek, broker, client, name):
    scene.write(client, name, [scene.record(b"job")] * 100)
    client.set_share_offsets(name, {TopicPartition(name, 0): 6})
    odradek("group alter NAME -c share.retry.backoff.ms=3600000 -c share.partition.max.record.locks=100")
    odradek("group alter NAME -c share.partition.max.paused.records=0")
    with ShareConsumer(client, name, (name,)) as consumer:
        assert len(taken(consumer, 100)) == 100
    scene.write(client, name, [scene.record(b"blocked")])

    assert f"{name}-0 is full" in odradek("group describe NAME --waiting")[1]
    with console(partial(Client, broker.bootstrap_servers), Site(bound("127.0.0.1:0")), Options()) as pages:
        wait_until(lambda: "1 full partition" in scene.ask(f"{pages.url}/group?group={name}").text, "the notice")


@pytest.mark.parametrize("copies", ["true", "false"])
def test_a_rejected_record_is_replayed_from_its_dead_letter(odradek, client, name, copies):
    def records(topic, offset):
        chunks = Fetcher(client, {TopicPartition(topic, 0): offset}, wait_ms=0).poll()
        return [(record.key, record.value, record.headers) for chunk in chunks for record in chunk.records]

    partition = TopicPartition(name, 0)
    scene.write(client, name, [scene.record(b"job", b"key", [(b"trace", b"\xff")])])
    scene.topic(client, f"dlq.{name}", errors_deadletterqueue_group_enable="true")
    settings = {"errors.deadletterqueue.topic.name": f"dlq.{name}", "errors.deadletterqueue.copy.record.enable": copies}
    change_configs(client, GROUP, name, settings)
    client.set_share_offsets(name, {partition: 6})
    with ShareConsumer(client, name, [name]) as consumer:
        consumer.acknowledge(partition, taken(consumer)[0].offset, REJECT)
        consumer.commit()
    wait_until(lambda: records(f"dlq.{name}", 0), "the dead letter")

    assert "rejected by client" in odradek(f"topic replay dlq.{name} -o json")[0]
    odradek(f"topic replay dlq.{name} --execute")
    assert records(name, 7) == [(b"key", b"job", ((b"trace", b"\xff"),))]


def test_the_shim_releases_and_rejects(odradek, broker, capfd, name):
    def shim(*words):
        named = ["--bootstrap-server", broker.bootstrap_servers, "--topic", name, "--group", name, "--max-messages=1"]
        assert tools.main(["kafka-console-share-consumer", *named, "--property=print.delivery=true", *words]) == 0
        return capfd.readouterr().out.split()

    odradek("group reset-offsets NAME --share --topic NAME --to earliest --execute")

    assert [shim("--release"), shim("--reject"), shim()] == [
        ["Delivery:1", "0"],
        ["Delivery:2", "0"],
        ["Delivery:1", "1"],
    ]


def test_the_state_of_a_group_is_decoded_in_a_dump(odradek, broker, capfd, name):
    odradek("consume NAME --share NAME -o start -n 4")

    assert main(["log", "dump", broker.data_dir, "-t", "__share_group_state", "-r", "-o", "json"]) == 0

    rows = [row for row in map(json.loads, capfd.readouterr().out.splitlines()) if row.get("type") == "ShareSnapshot"]
    assert [row["value"]["start_offset"] for row in rows if row["key"]["group"] == name][-1] == 4


def test_acknowledgements_are_sent_as_runs():
    found = runs({7: ACCEPT, 1: ACCEPT, 2: ACCEPT, 3: REJECT, 4: ACCEPT})

    assert [(acquired.first_offset, acquired.last_offset, *acquired.acknowledge_types) for acquired in found] == [
        (1, 2, ACCEPT),
        (3, 3, REJECT),
        (4, 4, ACCEPT),
        (7, 7, ACCEPT),
    ]


def test_only_what_the_reader_of_a_pipe_takes_is_accepted(odradek, broker, name):
    words = ["consume", name, "--share", name, "-o", "start", "-e", "-b", broker.bootstrap_servers]
    with subprocess.Popen([sys.executable, "-P", "-m", "odradek.io.main", *words], stdout=subprocess.PIPE) as process:
        taken = process.stdout.read1()
        process.stdout.close()

    assert (process.returncode, taken) == (0, b"0\n")
    assert odradek("consume NAME --share NAME -e")[0].split() == ["1", "2", "3", "4", "5"]
