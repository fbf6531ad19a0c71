"""`odradek log repair --from` on what a real broker wrote."""

import re
import shutil

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.records.batch import scan
from odradek.io.testing import Cluster
from tests.io.tools.offline.stored_files import PATIENCE_S, consumed, contents, files, flip


@pytest.fixture
def other(log, copy, tmp_path):
    """The least that a copy of node 77's directory must have: its identity, and the folder of the topic `plain`."""
    root = tmp_path / "other"
    folder = files(log, copy, "plain")[0].parent
    shutil.copytree(folder, root / folder.name)
    (root / "meta.properties").write_text(re.sub(r"node\.id=\d+", "node.id=77", (copy / "meta.properties").read_text()))
    return root


def test_damaged_and_missing_segments_get_their_bytes_back(log, copy, other):
    intact = {path: path.read_bytes() for path in files(log, copy, "plain")}
    damaged, missing, *_ = intact
    flip(damaged, 300)
    missing.unlink()
    other_before = contents(other)

    rows = log("repair", copy, "--from", other, "--execute")

    assert [row["kind"] for row in rows] == ["damaged", "copied", "copied", "repaired"]
    assert {path: path.read_bytes() for path in files(log, copy, "plain")} == intact
    assert contents(other) == other_before
    log("verify", copy)


def commit_two_transactions(servers):
    admin = AdminClient({"bootstrap.servers": servers})
    topic = NewTopic("orders", 1, replica_assignment=[[1, 2]], config={"min.insync.replicas": "1"})
    admin.create_topics([topic])["orders"].result(PATIENCE_S)
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "orders"})
    producer.init_transactions(PATIENCE_S)
    for value in (b"first", b"second"):
        producer.begin_transaction()
        producer.produce("orders", value)
        producer.commit_transaction(PATIENCE_S)


def test_a_transaction_stays_committed_if_only_a_replica_outside_the_isr_has_its_marker(log):
    config = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
    with Cluster(config=config) as cluster:
        leader, follower, _ = cluster.nodes
        commit_two_transactions(cluster.bootstrap_servers)
        follower.stop()
        leader.stop()
        [segment] = files(log, leader.data_dir, "orders")
        data = segment.read_bytes()
        at, marker = next((at, header) for at, header in scan(data) if header.is_control)
        segment.write_bytes(data[:at] + bytes(marker.size) + data[at + marker.size :])

        [skipped] = log("repair", leader.data_dir, "--execute", code=1, kind="skipped")
        log("repair", leader.data_dir, "--from", follower.data_dir, "--execute")
        leader.start()

        assert "nodes [2] may have it" in skipped["why"]
        assert consumed(leader, "orders")[0] == b"first"


def test_a_directory_of_another_cluster_is_refused(log, copy, other):
    identity = other / "meta.properties"
    identity.write_text(re.sub(r"cluster\.id=.*", "cluster.id=elsewhere", identity.read_text()))

    log("repair", copy, "--from", other, code=1)

    assert "belongs to the cluster elsewhere" in log.err


def test_a_directory_of_the_same_node_is_refused(log, copy):
    log("repair", copy, "--from", copy, code=1)

    assert "name another node" in log.err


def test_a_folder_without_an_identity_is_refused(log, copy, other):
    (other / "meta.properties").unlink()

    log("repair", copy, "--from", other, code=1)

    assert "is not a data directory" in log.err
