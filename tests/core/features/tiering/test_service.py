"""Tiering on a node: switching it on and off, and what it costs."""

import sys

from odradek.core.errors import ErrorCode
from odradek.core.features.tiering.key import TIERING
from tests.support.exchanges import (
    EARLIEST,
    TOPIC,
    alter,
)
from tests.support.lab import Lab
from tests.support.tiers import (
    CHECK_MS,
    GARBAGE_MS,
    delete_before,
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


def test_a_topic_with_records_can_become_tiered_pause_and_end_it():
    lab, client = filled(30, remote_storage_enable="false")
    delete_before(lab, client, 7)
    assert alter(client, TOPIC, "t", remote_storage_enable="true").error_code == 0
    lab.sleep(2 * CHECK_MS)
    log = log_of(lab)
    assert (log.earliest, log.start) == (7, 25)

    assert "identical value" in alter(client, TOPIC, "t", remote_log_copy_disable="true").error_message
    assert alter(client, TOPIC, "t", remote_log_copy_disable="true", local_retention_bytes="-2").error_code == 0
    fill(lab, client, range(30, 50))
    lab.sleep(2 * CHECK_MS)
    assert log.tier.end == 25
    assert read_from(lab, client, 7) == list(map(value, range(7, 50)))

    for off in ("false", None):
        assert alter(client, TOPIC, "t", remote_storage_enable=off).error_code == ErrorCode.INVALID_CONFIG
    assert alter(client, TOPIC, "t", remote_storage_enable="false", remote_log_delete_on_disable="true").error_code == 0
    assert offset_for(lab, client, EARLIEST).offset == 25
    assert alter(client, TOPIC, "t", remote_storage_enable="true", remote_log_copy_disable="false").error_code == 0
    lab.sleep(GARBAGE_MS)
    assert min(name.offset for name in stored(lab)) == 25
    assert read_from(lab, lab.connect(), 25) == list(map(value, range(25, 50)))


def test_a_node_that_lost_its_store_says_so_and_keeps_its_records():
    """KAFKA-19425."""
    lab, _ = filled()
    lab = Lab(lab.files).boot()
    client = lab.connect()
    fill(lab, client, range(60, 80))
    lab.sleep(GARBAGE_MS)
    assert lab.noted("tiered topics need remote.storage.url: this node neither uploads nor reads them")
    assert (read(lab, client, 0).error_code, log_of(lab).earliest, log_of(lab).start) == (0, 0, 55)


def test_a_node_without_a_store_loads_nothing_of_tiering(monkeypatch):
    for name in [name for name in sys.modules if name.startswith("odradek.core.features.tiering")]:
        monkeypatch.delitem(sys.modules, name)
    lab, client = filled(10, Lab().boot(), remote_storage_enable="false")
    assert read_from(lab, client, 0)
    assert not [name for name in sys.modules if name.startswith("odradek.core.features.tiering")]


def test_start_and_memory_do_not_grow_with_the_number_of_segments():
    costs = []
    for count in (100, 1500):
        lab, _ = filled(count, tiered_lab(limits={"tier_page_entries": 64}), segment_bytes="1024")
        lab.sleep(20 * CHECK_MS)
        lab, _ = restarted(lab)
        lab.sleep(2 * CHECK_MS)
        costs.append((len(lab.files), TIERING.if_loaded(lab.node.broker).pages.bytes, len(log_of(lab).segments)))
    assert costs[0] == costs[1]
