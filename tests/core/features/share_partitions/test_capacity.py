"""Failing jobs do not stop a queue, and a partition that is full says so."""

import pytest

from odradek.core.base.notes import SHARE_LIMIT_REACHED
from odradek.core.config.shares import PAUSED_MAX
from odradek.core.features.share_partitions import in_flight
from odradek.core.features.share_partitions.capacity import RECORD_BYTES
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.limits import Limits
from tests.support.default_log import default_log
from tests.support.exchanges import delete_records
from tests.support.lab import Lab
from tests.support.share_waits import waits
from tests.support.sharing import ACCEPT, REJECT, RELEASE, SMALL, Sharer, configure, positions, queue

JOBS = 600
FAILING = list(range(0, JOBS, 3))
LIMITS = Limits(share_page_ranges=8, shard_history_min=50)
SETTINGS = {"share_retry_backoff_ms": "10000", "share_partition_max_record_locks": "100"}


@pytest.fixture(autouse=True)
def small_slices(monkeypatch):
    monkeypatch.setattr(in_flight, "SLICE_SPANS", 16)


def work(member, failing=()):
    """Release the failing jobs, and accept or reject the others, until none is left. Returns the delivered offsets."""
    offsets = []
    while ranges := member.take(max_records=50):
        taken = [offset for first, last, _ in ranges for offset in range(first, last + 1)]
        assert member.ack(*[(at, at, RELEASE if at in failing else (ACCEPT, REJECT)[at % 2]) for at in taken]) == 0
        offsets += taken
    return offsets


def stored(lab):
    hosts = SHARE_PARTITIONS.of(lab.node.broker).shards.hosts.values()
    (state,) = [state for host in hosts for state in host.shard.stored.values()]
    return state


def with_paused_jobs():
    lab, client, member = queue(*[50] * 12, limits=LIMITS, **SETTINGS, share_partition_max_paused_records="200")
    assert work(member, FAILING) == list(range(JOBS))
    return lab, client, member


def test_finished_records_behind_a_paused_one_count_against_no_limit():
    lab, _, member = queue(*[50] * 12, **SETTINGS)

    assert work(member, [0]) == list(range(JOBS))
    assert stored(lab).range_count == 2


@pytest.mark.parametrize("paused_max", [0, 150])
def test_a_partition_stops_at_its_limit_and_says_so(paused_max):
    lab, client, member = queue(*[50] * 12, **SETTINGS, share_partition_max_paused_records=str(paused_max))

    assert len(work(member, range(JOBS))) == 100 + paused_max
    assert waits(client).limit_reached == PAUSED_MAX
    assert [(line["group"], line["topic"]) for line in default_log(lab, SHARE_LIMIT_REACHED)] == [("g", "t")]

    configure(client, share_partition_max_paused_records="1000")
    assert waits(client).limit_reached == ""
    assert work(member) == list(range(100 + paused_max, JOBS))


def test_by_default_neither_paused_jobs_nor_waiting_letters_hold_up_the_others():
    _, _, member = queue(*[50] * 12, **SETTINGS, errors_deadletterqueue_topic_name="dlq.absent")

    assert work(member, FAILING) == list(range(JOBS))


def test_waiting_letters_stop_their_partition_at_the_limit():
    settings = {"errors_deadletterqueue_topic_name": "dlq.absent", "share_partition_max_paused_records": "50"}
    _, client, member = queue(*[50] * 12, **SETTINGS, **settings)

    assert len(work(member)) < JOBS
    assert waits(client).limit_reached == PAUSED_MAX


def test_a_failing_queue_leaves_memory_for_the_others():
    lab, client, member = queue(*[50] * 12, limits=Limits(share_bytes_total=JOBS * RECORD_BYTES), **SETTINGS)
    work(member, range(JOBS))
    assert waits(client).limit_reached == "limits.shares.bytes"
    configure(client, "other", share_auto_offset_reset="earliest")

    ((first, last, _),) = Sharer(lab, member.topic_id, group="other").join().take(max_records=50, share_acquire_mode=1)
    assert (first, last) == (0, 49)


def test_exactly_the_paused_jobs_return_after_a_crash():
    lab, _, member = with_paused_jobs()
    assert lab.noted("shard log restated")
    restarted = Lab(lab.files, SMALL, LIMITS).boot()
    member = Sharer(restarted, member.topic_id).join()

    assert work(member) == []
    assert positions(restarted.connect()) == {("t", 0): (0, len(FAILING))}
    restarted.sleep(10_100)
    assert work(member) == FAILING
    assert (stored(restarted).start, stored(restarted).pages) == (JOBS, ())


def test_retries_that_are_due_together_keep_to_the_limit_on_locks():
    lab, _, member = with_paused_jobs()
    lab.sleep(10_100)

    assert (len(member.take()), member.take()) == (100, [])


def test_a_new_setting_reaches_all_paused_jobs():
    lab, client, member = with_paused_jobs()
    configure(client, share_retry_backoff_ms=None)
    member.take()
    lab.sleep(100)

    assert work(member) == FAILING


def test_deleted_jobs_are_given_up_and_the_others_stay():
    lab, client, member = with_paused_jobs()
    delete_records(client, "t", 300)
    member.client.send(member.fetching(max_wait_ms=100), 2)
    lab.sleep(100)

    assert positions(client) == {("t", 0): (300, 100)}
