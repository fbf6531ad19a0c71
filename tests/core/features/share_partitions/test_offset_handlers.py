"""Describing, resetting and deleting the offsets of a share group."""

from odradek.core.errors import ErrorCode
from odradek.core.wire import share_offsets as wire
from tests.support.sharing import ACCEPT, Sharer, fill, positions, queue


def reset(client, *starts, group="g", topic="t"):
    partitions = [wire.AlterShareGroupOffsetsRequestPartition(partition_index=at, start_offset=to) for at, to in starts]
    topics = (wire.AlterShareGroupOffsetsRequestTopic(topic_name=topic, partitions=tuple(partitions)),)
    answer = client.request(wire.AlterShareGroupOffsetsRequest(group_id=group, topics=topics), 0)
    return answer.error_code or [partition_response.error_code for partition_response in answer.responses[0].partitions]


def forget(client, *names, group="g"):
    topics = tuple(wire.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names)
    answer = client.request(wire.DeleteShareGroupOffsetsRequest(group_id=group, topics=topics), 0)
    return answer.error_code or [topic.error_code for topic in answer.responses]


def test_a_reset_needs_an_empty_group_and_brings_accepted_records_back():
    lab, client, a = queue(4)
    a.take()
    a.ack((0, 3, ACCEPT))
    assert reset(client, (0, 1)) == forget(client, "t") == ErrorCode.NON_EMPTY_GROUP
    a.beat(epoch=-1)

    assert reset(client, (0, 1), (5, 0)) == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]

    assert positions(client) == {("t", 0): (1, 3)}
    assert Sharer(lab, a.topic_id, "b").join().take() == [(1, 3, 1)]


def test_an_acknowledgement_from_before_a_reset_does_not_count():
    _, client, a = queue(4)
    a.take()
    a.beat(epoch=-1)
    reset(client, (0, 0))
    assert a.ack((0, 3, ACCEPT)) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert positions(client) == {("t", 0): (0, 4)}


def test_describing_leaves_no_call_waiting():
    lab, client, a = queue(1)
    a.take()
    assert positions(client) == {("t", 0): (0, 1)}
    assert not lab.node.broker.parked


def test_a_reset_creates_its_group():
    lab, client, a = queue(4)
    assert reset(client, (0, 2), group="new") == [0]
    assert reset(client, (0, -1), group="new") == [ErrorCode.INVALID_REQUEST]
    assert Sharer(lab, a.topic_id, group="new").join().take() == [(2, 3, 1)]


def test_a_start_beyond_the_log_skips_no_later_record():
    lab, client, a = queue(2)
    reset(client, (0, 100), group="new")
    member = Sharer(lab, a.topic_id, group="new").join()
    assert member.take() == []
    fill(client, 1)
    assert member.take() == [(2, 2, 1)]


def test_deleted_offsets_begin_as_the_settings_say():
    lab, client, a = queue(2)
    a.take()
    a.ack((0, 1, ACCEPT))
    a.leave()

    assert forget(client, "t", "missing") == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]

    assert positions(client) == positions(client, "never") == {}
    assert forget(client, "t") == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
    assert forget(client, "t", group="never") == ErrorCode.GROUP_ID_NOT_FOUND
    assert Sharer(lab, a.topic_id, "b").join().take() == [(0, 1, 1)]
