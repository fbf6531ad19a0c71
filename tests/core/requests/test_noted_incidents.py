"""Each incident of a client leaves its note, and the nearest innocent case leaves none."""

import pytest

from odradek.core.base.client_notes import MAY_BE_COMMIT, NOT_REPLACED, TOPICS_PER_EVENT, NoteKind
from odradek.core.errors import ErrorCode
from odradek.core.events import Spent
from odradek.core.features.groups.history import events
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.types import MS
from odradek.core.wire.commits import OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.membership import HeartbeatRequest
from tests.support.consumers import Consumer, Scene
from tests.support.exchanges import (
    batch,
    booted,
    commit,
    create,
    delete_records,
    deletion,
    fetch,
    fetching,
    join_alone,
    joining,
    produce,
    production,
    request_metadata,
)
from tests.support.logins import guarded, log_in
from tests.support.noted import history, noted
from tests.support.secured import as_user, limit
from tests.support.sharing import RELEASE, Sharer, configure, fill, queue
from tests.support.transacting import TIMEOUT_MS, another, with_producer

KILOBYTE = batch(bytes(880))
MINUTE_MS = 60_000
YEAR_MS = 365 * 24 * 60 * MINUTE_MS
CHECK_MS = 5 * MINUTE_MS
"""The default time between two checks of retention."""


def with_topic(partitions=1, config=None, **settings):
    lab, root = booted(config=config)
    topic_id = create(root, "t", partitions, **settings)
    return lab, root, topic_id


def for_a_while(lab, client, act, seconds=20):
    for _ in range(10 * seconds):
        if client.conn not in lab.paused:
            act()
        lab.sleep(100)


# Quotas ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [12, 13])
@pytest.mark.parametrize(("rate", "is_throttled"), [(2000, True), (50_000, False)])
def test_a_producer_is_noted_with_its_topic_if_its_quota_delays_it_on_the_fast_path(version, rate, is_throttled):
    lab, root, topic_id = with_topic()
    limit(root, {"user": "app"}, producer_byte_rate=rate)
    app = as_user(lab.connect())
    for_a_while(lab, app, lambda: app.request(production("t", KILOBYTE, topic_id=topic_id), version))

    found = [(note.user, note.topic, note.reason, note.numbers["rate"]) for note in noted(root)]
    assert found == [("User:app", "t", "producer_byte_rate", rate)] * is_throttled
    assert sum(note.total for note in noted(root)) == lab.node.broker.throttler.delayed_ms
    assert lab.node.broker.sessions[app.conn].decoded_produces <= 2


@pytest.mark.parametrize("in_session", [False, True])
@pytest.mark.parametrize("quota", ["consumer_byte_rate", "request_percentage"])
def test_a_consumer_that_keeps_up_is_noted_with_the_partition_that_it_reads(quota, in_session):
    lab, root, topic_id = with_topic(2)
    limit(root, {"user": "app"}, **{quota: 10})
    app, session = as_user(lab.connect()), (0, 0 if in_session else -1)
    for offset in range(5):
        produce(root, "t", KILOBYTE, 1)
        response = app.request(fetching("", (1, offset), wait_ms=500, topic_id=topic_id, session=session), 17)
        session = (response.session_id, session[1] + in_session)
        lab.feed(Spent(app.conn, 10_000 * MS))
        lab.sleep(response.throttle_time_ms)

    (note,) = noted(root)
    assert (note.kind, note.topic, note.partition, note.reason) == (NoteKind.THROTTLED, "t", 1, quota)
    assert (note.count >= 4, note.total) == (True, lab.node.broker.throttler.delayed_ms)


def test_a_throttled_request_with_many_topics_leaves_few_notes():
    lab, root = booted()
    limit(root, {"user": "app"}, producer_byte_rate=1)
    request = production("t", KILOBYTE)
    request.topic_data = tuple(production(f"t{number}", KILOBYTE).topic_data[0] for number in range(100))
    as_user(lab.connect()).request(request, 12)
    assert len(noted(root, NoteKind.THROTTLED)) == TOPICS_PER_EVENT


