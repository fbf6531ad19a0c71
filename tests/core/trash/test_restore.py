"""A deleted topic comes back."""

import pytest

from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image
from odradek.core.controller.topics import topics
from odradek.core.effects import Append
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.stored.namesakes import marked_name
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.core.wire.groups import ListGroupsRequest
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from odradek.core.wire.trash import EmptyTrashRequest, RestoreTopicsRequest
from odradek.io.client.admin import trash
from odradek.io.client.errors import ClientError
from tests.core.trash.test_losses import kill, log, one_holder, partition, start
from tests.support.exchanges import (
    alter,
    batch,
    booted,
    commit,
    committed,
    create,
    delete_records,
    deletion,
    find,
    init_producer,
    join_alone,
    listed,
    produce,
    produced,
    production,
    read_all,
)
from tests.support.lab import Lab
from tests.support.trash import as_client, items, reasons, request, restore, restoring


def deleted_topic(**more):
    lab, client = booted(**more)
    topic_id = create(client, "t", retention_ms="-1")
    produce(client, "t", batch(b"a", b"b", b"c"))
    delete_records(client, "t", 1)
    find(client, "g")
    assert commit(client, "g", "t", 2) == 0
    client.request(deletion("t"))
    lab.sleep(10)
    return lab, client, topic_id


def stored_offsets(lab):
    hosts = lab.node.broker.coordinators["__consumer_offsets"].hosts.values()
    return [name for host in hosts for name in host.shard.stored_groups.by_topic if not marked_name(name)]


@pytest.mark.parametrize("name", ["t", "other"])
@pytest.mark.parametrize("restart", ["none", "kill", "stop"])
def test_a_topic_comes_back_with_its_records_settings_and_committed_offsets(name, restart):
    lab, _, _ = deleted_topic()
    if restart != "none":
        lab = Lab(lab.stop() if restart == "stop" else lab.files).boot()

    (outcome,) = restore(lab, name).partitions

    assert (outcome.first_offset, outcome.end_offset, outcome.gap, items(lab)) == (1, 3, "", [])
    for _ in range(2):
        client = lab.connect()
        lab.sleep(100)
        assert (listed(client, name, -2).offset, read_all(client, name, start=1)[-2:]) == (1, [b"b", b"c"])
        assert lab.node.broker.metadata.image.settings(TOPIC_RESOURCE, name) == {"retention.ms": "-1"}
        assert (committed(client, "g", name).committed_offset, stored_offsets(lab)) == (2, [name])
        lab = Lab(lab.files).boot()


def test_the_offsets_of_a_topic_in_the_trash_are_hidden_and_go_with_it():
    lab, client, topic_id = deleted_topic()
    everything = OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id="g", topics=None),))
    assert client.request(everything, 9).groups[0].topics == ()
    assert client.request(ListGroupsRequest()).groups == ()

    client.request(EmptyTrashRequest(topic_ids=(topic_id,)))
    lab.sleep(5_000)
    assert (items(lab), stored_offsets(lab)) == ([], [])
    assert not any(topic_id.hex() in file for file in lab.files)


def test_offsets_come_back_although_a_full_disk_has_refused_their_first_move():
    lab, client, _ = deleted_topic()
    offsets_log = lab.node.broker.topics["__consumer_offsets"].id.hex()
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, Append) and offsets_log in effect.file else None
    restore(lab, "t")
    assert lab.noted("appends undone, the disk is full")
    lab.fail = lambda effect: None
    lab.sleep(30_000)
    assert (committed(client, "g", "t").committed_offset, stored_offsets(lab)) == (2, ["t"])


