"""Figures of the journal, of memory, and of notes."""

from odradek.core import events as ev
from odradek.core.base.notes import HANDSHAKE_FAILED, LOG_LINES_DROPPED
from odradek.core.metrics.own import NOTED, TABLES
from odradek.core.wire.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.sim.fleets.marks import marks
from tests.support.exchanges import batch, booted, create, fetching, produce, produced, production
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings


def test_a_group_commit_is_counted_with_its_batches() -> None:
    lab, client = booted()
    create(client, "t", partitions=3)
    before = readings(lab, TABLES)
    for index in (0, 1, 1, 2):
        produce(client, "t", batch(b"a"), index=index)
    after = readings(lab, TABLES)
    for name in ("odradek_commits_total", "odradek_commit_batches_total"):
        assert after[name] - before[name] == 4
    assert after["odradek_journal_bytes"] > 0


def test_requests_that_wait_hold_memory() -> None:
    lab, client = booted()
    create(client, "t")
    requests = "odradek_memory_bytes{table=requests}"
    assert readings(lab, TABLES)[requests] == 0
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    assert readings(lab, TABLES)[requests] > 50


def test_the_space_of_the_disk_is_shown_once_it_is_known() -> None:
    lab, _ = booted()
    assert "odradek_disk_bytes" not in readings(lab, TABLES)
    lab.feed(ev.SpaceMeasured(1000, 400))
    found = readings(lab, TABLES)
    assert (found["odradek_disk_bytes"], found["odradek_disk_free_bytes"]) == (1000, 400)


def test_each_note_is_a_counter() -> None:
    lab, client = booted()
    create(client, "t")
    again = Lab(files=lab.files)
    again.boot()
    found = readings(again, TABLES)
    assert found["odradek_notes_total{text=ready}"] == 1
    assert found["odradek_recoveries_total"] == found["odradek_notes_total{text=recovering after an unclean stop}"] == 1


def test_an_unclean_election_is_reported_and_counted_once_in_the_cluster(cluster: LabCluster) -> None:
    last, first = [node for node in cluster.labs if node != cluster.controller]
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=(first, last))
    settings = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
    configs = tuple(CreatableTopicConfig(name=name, value=value) for name, value in settings.items())
    topic = CreatableTopic(
        name="u", num_partitions=-1, replication_factor=-1, assignments=(assignment,), configs=configs
    )
    cluster.request(cluster.controller, CreateTopicsRequest(topics=(topic,), timeout_ms=5000))
    cluster.kill(last)
    cluster.run(15_000)
    assert produced(cluster.request(first, production("u", batch(b"a")), 9)).error_code == 0
    cluster.kill(first)
    cluster.up(last)
    cluster.run(20_000)

    name = "kafka_controller_controllerstats_uncleanleaderelections_total"
    assert {node: readings(lab, TABLES)[name] for node, lab in cluster.labs.items()} == {cluster.controller: 1, last: 0}


def test_figures_read_notes_that_the_core_leaves() -> None:
    class Asked(dict[str, int]):
        """Remembers what was looked for."""

        def get(self, text: str, default: int = 0) -> int:  # type: ignore[override]
            self[text] = 1
            return default

    asked = Asked()
    for figure in NOTED.each:
        figure.read(asked)
    assert len(asked) > 2 and set(asked) <= {*marks(), HANDSHAKE_FAILED, LOG_LINES_DROPPED}  # The driver logs these.