def test_a_throttled_member_of_a_share_group_is_noted_with_its_group():
    _, root, member = queue(100)
    limit(root, {"user": "app"}, consumer_byte_rate=10)
    as_user(member.client).request(member.fetching(), 2)
    assert [(note.group, note.topic) for note in noted(root, NoteKind.THROTTLED)] == [("g", "t")]


# Consumers and producers -----------------------------------------------------------------------------------------


def test_each_offset_that_a_consumer_has_missed_is_counted_once():
    _, root, _ = with_topic(2)
    for index in (0, 1):
        produce(root, "t", batch(*[b"v"] * 50), index)
        delete_records(root, "t", 20, index)
    fetch(root, "t", 20)
    assert noted(root) == [], "it had read the deleted records"

    for _ in range(2):
        root.request(fetching("t", (0, 5), (1, 19)), 12)
    delete_records(root, "t", 45)
    fetch(root, "t", 30)

    notes = sorted(noted(root, NoteKind.READ_BELOW_START), key=lambda note: note.partition)
    assert [(note.partition, note.count, note.total) for note in notes] == [(0, 3, 15 + 15), (1, 2, 1)]
    assert notes[0].numbers == {"offset": 30, "start": 45, "end": 50}


@pytest.mark.parametrize("has_session", [False, True])
@pytest.mark.parametrize(("reset_to", "skipped"), [(20, []), (50, [{"first": 20, "end": 50}])])
def test_the_fetch_after_a_deleted_offset_shows_what_the_reset_has_skipped(has_session, reset_to, skipped):
    _, root, _ = with_topic(1)
    produce(root, "t", batch(*[b"v"] * 50))
    session_id = 0

    for epoch, offset in enumerate([5, 5, 5, 5, reset_to, 50, 50]):  # The fast paths take over before the deletion.
        if epoch == 3:
            delete_records(root, "t", 20)
        session = (session_id, epoch) if has_session else (0, -1)
        session_id = root.request(fetching("t", (0, offset), session=session), 12).session_id

    assert [note.numbers for note in noted(root, NoteKind.RESET_SKIPPED)] == skipped


@pytest.mark.parametrize(
    ("settings", "records", "error"),
    [
        ({"max_message_bytes": "100"}, KILOBYTE, "MESSAGE_TOO_LARGE"),
        ({"cleanup_policy": "compact"}, batch(b"v", key=None), "INVALID_RECORD"),
        ({}, batch(b"v", ts=2**42), "INVALID_TIMESTAMP"),
    ],
)
def test_rejected_batches_have_one_note_for_all_partitions(settings, records, error):
    _, root, _ = with_topic(2, **settings)
    results = [produce(root, "t", records, index) for index in (0, 1)]
    (note,) = noted(root)
    assert (note.kind, note.reason, note.count, note.partition) == (NoteKind.RECORDS_REJECTED, error, 2, 1)
    assert (note.message, note.numbers["bytes"]) == (results[1].error_message, len(records))


def test_every_topic_that_a_request_creates_is_noted_until_it_is_deleted():
    lab, root, _ = with_topic()
    request_metadata(as_user(lab.connect()), "t", "invoices_v2", "order", create_missing=True)
    created = {(note.topic, note.user) for note in noted(root, NoteKind.TOPIC_CREATED)}
    assert created == {("invoices_v2", "User:app"), ("order", "User:app")}

    root.request(deletion("order"))
    create(root, "order")
    assert [note.topic for note in noted(root)] == ["invoices_v2"]


def test_a_topic_that_may_not_be_created_is_noted_until_it_exists():
    _, root = booted(config={"auto.create.topics.enable": "false"})
    request_metadata(root, "order", create_missing=True)
    assert [(note.kind, note.topic) for note in noted(root)] == [(NoteKind.TOPIC_NOT_CREATED, "order")]
    create(root, "order")
    assert noted(root) == []