def test_a_name_in_use_is_refused_and_each_topic_of_that_name_keeps_its_own_records_and_offsets():
    lab, client, _ = deleted_topic()
    create(client, "t")
    assert committed(client, "g", "t").committed_offset == 0
    produce(client, "t", batch(b"second"))
    commit(client, "g", "t", 1)
    assert restore(lab, "t").error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    image, replayed = lab.node.broker.metadata.image, Image("lab")
    for record in image.records():
        replayed.apply(record)
    assert replayed == image == image.copy()

    client.request(deletion("t"))
    restore(lab, "t", position=0)
    restore(lab, "second")

    assert (listed(client, "t", -1).offset, read_all(client, "second")) == (3, [b"second"])
    assert [committed(client, "g", name).committed_offset for name in ("t", "second")] == [2, 1]


def restore_as_the_command_does(lab, name, **more):
    return trash.restore_topic(as_client(lab), restoring(lab, name, position=0), **more)


def test_a_restore_is_refused_while_a_group_with_offsets_of_the_name_has_members():
    lab, client, _ = deleted_topic()
    join_alone(client, "g")
    create(client, "t")
    with pytest.raises(ClientError) as name_in_use:
        restore_as_the_command_does(lab, "t")
    assert name_in_use.value.code == ErrorCode.TOPIC_ALREADY_EXISTS
    client.request(deletion("t"))

    with pytest.raises(trash.GroupsAreRunning, match="group g,"):
        restore_as_the_command_does(lab, "t")

    assert "t" not in lab.node.broker.topics
    lab.sleep(120_000)  # The member's session ends.
    restore_as_the_command_does(lab, "t")
    assert committed(client, "g", "t").committed_offset == 2


@pytest.mark.parametrize(("name", "ignore_groups"), [("t", True), ("other", False)])
def test_a_running_group_does_not_prevent_a_forced_restore_or_one_under_another_name(name, ignore_groups):
    lab, client, _ = deleted_topic()
    join_alone(client, "g")
    restore_as_the_command_does(lab, name, ignore_groups=ignore_groups)
    assert name in lab.node.broker.topics


@pytest.mark.parametrize("has_read", [True, False])
def test_a_restore_warns_of_a_group_without_members_that_has_read_a_newer_topic_of_the_name(has_read):
    lab, client, _ = deleted_topic()
    create(client, "t")
    if has_read:
        commit(client, "g", "t", 0)
    client.request(deletion("t"))
    warnings = []
    restore_as_the_command_does(lab, "t", on_warning=warnings.append)
    assert ["group g " in text for text in warnings] == [True] * has_read


def test_a_retry_from_before_the_deletion_is_recognised():
    lab, client = booted()
    create(client, "t")
    data = batch(b"once", producer_id=init_producer(client), producer_epoch=0, base_sequence=0)
    produce(client, "t", data)
    client.request(deletion("t"))
    restore(lab, "t")
    assert (produce(client, "t", data).base_offset, read_all(client, "t")) == (0, [b"once"])


def test_a_topic_that_is_older_than_the_rules_comes_back_and_only_a_new_name_must_meet_them():
    lab, client, _ = deleted_topic()
    assert restore(lab, "a/b").error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert restore(lab, "__transaction_state").error_code == ErrorCode.INVALID_REQUEST
    assert (
        alter(
            client, BROKER_RESOURCE, "", topic_policy_min_replication_factor="2", topic_policy_name_pattern="shop-.*"
        ).error_code
        == 0
    )
    assert restore(lab, "u").error_code == ErrorCode.POLICY_VIOLATION
    assert restore(lab, "t").error_code == 0


def test_a_late_request_does_not_undo_a_later_deletion():
    lab, client, topic_id = deleted_topic()
    late = restoring(lab, "t")
    restore(lab, "t")
    client.request(deletion("t"))
    assert client.request(late).topics[0].error_code == ErrorCode.INVALID_REQUEST
    client.request(EmptyTrashRequest(topic_ids=(topic_id,)))
    assert client.request(late).topics[0].error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_the_oldest_topics_make_room_for_newly_deleted_ones(monkeypatch):
    monkeypatch.setattr(topics, "TRASH_PARTITIONS_MAX", 2)
    lab, client, _ = deleted_topic()
    create(client, "wide", 2)
    client.request(deletion("wide"))
    assert [item.summary.topic for item in items(lab)] == ["wide"]


