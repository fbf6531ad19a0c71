"""Passes on a node: their ends, and what may happen meanwhile."""

from odradek.core.effects import Clean, Replace
from odradek.core.events import Stopping
from odradek.core.log.files.inventory import revision_of
from tests.support.compacting import EAGER, LARGE, Compacted, read_through
from tests.support.exchanges import BROKER, TOPIC, alter, commit, committed, create, delete_records, find


def test_without_a_driver_that_cleans_or_with_the_cleaner_off_all_records_stay() -> None:
    for topic in (Compacted(cleans=False), Compacted({"log.cleaner.enable": "false"})):
        assert topic.write("a=1", "a=2", LARGE).wait().read() == "0:a=1 1:a=2"


def test_retention_waits_for_a_pass_and_counts_what_is_left() -> None:
    broker = {"log.retention.check.interval.ms": "500"}
    topic = Compacted(broker, cleanup_policy="compact,delete", retention_bytes="3000")
    topic.lab.hold = lambda effect: type(effect) is Clean
    topic.write("a=1", *[LARGE] * 9).wait(600).lab.release()
    assert topic.wait(600).read() == "0:a=1"
    topic.write(*(f"k{n}{LARGE}" for n in range(4))).wait(600).lab.release()
    assert topic.log.start > 0
    assert 3000 <= topic.log.size < 4100


def test_the_offsets_of_groups_are_compacted_and_replayed() -> None:
    topic = Compacted({"offsets.topic.segment.bytes": "1024", "offsets.topic.num.partitions": "1"})
    find(topic.client, "g")
    commit(topic.client, "quiet", "t", 7)
    for offset in range(100):
        commit(topic.client, "g", "t", offset)
    topic.wait().restart()
    assert topic.lab.node.broker.leader_of("__consumer_offsets", 0).log.size < 1500
    assert [committed(topic.client, group, "t").committed_offset for group in ("quiet", "g")] == [7, 99]


def test_a_log_that_is_always_overdue_lets_others_take_turns() -> None:
    topic = Compacted(max_compaction_lag_ms="1")
    create(topic.client, "u", **EAGER)
    topic.lab.hold = lambda effect: type(effect) is Clean
    topic.write("a=1", "a=2", LARGE, topic="u")
    for _ in range(2):
        topic.write("a=1").wait().write("a=2").wait().lab.release()
    assert read_through(topic.client, topic="u") == "1:a=2"


def test_a_dirty_ratio_above_one_is_refused() -> None:
    client = Compacted().client
    assert "no more than 1" in alter(client, BROKER, "", log_cleaner_min_cleanable_ratio="50").error_message
    assert "no more than 1" in alter(client, TOPIC, "t", min_cleanable_dirty_ratio="50").error_message


def test_the_files_of_a_pass_that_ends_during_a_shutdown_are_removed_by_the_next_start() -> None:
    topic = Compacted()
    lab = topic.lab
    lab.hold = lambda effect: type(effect) is Clean
    topic.write("a=1", "a=2", LARGE).wait()
    copies = {file for file in lab.files if file.startswith(topic.log.name) and revision_of(file)}
    lab.hold = lambda effect: type(effect) is Replace
    lab.feed(Stopping())
    while lab.held:
        lab.release()
    assert lab.halted == ""
    assert copies & set(lab.files)

    topic.restart()

    assert not copies & set(lab.files)
    assert topic.read() == "0:a=1 1:a=2"


def test_records_that_were_deleted_during_a_pass_do_not_return_with_the_next_one() -> None:
    topic = Compacted(cleanup_policy="compact,delete")
    topic.lab.hold = lambda effect: type(effect) is Clean
    topic.write("a=1", "b=1", LARGE).wait()
    assert delete_records(topic.client, "t", 3).low_watermark == 3
    topic.write("a=2", "a=3", LARGE)
    topic.lab.hold = lambda effect: False
    topic.lab.release()

    topic.wait().restart()

    assert (topic.log.start, topic.read()) == (3, "4:a=3")
