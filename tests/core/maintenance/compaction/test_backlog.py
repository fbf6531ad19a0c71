"""A node reports that compaction does not keep up, and stays silent in the nearest innocent cases."""

import pytest

from odradek.core.effects import Append, Clean
from odradek.core.events import Failed
from odradek.core.maintenance.compaction.backlog import BEHIND, WhyBehind
from tests.support.compacting import LARGE, Compacted, keyed
from tests.support.exchanges import produce

CHECK_MS = 15_000


def with_slow_passes(**settings: str) -> Compacted:
    """Return a topic with six closed segments, whose passes end only when the test releases them."""
    topic = Compacted({"log.cleaner.backoff.ms": str(CHECK_MS)}, **settings)
    topic.lab.hold = lambda effect: type(effect) is Clean
    topic.write(*(f"{key}{LARGE}" for key in range(7))).wait(2 * CHECK_MS)
    assert topic.cleaner.running is not None
    return topic


def reported(topic: Compacted) -> list[WhyBehind]:
    observations = [seen for seen in topic.lab.node.broker.observations.current.values() if seen.kind == BEHIND]
    return [reason for reason in WhyBehind for seen in observations if reason.value in seen.detail]


def test_a_log_that_doubles_during_its_pass_is_reported_until_compaction_has_caught_up() -> None:
    topic = with_slow_passes().write(*[LARGE] * 8).wait(4 * CHECK_MS)
    assert reported(topic) == [WhyBehind.OUTPACED]

    topic.lab.release()
    assert reported(topic.wait(2 * CHECK_MS)) == [WhyBehind.OUTPACED]

    topic.lab.release()
    assert reported(topic.wait(CHECK_MS)) == []


def test_a_log_that_always_needs_a_long_pass_and_does_not_grow_is_not_reported() -> None:
    topic = with_slow_passes()
    for _ in range(4):
        assert reported(topic.write(*[LARGE] * 3).wait(8 * CHECK_MS)) == []
        topic.lab.release()
    assert topic.cleaner.passes == 4


def test_a_burst_during_a_short_pass_is_not_reported() -> None:
    topic = with_slow_passes().write(*[LARGE] * 30).wait(CHECK_MS)

    assert reported(topic) == []


@pytest.mark.parametrize(("lag_ms", "reasons"), [(10_000, [WhyBehind.OVERDUE]), (100_000, [])])
def test_a_pass_may_end_a_little_after_the_maximum_lag(lag_ms: int, reasons: list[WhyBehind]) -> None:
    topic = with_slow_passes(max_compaction_lag_ms=str(lag_ms)).wait(6 * CHECK_MS)

    assert topic.cleaner.late_ms > 0
    assert reported(topic) == reasons


@pytest.mark.parametrize(("failures", "reasons"), [(2, [WhyBehind.FAILING]), (1, [])])
def test_only_repeated_failures_are_reported(failures: int, reasons: list[WhyBehind]) -> None:
    topic = with_slow_passes()
    for _ in range(failures):
        topic.lab.feed(Failed(topic.lab.held.pop().then, "ENOSPC"))
        topic.wait(5 * CHECK_MS)

    assert reported(topic) == reasons


def test_a_full_disk_is_not_also_reported_as_slow_compaction_until_a_pass_fails_without_it() -> None:
    topic = with_slow_passes()
    fullness = topic.lab.node.broker.store.committer.fullness
    topic.lab.fail = lambda effect: "ENOSPC" if type(effect) is Append else None
    assert produce(topic.client, "t", bytes(keyed("a=1", topic.lab.wall))).error_code
    for _ in range(4):
        topic.lab.feed(Failed(topic.lab.held.pop().then, "ENOSPC"))
        assert reported(topic.wait(9 * CHECK_MS)) == []
    assert fullness.full

    topic.lab.feed(Failed(topic.lab.held.pop().then, "ENOSPC"))
    topic.wait(2 * CHECK_MS).lab.fail = lambda effect: None
    assert reported(topic.wait(20 * CHECK_MS)) == []
    assert not fullness.was_recently_full

    topic.lab.feed(Failed(topic.lab.held.pop().then, "EIO"))
    assert reported(topic.wait(6 * CHECK_MS)) == [WhyBehind.FAILING]
