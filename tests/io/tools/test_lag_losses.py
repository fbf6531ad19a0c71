"""The verdict on a group does not improve because the records that it has not read are gone."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.admin.notes import ClientNote, NoteKind
from odradek.io.client.member import GroupMember
from odradek.io.tools.causes.losses import RANGES_MAX, LostOffsets
from odradek.io.tools.causes.watch import CauseWatch
from odradek.io.tools.lag import reading
from odradek.io.tools.lag.ages import Age
from odradek.io.tools.lag.monitor import Monitor, judged
from odradek.io.tools.lag.reading import read
from odradek.io.tools.lag.verdict import Status
from odradek.io.tools.lag.window import WINDOW
from tests.io.web.console.console_scene import record, topic, write
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect, wall_ms

PARTITION = TopicPartition("t", 0)


@pytest.fixture
def admin(monkeypatch):
    cluster = LabCluster(1, share_coordinator_state_topic_num_partitions="1")
    client = connect(monkeypatch, cluster)
    topic(client, "t", [record(b"x", ms=wall_ms(cluster) - 60_000)] * 10)
    return client


def watch(monitor, client):
    return [monitor.poll(client).groups["g"].partitions[PARTITION] for _ in range(WINDOW)]


@pytest.mark.parametrize(
    ("begin", "status"),
    [
        (lambda client: client.commit("g", {PARTITION: 0}), Status.STOP),
        (lambda client: client.set_share_offsets("g", {PARTITION: 0}), Status.STOP),
    ],
    ids=["stopped", "queue"],
)
def test_an_alert_outlasts_the_deletion_of_the_records(admin, begin, status):
    begin(admin)
    monitor = Monitor()
    monitor.poll(admin)
    write(admin, "t", [record(b"x", ms=1)])
    assert watch(monitor, admin)[-1].status is status

    for start in (4, 11):
        admin.delete_records({PARTITION: start}).checked()
        assert {(lag.status, lag.lost, lag.seconds >= 60) for lag in watch(monitor, admin)} == {(status, start, True)}


def test_a_loss_is_an_error_from_the_first_reading_until_the_group_moves_on(odradek, admin):
    admin.commit("g", {PARTITION: 2})
    admin.delete_records({PARTITION: 10}).checked()
    monitor = Monitor()
    assert monitor.poll(admin).groups["g"].status is Status.ERR
    (row,) = odradek.ok("group", "describe", "g", "--status", "--json").objects
    assert (row["status"], row["why"]) == ("STOP", "8 records were deleted before they were read")

    admin.commit("g", {PARTITION: 10})

    assert monitor.poll(admin).groups["g"].status is Status.OK


def test_a_deleted_marker_is_no_loss_and_only_a_warning_if_it_was_never_seen(admin):
    admin.commit("g", {PARTITION: 9})
    drained = {("g", PARTITION): Age(0.0, drained=True)}
    before = judged(None, read(admin), drained)
    admin.delete_records({PARTITION: 10}).checked()

    assert judged(before, read(admin), drained).groups["g"].status is Status.OK
    assert judged(None, read(admin), drained).groups["g"].status is Status.WARN


def test_an_alert_outlasts_the_truncation_of_the_log(admin):
    admin.commit("g", {PARTITION: 6})
    monitor = Monitor()
    watch(monitor, admin)

    report = judged(monitor.report, read(admin)._replace(ends={PARTITION: 5}), {})

    assert (report.groups["g"].status, report.groups["g"].worst.lost) == (Status.ERR, 4)


def test_a_member_that_never_commits_loses_nothing_without_a_note(admin):
    GroupMember(admin, "g", ("t",)).join()
    monitor = Monitor()
    watch(monitor, admin)

    admin.delete_records({PARTITION: 8}).checked()

    assert {(lag.status, lag.lost) for lag in watch(monitor, admin)} == {(Status.STALL, 0)}


def test_a_commit_and_a_purge_between_two_requests_are_no_loss(admin, monkeypatch):
    admin.commit("g", {PARTITION: 2})
    read_logs = reading._read_logs

    def after_a_purge(*arguments, **options):
        admin.commit("g", {PARTITION: 8})
        admin.delete_records({PARTITION: 8}).checked()
        return read_logs(*arguments, **options)

    monkeypatch.setattr(reading, "_read_logs", after_a_purge)

    assert Monitor().poll(admin).groups["g"].lost == 0


def test_the_reason_of_a_group_counts_the_losses_of_all_its_partitions(admin):
    topic(admin, "u", [record(b"x", ms=1)] * 10)
    other = TopicPartition("u", 0)
    admin.commit("g", {PARTITION: 2, other: 3})
    admin.delete_records({PARTITION: 8, other: 8}).checked()

    assert Monitor().poll(admin).groups["g"].reason == "in all, 11 records were deleted before they were read"


def lost_records(admin, monitor, causes):
    return sum(found.lost for found in causes.poll(admin, monitor.poll(admin)).groups["g"].observations)


def watcher():
    return Monitor(), CauseWatch(groups_per_poll=10, seconds_per_poll=2.0, reads_records=False)


def stop_at(admin, offset):
    """Leave a group that has had a member, so that a later commit is certainly a reset."""
    member = GroupMember(admin, "g", ("t",))
    member.join()
    member.leave()
    admin.commit("g", {PARTITION: offset})


@pytest.mark.parametrize("new_offset", [8, 10])
def test_a_loss_before_a_reset_counts_the_same_whenever_the_monitor_has_looked(admin, new_offset):
    stop_at(admin, 2)
    steady, seldom, late = watcher(), watcher(), watcher()
    assert [lost_records(admin, *each) for each in (steady, seldom)] == [0, 0]
    admin.delete_records({PARTITION: 8}).checked()
    lost_records(admin, *steady)

    admin.commit("g", {PARTITION: new_offset})

    assert [lost_records(admin, *each) for each in (steady, seldom, late)] == [6, 6, 6]


def test_records_that_are_deleted_after_a_reset_has_skipped_them_are_no_loss(admin):
    stop_at(admin, 2)
    steady = watcher()
    admin.commit("g", {PARTITION: 10})
    lost_records(admin, *steady)

    admin.delete_records({PARTITION: 8}).checked()

    assert lost_records(admin, *steady) == 0


def jump(offset, start, total):
    return ClientNote(NoteKind.READ_BELOW_START, total=total, numbers={"offset": offset, "start": start})


@pytest.mark.parametrize(
    ("known", "notes", "records"),
    [
        ((), [jump(30, 40, 10), jump(30, 40, 10)], 10),
        ((), [jump(130, 150, 120)], 120),
        ((range(10, 110),), [jump(130, 150, 120)], 120),
        ((range(10, 110),), [jump(130, 150, 20)], 120),
        (tuple(range(3 * n, 3 * n + 2) for n in range(2 * RANGES_MAX)), [], 4 * RANGES_MAX),
    ],
    ids=["two nodes", "two losses in one note", "the first is known", "a node has restarted", "very many"],
)
def test_each_lost_offset_counts_once(known, notes, records):
    lost = LostOffsets()
    for offsets in known:
        lost = lost.with_range(offsets, 0)
    for note in notes:
        lost = lost.with_note(note, 0)

    assert lost.records == records
    assert len(lost.ranges) <= RANGES_MAX