def test_a_log_that_the_metadata_has_forgotten_outlasts_time_and_a_full_disk_and_can_be_restored():
    earlier, client = booted()
    folder = create(client, "t").hex()
    produce(client, "t", batch(b"only copy"))
    lab = Lab({name: data for name, data in earlier.stop().items() if folder in name}, {"log.trash.ms": "1"}).boot()
    lab.wall += 10**10
    lab.act(lab.node.store.committer.fullness.begin)
    lab.sleep(120_000)
    assert reasons(lab) == ["forgotten"]

    assert "may be missing" in restore(lab, "found").partitions[0].gap
    assert read_all(lab.connect(), "found") == [b"only copy"]


def deleted_in_a_cluster():
    """Broker 2 was in sync with five records, and is down since before the deletion. Broker 3 runs, and has two."""
    cluster = one_holder()
    start(cluster, 3)
    request(cluster, deletion("t"))
    cluster.run(1_000)
    return cluster


def test_the_best_copy_leads_and_a_broker_that_has_missed_both_steps_follows():
    cluster = deleted_in_a_cluster()
    start(cluster, 2)
    (outcome,) = restore(cluster, "t").partitions
    assert (outcome.leader_id, outcome.end_offset, outcome.gap) == (2, 5, "")
    assert produced(cluster.request(2, production("t", batch(b"new")), 9)).base_offset == 5

    start(cluster, 4)
    assert (sorted(partition(cluster).isr), log(cluster, 4).end, items(cluster)) == ([2, 3, 4], 6, [])


def test_a_replica_that_was_out_of_sync_joins_by_a_fetch_although_its_log_has_the_same_end():
    """The end that a replica reports includes appends that a hung disk has not synced."""
    cluster = one_holder()
    start(cluster, 2)
    start(cluster, 3)
    start(cluster, 4)
    kill(cluster, 3)
    request(cluster, deletion("t"))
    start(cluster, 3)
    cluster.cut = {(3, 2), (3, 4)}

    restore(cluster, "t")

    assert (log(cluster, 3).end, sorted(partition(cluster).isr)) == (5, [2, 4])
    cluster.cut = set()
    assert cluster.run(60_000, lambda: 3 in partition(cluster).isr)


def test_a_partition_waits_for_its_only_complete_copy():
    cluster = deleted_in_a_cluster()
    assert "until broker 2 returns" in restore(cluster, "t").partitions[0].gap
    cluster.run(20_000)
    assert partition(cluster).leader == -1

    start(cluster, 2)
    assert cluster.run(20_000, lambda: log(cluster, 3).end == 5)


def test_a_gap_is_reported_if_the_complete_copy_is_gone():
    cluster = deleted_in_a_cluster()
    start(cluster, 2, wiped=True)
    (outcome,) = restore(cluster, "t").partitions
    assert (outcome.leader_id, "from offset 2 on may be missing" in outcome.gap) == (3, True)
    assert cluster.run(20_000, lambda: sorted(partition(cluster).isr) == [2, 3])


def test_the_report_of_a_broker_that_has_restarted_since_does_not_count():
    cluster = deleted_in_a_cluster()
    start(cluster, 2)
    outdated = restoring(cluster, "t")
    kill(cluster, 2)
    start(cluster, 2, wiped=True)
    assert request(cluster, outdated).topics[0].error_code == ErrorCode.REPLICA_NOT_AVAILABLE


def test_a_dedicated_controller_lets_a_topic_expire_after_its_own_restart():
    cluster = one_holder(log_trash_ms="20000")
    start(cluster, 2)
    request(cluster, deletion("t"))
    kill(cluster, 1)
    start(cluster, 1)
    assert reasons(cluster) == ["deleted"]
    cluster.run(45_000)
    assert (reasons(cluster), len(cluster.labs[2].node.store.logs)) == ([], 1)


