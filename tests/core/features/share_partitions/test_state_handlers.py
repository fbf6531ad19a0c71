"""The APIs of share coordinators, as leaders use them."""

import attrs
import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions import coordinator_shard
from odradek.core.features.share_partitions.persister import _REQUESTS
from odradek.core.limits import Limits
from odradek.core.wire import share_state as wire
from tests.support.lab import Lab
from tests.support.sharing import SMALL, queue


def ask(client, topic_id, entry):
    request, topic = _REQUESTS[type(entry)]
    answer = client.request(request(group_id="s", topics=(topic(topic_id=topic_id, partitions=(entry,)),)))
    return answer.results[0].partitions[0]


def initializing(epoch, start):
    return wire.InitializeShareGroupStateRequestPartitionData(state_epoch=epoch, start_offset=start)


def reading(epoch):
    return wire.ReadShareGroupStateRequestPartitionData(leader_epoch=epoch)


def writing(state_epoch, epoch, start, *accepted):
    batch = wire.WriteShareGroupStateRequestStateBatch
    batches = tuple(batch(first_offset=at, last_offset=at, delivery_state=2, delivery_count=1) for at in accepted)
    return wire.WriteShareGroupStateRequestPartitionData(
        state_epoch=state_epoch, leader_epoch=epoch, start_offset=start, state_batches=batches
    )


def test_old_leaders_and_old_states_are_fenced():
    _, client, a = queue()
    steps = [
        (reading(0), ErrorCode.INVALID_REQUEST),
        (initializing(3, -1), 0),
        (writing(3, 1, 5), ErrorCode.FENCED_STATE_EPOCH),
        (reading(2), 0),
        (reading(1), ErrorCode.FENCED_LEADER_EPOCH),
        (writing(3, 1, 5), ErrorCode.FENCED_LEADER_EPOCH),
        (writing(2, 2, 5), ErrorCode.FENCED_STATE_EPOCH),
        (writing(3, 2, 5, -4), ErrorCode.INVALID_REQUEST),
        (writing(3, 2, 5, 7), 0),
        (writing(3, 2, 4, 4), 0),
        (initializing(2, 0), ErrorCode.FENCED_STATE_EPOCH),
        (initializing(4, -1), 0),
    ]
    assert [ask(client, a.topic_id, entry).error_code for entry, _ in steps] == [code for _, code in steps]
    told = ask(client, a.topic_id, wire.ReadShareGroupStateSummaryRequestPartitionData())
    assert (told.state_epoch, told.leader_epoch, told.start_offset, told.delivery_complete_count) == (3, 2, 5, 1)
    assert ask(client, bytes(range(16)), reading(0)).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_restated_log_gives_the_same_state():
    limits = attrs.evolve(Limits(), shard_history_min=10)
    lab, client, a = queue(limits=limits)
    for entry in (initializing(1, 0), reading(0), *[writing(1, 0, at, at + 100) for at in range(40)]):
        assert ask(client, a.topic_id, entry).error_code == 0
    assert lab.noted("shard log restated")

    again = Lab(lab.files, config=SMALL, limits=limits).boot().connect()

    assert ask(again, a.topic_id, reading(0)) == ask(client, a.topic_id, reading(0))


def test_a_reset_that_its_sender_gave_up_and_repeated_undoes_no_acknowledgement():
    lab, old, a = queue()
    client = lab.connect()
    for entry in (initializing(3, 2), reading(0), writing(3, 0, 5)):
        assert ask(client, a.topic_id, entry).error_code == 0

    topic = wire.InitializeStateData(topic_id=a.topic_id, partitions=(initializing(3, 2),))
    old.send(wire.InitializeShareGroupStateRequest(group_id="s", topics=(topic,)))

    assert ask(client, a.topic_id, reading(0)).start_offset == 5
    assert old.is_closed


@pytest.mark.parametrize("accepted", [(1, 2, 3, 4), (5, 7)], ids=["in the request", "in the state"])
def test_a_write_with_too_many_ranges_changes_nothing(monkeypatch, accepted):
    monkeypatch.setattr(coordinator_shard, "RANGES_MAX", 3)
    _, client, a = queue()
    for entry in (initializing(1, 0), reading(0), writing(1, 0, 0, 1, 3)):
        assert ask(client, a.topic_id, entry).error_code == 0
    before = ask(client, a.topic_id, reading(0))

    assert ask(client, a.topic_id, writing(1, 0, 0, *accepted)).error_code == ErrorCode.INVALID_REQUEST

    assert ask(client, a.topic_id, reading(0)) == before
    assert ask(client, a.topic_id, writing(1, 0, 0, 5)).error_code == 0
