"""Brokers whose data is thrown away emulate Kafka, and their starters pass their warnings on."""

import io
import os
import subprocess
import sys
import warnings

import pytest

from odradek.core.base.emulation_notes import Hazard, hazard_note
from odradek.io.broker import serve
from odradek.io.broker.logs.notes import Notes
from odradek.io.broker.startup.starter_warnings import FILE_VARIABLE, HAZARD, SHOWN_MAX, WarningReader, abridged
from odradek.io.broker.startup.temporary_data import EMULATE_VARIABLE
from odradek.io.client import Client
from odradek.io.testing import Broker, BrokerFailed, Cluster, SettingWarning
from odradek.io.tools.check.defaults import emulation
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.destructive.steps import adding_partitions

PATIENCE_S = 120
SKIPPED = "As on Kafka, the group 'billing' skipped offset 0 of orders-1"

SKIPPING = """
import os
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

def skip_a_record(brokers):
    kafka = {"bootstrap.servers": brokers, "log_level": 0}
    admin = AdminClient(kafka)
    admin.create_topics([NewTopic("orders", 1)])["orders"].result(60)

    def consume(last_partition):
        consumer = Consumer(kafka | {"group.id": "billing", "fetch.wait.max.ms": 50})
        consumer.subscribe(["orders"])
        for _ in range(600):  # Only a fetch fills the cache.
            consumer.poll(0.1)
            if consumer.get_watermark_offsets(TopicPartition("orders", last_partition), cached=True)[1] >= 0:
                break
        consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
        consumer.close()

    consume(0)
    admin.create_partitions([NewPartitions("orders", 2)])["orders"].result(60)
    producer = Producer(kafka)
    producer.produce("orders", b"skipped", partition=1)
    assert producer.flush(60) == 0
    consume(1)

def test_it(kafka_broker):
    skip_a_record(kafka_broker.bootstrap_servers)
    kafka_broker.kill()
    kafka_broker.restart()

if __name__ == "__main__":
    skip_a_record(os.environ["KAFKA_BOOTSTRAP_SERVERS"])
    raise SystemExit(7)
"""


@pytest.fixture(autouse=True)
def default_of_users(monkeypatch):
    monkeypatch.delenv(EMULATE_VARIABLE)


def finished(directory, *words):
    command = [sys.executable, "-P", "-m", *words]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


@pytest.mark.parametrize(
    ("options", "variable", "emulates", "durability"),
    [
        ("--ephemeral", "", True, "replicated"),
        ("--ephemeral", "false", False, "replicated"),
        ("--ephemeral -c emulate.kafka=true", "false", True, "replicated"),
        ("--ephemeral -c emulate.kafka=false --durability sync", "true", False, "sync"),
        (f"--owned home --data-dir home{os.sep}data", "", True, "replicated"),
        ("--owned home --data-dir kept", "true", False, "sync"),
        ("--owned= --data-dir data", "true", False, "sync"),
        ("", "maybe", False, "sync"),
    ],
)
def test_only_data_that_is_thrown_away_has_other_defaults(monkeypatch, options, variable, emulates, durability):
    monkeypatch.setenv(EMULATE_VARIABLE, variable)

    config = serve._configuration(serve.options(options.split()), print)

    assert (config.emulate_kafka, config.durability) == (emulates, durability)
    assert ("durability" in config.properties) == ("--durability" in options)


def test_the_variable_reaches_a_broker_that_has_an_environment_of_its_own(monkeypatch):
    broker = Broker()
    broker.environment = dict(os.environ)
    monkeypatch.setenv(EMULATE_VARIABLE, "maybe")

    with pytest.raises(BrokerFailed, match=f"{EMULATE_VARIABLE} is 'maybe': use true or false"), broker:
        pass


@pytest.mark.parametrize("is_kept", [False, True])
def test_the_tools_know_whether_a_broker_emulates(tmp_path, is_kept):
    with Broker(home=str(tmp_path) if is_kept else None) as broker, Client(broker.bootstrap_servers) as client:
        assert bool(list(emulation(Evidence(client, 1, None)))) != is_kept
        assert ("may skip" in adding_partitions(client, ["orders"]).text) != is_kept
        assert broker.hazards() == []


@pytest.mark.filterwarnings("ignore::odradek.io.testing.SettingWarning")
def test_the_check_names_the_only_broker_that_asks_for_emulation():
    cluster = Cluster(2)
    cluster.nodes[0].config["emulate.kafka"] = "false"
    with cluster, Client(cluster.bootstrap_servers) as client:
        assert [gap.text for gap in emulation(Evidence(client, 1, None))] == ["emulate.kafka=true on node 2"]


def test_a_cluster_warns_of_a_setting_once_and_not_of_one_that_tunes_kafka():
    config = {"num.partitons": "3", "num.io.threads": "2"}
    with pytest.warns(SettingWarning) as caught, Cluster(2, config=config, log_level="error") as cluster:
        cluster.nodes[0].kill()
        cluster.start()

    (warning,) = (str(entry.message) for entry in caught if entry.category is SettingWarning)
    assert "num.partitons is ignored" in warning


def test_a_warning_that_is_an_error_leaves_no_broker_behind():
    broker = Broker(config={"num.partitons": "3"})
    with warnings.catch_warnings(action="error", category=SettingWarning), pytest.raises(SettingWarning), broker:
        pass

    assert broker.pid is None


def test_hazards_reach_the_starter_at_any_log_level_without_repeats(tmp_path, monkeypatch):
    monkeypatch.setattr("odradek.io.broker.startup.starter_warnings._hazards_of_process", {})
    monkeypatch.setenv(FILE_VARIABLE, str(tmp_path / "warnings"))
    reader = WarningReader()
    reader.follow(str(tmp_path / "warnings"))
    for _ in "a start", "a restart":
        notes = Notes(io.StringIO(), "error", "json")
        for partition in range(2 * SHOWN_MAX):
            note = hazard_note(Hazard.ADDED_PARTITION, "{a}\n", "t" * 249, partition, 0, 0)
            notes.tell(note.text, **note.fields)
    reader.close()

    assert len(reader.read(HAZARD)) == 2 * SHOWN_MAX
    assert reader.read(HAZARD)[-1] == note.fields["message"]
    assert len(abridged(reader.read(HAZARD))) == SHOWN_MAX + 1
    assert not list(tmp_path.iterdir())


def test_run_prints_ignored_settings_and_hazards_even_if_its_command_fails(tmp_path):
    (tmp_path / "test_it.py").write_text(SKIPPING)

    done = finished(tmp_path, "odradek.io.main", "run", "-c", "num.partitons=3", "--", sys.executable, "test_it.py")

    assert done.returncode == 7, done.stderr
    assert done.stderr.count("the setting num.partitons is ignored") == 1
    assert done.stderr.count(SKIPPED) == 1


def test_the_summary_of_pytest_has_the_hazards_of_a_killed_broker_of_a_worker(tmp_path):
    (tmp_path / "test_it.py").write_text(SKIPPING)
    plugins = ("--disable-plugin-autoload", "-p", "xdist.plugin", "-p", "odradek.io.pytest_odradek")

    done = finished(tmp_path, "pytest", *plugins, "-n", "1")

    assert done.returncode == 0, done.stdout
    assert done.stdout.count(SKIPPED) == 1
