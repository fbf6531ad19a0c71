"""Dead letters (KIP-1191)."""

from odradek.core.base.client_notes import NoteKind
from odradek.core.base.work import finished
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.features.share_partitions.dead_letters import RETRIES_PER_STATE_CHECK, RETRY_MS
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.records.batch import ZSTD, parse
from odradek.core.records.build import Record, build
from odradek.core.records.read import keys_and_values
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.exchanges import alter, batch, create, deletion, fetch, fetched_records, produce
from tests.support.lab import Lab
from tests.support.noted import noted, writers
from tests.support.odd_batches import batch_of
from tests.support.sharing import ACCEPT, REJECT, RELEASE, SMALL, Sharer, configure, positions, queue
from tests.support.transacting import hold_appends, release_appends
from tests.support.trash import restore

LETTERS = {"errors_deadletterqueue_topic_name": "dlq.t", "share_delivery_count_limit": "2"}
COPIES = LETTERS | {"errors_deadletterqueue_copy_record_enable": "true"}
ENABLED = {"errors_deadletterqueue_group_enable": "true"}


def letters(client):
    return [
        (it.value, {name[13:].decode(): text.decode() for name, text in it.headers})
        for it in fetched_records(fetch(client, "dlq.t", 0))
    ]


def test_rejected_records_and_those_delivered_too_often_get_letters_with_copies():
    _, client, a = queue(3, **COPIES)
    create(client, "dlq.t", **ENABLED)
    a.take()
    a.take((0, 2, ACCEPT, REJECT, RELEASE))
    a.ack((2, 2, RELEASE))

    same = {"topic": "t", "partition": "0", "group": "g"}
    assert letters(client) == [
        (b"v1", same | {"offset": "1", "delivery.count": "1", "message": "Offset rejected by client."}),
        (
            b"v2",
            same | {"offset": "2", "delivery.count": "2", "message": "Offset delivery count exceeded the threshold."},
        ),
    ]
    assert positions(client) == {("t", 0): (3, 0)}


def test_the_topic_is_created_if_the_broker_may_and_many_letters_take_several_batches():
    lab, client, a = queue(450, config={"errors.deadletterqueue.auto.create.topics.enable": "true"}, **LETTERS)
    a.take()
    a.ack((0, 449, REJECT))
    lab.sleep(1000)
    assert [(value, int(it["offset"])) for value, it in letters(client)] == [(None, at) for at in range(450)]


def test_a_node_that_writes_letters_to_itself_is_listed_as_their_writer_without_a_user():
    lab, client, a = queue(1, **COPIES)
    create(client, "dlq.t", **ENABLED)
    a.take()
    a.ack((0, 0, REJECT))
    lab.sleep(1000)
    (writer,) = writers(client, ("dlq.t",))
    assert (writer.user, writer.host, writer.client_id) == ("", "", f"node-{lab.node.broker.config.node_id}")


def test_letters_wait_while_a_rule_for_topics_forbids_their_topic():
    lab, client, a = queue(1, config={"errors.deadletterqueue.auto.create.topics.enable": "true"}, **LETTERS)
    a.take()
    alter(client, BROKER_RESOURCE, "", topic_policy_name_pattern="t")
    a.ack((0, 0, REJECT))
    lab.sleep(1000)
    assert any("topic.policy.name.pattern" in note.fields.get("why", "") for note in lab.notes)

    alter(client, BROKER_RESOURCE, "", topic_policy_name_pattern=None)
    lab.sleep(5000)
    assert len(letters(client)) == 1


def test_a_record_that_is_too_large_gets_a_letter_without_a_copy():
    _, client, a = queue(**COPIES)
    create(client, "dlq.t", max_message_bytes="1000", **ENABLED)
    produce(client, "t", batch(b"x" * 2000, b"small"))
    a.take()
    a.ack((0, 1, REJECT))
    omissions = [(value, headers.get("copy.omitted")) for value, headers in letters(client)]
    assert omissions == [(None, "the record is too large or unreadable"), (b"small", None)]


def test_a_letter_that_a_kill_has_lost_is_written_by_the_next_leader():
    lab, client, a = queue(1, **COPIES)
    create(client, "dlq.t", **ENABLED)
    a.take()
    hold_appends(lab, "dlq.t")
    assert a.ack((0, 0, REJECT)) == 0
    assert positions(client) == {("t", 0): (0, 1)}

    again = Lab(lab.files, config=SMALL).boot()

    assert Sharer(again, a.topic_id, "b").take() == []
    assert {value for value, _ in letters(again.connect())} == {b"v0"}
    assert positions(again.connect()) == {("t", 0): (1, 0)}


def test_a_letter_that_is_refused_for_a_while_is_sent_again():
    lab, client, a = queue(1, **LETTERS)
    create(client, "dlq.t", **ENABLED)
    leader = lab.node.broker.leader_of("dlq.t", 0)
    a.take()
    leader.under_min_isr = True
    a.ack((0, 0, REJECT))
    assert lab.noted("dead letters wait for their topic")
    leader.under_min_isr = False
    lab.sleep(500)
    assert len(letters(client)) == 1


