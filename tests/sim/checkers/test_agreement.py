"""Replicas hold the same bytes below any high watermark; an epoch has one leader."""

from types import SimpleNamespace

import pytest

from odradek.core.log.config import Durability, LogConfig
from odradek.core.records.build import Record, build
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.agreement import Agreement, check_fenced
from odradek.sim.checkers.invariants import Marks
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import Disk
from odradek.sim.world.randomness import stream


class Replica:
    """One log of one node, with batches of one record each."""

    def __init__(self, name: str, *values: bytes, durability: str = "sync") -> None:
        self.name = name
        self.disk = Disk(stream(name))
        self.log = SimpleNamespace(
            name="t-0",
            start=0,
            quarantined="",
            cleaned=None,
            segments=[SimpleNamespace(base=0, file="t-0/0.log")],
            config=LogConfig(durability=Durability[durability.upper()]),
        )
        self.grow(*values)

    def grow(self, *values: bytes, at: int = 0) -> None:
        for offset, value in enumerate(values, at):
            batch = build([Record(offset, 0, None, value)], base_offset=offset, leader_epoch=1)
            self.disk.append("t-0/0.log", bytes(batch))


@pytest.fixture
def agreement():
    return Agreement(World("1"), {})


def read(agreement, replica, high):
    agreement._read(replica, "t", replica.log, high)


def test_replicas_agree_as_far_as_both_have_committed(agreement):
    read(agreement, Replica("n1", b"a", b"b", b"c"), 2)
    other = Replica("n2", b"a", b"b", b"x")

    read(agreement, other, 2)
    with pytest.raises(Violation, match=r"^CommittedStable"):
        read(agreement, Replica("n3", b"a", b"x"), 2)


def test_what_is_deleted_may_differ(agreement):
    read(agreement, Replica("n1", b"a", b"b"), 2)
    other = Replica("n2", b"x", b"b")
    other.log.start = 1
    read(agreement, other, 2)


def test_what_was_read_once_is_not_read_again_but_what_follows_is(agreement):
    one, other = Replica("n1", b"a"), Replica("n2", b"a")
    read(agreement, one, 1)
    read(agreement, other, 1)
    one.grow(b"b", at=1)
    other.grow(b"x", at=1)

    read(agreement, one, 2)
    with pytest.raises(Violation, match=r"^CommittedStable"):
        read(agreement, other, 2)


@pytest.mark.parametrize(
    ("durability", "elsewhere", "forgiven"),
    [("replicated", False, True), ("replicated", True, False), ("sync", False, False)],
)
def test_a_power_cut_may_take_what_was_not_synced_unless_the_others_had_it(agreement, durability, elsewhere, forgiven):
    read(agreement, Replica("n1", b"a", durability=durability), 1)

    agreement.power_cut(elsewhere)

    changed = Replica("n2", b"x", durability=durability)
    if forgiven:
        read(agreement, changed, 1)
    else:
        with pytest.raises(Violation):
            read(agreement, changed, 1)


def test_what_a_power_cut_took_from_one_replica_may_be_gone_later_though_another_had_it(agreement):
    one = Replica("n1", b"a", b"b", durability="replicated")
    read(agreement, one, 2)
    agreement.power_cut(False)
    read(agreement, one, 2)

    read(agreement, Replica("n2", b"a", b"x", b"c", durability="replicated"), 3)
    with pytest.raises(Violation, match=r"at 2"):
        read(agreement, Replica("n3", b"a", b"x", b"y", durability="replicated"), 3)


def leading(epoch, applied=7, end=9):
    """A node that leads a partition."""
    leader = Leader.__new__(Leader)
    leader.name, leader.partition, leader.epoch = "t", SimpleNamespace(partition=0), epoch
    leader.replicas, leader.log = (1, 2), SimpleNamespace(name="t-0", end=end, quarantined="")
    leader.isr, leader.adding, leader.chosen_min_isr = (1, 2), (), 2
    replicas, metadata = SimpleNamespace(by_log={"t-0": leader}), SimpleNamespace(applied=applied, controller=None)
    return SimpleNamespace(broker=SimpleNamespace(ready=True, replicas=replicas, metadata=metadata))


def test_two_do_not_lead_a_partition_in_one_epoch_and_each_that_begins_is_told_of(agreement):
    told = []
    agreement.led = lambda place, node, epoch: told.append((place, node, epoch))

    agreement._successions("n1", 1, leading(3, applied=7))
    agreement._successions("n1", 1, leading(3, applied=8))
    agreement._successions("n2", 1, leading(4, applied=8))

    assert told == [(("t", 0), "n1", 3), (("t", 0), "n2", 4)]
    with pytest.raises(Violation, match=r"^OneLeaderPerEpoch"):
        agreement._successions("n2", 1, leading(3, applied=9))


def test_nothing_is_committed_while_too_few_are_in_sync(agreement):
    node = leading(3)
    leader = node.broker.replicas.by_log["t-0"]
    leader.isr, leader.partition_epoch, leader.high_watermark = (1,), 5, 8
    host = SimpleNamespace(name="n1", lives=1, node=node)
    agreement.stepped(host, None, [])

    leader.high_watermark = 9
    with pytest.raises(Violation, match=r"^NoLossBelowMinIsrFailures"):
        agreement.stepped(host, None, [])

    leader.partition_epoch = 6  # Another joined, and left again, in one step.
    agreement.stepped(host, None, [])


def test_nobody_leads_an_epoch_in_two_of_its_lives(agreement):
    agreement._successions("n1", 1, leading(3))
    agreement.began(SimpleNamespace(name="n1"))

    with pytest.raises(Violation, match=r"^OneLeaderPerEpoch"):
        agreement._successions("n1", 2, leading(3))


def test_who_is_elected_has_all_that_was_committed(agreement):
    marks = agreement.marks["n1"] = Marks()
    marks.high_watermarks["t-0"] = 8
    agreement._successions("n2", 1, leading(4, end=8))

    with pytest.raises(Violation, match=r"^CandidateCompleteness"):
        agreement._successions("n3", 1, leading(5, end=7))


def test_who_hears_late_of_an_election_that_others_have_followed_may_have_less(agreement):
    agreement.marks["n1"] = marks = Marks()
    agreement._successions("n1", 1, leading(5))
    marks.high_watermarks["t-0"] = 9

    agreement._successions("n2", 1, leading(4, end=7))


def test_a_fenced_broker_is_in_no_isr_but_its_own():
    def image(*isr):
        partition = SimpleNamespace(isr=isr)
        brokers = {1: SimpleNamespace(fenced=False), 2: SimpleNamespace(fenced=True)}
        return SimpleNamespace(brokers=brokers, topics={"t": SimpleNamespace(name="t", partitions=(partition,))})

    check_fenced(image(1))
    check_fenced(image(2))
    with pytest.raises(Violation, match=r"^FencedNotInMultiIsr"):
        check_fenced(image(1, 2))


def test_a_replica_that_begins_to_lead_without_a_change_of_the_metadata_is_checked_too(agreement):
    marks = agreement.marks["n1"] = Marks()
    marks.high_watermarks["t-0"] = 8
    searching_the_bucket = leading(4, end=7)
    searching_the_bucket.broker.replicas.by_log["t-0"] = SimpleNamespace()
    agreement._successions("n2", 1, searching_the_bucket)

    with pytest.raises(Violation, match=r"^CandidateCompleteness"):
        agreement._successions("n2", 1, leading(4, end=7))
