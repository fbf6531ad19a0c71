"""The cache of uploaded records."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.features.tiering.caching import cache
from odradek.core.features.tiering.caching.downloads import RETRY_MS
from odradek.core.features.tiering.key import TIERING
from odradek.core.log.partition.tier import CACHE
from tests.support.exchanges import (
    batch,
    deletion,
    fetched_records,
    fetching,
    produce,
    values,
)
from tests.support.tiers import (
    delete_before,
    fails,
    filled,
    read,
    read_from,
    restarted,
    tiered_lab,
    value,
)


@pytest.mark.parametrize("clean", [True, False])
def test_a_restart_keeps_the_log_start_and_empties_the_cache(clean):
    """KAFKA-16146."""
    lab, client = filled()
    assert delete_before(lab, client, 12).low_watermark == 12
    read(lab, client, 12)
    assert any(file.startswith(CACHE) for file in lab.files)
    if clean:
        lab.stop()
    lab, client = restarted(lab)
    lab.sleep(1)
    assert not any(file.startswith(CACHE) for file in lab.files)
    assert not lab.noted("foreign file left alone")
    assert read(lab, client, 11).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert read_from(lab, client, 12) == list(map(value, range(12, 60)))


def test_the_cache_is_bounded_and_filled_ahead_of_a_reader():
    lab, client = filled(200, tiered_lab({"remote.log.index.file.cache.total.size.bytes": "5000"}))
    gets, sizes = [], []
    lab.hold = lambda effect: gets.append(effect) if isinstance(effect, ef.GetObject) else None
    offset, waits = 0, 0
    while offset < 195:
        client.send(fetching("t", (0, offset), wait_ms=500), 12)
        waits += not client.responses_waiting()
        lab.sleep(1)
        offset = fetched_records(client.take().responses[0].partitions[0])[-1].offset + 1
        sizes.append(sum(len(data) for file, data in lab.files.items() if file.startswith(CACHE)))
    assert waits <= 2
    assert max(sizes) <= 5000
    assert len({get[:3] for get in gets}) == len(gets)


def round_trips_to_read(lab, client, end):
    """Read the records before `end` from a bucket that responds to all waiting requests together."""
    lab.hold = lambda effect: isinstance(effect, ef.GetObject)
    offset = round_trips = 0
    while offset < end:
        client.send(fetching("t", (0, offset), wait_ms=30_000), 12)
        lab.sleep(1)
        while not client.responses_waiting():
            round_trips += 1
            assert round_trips < 1000
            lab.release()
            lab.sleep(1)
        offset = fetched_records(client.take().responses[0].partitions[0])[-1].offset + 1
    return round_trips


def restarted_with_small_segments():
    """Return a node with empty caches, whose bucket has about 100 segments of one chunk each."""
    limits = {"tier_chunk_bytes": 4000, "tier_part_bytes": 8000, "tier_page_entries": 64}
    lab, _ = filled(505, tiered_lab(limits=limits))
    lab.sleep(10_000)
    lab = tiered_lab(limits=limits, files=lab.stop(), objects=lab.objects)
    return lab, lab.connect()


def test_many_small_segments_are_read_in_few_round_trips():
    assert round_trips_to_read(*restarted_with_small_segments(), end=500) <= 22


def test_a_reader_of_one_record_causes_few_downloads():
    lab, client = restarted_with_small_segments()
    gets = []
    lab.hold = lambda effect: gets.append(effect) if isinstance(effect, ef.GetObject) else None
    assert values(read(lab, client, 100))[0] == value(100)
    lab.sleep(100)
    assert sum(get.name.endswith(".log") for get in gets) == 2
    assert len(gets) <= 10  # The others are the manifest, a page, and the indexes near that record.


def test_a_full_disk_empties_the_cache_and_reads_go_on_when_there_is_room():
    lab, client = filled()
    read(lab, client, 0)
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) and effect.file.startswith(CACHE) else None
    assert values(read(lab, client, 40)) == []
    assert not any(file.startswith(CACHE) for file in lab.files)
    lab.fail = fails(None)
    assert values(read(lab, client, 40))[0] == value(40)


def test_the_cache_leaves_most_of_a_small_disk_to_the_logs_and_all_of_a_full_one():
    lab, client = filled(200)
    lab.feed(SpaceMeasured(50_000, 9000))
    read_from(lab, client, 0)
    assert 0 < TIERING.if_loaded(lab.node.broker).cache.bytes <= 3000
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) and effect.file.endswith(".log") else None
    assert produce(client, "t", batch(b"x")).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert not any(file.startswith(CACHE) for file in lab.files)


def test_a_fetch_whose_download_is_rejected_over_the_limit_is_woken_to_try_again():
    lab, client = filled()
    downloads = TIERING.if_loaded(lab.node.broker).cache.downloads
    crowd = dict.fromkeys(("another object", at, 1) for at in range(lab.node.broker.limits.tier_downloads_waiting))
    downloads.known.update(crowd)
    client.send(fetching("t", (0, 0), wait_ms=20_000), 12)
    lab.sleep(3 * RETRY_MS)
    assert not client.responses_waiting()

    downloads.known.clear()
    lab.sleep(2 * RETRY_MS)

    assert client.responses_waiting()
    assert fetched_records(client.take().responses[0].partitions[0])[0].offset == 0


def test_records_of_a_topic_that_is_deleted_during_their_download_do_not_stay_in_the_cache():
    lab, client = filled()
    lab.hold = lambda effect: isinstance(effect, ef.Append) and effect.file.startswith(CACHE)
    assert values(read(lab, client, 0)) == []
    assert any(file.startswith(CACHE) for file in lab.files)

    client.request(deletion("t"))
    lab.release()

    assert not any(file.startswith(CACHE) for file in lab.files)


def test_a_chunk_whose_batches_are_indexed_in_several_slices_is_served_whole(monkeypatch):
    monkeypatch.setattr(cache, "BATCHES_PER_SLICE", 2)
    lab, client = filled(12, tiered_lab(limits={"tier_chunk_bytes": 2000, "tier_part_bytes": 2000}))

    assert read_from(lab, client, 3) == list(map(value, range(3, 12)))


def with_room_for_one_chunk():
    """Return a node whose cache is empty, and too small for two chunks."""
    return filled(200, tiered_lab({"remote.log.index.file.cache.total.size.bytes": "1"}))


def fetch_without_waiting(lab, client, offset):
    """Fetch once, and then give the download the time to end."""
    client.send(fetching("t", (0, offset), wait_ms=0), 12)
    lab.sleep(50)
    return values(client.take().responses[0].partitions[0])


def test_a_reader_that_never_waits_advances_although_it_reads_more_chunks_in_turn_than_the_cache_holds():
    lab, client = with_room_for_one_chunk()
    unread = [0, 50, 100, 150]

    for _ in range(2 * len(unread)):
        unread = [offset for offset in unread if not fetch_without_waiting(lab, client, offset)]

    assert unread == []


def test_the_chunk_of_a_reader_that_is_gone_leaves_the_cache():
    lab, client = with_room_for_one_chunk()

    def files_after_a_read(offset):
        assert values(read(lab, client, offset))[0] == value(offset)
        return sum(file.startswith(CACHE) for file in lab.files)

    read(lab, client, 0)
    read(lab, client, 150)
    assert fetch_without_waiting(lab, client, 0) == []
    assert files_after_a_read(50) == 2
    lab.sleep(cache.RESERVED_MS)
    assert files_after_a_read(100) == 1