def obstacles(client):
    return [note.reason for note in noted(client, NoteKind.DEAD_LETTERS_WAIT)]


def with_waiting_letter():
    """A queue without workers, whose only record waits for a dead-letter topic that does not exist."""
    lab, client, a = queue(1, **COPIES)
    a.take()
    a.ack((0, 0, REJECT))
    a.leave()
    assert positions(client) == {("t", 0): (0, 1)}
    return lab, client


def test_a_record_waits_until_its_topic_takes_the_letter_and_the_note_names_the_latest_obstacle():
    lab, client = with_waiting_letter()
    assert "does not exist" in obstacles(client)[0]
    create(client, "dlq.t", max_message_bytes="70")
    lab.sleep(RETRY_MS)
    assert obstacles(client) == ["their topic needs errors.deadletterqueue.group.enable=true"]
    alter(client, TOPIC_RESOURCE, "dlq.t", **ENABLED)
    lab.sleep(2 * RETRIES_PER_STATE_CHECK * RETRY_MS)
    assert obstacles(client) == ["their topic refuses them with MESSAGE_TOO_LARGE"]

    alter(client, TOPIC_RESOURCE, "dlq.t", max_message_bytes=None)
    lab.sleep(RETRY_MS)

    assert [value for value, _ in letters(client)] == [b"v0"]
    assert (positions(client), obstacles(client)) == ({("t", 0): (1, 0)}, [])


def test_a_group_that_gives_up_its_topic_drops_the_waiting_letters():
    lab, client = with_waiting_letter()
    configure(client, errors_deadletterqueue_topic_name=None)
    lab.sleep(RETRY_MS)

    assert lab.noted("records are archived without dead letters")
    assert (positions(client), obstacles(client)) == ({("t", 0): (1, 0)}, [])


def test_the_letters_of_a_deleted_group_stop_waiting():
    lab, client = with_waiting_letter()
    assert client.request(DeleteGroupsRequest(groups_names=("g",))).results[0].error_code == 0
    lab.sleep((RETRIES_PER_STATE_CHECK + 1) * RETRY_MS)

    assert (SHARE_PARTITIONS.of(lab.node.broker).partitions, obstacles(client)) == ({}, [])


def test_the_headers_of_a_record_are_not_read_for_its_copy():
    many_headers = build([Record(0, 1, b"k", b"v", ((None, None),) * 50_000)], compression=ZSTD)  # All malformed.

    assert finished(keys_and_values(many_headers, [0], 100)) == ([Record(0, 1, b"k", b"v")], True)


def test_copies_that_do_not_fit_into_one_batch_follow_in_the_next():
    lab, client, a = queue(**COPIES)
    create(client, "dlq.t", max_message_bytes="2000", **ENABLED)
    values = [bytes([number]) * 700 for number in range(8)]
    produce(client, "t", batch(*values))
    a.take()
    a.ack((0, 7, REJECT))
    lab.sleep(1000)
    assert [value for value, _ in letters(client)] == values


def test_the_records_of_an_unreadable_batch_get_letters_and_the_next_batch_is_copied():
    lab, client, a = queue(**COPIES)
    create(client, "dlq.t", **ENABLED)
    leader, unreadable = lab.node.broker.leader_of("t", 0), bytearray(batch_of(ZSTD, b"two records"))
    lab.act(lambda now, out: leader.log.append(memoryview(unreadable), parse(unreadable), leader.epoch, now, out))
    produce(client, "t", batch(b"readable"))
    a.take()
    a.ack((0, 2, REJECT))
    omissions = [(value, "copy.omitted" in headers) for value, headers in letters(client)]
    assert omissions == [(None, True), (None, True), (b"readable", False)]


def test_a_letter_waits_for_its_copy_while_the_high_watermark_is_behind_the_record():
    lab, client, a = queue(1, **COPIES)
    create(client, "dlq.t", **ENABLED)
    leader = lab.node.broker.leader_of("t", 0)
    a.take()
    lab.checks.lower_high_watermark(leader, 0)  # As at a new leader, whose followers have not fetched yet.
    a.ack((0, 0, REJECT))
    assert letters(client) == []
    leader.high_watermark = 1
    lab.sleep(500)
    assert [value for value, _ in letters(client)] == [b"v0"]


def test_a_letter_that_is_committed_after_its_share_partition_has_ended_archives_nothing():
    lab, client, a = queue(1, **COPIES)
    create(client, "dlq.t", **ENABLED)
    a.take()
    hold_appends(lab, "dlq.t")
    assert a.ack((0, 0, REJECT)) == 0
    client.request(deletion("t"))
    release_appends(lab)
    restore(lab, "t")
    assert positions(client) == {("t", 0): (0, 1)}

    assert Sharer(lab, a.topic_id, "b").take() == []
    assert [value for value, _ in letters(client)] == [b"v0", b"v0"]
    assert positions(client) == {("t", 0): (1, 0)}
