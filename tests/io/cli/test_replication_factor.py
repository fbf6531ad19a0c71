"""All commands report the same replication factor while a partition is being moved."""

from odradek.io.testing import Cluster
from odradek.io.tools.backup.archive import read_manifest
from tests.support.waiting import wait_until


def test_a_replica_that_is_being_added_does_not_count(odradek, tmp_path, monkeypatch):
    (tmp_path / "file").write_text('{"create": "orders", "partitions": 1, "replicas": 1}\n')
    with Cluster() as cluster:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.nodes[0].bootstrap_servers)
        odradek.ok("apply", tmp_path / "file", "--execute")
        odradek.ok("partition", "reassign", "orders:0=1", "--wait")
        odradek.ok("topic", "create", "__consumer_offsets", "-p", 1, "-r", 1)
        odradek.ok("partition", "reassign", "__consumer_offsets:0=1", "--wait")
        cluster.nodes[2].stop()  # The moves to node 3 then stay in progress.
        odradek.ok("partition", "reassign", "__consumer_offsets:0=1,2,3")
        odradek.ok("partition", "reassign", "orders:0=3")
        wait_until(lambda: len(odradek.ok("partition", "list", "--json").objects[-1]["replicas"]) == 2, "the move")

        assert odradek.ok("topic", "list", "--json").objects[-1]["replicas"] == 1
        assert "__consumer_offsets has 1 replica of a partition" in odradek("cluster", "health").out
        assert "ReplicationFactor: 1\t" in odradek.ok("topic", "describe", "orders").out
        assert "topic orders has replication factor 1" in odradek("cluster", "check").out
        assert odradek("apply", tmp_path / "file").code == 0
        odradek.ok("backup", tmp_path / "saved")

    assert read_manifest(tmp_path / "saved").topics["orders"].replicas == 1
