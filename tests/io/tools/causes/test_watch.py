"""What the watch says of groups and topics over time, also without the nodes' notes. Time is simulated."""

from contextlib import suppress

import pytest

from odradek.io.base.advice import recommended_commands
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin import notes
from odradek.io.client.errors import ServerError, Unreachable
from odradek.io.client.fetcher import fetch_batches
from odradek.io.client.member import GroupMember
from odradek.io.tools.causes.note_sentences import LOSS_MS
from odradek.io.tools.causes.topics import SHORT_LIVED_MIN, observe_topics
from odradek.io.tools.causes.watch import CauseWatch, observe_group, observe_missing_groups
from odradek.io.tools.groups.rebalances import REBALANCES_MIN
from odradek.io.tools.lag import burrow
from odradek.io.tools.lag.metrics import exposition
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.lag.observation import Cause
from odradek.io.tools.lag.verdict import Status
from odradek.io.tools.lag.window import WINDOW
from tests.io.web.console.console_scene import record, topic, write
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect, hide_node_state, wall_ms

PARTITION = TopicPartition("t", 0)


@pytest.fixture
def cluster():
    return LabCluster(1)


@pytest.fixture
def admin(monkeypatch, cluster):
    client = connect(monkeypatch, cluster)
    topic(client, "t", [record(b"x", ms=wall_ms(cluster))] * 10)
    return client


@pytest.fixture
def without_notes(monkeypatch):
    hide_node_state(monkeypatch)


@pytest.fixture
def poll(admin):
    monitor, watch = Monitor(), CauseWatch(groups_per_poll=10, seconds_per_poll=5.0)
    return lambda: watch.poll(admin, monitor.poll(admin))


def application(admin):
    return Client(admin.cluster_name, client_id="app")


def joined(client):
    member = GroupMember(client, "g", ("t",))
    member.join()
    return member


def jump(client, offset):
    with suppress(ServerError):
        fetch_batches(client.node(client.leader(PARTITION)), PARTITION, offset, 1000)


def test_a_past_loss_warns_for_15_minutes_and_leaves_the_status_of_burrow(admin, cluster, poll):
    admin.commit("g", {PARTITION: 2})
    admin.delete_records({PARTITION: 8}).checked()
    consumer = application(admin)
    member = joined(consumer)
    jump(consumer, 2)
    member.commit({PARTITION: 10})

    report = poll()
    assert (report.groups["g"].status, report.groups["g"].lost) == (Status.WARN, 6)
    assert burrow.answer(report, f"{burrow.PREFIX}/local/consumer/g/status")[1]["status"]["status"] == "OK"
    assert 'odradek_group_lost_records{consumergroup="g"} 6\n' in exposition(report)
    assert 'odradek_group_cause{consumergroup="g",cause="records-lost"} 1\n' in exposition(report)

    cluster.run(LOSS_MS - 60_000)
    assert poll().groups["g"].status is Status.WARN
    cluster.run(120_000)
    report = poll()
    assert (report.groups["g"].status, report.groups["g"].reason) == (Status.OK, "")
    assert 'odradek_group_lost_records{consumergroup="g"} 0\n' in exposition(report)
    assert [(observation.cause, observation.is_recent) for observation in report.groups["g"].observations] == [
        (Cause.RECORDS_LOST, False)
    ]


def test_a_second_loss_adds_to_the_first(admin, poll):
    admin.commit("g", {PARTITION: 0})
    admin.delete_records({PARTITION: 4}).checked()
    consumer = application(admin)
    member = joined(consumer)
    jump(consumer, 0)
    member.commit({PARTITION: 5})
    assert poll().groups["g"].lost == 4

    admin.delete_records({PARTITION: 8}).checked()

    assert poll().groups["g"].lost == 7


def test_a_loss_of_a_stopped_group_grows_old(admin, cluster, poll):
    admin.commit("g", {PARTITION: 0})
    admin.delete_records({PARTITION: 3}).checked()
    poll()
    admin.commit("g", {PARTITION: 4})
    admin.delete_records({PARTITION: 8}).checked()
    poll()

    cluster.run(120_000)

    assert "7 records of t-0 were deleted before the group had read them, last 2 min ago" in poll().groups["g"].reason


