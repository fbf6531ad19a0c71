"""Deleted records leave the caches of the bucket, and the others stay."""

from odradek.core.features.tiering.cache_cleaner import INTERVAL_MS
from odradek.core.features.tiering.feature import TIERING
from odradek.core.log.tier import CACHE
from odradek.core.wire.topics import DeleteTopicsRequest
from tests.support.tiers import delete_before, filled, read_from, value, waited


def with_full_caches():
    lab, client = filled()
    for _ in range(2):  # Only a chunk that is read twice is sure to stay.
        read_from(lab, client, 0)
    return lab, client, TIERING.if_loaded(lab.node.broker)


def test_records_before_the_log_start_leave_the_caches_and_later_ones_stay():
    lab, client, tiering = with_full_caches()
    (traffic,) = tiering.traffic.values()
    page_bytes, fetches = tiering.pages.bytes, traffic.fetches

    delete_before(lab, client, 31)
    lab.sleep(INTERVAL_MS)

    assert min(chunk.entry.next for chunk in tiering.cache.by_file.values()) > 31
    assert 0 < tiering.pages.bytes < page_bytes
    assert read_from(lab, client, 31) == list(map(value, range(31, 60)))
    assert traffic.fetches == fetches


def test_a_deleted_topic_leaves_no_cached_file_and_no_cached_index():
    lab, client, tiering = with_full_caches()

    waited(lab, client, DeleteTopicsRequest(topic_names=("t",), timeout_ms=1000), 5)
    lab.sleep(INTERVAL_MS)

    assert [file for file in lab.files if file.startswith(CACHE)] == []
    assert (tiering.cache.bytes, tiering.pages.bytes) == (0, 0)
