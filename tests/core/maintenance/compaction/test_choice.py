"""When a log gets a pass, and how far."""

from tests.support.compacting import LARGE, Compacted


def test_the_active_segment_is_not_compacted() -> None:
    topic = Compacted().write("a=1", "a=2").wait()
    assert topic.read() == "0:a=1 1:a=2"
    assert topic.write(LARGE, "a=3").wait().read() == "1:a=2 3:a=3"


def test_a_log_waits_for_its_dirty_ratio() -> None:
    topic = Compacted(min_cleanable_dirty_ratio="0.5").write(LARGE, "a=1").wait()
    assert topic.write("a=2", LARGE).wait().read() == "1:a=1 2:a=2"
    assert topic.write(LARGE).wait().read() == "2:a=2"


def test_young_records_wait_for_the_minimum_lag() -> None:
    topic = Compacted(min_compaction_lag_ms="1000").write("a=1", "a=2", LARGE)
    assert topic.wait(900).read() == "0:a=1 1:a=2"
    assert topic.wait().read() == "1:a=2"


def test_the_maximum_lag_holds_for_an_idle_log_too() -> None:
    topic = Compacted(max_compaction_lag_ms="1000", min_cleanable_dirty_ratio="1", delete_retention_ms="0")
    assert topic.write("a=1", "a").wait(900).read() == "0:a=1 1:a"
    assert topic.wait(5000).read() == "1:a"
    assert topic.cleaner.passes == 1
    topic.restart()
    assert topic.write("b=1").wait(5000).read() == "2:b=1"


def test_the_tombstones_of_an_idle_log_expire_in_one_more_pass() -> None:
    topic = Compacted(delete_retention_ms="1000").write("a=1 b=1", "a", LARGE)
    assert topic.wait(900).read() == "1:b=1 2:a"
    assert topic.wait(5000).read() == "1:b=1"
    assert topic.cleaner.passes == 2


def test_nothing_above_the_high_watermark_is_compacted() -> None:
    topic = Compacted().write("a=1", LARGE, "a=2", LARGE)
    topic.lab.node.broker.leader_of("t", 0).high_watermark = 2
    assert topic.wait().log.cleaned.end == 2
