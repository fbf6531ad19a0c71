"""When records are uploaded, and when they expire."""

import attrs
import pytest

from odradek.core import effects as ef
from odradek.core.base.notes import EMPTIED_BY_RETENTION
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.requests.offsets import LATEST_TIERED
from tests.support.exchanges import (
    MAX_TIMESTAMP,
    TOPIC,
    alter,
    altering,
    batch,
)
from tests.support.tiers import (
    CHECK_MS,
    GARBAGE_MS,
    deleting,
    fill,
    filled,
    log_of,
    offset_for,
    read_from,
    stored,
    tiered_lab,
    value,
)


def test_records_of_an_idle_topic_are_uploaded_by_time_and_its_disk_is_emptied():
    """KAFKA-15272, KAFKA-15047, redpanda#28642."""
    lab, client = filled(3, tiered_lab({"remote.storage.upload.interval.ms": "5000"}), local_retention_ms="20000")
    began, log = lab.wall - 2 * CHECK_MS, log_of(lab)
    assert (log.tier.end, offset_for(lab, client, LATEST_TIERED).offset) == (0, -1)
    lab.sleep(5000)
    assert (log.tier.end, log.start) == (3, 0)
    lab.sleep(20_000)
    assert (log.start, log.size) == (3, 0)
    assert offset_for(lab, client, began).offset == offset_for(lab, client, MAX_TIMESTAMP).offset == 0
    fill(lab, client, range(3, 20))
    lab.sleep(2 * CHECK_MS)
    assert read_from(lab, client, 0) == list(map(value, range(20)))


def test_retention_by_size_counts_both_tiers_once():
    """KAFKA-15479."""
    size = len(batch(value(0)))
    lab, client = filled(100, retention_bytes=str(42 * size))
    lab.sleep(3 * CHECK_MS)
    log = log_of(lab)
    assert (log.earliest, log.tier.size, log.tier.segments) == (55, 40 * size, 8)
    assert read_from(lab, client, 55) == list(map(value, range(55, 100)))
    lab.sleep(GARBAGE_MS)
    assert min(name.offset for name in stored(lab)) == 55
    assert sum(name.kind == names.MANIFEST for name in stored(lab)) == 1


def test_both_tiers_expire_at_the_same_millisecond_and_a_huge_retention_keeps_all():
    """KAFKA-17995, KAFKA-20091."""
    lab, client = filled(12, retention_ms=str(2**63 - 1))
    lab.sleep(3 * CHECK_MS)
    log, age = log_of(lab), 6 * CHECK_MS
    assert log.earliest == 0
    alter(client, TOPIC, "t", retention_ms=str(age))
    lab.sleep(CHECK_MS)
    assert (log.earliest, log.start) == (0, 10)
    assert not lab.noted(EMPTIED_BY_RETENTION)
    lab.sleep(CHECK_MS)
    assert log.earliest == log.start == 12
    assert lab.noted(EMPTIED_BY_RETENTION)
    lab.sleep(GARBAGE_MS)
    assert not stored(lab)


def test_retention_needs_no_object_while_the_oldest_segment_stays():
    lab, _ = filled(retention_ms="600000", retention_bytes="100000")
    lab.sleep(30 * CHECK_MS)
    led = next(iter(TIERING.if_loaded(lab.node.broker).led.values()))
    TIERING.if_loaded(lab.node.broker).pages.forget(led.log.tier.manifest)
    lab.fail = lambda effect: pytest.fail("a get") if isinstance(effect, ef.GetObject) else None
    for _ in range(3):
        lab.act(led.visit)
        lab.sleep(1)
    assert led.log.earliest == 0


def test_retention_waits_for_the_high_watermark_of_a_new_leader():
    lab, _ = filled(12, local_retention_bytes="-1")
    led = next(iter(TIERING.if_loaded(lab.node.broker).led.values()))
    high = led.leader.high_watermark
    lab.checks.lower_high_watermark(led.leader, 0)
    led.log.config = attrs.evolve(led.log.config, retention_ms=1)

    lab.act(led.visit)
    lab.sleep(1)
    assert led.log.earliest == led.start == 0
    assert lab.noted("tiered retention waits for the high watermark")

    led.leader.high_watermark = high
    lab.sleep(2 * CHECK_MS)
    assert led.log.earliest == 12


def test_a_deletion_that_waits_for_the_first_tier_is_done_locally_when_tiering_is_switched_off():
    lab, client = filled(12, remote_storage_enable="false")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    lab.connect().send(altering(TOPIC, "t", remote_storage_enable="true"))
    lab.connect().send(altering(TOPIC, "t", remote_storage_enable="false", remote_log_delete_on_disable="true"))
    lab.release()
    client.send(deleting(7))
    assert (log_of(lab).config.tiered, log_of(lab).tier, log_of(lab).start) == (True, None, 0)

    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(100)

    assert client.take().topics[0].partitions[0].low_watermark == log_of(lab).earliest == 7
    assert read_from(lab, client, 7) == list(map(value, range(7, 12)))
