"""Uploads, also to a store that fails."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import DENIED, UNAVAILABLE, Failed, SpaceMeasured
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.log.partition.tier import untiered_bytes
from odradek.core.requests.offsets import EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST_TIERED
from tests.support.exchanges import (
    EARLIEST,
    TOPIC,
    alter,
    batch,
    create,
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
    read,
    read_from,
    restarted,
    stored,
    tiered_lab,
    value,
)


def test_closed_segments_move_to_the_store_and_are_read_from_there():
    lab, client = filled(62)
    log = log_of(lab)
    assert (log.earliest, log.start, log.tier.end, log.tier.segments) == (0, 60, 60, 12)
    assert log.tier.size + untiered_bytes(log) == 62 * len(batch(value(0)))
    assert read_from(lab, client, 0) == list(map(value, range(62)))
    assert read(lab, client, 7).log_start_offset == produce(client, "t", batch(b"x")).log_start_offset == 0
    specials = (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD)
    assert [offset_for(lab, client, special).offset for special in specials] == [0, 60, 59, 60]


@pytest.mark.parametrize("why", [UNAVAILABLE, DENIED])
def test_a_store_that_fails_loses_nothing_and_counts_for_nothing(why):
    """KAFKA-17062: failed uploads are not part of the size."""
    lab = tiered_lab()
    lab.fail = fails(why)
    lab, client = filled(60, lab, retention_bytes="11000")
    lab.sleep(60_000)
    log = log_of(lab)
    assert (log.earliest, log.start, log.tier.size, untiered_bytes(log)) == (0, 0, 0, log.size)
    lab.fail = fails(None)
    lab.sleep(20_000)
    assert (log.earliest, log.start) == (0, 55)
    assert read_from(lab, client, 0) == list(map(value, range(60)))


def test_nothing_leaves_the_disk_before_the_decision_is_committed():
    lab, client = filled(1)
    fill(lab, client, range(1, 30))
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    lab.sleep(3 * CHECK_MS)
    assert any(name.kind == names.MANIFEST for name in stored(lab))
    assert log_of(lab).start == 0
    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(1)
    assert log_of(lab).start == 25


def test_a_manifest_is_put_only_when_the_objects_that_it_names_are_stored():
    lab, client = filled(1)
    lab.fail = lambda effect: UNAVAILABLE if type(effect) is ef.PutObject and effect.name.endswith(".index") else None
    fill(lab, client, range(1, 8))
    lab.sleep(3 * CHECK_MS)
    kinds = {name.kind for name in stored(lab)}
    assert names.part_kind(0) in kinds
    assert names.MANIFEST not in kinds

    lab.fail = fails(None)
    lab.sleep(20_000)

    assert log_of(lab).tier.end == 5


def test_uploads_go_on_after_the_start_moved_into_a_batch_beyond_the_tiered_end():
    """redpanda#26052, redpanda#27952."""
    lab, client = filled(12)
    produce(client, "t", batch(b"a", b"b", b"c", ts=lab.wall))
    lab.fail = fails(UNAVAILABLE)
    assert delete_before(lab, client, 16).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert delete_before(lab, client, 13).low_watermark == 13
    lab.fail = fails(None)
    fill(lab, client, range(15, 100))
    lab.sleep(2 * CHECK_MS)
    assert (log_of(lab).earliest, log_of(lab).start > 90) == (13, True)
    assert read_from(lab, client, 13) == [b"b", b"c", *map(value, range(15, 100))]


def yielding(lab, ms):
    """The kinds of the puts that are tried in this time, by whether they may wait.  All of them fail."""
    tried = {False: set(), True: set()}

    def fail(effect):
        if isinstance(effect, ef.PutObject):
            tried[effect.behind].add(effect.name.rpartition(".")[2])
            return UNAVAILABLE
        return None

    lab.fail = fail
    lab.sleep(ms)
    return tried


