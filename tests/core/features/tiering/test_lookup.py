"""Searches by time in both tiers."""

from random import Random

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import UNAVAILABLE
from odradek.core.log.partition.tier import CACHE
from tests.support.exchanges import (
    MAX_TIMESTAMP,
    batch,
    create,
    listing,
    produce,
)
from tests.support.tiers import (
    CHECK_MS,
    TIERED,
    delete_before,
    fails,
    fill,
    filled,
    log_of,
    offset_for,
    restarted,
    tiered_lab,
)
from tests.support.unreadable_batches import with_garbage


@pytest.mark.parametrize("seed", range(4))
def test_a_search_by_time_finds_what_a_scan_would(seed):
    rng, lab = Random(seed), tiered_lab()
    client, times = lab.connect(), []
    create(client, "t", **TIERED)
    for number in range(70):
        own = [lab.wall - 9000 + 20 * number * (seed % 2) + rng.randrange(500) for _ in range(rng.randint(1, 3))]
        produce(client, "t", batch(*[bytes(50)] * len(own), ts=own))
        times += own
    lab.sleep(2 * CHECK_MS)
    for start in (0, *sorted(rng.sample(range(len(times)), 5))):
        assert delete_before(lab, client, start).error_code == 0
        left = list(enumerate(times))[start:]
        for target in (*rng.sample(times, 8), max(times) + 1):
            expected = next((pair for pair in left if pair[1] >= target), (-1, -1))
            found = offset_for(lab, client, target)
            assert (found.offset, found.timestamp) == expected
        assert offset_for(lab, client, MAX_TIMESTAMP).offset == max(left, key=lambda pair: pair[1])[0]


def test_a_search_by_time_reads_one_path_and_times_out_alone(monkeypatch):
    """redpanda#16479.  Audits are off, so that only the downloads of the search are counted."""
    monkeypatch.setattr("odradek.core.features.tiering.evidence.evidence.AUDITS_PER_CHECK", 0)
    lab, client = filled(1)
    for offset in range(1, 300):
        fill(lab, client, range(offset, offset + 1))
        lab.sleep(1)
    lab.sleep(2 * CHECK_MS)
    target, gets = lab.wall - 2 * CHECK_MS - 100, []
    lab, client = restarted(lab, config={"remote.list.offsets.request.timeout.ms": "1500"})
    lab.fail = fails(UNAVAILABLE)
    assert offset_for(lab, client, target, version=9).error_code == ErrorCode.REQUEST_TIMED_OUT
    assert client.request(listing("t", target + 100_000)).topics[0].partitions[0].offset == -1
    lab.fail = lambda effect: gets.append(effect) if isinstance(effect, ef.GetObject) else None
    assert offset_for(lab, client, target).offset == 200
    assert len(gets) <= 7


def uploaded(*batches):
    """Return a node and its client. Only the bucket has these batches, each given as the relative times of its records.
    All later records are older."""
    lab = tiered_lab()
    client = lab.connect()
    create(client, "t", **TIERED)
    began = lab.wall - 9000
    for times in (*batches, *[(0,)] * 70):
        produce(client, "t", batch(*[bytes(50)] * len(times), ts=[began + time for time in times]))
    lab.sleep(2 * CHECK_MS)
    return lab, client


@pytest.mark.parametrize(("start", "offset"), [(0, 0), (1, 2), (3, 3), (4, 5), (6, 7)])
def test_the_largest_timestamp_may_be_in_a_batch_whose_newest_record_was_deleted(start, offset):
    lab, client = uploaded((900, 200, 800, 800, 300, 400, 100), (400,))
    delete_before(lab, client, start)
    assert offset_for(lab, client, MAX_TIMESTAMP).offset == offset


@pytest.mark.parametrize(("start", "offset"), [(0, 1), (2, 2)])
def test_a_search_that_cannot_read_an_uploaded_batch_returns_its_first_remaining_offset(start, offset):
    lab = tiered_lab()
    client = lab.connect()
    create(client, "t", **TIERED, record_validation_enable="false")
    began = lab.wall - 9000
    old = batch(bytes(50), ts=began)
    unreadable = with_garbage(batch(b"a", b"b", b"c", ts=[began + 100, began + 200, began + 300]))
    for data in (old, bytes(unreadable), *[old] * 70):
        assert produce(client, "t", data).error_code == 0
    lab.sleep(2 * CHECK_MS)
    assert log_of(lab).start > 3
    delete_before(lab, client, start)

    assert [offset_for(lab, client, time).offset for time in (began + 250, MAX_TIMESTAMP)] == [offset, offset]


@pytest.mark.parametrize("at", [7, 15], ids=["base offset", "leader epoch"])
def test_damage_that_no_crc_of_a_cached_batch_covers_changes_no_result(at):
    lab, client = uploaded((100,))
    intact = offset_for(lab, client, 0)
    cached = [data for name, data in lab.files.items() if name.startswith(CACHE)]
    assert cached
    for data in cached:
        data[at] ^= 1
    assert offset_for(lab, client, 0) == intact
