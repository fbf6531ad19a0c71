"""`odradek log verify`, `log repair` and `backup` on a node with tiered topics."""

from pathlib import Path

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import offsets_at
from odradek.io.client.admin.tiers import remote_logs
from odradek.io.testing import Broker
from tests.io.tools.offline.stored_files import flip
from tests.support.waiting import wait_until

EARLIEST_LOCAL = -4
OLD, NEW = TopicPartition("old", 0), TopicPartition("new-old", 0)
QUICK = {
    "remote.storage.upload.interval.ms": "50",
    "remote.log.manager.task.interval.ms": "50",
    "log.retention.check.interval.ms": "50",
    "offsets.topic.num.partitions": "1",
}


def wait_for_tier(broker, condition):
    with Client(broker.bootstrap_servers) as client:
        wait_until(lambda: condition(client), "the tier")


def test_a_repair_at_the_tiered_end_keeps_the_records_that_are_not_uploaded(odradek, tmp_path):
    """The last uploaded batch is the first of its leader epoch.  A log without that epoch there would be emptied."""

    def run(*words, stdin=b""):
        return odradek.ok(*words, "-b", broker.bootstrap_servers, stdin=stdin)

    with Broker(config={"remote.storage.url": f"file://{tmp_path}/bucket", **QUICK}) as broker:
        run("topic", "create", "old", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1")
        run("produce", "old", stdin=b"first\n")
        wait_for_tier(broker, lambda client: offsets_at(client, {OLD: EARLIEST_LOCAL})[OLD] == 1)
        run("backup", tmp_path / "backup")
        # A restore ends with a new leader epoch.
        run("restore", tmp_path / "backup", "--prefix", "new-", "-c", "local.retention.ms=-2")
        run("produce", NEW.topic, stdin=b"damaged\n")
        wait_for_tier(
            broker, lambda client: (NEW, 2) in [(at, remote_log.end) for at, remote_log in remote_logs(client).items()]
        )
        run("topic", "alter", NEW.topic, "-c", "remote.log.copy.disable=true")
        run("produce", NEW.topic, stdin=b"local\n")
        broker.stop()
        assert any((Path(broker.data_dir) / "tier-cache").iterdir())
        odradek.ok("log", "verify", broker.data_dir)
        (file,) = (path for path in Path(broker.data_dir).glob("*/*.log") if b"damaged" in path.read_bytes())
        assert "leader_epoch=0" not in odradek.ok("log", "dump", broker.data_dir, "-t", NEW.topic).lines[-1]
        flip(file, file.read_bytes().index(b"damaged"))

        repaired = odradek.ok("log", "repair", broker.data_dir, "--execute").out
        broker.start()
        assert run("consume", NEW.topic, "-e").lines == ["first", "local"]
        assert "the bucket has the offsets before 2" in repaired