def with_backlog(**config):
    lab, client = filled(1, tiered_lab(config))
    lab.feed(SpaceMeasured(1 << 40, 1 << 39))
    fill(lab, client, range(1, 7))
    return lab


def test_batches_yield_to_clients_until_they_are_late():
    lab = with_backlog()
    assert yielding(lab, 50_000) == {True: {"log"}, False: {"index"}}
    yielding(lab, 12_000)
    assert yielding(lab, 20_000) == {True: set(), False: {"log", "index"}}


def test_nothing_yields_if_the_setting_is_0():
    assert yielding(with_backlog(**{"remote.storage.upload.yield.ms": "0"}), 5000)[True] == set()


def test_nothing_yields_once_the_disk_fills_even_before_the_next_check():
    lab = with_backlog()
    yielding(lab, 2 * CHECK_MS)
    backlog = TIERING.if_loaded(lab.node.broker).backlog
    allowed = []
    for free in (1 << 39, 1 << 38):
        lab.feed(SpaceMeasured(1 << 40, free))
        lab.act(lambda now, out: allowed.append(backlog.may_yield(now)))
    assert allowed == [True, False]

    lab.feed(SpaceMeasured(1 << 40, 5 * backlog.bytes))
    assert yielding(lab, 20_000)[True] == set()


def test_uploads_that_a_lost_manifest_has_stopped_go_on_when_its_records_are_deleted():
    lab, _ = filled(12)
    del lab.objects[log_of(lab).tier.manifest]
    lab, client = restarted(lab)
    fill(lab, client, range(12, 30))
    lab.sleep(5 * CHECK_MS)
    assert (log_of(lab).start, log_of(lab).tier.end) == (10, 10)

    assert delete_before(lab, client, offset_for(lab, client, LATEST_TIERED).offset + 1).low_watermark == 10
    lab.sleep(5 * CHECK_MS)
    assert log_of(lab).tier.end >= 25
    assert read_from(lab, client, 10) == list(map(value, range(10, 30)))


@pytest.mark.parametrize("read_fails", [False, True])
def test_records_that_are_deleted_while_an_upload_reads_them_never_reach_the_bucket(read_fails):
    lab, client = filled(1)
    fill(lab, client, range(1, 8))
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    lab.sleep(2 * CHECK_MS)
    lab.hold = lambda effect: False
    (done,) = lab.held
    assert delete_before(lab, client, 8).low_watermark == 8

    lab.feed(Failed(done.then, "ENOENT") if read_fails else done)
    assert stored(lab) == []

    fill(lab, client, range(8, 30))
    lab.sleep(2 * CHECK_MS)
    assert log_of(lab).start >= 25
    assert read_from(lab, client, 8) == list(map(value, range(8, 30)))


@pytest.mark.parametrize(
    "settings",
    [{"remote_log_copy_disable": "true"}, {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}],
    ids=["copying", "tiering"],
)
def test_a_partition_that_is_switched_off_while_it_waits_for_a_slot_uploads_nothing_and_frees_the_slot(settings):
    lab, client = filled(1, tiered_lab(limits={"tier_uploads": 1}))
    create(client, "waiting", **TIERED | {"local_retention_bytes": "-2"})
    lab.hold = lambda effect: isinstance(effect, ef.PutObject)
    fill(lab, client, range(1, 8))
    lab.sleep(2 * CHECK_MS)
    fill(lab, client, range(8), "waiting")
    lab.sleep(2 * CHECK_MS)

    assert alter(client, TOPIC, "waiting", **settings).error_code == 0
    lab.hold = lambda effect: False
    lab.release()
    fill(lab, client, range(8, 12))
    lab.sleep(2 * CHECK_MS)

    assert {name.partition.topic_id for name in stored(lab)} == {lab.node.broker.topics["t"].id}
    assert (log_of(lab).tier.end, log_of(lab, "waiting").start) == (10, 0)