def test_only_as_many_of_the_oldest_topics_are_erased_as_a_newly_deleted_one_needs(monkeypatch):
    monkeypatch.setattr(topics, "TRASH_PARTITIONS_MAX", 3)
    lab, client, _ = deleted_topic()
    for name, partitions in (("second", 1), ("third", 1), ("wide", 2)):
        create(client, name, partitions)
        client.request(deletion(name))
        lab.sleep(10)
    assert [item.summary.topic for item in items(lab)] == ["third", "wide"]


def test_a_repeated_request_does_not_touch_the_restored_topic():
    lab, client, _ = deleted_topic()
    repeated = restoring(lab, "other")
    restore(lab, "t")
    produce(client, "t", batch(b"new"))

    assert client.request(repeated).topics[0].error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    assert ("other" in lab.node.broker.topics, read_all(client, "t", start=3)) == (False, [b"new"])


def test_a_request_for_two_topics_restores_neither():
    lab, client, _ = deleted_topic()
    create(client, "u")
    client.request(deletion("u"))
    first, second = restoring(lab, "t", 0), restoring(lab, "u", 1)

    response = client.request(RestoreTopicsRequest(topics=first.topics + second.topics))

    assert [topic.error_code for topic in response.topics] == [ErrorCode.INVALID_REQUEST] * 2
    assert reasons(lab) == ["deleted"] * 2


def with_changed_copy(restoration, **fields):
    """Put other values into the report of the only copy, and return the request."""
    (copy,) = restoration.topics[0].brokers[0].copies
    for name, value in fields.items():
        setattr(copy, name, value)
    return restoration


@pytest.mark.parametrize("wrong", [{"partition_index": -1}, {"partition_index": 10**6}, {"last_epoch": 2**31 - 1}])
def test_a_forgotten_log_stays_in_the_trash_if_its_report_is_impossible(wrong):
    earlier, client = booted()
    folder = create(client, "t").hex()
    produce(client, "t", batch(b"only copy"))
    lab = Lab({name: data for name, data in earlier.stop().items() if folder in name}).boot()

    (result,) = request(lab, with_changed_copy(restoring(lab, "found"), **wrong)).topics

    assert (result.error_code, reasons(lab)) == (ErrorCode.INVALID_REQUEST, ["forgotten"])


def test_committed_offsets_that_the_best_copy_lacks_are_named():
    lab, client, _ = deleted_topic()
    (result,) = client.request(with_changed_copy(restoring(lab, "t"), high_watermark=7)).topics
    assert result.partitions[0].gap == "offsets 3 to 6 were committed, and are missing"


def test_a_topic_whose_records_were_evicted_comes_back_empty_and_the_gap_is_reported():
    lab, client, _ = deleted_topic(config={"log.trash.bytes": "1"})
    lab.sleep(5_000)

    assert "no broker has an intact copy" in restore(lab, "t").partitions[0].gap
    produce(client, "t", batch(b"new"))
    assert read_all(Lab(lab.files).boot().connect(), "t") == [b"new"]


def test_a_reassignment_that_the_deletion_has_interrupted_completes_after_the_restore():
    cluster = one_holder()
    start(cluster, 2)
    start(cluster, 3)
    move = ReassignableTopic(name="t", partitions=(ReassignablePartition(partition_index=0, replicas=(4,)),))
    request(cluster, AlterPartitionReassignmentsRequest(topics=(move,)))
    request(cluster, deletion("t"))
    start(cluster, 4)

    assert restore(cluster, "t").partitions[0].gap == ""

    assert cluster.run(20_000, lambda: partition(cluster).replicas == (4,))
    assert (partition(cluster).leader, log(cluster, 4).end) == (4, 5)
