"""A command that leaves a wrong result or a gap refuses first, or exits with 1. Each test has its innocent twin."""

import pytest

from odradek.core.records.read import Record
from odradek.io.cli.manage import reset
from odradek.io.client import TopicPartition
from odradek.io.client.producer import Producer
from tests.support.tool_lab import ToolLab

ORDERS = TopicPartition("orders", 0)
DAY_MS = 86_400_000


@pytest.fixture
def lab(monkeypatch):
    lab = ToolLab(monkeypatch, 1)
    lab.ok(f"topic create orders -c retention.ms=-1 -c message.timestamp.after.max.ms={2 * DAY_MS}")
    return lab


@pytest.fixture
def at_three(lab):
    """The group `billing` is at offset 3 of a log from 2 to 5."""
    lab.produce("orders", 0, *[b"order"] * 5)
    lab.admin.commit("billing", {ORDERS: 3})
    lab.ok("topic delete-records orders --before 2 --execute")
    return lab


def reset_with(lab, options):
    done = lab.run(f"group reset-offsets billing --topic orders {options} --execute")
    return done.code, lab.admin.committed_offsets("billing")[ORDERS]


@pytest.mark.parametrize(
    ("options", "outcome"),
    [("--to 1714557600000", (1, 3)), ("--to 1", (1, 3)), ("--to 5", (0, 5)), ("--shift-by -100", (0, 2))],
)
def test_a_reset_to_an_offset_outside_the_log_is_refused(at_three, options, outcome):
    assert reset_with(at_three, options) == outcome


def test_kafkas_tool_still_takes_the_nearest_offset(at_three):
    at_three.ok("kafka-consumer-groups --reset-offsets --group billing --topic orders --to-offset 99 --execute")

    assert at_three.admin.committed_offsets("billing") == {ORDERS: 5}


@pytest.mark.parametrize(("options", "outcome"), [("--shift-by 1", (1, 3)), ("--shift-by -1", (0, 2))])
def test_a_reset_skips_nothing_while_a_transaction_holds_offsets(at_three, monkeypatch, options, outcome):
    monkeypatch.setattr(reset, "reset_warnings", lambda *_: ["a transaction holds offsets"])

    assert reset_with(at_three, options) == outcome


@pytest.mark.parametrize(("days", "code", "left"), [((-3, 1, -3), 1, 2), ((-3, 1), 0, 1), ((-3, 0, 1, 0), 0, 3)])
def test_a_deletion_by_age_fails_if_a_future_timestamp_may_hide_old_records(lab, days, code, left):
    producer = Producer(lab.admin, told=lambda delivery: None)
    for day in days:
        producer.put(*ORDERS, Record(0, lab.now_ms + day * DAY_MS, None, b"order", ()))
    producer.flush()

    done = lab.run("topic delete-records orders --before @-1d --execute")

    assert (done.code, len(lab.ok("consume orders -e").lines)) == (code, left)
