"""Real nodes hold records of which they know no other copy, and the commands that health recommends end the hold."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.client import Client
from odradek.io.client.admin.tiers import remote_logs
from odradek.io.testing import Cluster
from tests.io.tools.health.test_outages import advice_of
from tests.io.tools.offline.stored_files import PATIENCE_S, consumed
from tests.support.waiting import wait_until

VALUES = {offset: b"record %03d " % offset + bytes(100) for offset in range(22)}
HELD = "records-held"


def fill(cluster, replicas, **config):
    topic = NewTopic("t", 1, replica_assignment=[replicas], config={"segment.bytes": "1024", **config})
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    admin.create_topics([topic])["t"].result(PATIENCE_S)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True})
    for value in VALUES.values():
        producer.produce("t", value, partition=0)
        assert producer.flush(PATIENCE_S) == 0


def segments_with(node, offset):
    """Return the segment files of a node, outside its trash, that have the record at this offset."""
    found = []
    for path in Path(node.data_dir).glob("*/*.log"):
        try:
            found += [path] if VALUES[offset] in path.read_bytes() else []
        except FileNotFoundError:
            continue  # The node has just removed it.
    return found


def advice_on_holds(odradek):
    wait_until(lambda: HELD in advice_of(odradek), "held records")
    return advice_of(odradek)[HELD]


@pytest.fixture
def without_a_mount(tmp_path, monkeypatch):
    """A cluster whose node 1 uploads to its own disk. The topic `t` is on the nodes 1 and 2, and mostly uploaded."""
    config = {"remote.log.manager.task.interval.ms": "200", "remote.storage.description.interval.ms": "0"}
    cluster = Cluster(config=config)
    for node, folder in zip(cluster.nodes, ("own", "shared", "shared"), strict=True):
        (tmp_path / folder).mkdir(exist_ok=True)
        node.config["remote.storage.url"] = (tmp_path / folder).as_uri()
    with cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        fill(cluster, [1, 2], **{"remote.storage.enable": "true", "min.insync.replicas": "1"})
        with Client(cluster.bootstrap_servers) as client:
            wait_until(lambda: any(part.end == 20 for part in remote_logs(client).values()), "the end of the uploads")
        yield cluster


@pytest.mark.expects_errors("uploaded producers are lost")  # Node 3 may lead before it has looked for them again.
def test_a_move_waits_for_the_bucket_and_can_be_cancelled(odradek, without_a_mount, tmp_path):
    first, second, third = without_a_mount.nodes
    odradek.ok("partition", "reassign", "t:0=3")

    cancel, _ = advice_on_holds(odradek)
    assert consumed(first, "t") == VALUES
    odradek.ok(*cancel)
    wait_until(lambda: HELD not in advice_of(odradek), "the end of the hold")

    shutil.copytree(tmp_path / "own", tmp_path / "shared", dirs_exist_ok=True)
    odradek.ok("partition", "reassign", "t:0=3", "--wait")
    assert consumed(third, "t") == VALUES
    wait_until(lambda: not segments_with(first, 0) and not segments_with(second, 0), "the removal of the old copies")


def test_a_broker_that_missed_a_move_keeps_its_log_until_the_operator_erases_it(odradek, without_a_mount):
    second = without_a_mount.nodes[1]
    second.stop()
    odradek.ok("partition", "reassign", "t:0=1")
    second.start()

    (erase,) = advice_on_holds(odradek)

    assert segments_with(second, 0)
    assert " held " in odradek.ok("trash", "list").out
    odradek.ok(*erase)
    wait_until(lambda: not segments_with(second, 0) and HELD not in advice_of(odradek), "the removal of the log")


@pytest.mark.parametrize("is_given_up", [False, True])
def test_the_gap_of_a_forced_repair_is_filled_unless_the_operator_gives_it_up(odradek, monkeypatch, is_given_up):
    with Cluster() as cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        repaired, intact, _ = cluster.nodes
        fill(cluster, [1, 2], **{"min.insync.replicas": "1"})
        intact.stop()
        repaired.stop()
        (segment,) = segments_with(repaired, 2)
        segment.write_bytes(segment.read_bytes().replace(b"record 002", b"record ???"))
        odradek.ok("log", "repair", repaired.data_dir, "--topic", "t", "--execute")
        repaired.start()

        assert 2 not in consumed(repaired, "t")
        (keep_local,) = advice_on_holds(odradek)
        if is_given_up:
            odradek.ok(*keep_local)
        else:
            intact.start()
            wait_until(lambda: segments_with(repaired, 2), "the records of the gap")
            assert consumed(repaired, "t") == VALUES

        wait_until(lambda: HELD not in advice_of(odradek), "the end of the hold")
        assert not list(Path(repaired.data_dir).glob("*.gap"))
