"""A new backup has no byte of a record that was deleted before it, and links all files that have no such record."""

import json
from collections import Counter

import pytest

from odradek.core.wire.fetch import FetchRequest
from odradek.io.client import TopicPartition
from odradek.io.client.link import Link
from odradek.io.client.unpack import unpacked
from odradek.io.tools.backup.archive import MANIFEST, files_of, log_path, read_manifest
from odradek.io.tools.backup.thinning import batches_in_file
from tests.support.tool_lab import ToolLab

ORDERS = TopicPartition("orders", 0)


@pytest.fixture
def lab(monkeypatch):
    lab = ToolLab(monkeypatch, 1)
    lab.ok("topic create orders -p 1 -c retention.ms=-1")
    return lab


def write(lab, offsets, codec="none"):
    """Write one batch, in which each value is its offset."""
    lab.ok(f"produce orders -z {codec}", stdin=b"".join(b"%d\n" % offset for offset in offsets))


def files(home):
    topic = read_manifest(home).topics["orders"]
    listed = [file for file, _ in files_of(log_path(home, topic.folder, 0), topic.logs[0])]
    assert set(listed) == set(home.glob("*/*"))
    return listed


def stored(home):
    """All values in the files, also those that a restore would skip."""
    batches = (batch for file in files(home) for batch in batches_in_file(file))
    return [int(record.value) for batch in batches for record in unpacked(ORDERS, batch)]


@pytest.mark.parametrize("codec", ["none", "zstd"])
@pytest.mark.parametrize("start", [0, 1, 3, 4, 6, 8, 9])
def test_a_backup_has_exactly_the_records_from_the_start_of_the_log(lab, tmp_path, start, codec):
    write(lab, range(3), codec)
    write(lab, range(3, 6), codec)
    lab.ok(["backup", tmp_path / "first"])
    write(lab, range(6, 9), codec)
    lab.ok(["backup", tmp_path / "second", "--since", tmp_path / "first"])
    lab.admin.delete_records({ORDERS: start}).checked()
    live = list(range(start, 9))

    for name, since in (("full", None), ("third", "second"), ("fourth", "third"), ("after-full", "full")):
        done = lab.ok(["backup", tmp_path / name, "--json", *(("--since", tmp_path / since) if since else ())])
        assert (stored(tmp_path / name), done.err) == (live, "")
        assert not since or done.objects[0]["bytes"] == 0, "nothing is read again"

    assert stored(tmp_path / "second") == list(range(9))
    earlier = {file.stat().st_ino for file in files(tmp_path / "second")}
    linked = [file.stat().st_ino in earlier for file in files(tmp_path / "third")]
    assert sum(linked) == (start == 0) + (start <= 6)
    assert all(file.stat().st_nlink > 1 for name in ("fourth", "after-full") for file in files(tmp_path / name))
    for prefix, way in (("kept.", ()), ("new.", ("--new-offsets",))):
        lab.ok(["restore", tmp_path / "fourth", "--prefix", prefix, *way])
        assert lab.ok(f"consume {prefix}orders -e").lines == [str(offset) for offset in live]


def test_deleted_records_in_the_first_batch_of_an_older_release_are_not_taken_over(lab, tmp_path):
    write(lab, range(3))
    lab.ok(["backup", tmp_path / "old"])
    lab.admin.delete_records({ORDERS: 2}).checked()
    manifest = json.loads((tmp_path / "old" / MANIFEST).read_text())
    manifest["topics"]["orders"]["logs"][0]["start"] = 2
    (tmp_path / "old" / MANIFEST).write_text(json.dumps(manifest))

    lab.ok(["backup", tmp_path / "new", "--since", tmp_path / "old"])

    assert stored(tmp_path / "new") == [2]


def test_the_last_batches_of_all_partitions_are_checked_with_one_fetch_for_each_leader(monkeypatch, tmp_path):
    lab = ToolLab(monkeypatch, 2)
    lab.ok("topic create a b c -p 4 -r 1")
    for name in "abc":
        for number in range(4):
            lab.produce(name, number, b"value")
    lab.ok(["backup", tmp_path / "first"])
    fetches, send = Counter(), Link.send

    def counted(link, body, **options):
        fetches[link.address] += isinstance(body, FetchRequest)
        return send(link, body, **options)

    monkeypatch.setattr(Link, "send", counted)
    (done,) = lab.ok(["backup", tmp_path / "second", "--since", tmp_path / "first", "--json"]).objects

    assert (list(fetches.values()), done["bytes"]) == ([1, 1], 0)