def test_skipped_records_are_reported_with_the_way_back_until_the_group_takes_it(admin, poll):
    admin.commit("g", {PARTITION: 1})
    admin.delete_records({PARTITION: 3}).checked()
    consumer = application(admin)
    member = joined(consumer)
    for offset in (1, 10):
        jump(consumer, offset)
    member.commit({PARTITION: 10})
    member.leave()

    def skips():
        return [found for found in poll().groups["g"].observations if found.cause is Cause.RECORDS_SKIPPED]

    (found,) = skips()
    assert (poll().groups["g"].lost, found.skipped) == (2, 7)
    assert recommended_commands(found.advice) == ["odradek group reset-offsets g --topic t:0 --to 3"]
    admin.commit("g", {PARTITION: 3})
    assert skips() == []


def test_a_member_at_an_emptied_log_has_no_stall_and_its_loss_lapses(admin, cluster, poll, monkeypatch):
    monkeypatch.setattr("odradek.io.client.member.SESSION_TIMEOUT_MS", 2 * LOSS_MS)
    admin.commit("g", {PARTITION: 2})
    admin.delete_records({PARTITION: 10}).checked()
    consumer = application(admin)
    joined(consumer)
    jump(consumer, 2)

    group = [poll() for _ in range(WINDOW)][-1].groups["g"]
    assert (group.status, group.lost, group.stalled_partitions, group.lag) == (Status.WARN, 8, 0, 0)
    cluster.run(LOSS_MS + 1000)
    assert (poll().groups["g"].status, poll().groups["g"].lost) == (Status.OK, 0)


def test_a_reader_that_looks_like_a_member_is_no_loss_of_a_group_that_had_committed_those_records(admin, cluster, poll):
    joined(application(admin)).commit({PARTITION: 10})
    admin.delete_records({PARTITION: 8}).checked()
    cluster.run(1000)

    jump(application(admin), 0)

    assert (poll().groups["g"].status, poll().groups["g"].lost) == (Status.OK, 0)


def test_only_groups_that_may_keep_rebalancing_need_a_turn_and_they_have_no_status_until_then(admin):
    for name, restarts in {"calm": 1, "restless-1": REBALANCES_MIN, "restless-2": REBALANCES_MIN}.items():
        admin.commit(name, {PARTITION: 10})
        for _ in range(restarts):
            member = GroupMember(admin, name, ("t",))
            member.join()
            member.leave()

    report = CauseWatch(groups_per_poll=1, seconds_per_poll=5.0).poll(admin, Monitor().poll(admin))

    assert [group.status for group in report.groups.values()] == [Status.OK, Status.WARN, None]


def test_no_group_is_ok_while_the_notes_cannot_be_read(admin, poll, monkeypatch):
    admin.commit("g", {PARTITION: 10})

    def time_out(*arguments):
        raise Unreachable("no response")

    monkeypatch.setattr(notes, "_of_node", time_out)

    assert poll().groups["g"].status is None


def test_without_notes_a_loss_that_the_watch_has_seen_outlasts_the_next_commit(admin, poll, without_notes):
    admin.commit("g", {PARTITION: 2})
    admin.delete_records({PARTITION: 8}).checked()
    member = joined(application(admin))
    assert poll().groups["g"].lost == 6

    member.commit({PARTITION: 10})

    report = poll()
    assert (report.groups["g"].status, report.groups["g"].lost) == (Status.WARN, 6)
    assert observe_group(admin, report, "g").lost == 6


def test_records_that_were_deleted_between_their_reading_and_their_commit_are_no_past_loss(admin, poll):
    admin.commit("g", {PARTITION: 2})
    member = joined(application(admin))
    admin.delete_records({PARTITION: 8}).checked()
    poll()

    member.commit({PARTITION: 10})

    assert poll().groups["g"].observations == ()


def causes_of(client, name):
    return [observation.cause for observation in observe_topics(client, client.topics([name]))[name].observations]


