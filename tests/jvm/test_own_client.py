"""Odradek's client and the tools on it against Apache Kafka, with groups of all four types."""

import json
import re
import subprocess
import sys
import time
from functools import partial
from urllib.parse import urlencode

import pytest
import zstandard

from odradek.core.records import compress
from odradek.core.records.batch import ZSTD
from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP
from odradek.io.client.admin.groups import commit
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer
from odradek.io.main import main
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.console.app import PAGES, console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from tests.io.web.console import console_scene as scene
from tests.jvm.live_groups import MEMBERSHIP, TYPES, live_groups
from tests.support.apache_kafka import CLUSTER_ID, SHARED, ApacheKafka
from tests.support.applying import check_applying
from tests.support.scraping import get, scrape
from tests.support.waiting import wait_until

NOW_MS = time.time_ns() // 1_000_000
TOPIC = "own"
NAMES = [f"{TOPIC}-{kind}" for kind in TYPES]


@pytest.fixture(scope="module")
def kafka():
    with ApacheKafka(SHARED | MEMBERSHIP) as running:
        yield running


@pytest.fixture(scope="module")
def behind(kafka, tmp_path_factory):
    """A group of each type whose member was killed, and that has two records left.  The value is their description."""
    with Client(kafka.bootstrap_servers) as client:
        with live_groups(kafka, TOPIC, tmp_path_factory.mktemp("state")):
            pass
        write(client, TOPIC, [Record(0, NOW_MS, None, b"x")] * 2)
        return odradek(kafka, "group", "describe", *NAMES, "-o", "json").stdout


def odradek(broker, *words):
    command = [sys.executable, "-P", "-m", "odradek.io.main", *map(str, words), "-b", broker.bootstrap_servers]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done


def write(client, topic, records, **more):
    producer = Producer(client, told=lambda delivery: None, **more)
    for record in records:
        producer.put(topic, 0, record)
    producer.flush()


def test_groups_of_all_types_have_members_and_lag(kafka, behind):
    rows = map(json.loads, behind.splitlines())
    assert [(row["group"], row["lag"], bool(row["consumer_id"])) for row in rows] == [(name, 2, True) for name in NAMES]
    with Client(kafka.bootstrap_servers) as client:
        assert [client.group_state(name).type for name in NAMES] == TYPES
        assert [group.total for group in client.group_lags(NAMES).checked().values()] == [2] * 4


def test_a_backup_has_the_offsets_of_all_groups(kafka, behind, tmp_path):
    assert not odradek(kafka, "backup", tmp_path / "b", "--topic", TOPIC).stderr
    odradek(kafka, "restore", tmp_path / "b", "--prefix", "copy.")

    with Client(kafka.bootstrap_servers) as client:
        for name, kind in zip(NAMES, TYPES, strict=True):
            old, new = (client.group_state(prefix + name) for prefix in ("", "copy."))
            assert [position.offset for position in new.positions.values()] == [
                position.offset for position in old.positions.values()
            ]
            assert new.type == ("share" if kind == "share" else "classic")

        def settings():
            found = client.read_configs(GROUP, ["copy.own-share"]).checked()["copy.own-share"]
            return {config.name: config.value for config in found if config.own}

        wait_until(lambda: settings() == {"share.auto.offset.reset": "earliest"}, "the settings at the broker")


def test_a_backup_of_odradek_is_restored_into_kafka(kafka, tmp_path):
    place = TopicPartition("own-moved", 0)
    with Broker() as ours, Client(ours.bootstrap_servers) as client:
        settings = {"cleanup_policy": "compact", "durability": "interval"}
        scene.topic(client, place.topic, [scene.record(b"%d" % n, b"%d" % n) for n in range(3)], **settings)
        commit(client, "own-moved", {place: 2})
        odradek(ours, "backup", tmp_path / "b")

    odradek(kafka, "restore", tmp_path / "b")

    assert odradek(kafka, "consume", place.topic, "-g", "own-moved", "-n", 1).stdout == "2\n"
    assert "cleanup.policy=compact" in odradek(kafka, "topic", "describe", place.topic).stdout


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("cluster describe", CLUSTER_ID),
        ("broker list", "127.0.0.1"),
        ("topic list", TOPIC),
        ("partition list own", TOPIC),
        ("group list", "own-share"),
        ("group list --status --watch 0.01", "own-streams"),
        ("group describe own-share own-streams --members --verbose", "own-streams"),
        ("group describe own-share own-streams --state", "own-share"),
        ("consume own -o start -n 1", "value"),
        ("acl list", ""),
        ("quota list", ""),
        ("user list", ""),
        ("txn list", ""),
        ("txn find-hanging", ""),
        ("version", "not Odradek"),
    ],
)
def test_commands_that_read(kafka, behind, capfd, line, expected):
    code = main([*line.split(), "-b", kafka.bootstrap_servers])
    out, err = capfd.readouterr()
    assert code == 0, err
    assert expected in out


