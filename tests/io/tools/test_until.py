"""`consume --until` and `restore --until` end each partition before its first record of that time."""

import pytest

from odradek.io.client import TopicPartition
from tests.sim.commands.row import commit, create_topic
from tests.sim.commands.transfers import Transfers
from tests.support.tool_lab import ToolLab

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "log.retention.ms": "-1",
    "log.cleaner.backoff.ms": "1000",
}
BOTH_WAYS = pytest.mark.parametrize("way", [(), ("--new-offsets",)])
TOPICS = ("debits", "credits")


@pytest.fixture
def lab(monkeypatch):
    return ToolLab(monkeypatch, 1, settings=SETTINGS)


@pytest.fixture
def noon(lab):
    """The records of `orders` are named after their hours. Partition 0 has the batches 9 and 10 13 11, then 14;
    partition 1 has only an early record, and partition 2 only a late one. Returns the time of hour 12."""
    noon_ms = lab.now_ms - 86_400_000
    lab.ok("topic create orders -p 3")
    for partition, hours in ((0, [9]), (0, [10, 13, 11]), (0, [14]), (1, [8]), (2, [12])):
        lines = b"".join(b"%d %d\n" % (noon_ms + (hour - 12) * 3_600_000, hour) for hour in hours)
        lab.ok(["produce", "orders", "-p", partition, "-z", "lz4", "-f", "%T %v\\n"], stdin=lines)
    return noon_ms


def hours(outcome):
    return sorted(map(int, outcome.lines))


def test_consume_ends_each_partition_by_itself(lab, noon):
    assert hours(lab.ok(f"consume orders --until {noon}")) == [8, 9, 10]
    assert hours(lab.ok("consume orders --until -1h")) == [8, 9, 10, 11, 12, 13, 14]


def test_a_group_continues_with_the_first_record_that_was_too_late(lab, noon):
    assert hours(lab.ok(f"consume orders -g readers --until {noon}")) == [8, 9, 10]
    assert hours(lab.ok("consume orders -g readers -e")) == [11, 12, 13, 14]


def test_consume_waits_for_a_time_in_the_future(lab):
    def write_later():
        for value in (b"early", b"late"):
            lab.sleep(4)
            lab.produce("orders", 0, value)

    lab.ok("topic create orders -p 2")
    lab.start(write_later)

    outcome = lab.ok(f"consume orders --until {lab.now_ms + 6000}")

    assert (outcome.lines, round(outcome.seconds)) == (["early"], pytest.approx(6, abs=1))


def test_an_open_transaction_fails_consume_only_if_it_hides_records_from_before_the_time(lab):
    create_topic(lab.admin, "debits", [(1,)], message_timestamp_type="LogAppendTime")
    Transfers(lab.client(), "open").begin(["debits"])
    lab.sleep(1)
    between_ms = lab.now_ms
    lab.produce("debits", 0, b"hidden")
    lab.sleep(1)

    assert lab.run(f"consume debits --until {between_ms}").code == 0
    assert lab.run("consume debits --until now").code == 1


@BOTH_WAYS
def test_a_restore_lowers_offsets_to_its_ends_and_new_records_follow_there(lab, noon, tmp_path, way):
    commit(lab.admin, "billing", "orders", 5, 0, 1)
    lab.ok(["backup", tmp_path])
    restore = ["restore", tmp_path, "--prefix", "r.", *way]

    assert "3 records were written" in lab.ok([*restore, "--until", noon]).out
    assert "0 records were written" in lab.ok([*restore, "--until", noon, "--resume"]).out

    assert hours(lab.ok("consume r.orders -e")) == [8, 9, 10]
    assert lab.admin.committed_offsets("r.billing") == {
        TopicPartition("r.orders", n): at for n, at in enumerate((2, 0, 0))
    }
    lab.produce("r.orders", 0, b"15")
    assert lab.ok("consume r.orders -p 0 -e -f '%o:%v\\n'").lines == ["0:9", "1:10", "2:15"]
    assert lab.run([*restore, "--resume"]).code == 1


@pytest.mark.parametrize(
    ("later_writer", "options", "code"),
    [("first", ("--no-groups",), 1), ("second", (), 1), ("second", ("--no-groups",), 0), (None, (), 0)],
    ids=["the same producer", "with its offsets", "another producer", "no transaction"],
)
def test_a_restore_that_could_split_a_transaction_needs_permission(lab, tmp_path, later_writer, options, code):
    for name in TOPICS:
        create_topic(lab.admin, name, [(1,)], message_timestamp_type="LogAppendTime")
    writers = {name: Transfers(lab.client(), name) for name in ("first", "second")}
    writers["first"].transfer(TOPICS)
    lab.sleep(1)
    restore = ["restore", tmp_path, "--prefix", "r.", "--until", lab.now_ms, *options]
    lab.produce("debits", 0, b"plain")
    if later_writer:
        writers[later_writer].transfer(TOPICS)
    lab.ok(["backup", tmp_path])

    outcome = lab.run(restore)

    assert (outcome.code, "part of a transaction" in outcome.err) == (code, bool(code))
    if code:
        lab.ok([*restore, "--allow-inconsistent"])
    assert [lab.ok(f"consume r.{name} -e").lines for name in TOPICS] == [["first 1"]] * 2


@pytest.mark.parametrize("is_cleaned", [False, True])
def test_a_restore_refuses_a_time_whose_values_compaction_may_have_removed(lab, tmp_path, is_cleaned):
    lag = "max.compaction.lag.ms=1000" if is_cleaned else "min.compaction.lag.ms=3600000"
    lab.ok(f"topic create prices -p 1 -c cleanup.policy=compact -c {lag}")
    lab.produce("prices", 0, b"old", key=b"tea")
    lab.sleep(1)
    until_ms = lab.now_ms
    lab.produce("prices", 0, b"new", key=b"tea")
    lab.sleep(30)
    lab.ok(["backup", tmp_path])

    outcome = lab.run(["restore", tmp_path, "--prefix", "r.", "--until", until_ms])

    assert (outcome.code, "compaction may have removed" in outcome.err) == (is_cleaned, is_cleaned)
