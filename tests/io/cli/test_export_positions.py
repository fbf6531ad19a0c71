"""An export to Parquet notices deleted records and offsets that were used again, and raises no false alarm."""

import json

import duckdb
import pytest
from confluent_kafka import Producer

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.testing import Broker
from odradek.io.tools.sql.export import SOURCE, Export
from odradek.io.tools.sql.positions import POSITIONS
from tests.support.waiting import wait_until

REUSED = "Offsets were used again"


class Scene:
    """A topic with two partitions, and the directory of its export."""

    def __init__(self, odradek, servers, topic, home):
        self.odradek = odradek
        self.servers = servers
        self.topic = topic
        self.home = home
        self.create()

    def create(self):
        self.odradek.ok("topic", "create", self.topic, "-p", 2, "-c", "retention.ms=-1")

    def write(self, *numbers, partition=0, time_ms=None):
        """A record's key is its number, and so is its default time."""
        lines = "".join(f'{time_ms or n} {n} {{"n":{n}}}\n' for n in numbers)
        self.odradek.ok("produce", self.topic, "-p", partition, "-f", "%T %k %v\\n", stdin=lines.encode())

    def transact(self, *numbers, commits=True):
        producer = Producer({"bootstrap.servers": self.servers, "transactional.id": self.topic})
        producer.init_transactions(30)
        producer.begin_transaction()
        for n in numbers:
            producer.produce(self.topic, json.dumps({"n": n}), partition=0)
        assert producer.flush(30) == 0
        (producer.commit_transaction if commits else producer.abort_transaction)(30)

    def delete_records(self, before, partition=0):
        self.odradek.ok("topic", "delete-records", f"{self.topic}:{partition}", "--before", before, "--execute")

    def roll_back(self):
        """To the export this is a return to a snapshot: the topic has the stored id, and begins at offset 0 again."""
        self.odradek.ok("topic", "delete", self.topic)
        self.create()
        with Client(self.servers) as client:
            topic_id = client.topics([self.topic])[self.topic].id.hex()
        (self.home / SOURCE).write_text(json.dumps({"topic": self.topic, "id": topic_id}))

    def export(self):
        """Run a strict export that must have no warning, and return the numbers in all files."""
        assert self.odradek.ok("export", self.topic, self.home, "--strict").err == ""
        return [n for (n,) in duckdb.sql(f"select n from '{self.home}/*.parquet' order by n").fetchall()]

    def failure(self, *options):
        outcome = self.odradek("export", self.topic, self.home, *options)
        assert outcome.code == 1
        return outcome.err


@pytest.fixture(scope="module")
def broker():
    with Broker(config={"log.cleaner.backoff.ms": "100"}) as running:
        yield running


@pytest.fixture
def scene(odradek, broker, name, tmp_path, monkeypatch):
    """The numbers 1 to 3 in partition 0 have been exported."""
    monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
    prepared = Scene(odradek, broker.bootstrap_servers, name, tmp_path / "lake")
    prepared.write(1, 2, 3)
    prepared.export()
    return prepared


@pytest.mark.parametrize("partition", [1, 2], ids=["empty", "added"])
def test_deleted_records_of_a_partition_without_a_file_are_reported_once(scene, odradek, name, partition):
    odradek.ok("topic", "alter", name, "--partitions", 3)
    scene.write(4, 5, partition=partition)
    scene.delete_records("end", partition)

    warning = f"offsets 0 to 1 of {name}-{partition} were deleted"
    assert warning in scene.failure("--strict")
    scene.write(6)
    assert warning in scene.failure()
    assert len(list(scene.home.glob("*.parquet"))) == 2
    assert scene.export() == [1, 2, 3, 6]


def test_a_first_export_that_begins_at_the_start_of_a_shortened_log_succeeds(scene, odradek, name, tmp_path):
    scene.delete_records(2)

    assert odradek.ok("export", name, tmp_path / "other").err == ""


def test_a_record_whose_schema_is_not_available_stops_the_export_before_it(scene, odradek, name):
    odradek.ok("produce", name, "-p", 0, stdin=b"\0\0\0\0\7\2\n")

    assert "--registry" in scene.failure()
    assert len(list(scene.home.glob("*.parquet"))) == 1
    assert "1 record did not decode" in odradek.ok("export", name, scene.home, "--allow-undecoded").err


def test_another_record_with_the_same_offset_and_time_stops_the_export(scene):
    scene.roll_back()
    scene.write(4, 5, 6, 7, time_ms=3)

    assert REUSED in scene.failure()


def test_a_marker_at_the_offset_of_the_last_record_does_not_hide_another_history(scene):
    scene.roll_back()
    scene.transact(4, 5)

    assert REUSED in scene.failure()


def test_a_history_that_changes_during_a_round_stops_the_export(scene):
    scene.write(4, partition=1)
    scene.export()
    scene.write(5)
    scene.write(6, partition=1)
    with Client(scene.servers) as client:
        files = Export(client, scene.topic, scene.home).run()
        next(files)
        scene.roll_back()
        scene.write(7, 8, partition=1)
        client.forget()

        with pytest.raises(Failed, match=REUSED):
            next(files)


def test_a_directory_without_positions_is_checked_by_its_rows(scene):
    (scene.home / POSITIONS).unlink()
    scene.roll_back()
    scene.write(4, 5, 6, 7)

    assert REUSED in scene.failure()


@pytest.mark.parametrize("time_ms", [4, -1])
def test_a_directory_without_positions_continues(scene, time_ms):
    scene.write(4, time_ms=time_ms)
    scene.write(5, partition=1)
    scene.export()
    scene.delete_records("end", 1)
    next(scene.home.glob("1-*")).unlink()
    (scene.home / POSITIONS).unlink()
    scene.write(6)

    assert scene.export() == [1, 2, 3, 4, 6]


def test_the_files_decide_where_the_export_continues(scene):
    outdated = (scene.home / POSITIONS).read_bytes()
    scene.write(4)
    scene.export()
    (scene.home / POSITIONS).write_bytes(outdated)
    assert scene.export() == [1, 2, 3, 4]

    max(scene.home.glob("*.parquet")).unlink()
    assert scene.export() == [1, 2, 3, 4]


def test_transactions_and_retention_behind_the_position_are_no_alarm(scene):
    scene.transact(4)
    scene.transact(*range(30), commits=False)
    scene.export()
    scene.transact(5, commits=False)
    scene.export()
    scene.delete_records("end")
    scene.write(6)

    assert scene.export() == [1, 2, 3, 4, 6]


def test_compaction_of_the_last_record_is_no_alarm(scene, odradek, name):
    settings = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "max.compaction.lag.ms=100")
    odradek.ok("topic", "alter", name, *(f"-c{setting}" for setting in settings))
    scene.write(3, time_ms=10_000)
    scene.write(4, time_ms=20_000)
    wait_until(lambda: len(odradek.ok("consume", name, "-e").lines) == 4, "the compaction of the topic", 0.3)

    assert scene.export() == [1, 2, 3, 3, 4]


def test_a_file_of_another_program_is_not_taken_for_the_positions(scene):
    (scene.home / POSITIONS).write_text("[1]")

    assert "belongs to another program" in scene.failure()
    assert (scene.home / POSITIONS).read_text() == "[1]"