def test_without_notes_a_topic_says_what_ordinary_requests_show(admin, cluster, without_notes):
    topic(admin, "seconds", [record(b"x", ms=wall_ms(cluster) // 1000)])
    topic(admin, "ahead", [record(b"x", ms=2 * wall_ms(cluster))], message_timestamp_after_max_ms=2**63 - 1)

    assert causes_of(admin, "seconds") == [Cause.OLD_TIMESTAMPS]
    assert causes_of(admin, "ahead") == [Cause.FUTURE_TIMESTAMP]
    assert observe_topics(admin, admin.topics(["t"]))["t"] == ((), (), "for 7 days", False, False)


@pytest.mark.parametrize(("records_each", "causes"), [(1, [Cause.SHORT_LIVED_PRODUCERS]), (2, [])])
def test_many_producers_are_reported_only_if_each_writes_one_record(admin, cluster, records_each, causes):
    for _ in range(SHORT_LIVED_MIN):
        write(admin, "t", [record(b"x", ms=wall_ms(cluster))] * records_each)

    assert causes_of(admin, "t") == causes


@pytest.mark.parametrize(
    ("existing", "created", "cause"),
    [
        ("invoices-v2", "Invoices_V2", Cause.SIMILAR_TOPIC),
        ("invoices", "invoice", Cause.SIMILAR_TOPIC),
        ("shop.invoices", "shop.invocies", Cause.SIMILAR_TOPIC),
        ("invoices-1", "invoices-2", Cause.TOPIC_CREATED),
        ("invoices-eu", "invoices-us", Cause.TOPIC_CREATED),
    ],
)
def test_a_topic_that_was_created_automatically_names_a_topic_that_differs_by_a_slip(admin, existing, created, cause):
    topic(admin, existing)
    client = application(admin)
    client.retry(lambda: client.topic(created, create=True))

    assert causes_of(admin, created) == [cause]


def test_a_topic_that_is_deleted_meanwhile_fails_nothing(admin):
    topics = admin.topics(["t"])
    admin.delete_topics(["t"]).checked()

    assert observe_topics(admin, topics)["t"].observations == ()


@pytest.mark.parametrize(
    ("old", "new", "start", "target"),
    [(1, 9, 1, "1"), (1, 9, 5, "earliest"), (1, 5, 5, None), (50, 0, 0, None)],
    ids=["in the log", "deleted, but later records are left", "deleted, and nothing is left", "beyond the end"],
)
def test_the_way_back_from_a_reset_leads_only_to_offsets_that_the_log_has(admin, poll, old, new, start, target):
    for offset in (old, new):
        admin.commit("g", {PARTITION: offset})
    admin.delete_records({PARTITION: start}).checked()

    (reset,) = poll().groups["g"].observations

    assert f"were 0:{old}" in reset.advice
    assert (f"does not have 0:{old}" in reset.advice) == (target != str(old))
    assert [command.split()[-1] for command in recommended_commands(reset.advice)] == ([target] if target else [])


def test_the_way_back_to_expired_offsets_heeds_the_log_also_where_no_lag_is_read(monkeypatch):
    cluster = LabCluster(1, offsets_retention_minutes="1", offsets_retention_check_interval_ms="1000")
    admin = connect(monkeypatch, cluster)
    topic(admin, "t", [record(b"x", ms=wall_ms(cluster))] * 10)
    admin.commit("g", {PARTITION: 1})
    admin.delete_records({PARTITION: 5}).checked()
    cluster.run(2 * 60_000)

    for (expiry,) in (
        observe_missing_groups(admin, ["g"])["g"],
        observe_topics(admin, admin.topics(["t"]))["t"].observations,
    ):
        assert recommended_commands(expiry.advice) == ["odradek group reset-offsets g --topic t:0 --to earliest"]


def test_an_overdue_group_shows_its_losses_and_raises_no_alert_until_it_returns(monkeypatch):
    cluster = LabCluster(1, offsets_retention_minutes="1", offsets_retention_overdue_groups="10")
    admin = connect(monkeypatch, cluster)
    topic(admin, "t", [record(b"x", ms=wall_ms(cluster))] * 10)
    admin.commit("g", {PARTITION: 1})
    admin.delete_records({PARTITION: 5}).checked()
    monitor, watch = Monitor(), CauseWatch(groups_per_poll=10, seconds_per_poll=5.0)

    def losses():
        group = watch.poll(admin, monitor.poll(admin)).groups["g"]
        return group.partitions[PARTITION].lost, group.lost

    assert losses() == (4, 4)
    cluster.run(61_000)
    assert losses() == (4, 0)
    admin.commit("g", {PARTITION: 1})
    assert losses() == (4, 4)
