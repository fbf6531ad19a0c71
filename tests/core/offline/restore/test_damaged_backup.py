"""These tests check what a restore finds in a bucket whose backup of the cluster is damaged."""

import pytest

from odradek.core.features.tiering.layout.backup_objects import COPY, PART
from odradek.core.features.tiering.layout.names import MANIFEST, ObjectName, folder_of
from odradek.core.features.tiering.reconciling.receipts import Receipt
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.offline.restore.remains import Remains
from odradek.core.offline.restore.without_backup import completed
from odradek.core.types import TopicPartition
from odradek.sim.operating.bucket_copy import BucketCopy
from tests.support.backups import ROUND_MS, WITH_BACKUP, lost, names
from tests.support.compacting import keyed
from tests.support.exchanges import create, produce
from tests.support.tiers import tiered_lab

INCARNATION = b"i" * 16
PARTITION = TopicPartition(b"t" * 16, 0)


def manifest(generation, end, number):
    return ObjectName(folder_of(INCARNATION, PARTITION, generation), end, number, 1, MANIFEST).text


def chosen_manifest(*objects):
    bucket = BucketCopy(dict.fromkeys(objects, b"content"))
    return completed(Remains(bucket, INCARNATION), None).image.tiers[PARTITION].manifest


@pytest.mark.parametrize("older", [(9, 80, 20), (10, 50, 9)], ids=["earlier generation", "earlier decision"])
def test_the_newest_manifest_is_used_although_the_name_of_an_older_one_sorts_after_it(older):
    assert chosen_manifest(manifest(10, 50, 10), manifest(*older)) == manifest(10, 50, 10)


def test_the_receipt_of_a_lost_manifest_does_not_displace_a_manifest_with_the_same_end():
    receipt = Receipt(folder_of(INCARNATION, PARTITION, 1), number=4, start=5, end=50, salt=2)

    assert chosen_manifest(manifest(1, 50, 3), receipt.text) == manifest(1, 50, 3)


def test_a_missing_part_is_reported_as_lost_if_no_intact_list_shows_that_it_was_replaced():
    lab = tiered_lab(WITH_BACKUP)
    client = lab.connect()
    create(client, "t", cleanup_policy="compact")
    produce(client, "t", bytes(keyed("a=1 b=2", lab.wall)))
    lab.sleep(3 * ROUND_MS)
    cluster = lost(lab.objects)
    bucket = cluster.remains.bucket = BucketCopy(lab.objects)
    (log,) = cluster.logs("t")

    del bucket[names(bucket, PART)[-1]]
    bucket[names(bucket, COPY)[-1]] = b"damaged"

    assert list(log.batches(0)) == []
    assert cluster.remains.damage.lost_ranges() == [("t", 0, 0, 1)]


def test_lost_offsets_are_joined_only_where_they_touch_within_one_partition():
    report = DamageReport()
    damage = PartitionDamage(report, "t", 0)
    for first, end in ((0, 10), (2, 4), (13, 15)):
        damage.add_lost(first, end)
    damage.add_skipped_earlier(10, 12)
    PartitionDamage(report, "t", 1).add_lost(14, 20)

    assert report.lost_ranges() == [("t", 0, 0, 11), ("t", 0, 13, 14), ("t", 1, 14, 19)]