@pytest.mark.parametrize("name", NAMES)
def test_explain_says_that_kafka_keeps_no_history(kafka, behind, capfd, name):
    assert main(["group", "explain", name, "-b", kafka.bootstrap_servers]) == 1
    assert "keeps no history" in capfd.readouterr().err


def test_the_lag_monitor_reports_groups_of_all_types(kafka, behind):
    command = [sys.executable, "-P", "-m", "odradek.io.main", "lag", "--listen", "0", "-b", kafka.bootstrap_servers]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as monitor:
        try:
            port = int(re.findall(r":(\d+),", monitor.stdout.readline())[0])
            wait_until(lambda: get(port, "/burrow/admin/ready")[0] == 200, "the first reading")
            metrics = scrape(port)
            statuses = [json.loads(get(port, f"/v3/kafka/local/consumer/{name}/lag")[1])["status"] for name in NAMES]
        finally:
            monitor.kill()
    assert [status["totallag"] for status in statuses] == [2] * 4
    assert [metrics[f"kafka_consumergroup_lag_sum{{consumergroup={name},topic={TOPIC}}}"] for name in NAMES] == [2] * 4


def test_the_registry_and_every_page_of_the_console(kafka, behind):
    connect = partial(Client, kafka.bootstrap_servers)
    schema = json.dumps({"schema": '"string"'})
    with SchemaRegistry(connect, topic="own-schemas", group="own-registry") as registry:
        kind = {"Content-Type": "application/json"}
        assert json.loads(scene.ask(f"{registry.url}/subjects/own-value/versions", None, kind, schema).body)["id"] == 1

    with (
        SchemaRegistry(connect, topic="own-schemas", group="own-registry") as again,
        console(connect, Site(bound("127.0.0.1:0")), Options(writable=True), RegistryClient(again.url)) as pages,
    ):
        names = {
            "topic": TOPIC,
            "partition": 0,
            "offset": 1,
            "setting": "retention.ms",
            "id": 1,
            "subject": "own-value",
            "name": TOPIC,
            "principal": "User:own",
            "sql": "select 1",
            "messages": "0.0",
        }

        def page(path, **more):
            return scene.ask(f"{pages.url}/{path}?{urlencode(names | more)}")

        absent = ("connectors", "connector", "change-connector", "restore-topic")  # It has no Connect, and no trash.
        answers = {path: page(path, group="own-consumer") for path in PAGES if "{" not in path and path not in absent}
        assert "Only Odradek has a trash" in answers["trash"].text
        assert {path: response.text[-300:] for path, response in answers.items() if response.status >= 400} == {}
        assert "own-value" in answers["schemas"].text
        assert "5 messages" in answers["messages"].text
        assert [name for name in NAMES if name in answers["groups"].text] == NAMES
        for name in NAMES:
            shown = page("group", group=name)
            assert shown.status == 200 and f"?topic={TOPIC}".encode() in shown.body, shown.text


def test_batches_that_only_kafka_accepts_are_read_and_restored(kafka, tmp_path, monkeypatch):
    def with_largest_window(data, codec, level):
        parameters = zstandard.ZstdCompressionParameters(window_log=27, write_content_size=False)
        stream = zstandard.ZstdCompressor(compression_params=parameters).compressobj()
        return stream.compress(data) + stream.flush()

    def read(broker):
        with Client(broker.bootstrap_servers) as client:
            fetcher, found = Fetcher(client, {TopicPartition("large", 0): 0}), []
            while not fetcher.at_end():
                found += [record for chunk in fetcher.poll() for record in chunk.records]
            return found

    records = [Record(0, NOW_MS, None, bytes(70 << 20)), Record(1, NOW_MS, None, b"", ((b"h", None),) * 200_000)]
    monkeypatch.setattr(compress, "pack", with_largest_window)
    with Client(kafka.bootstrap_servers) as client:
        write(client, "large", records, compression=ZSTD)

    assert read(kafka) == records
    odradek(kafka, "backup", tmp_path / "b", "--topic", "large")
    with Broker() as ours:
        odradek(ours, "restore", tmp_path / "b")
        assert read(ours) == records


def test_apply_makes_kafka_match_a_file(kafka, tmp_path, capfd):
    check_applying(kafka.bootstrap_servers, tmp_path, capfd)
