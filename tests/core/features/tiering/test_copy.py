"""A cluster that `odradek log fork` has made from copied disks shares a bucket with its original."""

from copy import deepcopy

import pytest

from odradek.core.config.values import parse_broker
from odradek.core.offline.fork import Fork
from odradek.core.records.batch import scan
from odradek.core.records.build import records
from odradek.io.tools.backup.bucket import Bucket
from odradek.io.tools.backup.from_bucket import clusters_in
from tests.core.features.tiering.test_after_snapshot import SCAN_MS, put_back, with_snapshot
from tests.support.backups import StoreInMemory
from tests.support.bucket_findings import findings, named
from tests.support.copies import changed_offline
from tests.support.exchanges import batch, deletion, produce
from tests.support.lab import IDENTITY
from tests.support.tiers import STORE, delete_before, filled, log_of, read_from, value

OWN_VALUES = [value(1000 + number) for number in range(39)]


def forked(original, files, root):
    era_id = root.name.encode().ljust(16)[:16]
    files = changed_offline(files, root, IDENTITY, parse_broker(STORE), lambda survey, _: Fork(survey, era_id, None))
    return put_back(original, files)


def folder_of(lab):
    return lab.node.broker.metadata.image.incarnation.hex()


def objects_of(lab):
    return {name: data for name, data in lab.objects.items() if name.startswith(folder_of(lab))}


def restored_values(lab):
    (cluster,) = clusters_in(Bucket(StoreInMemory(lab.objects), 0), folder_of(lab), None)
    log = cluster.logs("t")[0]
    log.check_sizes()
    data = b"".join(log.batches(log.start))
    assert not cluster.remains.damage
    return [record.value for at, _ in scan(data) for record in records(data[at:])]


def test_a_copy_reads_the_folder_of_its_original_and_changes_only_its_own(tmp_path):
    original, _, files = with_snapshot()
    before = objects_of(original)

    copy, client = forked(original, files, tmp_path / "first")
    for own_value in OWN_VALUES:
        produce(client, "t", batch(own_value))
    copy.sleep(SCAN_MS)

    expected = [*map(value, range(22)), *OWN_VALUES]
    assert (read_from(copy, client, 0), findings(copy)) == (expected, [])
    assert (restored_values(copy), restored_values(original)) == (expected[:60], list(map(value, range(60))))
    assert read_from(*forked(copy, deepcopy(copy.files), tmp_path / "second"), 0) == expected

    delete_before(copy, client, 30)
    copy.sleep(SCAN_MS)
    client.request(deletion("t"))
    copy.sleep(SCAN_MS)
    assert objects_of(original) == before
    assert [name for name in objects_of(copy) if "/logs/" in name] == []


@pytest.mark.parametrize(("deleted", "start"), [(10, 10), (40, 20), (61, 20)])
def test_a_copy_begins_without_what_the_original_has_deleted_but_keeps_its_local_records(tmp_path, deleted, start):
    original, client, files = with_snapshot()
    delete_before(original, client, deleted)
    original.sleep(SCAN_MS)

    copy, client = forked(original, files, tmp_path)

    assert (log_of(copy).earliest, findings(copy)) == (start, [])
    assert read_from(copy, client, start) == list(map(value, range(start, 22)))


def test_a_copy_reports_the_records_that_the_original_deletes_later(tmp_path):
    original, original_client, files = with_snapshot()
    copy, client = forked(original, files, tmp_path)

    delete_before(original, original_client, 10)
    original.sleep(SCAN_MS)
    copy.sleep(2 * SCAN_MS)

    assert ["offsets 0 to 9 of t:0" in finding.text for finding in findings(copy)] == [True]
    assert read_from(copy, client, 10) == list(map(value, range(10, 22)))


def test_a_copy_does_not_repair_an_object_of_its_original(tmp_path):
    original, _ = filled(22, local_retention_bytes="-2")
    del original.objects[named(original, "0.log", 5)]
    before = objects_of(original)

    copy, _ = forked(original, original.files, tmp_path)

    assert (len(findings(copy)), objects_of(original)) == (1, before)
