"""`odradek erase` on a real node whose records are only in its bucket."""

from pathlib import Path

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import offsets_at
from odradek.io.testing import Broker
from tests.support.erasing import SECRET
from tests.support.waiting import wait_until

EARLIEST_LOCAL = -4
ORDERS = TopicPartition("orders", 0)
QUICK = {
    "remote.storage.upload.interval.ms": "50",
    "remote.storage.description.interval.ms": "1000",
    "remote.log.manager.task.interval.ms": "200",
    "log.retention.check.interval.ms": "200",
    "offsets.topic.num.partitions": "1",
}


def test_an_uploaded_record_leaves_the_bucket_and_the_cache(odradek, tmp_path):
    def run(*words, stdin=b""):
        return odradek.ok(*words, "-b", broker.bootstrap_servers, stdin=stdin)

    def copies(folder):
        return [path for path in folder.rglob("*") if path.is_file() and SECRET in path.read_bytes()]

    bucket = tmp_path / "bucket"
    with Broker(config={"remote.storage.url": f"file://{bucket}", **QUICK}) as broker:
        run("topic", "create", "orders", "-p", "1", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1")
        run("produce", "orders", stdin=b"first\n%b\nlast\n" % SECRET)
        with Client(broker.bootstrap_servers) as client:
            wait_until(lambda: offsets_at(client, {ORDERS: EARLIEST_LOCAL})[ORDERS] == 3, "the upload")
        assert [part for part in bucket.glob("*/logs/*/*.log") if SECRET in part.read_bytes()]

        erased = run("erase", "orders", "--where", "_value like '%Lantern%'", "--execute")

        assert "Confirmed" in erased.out + erased.err
        assert run("consume", "orders", "-e").lines == ["first", "last"]
        broker.stop()
        assert copies(bucket) + copies(Path(broker.data_dir)) == []
        odradek.ok("restore", "--from-bucket", f"file://{bucket}", "--verify")
