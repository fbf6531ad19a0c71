"""An erasure in a tiered topic is confirmed only when the bucket and the caches have none of its records."""

import attrs
import pytest

from odradek.core import effects as ef
from odradek.core.events import TIMED_OUT
from odradek.core.features.tiering.evidence.evidence import BAD_OBJECT, LOST
from odradek.core.features.tiering.layout import names
from odradek.core.log.partition.tier import CACHE
from odradek.core.records.batch import scan
from odradek.core.requests.fetch.general import KAFKA_GO_VERSION_MAX, KAFKAJS_VERSION
from odradek.core.wire.erasure import EpochSpan, ObstacleKind
from tests.support import exchanges as x
from tests.support import tiers
from tests.support.erasing import SECRET, ErasingCluster

MAX_TIMESTAMP = -3
LATE_PUT_MS = 8000
CONFIRMATION_MS = 40_000
BATCHES = 40
"""They fill so many segments that the manifest has pages."""


def uploaded(brokers=1, **settings):
    """Return a cluster whose batches have two records. Offset 13 is `SECRET`, and only the bucket has it."""
    replicas = tuple(range(1, brokers + 1))
    limits = attrs.evolve(tiers.SMALL, tier_late_put_ms=LATE_PUT_MS, tier_page_entries=2)
    cluster = ErasingCluster(brokers, replicas, min_isr=1, limits=limits, **tiers.TIERED | settings)
    for offset in range(0, 2 * BATCHES, 2):
        cluster.write(tiers.value(offset), SECRET if offset == 12 else b"other")
    assert cluster.run(20_000, lambda: {place for place, _ in cluster.copies()} <= {"bucket"})
    return cluster


def erase(cluster, *offsets):
    """Request the erasure of records whose epochs the local log has forgotten."""
    return cluster.erase(ranges=tuple(EpochSpan(first=offset, end=offset + 1, leader_epoch=0) for offset in offsets))


def parts(cluster):
    return {name for name in cluster.objects if name.endswith(".log")}


def is_part_put(effect):
    return type(effect) is ef.PutObject and effect.name.endswith(".log")


@pytest.mark.parametrize("brokers", [1, 3])
def test_uploaded_records_leave_the_bucket_and_the_cache_and_all_others_stay(brokers):
    cluster = uploaded(brokers)
    others = [record for record in cluster.read() if record[0] not in (13, 50, 51)]
    assert any(name.startswith(CACHE) for _, name in cluster.copies())

    assert cluster.is_confirmed(erase(cluster, 13, 50, 51), CONFIRMATION_MS)

    assert (cluster.copies(), cluster.read()) == ([], others)
    assert not any(lab.noted(LOST) or lab.noted(BAD_OBJECT) for lab in cluster.labs.values())


@pytest.mark.parametrize("version", [KAFKA_GO_VERSION_MAX, KAFKAJS_VERSION, 12])
def test_a_consumer_gets_the_local_records_behind_an_erased_last_uploaded_batch(version):
    cluster = uploaded()
    cluster.run(20_000)
    start = cluster.log(1).start
    assert start < cluster.log(1).end
    assert cluster.is_confirmed(erase(cluster, start - 2, start - 1), CONFIRMATION_MS)
    start, erased = cluster.log(1).start, start - 2

    data = x.fetched(cluster.request(1, x.fetching("t", (0, erased), wait_ms=5000), version))

    assert start == erased + 2
    assert x.fetched_records(data)[0].offset == start


def test_at_an_erased_end_that_only_the_bucket_has_each_consumer_gets_what_it_understands():
    cluster, end = uploaded(local_retention_ms="1000", segment_ms="1000"), 2 * BATCHES
    assert cluster.run(60_000, lambda: cluster.log(1).start == end)
    assert cluster.is_confirmed(erase(cluster, end - 2, end - 1), CONFIRMATION_MS)

    def batches(version):
        data = x.fetched(cluster.request(1, x.fetching("t", (0, end - 2), wait_ms=2000), version))
        return [(header.is_control, header.count, header.next_offset) for _, header in scan(bytes(data.records))]

    assert batches(12) == [(False, 0, end)]
    assert batches(KAFKAJS_VERSION) == [(True, 1, end)]
    assert batches(KAFKA_GO_VERSION_MAX) == []


