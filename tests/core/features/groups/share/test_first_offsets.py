"""Where a share group with `share.auto.offset.reset=latest` begins in a partition, and what it logs when it skips."""

import pytest

from odradek.core.features.groups.handlers.share_state_change import STATE_LOST
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.partition import DELETED_RECORDS_SKIPPED
from odradek.core.wire import share_offsets, share_state
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.exchanges import create, deletion
from tests.support.lab import Lab
from tests.support.sharing import ACCEPT, SMALL, Sharer, fill, positions, queue


def reading_from_latest():
    """The member has begun behind the three old records of the topic t."""
    lab, client, member = queue(3, share_auto_offset_reset="latest")
    assert member.take() == []
    return lab, client, member


def add_partition(client):
    client.request(CreatePartitionsRequest(topics=(CreatePartitionsTopic(name="t", count=2, assignments=None),)))


def first_delivery(lab, topic_id, index=0):
    member = Sharer(lab, topic_id, "new", indexes=(index,))
    member.beat("t")
    for _ in range(4):
        lab.sleep(1_000)
        member.beat()
    return member.take()


def logged(lab, text):
    return [note.fields for note in lab.notes if note.text == text]


def restarted(lab):
    """After a crash, so that every partition has a new leader epoch."""
    lab = Lab(lab.files, config=SMALL).boot()
    lab.sleep(100)
    return lab


def test_the_records_that_latest_skips_in_a_new_topic_are_logged():
    lab, _, _ = reading_from_latest()

    (fields,) = logged(lab, "first offset of a share partition chosen")

    assert fields == {"group": "g", "topic": "t", "partition": 0, "reset": "latest", "start": 3, "skipped": 3}


@pytest.mark.parametrize("workers_run", [True, False])
def test_an_added_partition_is_read_from_its_start(workers_run):
    lab, client, member = reading_from_latest()
    if not workers_run:
        member.leave()
    add_partition(client)
    fill(client, 2, index=1)

    assert first_delivery(lab, member.topic_id, 1) == [(0, 1, 1)]
    assert positions(client)["t", 0] == (3, 0)


def test_the_next_coordinator_begins_an_added_partition_at_its_start(monkeypatch):
    lab, client, member = reading_from_latest()
    add_partition(client)
    fill(client, 2, index=1)
    with monkeypatch.context() as patch:
        patch.setattr(type(SHARE_PARTITIONS.of(lab.node.broker).persister), "submit_all", lambda *arguments: None)
        member.beat()
    assert list(GROUPS.of(lab.node.broker).host_of("g").shard.groups["g"].initializing) == [(member.topic_id, 1)]

    assert first_delivery(restarted(lab), member.topic_id, 1) == [(0, 1, 1)]


@pytest.mark.parametrize("sees_the_deletion", [True, False])
def test_a_topic_that_is_created_again_is_read_from_its_start_also_after_a_restart(sees_the_deletion):
    lab, client, member = reading_from_latest()
    client.request(deletion("t"))
    if sees_the_deletion:
        member.beat()
    member.beat(epoch=-1)
    topic_id = create(client, "t")
    fill(client, 2)

    assert first_delivery(restarted(lab), topic_id) == [(0, 1, 1)]


def test_a_topic_that_is_created_while_the_group_subscribes_to_it_is_read_from_its_start():
    lab, client, member = reading_from_latest()
    member.beat("t", "later")
    create(client, "later")
    member.beat()
    lab.sleep(500)

    assert positions(client)["later", 0] == (0, 0)


def test_a_topic_whose_offsets_were_deleted_is_new_to_the_group_again():
    lab, client, member = reading_from_latest()
    add_partition(client)
    member.beat()
    lab.sleep(500)
    member.leave()
    topics = (share_offsets.DeleteShareGroupOffsetsRequestTopic(topic_name="t"),)
    client.request(share_offsets.DeleteShareGroupOffsetsRequest(group_id="g", topics=topics), 0)

    assert first_delivery(lab, member.topic_id) == []


def test_a_partition_whose_state_is_lost_is_read_again_with_a_warning():
    lab, client, member = reading_from_latest()
    member.leave()
    partitions = (share_state.DeleteShareGroupStateRequestPartitionData(partition=0),)
    topics = (share_state.DeleteStateData(topic_id=member.topic_id, partitions=partitions),)
    client.request(share_state.DeleteShareGroupStateRequest(group_id="g", topics=topics), 0)

    assert first_delivery(lab, member.topic_id) == [(0, 2, 1)]
    assert logged(lab, STATE_LOST) == [{"group": "g", "topic": "t", "partitions": "0", "level": "warning"}]


def test_records_that_retention_has_deleted_before_their_delivery_are_logged():
    lab, client, member = queue(2)
    member.take()
    member.ack((0, 1, ACCEPT))
    fill(client, 3, 1)
    partitions = (DeleteRecordsPartition(partition_index=0, offset=5),)
    client.request(DeleteRecordsRequest(topics=(DeleteRecordsTopic(name="t", partitions=partitions),)))

    assert member.take() == [(5, 5, 1)]
    (fields,) = logged(lab, DELETED_RECORDS_SKIPPED)
    assert (fields["level"], fields["first"], fields["last"], fields["offsets"]) == ("warning", 2, 4, 3)


@pytest.mark.parametrize("new_records", [1, 6])
def test_records_that_take_the_offsets_of_lost_ones_are_delivered(new_records):
    """The state says that five records were finished in leader epoch 0, but the log has kept only two of them."""
    lab, client, member = queue(2)
    member.take()
    member.leave()
    written = share_state.WriteShareGroupStateRequestPartitionData(state_epoch=-1, leader_epoch=0, start_offset=5)
    topics = (share_state.WriteStateData(topic_id=member.topic_id, partitions=(written,)),)
    client.request(share_state.WriteShareGroupStateRequest(group_id="g", topics=topics), 0)
    assert positions(client)["t", 0][0] == 5

    lab = restarted(lab)
    fill(lab.connect(), new_records)

    assert first_delivery(lab, member.topic_id) == [(2, 1 + new_records, 1)]


def test_a_reset_to_an_offset_of_a_later_leader_epoch_is_not_taken_for_a_loss():
    lab, client, member = queue(2)
    member.leave()
    lab = restarted(lab)
    client = lab.connect()
    fill(client, 3)
    partitions = (share_offsets.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=4),)
    topics = (share_offsets.AlterShareGroupOffsetsRequestTopic(topic_name="t", partitions=partitions),)
    client.request(share_offsets.AlterShareGroupOffsetsRequest(group_id="g", topics=topics), 0)

    assert first_delivery(restarted(lab), member.topic_id) == [(4, 4, 1)]
