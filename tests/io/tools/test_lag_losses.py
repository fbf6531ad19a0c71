"""The verdict on a group does not improve because the records that it has not read are gone."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.member import GroupMember
from odradek.io.tools.lag.ages import Age
from odradek.io.tools.lag.monitor import Monitor, judged
from odradek.io.tools.lag.reading import read
from odradek.io.tools.lag.verdict import WINDOW, Status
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
        (lambda client: GroupMember(client, "g", ("t",)).join(), Status.STALL),
    ],
    ids=["stopped", "queue", "never committed"],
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
