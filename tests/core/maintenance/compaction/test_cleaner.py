"""Passes on a node: their ends, and what may happen meanwhile."""

from collections.abc import Callable

import pytest

from odradek.core.effects import Clean, StopCleaning
from tests.support.compacting import EAGER, LARGE, Compacted, read_through
from tests.support.exchanges import BROKER, TOPIC, alter, commit, committed, create, delete_records, deletion, find


def copies(topic: Compacted) -> list[str]:
    return [name for name in topic.lab.files if name.count(".") == 2]


@pytest.mark.parametrize("durability", ["sync", "replicated"])
@pytest.mark.parametrize("orderly", [False, True])
def test_a_compacted_log_is_the_same_after_a_restart_and_needs_no_pass(durability: str, orderly: bool) -> None:
    topic = Compacted(durability=durability).write("a=1 b=1", LARGE, "a=2", LARGE).wait()
    if orderly:
        topic.lab.stop()
    topic.restart()
    assert topic.wait().read() == "1:b=1 3:a=2"
    assert topic.cleaner.passes == 0
    on_disk = [name for name in topic.lab.files if name.startswith(topic.log.name) and name.endswith(".log")]
    assert sorted(on_disk) == [one.file for one in topic.log.segments]


def test_without_a_driver_that_cleans_or_with_the_cleaner_off_all_records_stay() -> None:
    for topic in (Compacted(cleans=False), Compacted({"log.cleaner.enable": "false"})):
        assert topic.write("a=1", "a=2", LARGE).wait().read() == "0:a=1 1:a=2"


def test_the_policy_changes_on_a_live_topic() -> None:
    topic = Compacted(cleanup_policy="delete").write("a=1 =x", "a=2", LARGE).wait()
    assert topic.cleaner is None
    alter(topic.client, TOPIC, "t", cleanup_policy="compact")
    assert topic.wait().read() == "2:a=2"
    alter(topic.client, TOPIC, "t", cleanup_policy="delete")
    assert topic.write("a=3", LARGE).wait().read() == "2:a=2 4:a=3"


@pytest.mark.parametrize(
    "change",
    [
        lambda client: alter(client, TOPIC, "t", cleanup_policy="delete"),
        lambda client: client.request(deletion("t")),
        lambda client: delete_records(client, "t", 2),
    ],
)
def test_a_pass_is_stopped_and_discarded_if_its_log_changed(change: Callable[..., object]) -> None:
    topic = Compacted(cleanup_policy="compact,delete")
    effects: list[object] = []
    topic.lab.hold, topic.lab.fail = lambda effect: type(effect) is Clean, effects.append
    assert copies(topic.write("a=1", "a=2", LARGE).wait())
    change(topic.client)
    topic.wait().lab.release()
    assert [type(one) for one in effects].count(StopCleaning) == 1
    assert (copies(topic), topic.cleaner.passes) == ([], 0)


def test_a_failing_log_is_tried_ever_less_often_and_delays_no_other() -> None:
    topic = Compacted().write("a=1", "a=2", LARGE)
    create(topic.client, "u", **EAGER)
    topic.lab.fail = lambda effect: "EIO" if type(effect) is Clean and effect.job.name == topic.log.name else None
    topic.write("a=1", "a=2", LARGE, topic="u").wait(1000)
    assert read_through(topic.client, topic="u") == "1:a=2"
    assert [one.fields["after_ms"] for one in topic.lab.notes if "after_ms" in one.fields] == [100, 200, 400, 800]
    topic.lab.fail = lambda effect: None
    assert topic.wait(1000).read() == "1:a=2"
    assert not topic.cleaner.backoffs


def test_a_damaged_input_quarantines_its_log() -> None:
    topic = Compacted().write("a=1", "a=2", LARGE)
    log = topic.log
    topic.lab.files[log.segments[0].file][-2] ^= 1
    topic.wait()
    assert "damaged batch" in log.quarantined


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