def test_a_fenced_producer_is_noted_and_a_restarted_one_is_not():
    lab, old = with_producer()
    new = another(lab, "x")
    new.write(b"v")
    assert (new.end(), noted(new.client)) == (0, [])

    assert old.add(0) == [ErrorCode.PRODUCER_FENCED]
    assert [(note.kind, note.transactional_id) for note in noted(new.client)] == [(NoteKind.PRODUCER_FENCED, "x")]
    assert noted(new.client)[0].reason == ""


def test_a_transaction_is_noted_on_its_topics_when_it_times_out():
    lab, producer = with_producer()
    producer.write(b"v")
    lab.sleep(TIMEOUT_MS - 1)
    assert noted(producer.client) == []
    lab.sleep(2)
    (note,) = noted(producer.client, topics=("t",))
    assert (note.kind, note.numbers["timeout_ms"]) == (NoteKind.TRANSACTION_TIMED_OUT, TIMEOUT_MS)


def test_a_fencing_after_a_timeout_blames_no_other_producer():
    lab, producer = with_producer()
    producer.write(b"v")
    lab.sleep(TIMEOUT_MS + 1)
    producer.add(0)
    assert [note.reason for note in noted(producer.client, NoteKind.PRODUCER_FENCED)] == [NOT_REPLACED]


def test_a_failed_login_is_noted_without_saying_whether_its_user_exists():
    lab = guarded()
    viewer = lab.connect()
    log_in(viewer, "PLAIN")
    assert noted(viewer) == []
    for user in ("alice", "carol"):
        with pytest.raises(LoginFailed):
            log_in(lab.connect("127.0.0.9"), "PLAIN", user, "wrong")
    found = {(note.reason, note.user, note.host, note.message) for note in noted(viewer, NoteKind.LOGIN_FAILED)}
    assert found == {("alice", "", "127.0.0.9", ""), ("carol", "", "127.0.0.9", "")}


def test_a_request_beyond_a_bound_is_noted_with_its_setting():
    _, producer = with_producer()
    assert producer.init(timeout_ms=2**30) == ErrorCode.INVALID_TRANSACTION_TIMEOUT
    (note,) = noted(producer.client)
    assert (note.kind, note.reason) == (NoteKind.REQUEST_REFUSED, "transaction.max.timeout.ms")


# Members ---------------------------------------------------------------------------------------------------------


def start_static_member(lab, pod):
    client = lab.connect(f"127.0.0.{pod}")
    client.send(joining("g", instance="worker-0"), 5, client_id=f"pod-{pod}")
    joined = client.take()
    beat = HeartbeatRequest(
        group_id="g", generation_id=joined.generation_id, member_id=joined.member_id, group_instance_id="worker-0"
    )
    return lambda: client.request(beat, 3).error_code


def test_two_processes_with_one_instance_id_differ_from_a_restart():
    scene = Scene(1)
    start_static_member(scene.lab, 2)
    beat = start_static_member(scene.lab, 3)
    assert [(note.kind, note.count) for note in noted(scene.client)] == [(NoteKind.MEMBER_REPLACED, 1)]

    for pod in (2, 3, 2):
        beat, replaced = start_static_member(scene.lab, pod), beat
        assert replaced() == ErrorCode.FENCED_INSTANCE_ID

    replacing = {(note.host, note.client_id, note.count) for note in noted(scene.client, NoteKind.MEMBER_REPLACED)}
    assert replacing == {("127.0.0.2", "pod-2", 2), ("127.0.0.3", "pod-3", 2)}
    fenced = {(note.host, note.instance_id, note.reason) for note in noted(scene.client, NoteKind.MEMBER_REFUSED)}
    assert fenced == {(f"127.0.0.{pod}", "worker-0", "FENCED_INSTANCE_ID") for pod in (2, 3)}