def test_only_the_uploaded_segment_with_a_match_is_replaced():
    cluster = uploaded()
    before = parts(cluster)

    assert cluster.is_confirmed(erase(cluster, 13), CONFIRMATION_MS)

    assert len({names.parse_name(name).offset for name in before - parts(cluster)}) == 1


def test_the_largest_timestamp_is_that_of_a_record_which_is_left():
    cluster = ErasingCluster(1, (1,), min_isr=1, limits=attrs.evolve(tiers.SMALL, tier_late_put_ms=0), **tiers.TIERED)
    now = cluster.labs[1].wall
    for offset in range(20):
        data = x.batch(tiers.value(offset), ts={2: now, 7: now - 1}.get(offset, now - 2))
        assert x.produced(cluster.request(1, x.production("t", data), 12)).error_code == 0
    assert cluster.run(20_000, lambda: cluster.log(1).start > 7)

    assert cluster.is_confirmed(erase(cluster, 2), CONFIRMATION_MS)

    assert cluster.request(1, x.listing("t", MAX_TIMESTAMP)).topics[0].partitions[0].offset == 7


def test_a_purge_erases_the_uploaded_bytes_before_the_log_start():
    cluster = uploaded()
    assert cluster.delete_before(14) == 0
    others = cluster.read(14)

    assert cluster.is_confirmed(cluster.erase(purges=True), CONFIRMATION_MS)

    assert (cluster.copies(), cluster.copies(tiers.value(0)), cluster.read(14)) == ([], [], others)


def test_a_late_upload_of_a_deposed_leader_delays_the_confirmation():
    cluster = ErasingCluster(2, (1, 2), min_isr=1, **tiers.TIERED)
    late = []
    cluster.labs[1].fail = lambda effect: late.append(effect) or TIMED_OUT if is_part_put(effect) else None
    cluster.write(SECRET)
    cluster.write(bytes(950))
    assert cluster.run(5000, lambda: late)
    cluster.halt(1)
    number = cluster.erase(0)
    assert cluster.run(60_000, lambda: cluster.described().unreported_brokers == (1,))

    cluster.start(1)
    assert not cluster.is_confirmed(number, 20_000)
    cluster.objects[late[0].name] = b"".join(late[0].chunks)
    assert cluster.copies() == [("bucket", late[0].name)]

    assert cluster.is_confirmed(number, CONFIRMATION_MS)
    assert cluster.copies() == []


def test_a_lost_object_of_the_segment_is_named_until_it_is_back():
    cluster = uploaded()
    [(_, name)] = cluster.copies()
    data = cluster.objects.pop(name)
    number = erase(cluster, 13)

    assert not cluster.is_confirmed(number, CONFIRMATION_MS)
    assert (cluster.described().obstacle, name in cluster.described().explanation) == (ObstacleKind.BUCKET, True)

    cluster.objects[name] = data
    assert cluster.is_confirmed(number, CONFIRMATION_MS)
    assert cluster.copies() == []


def test_metadata_from_before_an_erasure_adopts_the_rewritten_segments():
    cluster = uploaded()
    others = [record for record in cluster.read() if record[0] != 13]
    snapshots = {node: cluster.snapshot(node) for node in cluster.labs}
    assert cluster.is_confirmed(erase(cluster, 13), CONFIRMATION_MS)

    for node, files in snapshots.items():
        cluster.kill(node)
        cluster.files[node] = files
    cluster.start(*snapshots)

    assert cluster.read() == others