def test_a_second_consumer_with_an_instance_id_is_refused_until_the_first_has_paused():
    scene = Scene(1)
    first = scene.joined("a", instance_id="worker-0")
    assert Consumer(scene, "b", instance_id="worker-0").beat() == ErrorCode.UNRELEASED_INSTANCE_ID
    first.leave(-2)
    scene.joined("c", instance_id="worker-0")

    assert {(note.kind, note.reason, note.instance_id) for note in noted(scene.client)} == {
        (NoteKind.MEMBER_REFUSED, "UNRELEASED_INSTANCE_ID", "worker-0"),
        (NoteKind.MEMBER_REPLACED, "", "worker-0"),
    }


def test_a_classic_member_that_falls_silent_is_noted_and_so_is_its_late_commit():
    scene = Scene(1)
    member, generation = join_alone(scene.client, "g")
    assert commit(scene.client, "g", "t", 1, generation=generation, member=member) == 0
    assert noted(scene.client) == []
    scene.lab.sleep(10_001)
    assert commit(scene.client, "g", "t", 2, generation=generation, member=member) == ErrorCode.UNKNOWN_MEMBER_ID

    refused, removed = noted(scene.client)
    assert (refused.kind, refused.reason) == (NoteKind.COMMIT_REFUSED, "UNKNOWN_MEMBER_ID")
    assert (removed.kind, removed.reason) == (NoteKind.MEMBER_REMOVED, events.TIMED_OUT)
    assert (removed.host, removed.client_id) == ("127.0.0.1", "lab")
    assert removed.numbers == {"session_timeout_ms": 10_000, "rebalance_timeout_ms": 20_000}


def test_members_with_epochs_are_noted_when_they_leave_or_fall_silent():
    scene = Scene(1)
    leaving, _ = scene.settled("a", "b")
    leaving.leave()
    Sharer(scene.lab, next(iter(scene.names)), group="queue").join()
    scene.lab.sleep(MINUTE_MS)

    assert {(note.group, note.kind, note.reason) for note in noted(scene.client, groups=("g", "queue"))} == {
        ("g", NoteKind.MEMBER_LEFT, ""),
        ("g", NoteKind.MEMBER_REMOVED, events.TIMED_OUT),
        ("queue", NoteKind.MEMBER_REMOVED, events.TIMED_OUT),
    }


def test_a_member_with_another_assignor_is_noted():
    scene = Scene(1)
    join_alone(scene.client, "g")
    request = joining("g")
    request.protocols[0].name = "sticky"
    assert scene.lab.connect().request(request, 3).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert [note.reason for note in noted(scene.client)] == ["INCONSISTENT_GROUP_PROTOCOL"]


# Offsets ---------------------------------------------------------------------------------------------------------


def test_a_reset_has_the_former_offsets_and_the_commits_of_an_assigning_consumer_are_not_certain_resets():
    scene = Scene(2)
    for offset in (10, 20, 30):
        commit(scene.client, "g", "t", offset)
    assert [(note.reason, note.count) for note in noted(scene.client)] == [(MAY_BE_COMMIT, 1)]

    scene.lab.sleep(1)
    commit(as_user(scene.lab.connect(), "admin"), "g", "t", 0)

    note = noted(scene.client)[0]
    assert (note.kind, note.user, note.reason) == (NoteKind.OFFSETS_RESET, "User:admin", "")
    assert note.offsets == ((0, 30, 0),)


def test_a_group_whose_offsets_have_expired_still_has_a_history_with_them():
    scene = Scene(2, offsets_retention_minutes=1, offsets_retention_check_interval_ms=1000)
    for index in (0, 1):
        commit(scene.client, "g", "t", 24 + index, index)
    scene.lab.sleep(MINUTE_MS - 1)
    assert noted(scene.client) == []
    scene.lab.sleep(2000)

    assert "g" not in scene.shard.groups
    (note,) = history(scene.client)["notes"]
    assert (note["kind"], note["topic"], note["offsets"]) == ("offsets-expired", "t", [[0, 24, -1], [1, 25, -1]])


def test_deleted_offsets_are_noted_and_the_notes_go_with_their_group():
    scene = Scene(2)
    for index in (0, 1):
        commit(scene.client, "g", "t", 7, index)
    topic = OffsetDeleteRequestTopic(name="t", partitions=(OffsetDeleteRequestPartition(partition_index=1),))
    scene.client.request(OffsetDeleteRequest(group_id="g", topics=(topic,)))
    assert [(note.kind, note.offsets) for note in noted(scene.client)] == [(NoteKind.OFFSETS_DELETED, ((1, 7, -1),))]

    scene.client.request(DeleteGroupsRequest(groups_names=("g",)))
    assert noted(scene.client) == []


# Share groups ----------------------------------------------------------------------------------------------------


def test_a_share_group_is_noted_for_deleted_records_only_if_it_had_not_got_them():
    _, root, member = queue(2, 2, 2)
    member.take(max_records=2)
    delete_records(root, "t", 2)
    member.take(max_records=2)
    assert noted(root) == []

    delete_records(root, "t", 5)
    member.take()
    assert [(note.kind, note.group, note.total) for note in noted(root)] == [(NoteKind.SHARE_RECORDS_LOST, "g", 1)]


def test_a_record_is_noted_when_it_has_used_up_its_deliveries():
    _, root, member = queue(1)
    configure(root, share_delivery_count_limit="2")
    for expected in ([], [{"last": 0, "delivery_limit": 2}]):
        member.take()
        member.ack((0, 0, RELEASE))
        assert [note.numbers for note in noted(root, NoteKind.SHARE_DELIVERY_FAILED)] == expected


def test_a_share_group_that_begins_at_the_end_is_noted_with_what_it_skips():
    lab, root, member = queue()
    fill(root, 43)
    Sharer(lab, member.topic_id, group="late").join().take()
    (note,) = noted(root, groups=("g", "late"))
    assert (note.kind, note.group, note.reason, note.total) == (NoteKind.SHARE_RECORDS_SKIPPED, "late", "latest", 43)


def test_a_share_partition_is_noted_when_locks_expire():
    lab, root, member = queue(2)
    member.take()
    assert noted(root) == []
    lab.sleep(MINUTE_MS)
    assert [note.total for note in noted(root, NoteKind.SHARE_LOCKS_EXPIRED)] == [2]


def test_a_share_partition_is_noted_when_its_locks_are_used_up():
    _, root, member = queue(*[50] * 3, share_partition_max_record_locks="100")
    member.take()
    assert member.take() == []
    assert [note.kind for note in noted(root)] == [NoteKind.SHARE_LIMIT_REACHED]


# Retention -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("ahead_ms", "is_blocked"), [(YEAR_MS, True), (30 * MINUTE_MS, False), (0, False)])
def test_a_timestamp_in_the_future_is_noted_while_it_stops_retention(ahead_ms, is_blocked):
    lab, root, _ = with_topic(retention_ms=str(MINUTE_MS), message_timestamp_after_max_ms=str(2 * YEAR_MS))
    produce(root, "t", batch(b"a", b"b", ts=[lab.wall, timestamp := lab.wall + ahead_ms]))
    lab.sleep(CHECK_MS)

    found = [(note.kind, note.numbers["timestamp"], note.numbers["offset"]) for note in noted(root)]
    assert found == [(NoteKind.RETENTION_BLOCKED, timestamp, 1)] * is_blocked
    delete_records(root, "t", 2)
    lab.sleep(CHECK_MS)
    assert noted(root) == []


def test_timestamps_in_seconds_are_noted_when_retention_deletes_their_records():
    lab, root, _ = with_topic()
    produce(root, "t", batch(b"a", b"b", ts=lab.wall // 1000))
    lab.sleep(CHECK_MS)
    assert [(note.kind, note.total) for note in noted(root)] == [(NoteKind.OLD_TIMESTAMPS_DELETED, 2)]
