"""A group that was reading a deleted topic reads its namesake from offset 0."""

from types import SimpleNamespace

import attrs
import pytest

from odradek.core.controller.state import level
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.stored.memory_budget import GROUP_OVERHEAD
from odradek.core.features.groups.stored.namesakes import EPOCH_ZERO_STALE_MS
from odradek.core.limits import Limits
from odradek.core.types import MS
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.scripted.members import ScriptedClassicMember
from tests.core.controller.test_topic_policy import mirroring
from tests.support import exchanges as x
from tests.support import secured
from tests.support.consumers import ClassicConsumer, Scene
from tests.support.streams import StreamsScene
from tests.support.transacting import with_producer
from tests.support.trash import erase_topic, restore

NONE = [-1, -1]
AT_START = [0, 0]


def delete(scene):
    assert not codes(scene.client.request(x.deletion("t")))
    scene.lab.sleep(100)


def recreate(scene):
    delete(scene)
    scene.create("t", 2)
    scene.lab.sleep(100)


def offsets(scene, group="g"):
    return [x.committed(scene.client, group, "t", index).committed_offset for index in range(2)]


def commit(scene, offset, epoch=-1, member=None, group="g"):
    sender = {} if member is None else {"member": member.id, "generation": member.epoch}
    request = x.committing(group, "t", offset, **sender)
    request.topics[0].partitions[0].committed_leader_epoch = epoch
    assert not codes(scene.client.request(request, 9))


def join_eagerly(scene, member=None):
    member = member or ScriptedClassicMember("g", "i", session_timeout_ms=45_000, rebalance_timeout_ms=10_000)
    member.on_joined(scene.client.request(member.join_request({"range": consumer_protocol.subscription(["t"])}), 5))
    assert not codes(scene.client.request(member.sync_request({}), 3))
    scene.lab.sleep(100)
    return member


def heartbeat(scene, member):
    return scene.client.request(member.heartbeat_request(), 3).error_code


@pytest.mark.parametrize("is_erased", [False, True])
@pytest.mark.parametrize("start", [lambda scene: commit(scene, 7), join_eagerly, lambda scene: scene.settled("a")])
def test_a_group_with_an_offset_or_a_member_begins_at_0_and_any_other_has_no_offset(start, is_erased):
    scene = Scene(1)
    start(scene)

    erase_topic(scene.client, "t") if is_erased else delete(scene)
    scene.restart()
    scene.create("t", 2)

    assert (offsets(scene), offsets(scene, "other")) == (AT_START, NONE)
    scene.restart()
    assert offsets(scene) == AT_START


def test_a_group_that_first_joins_later_has_no_offset_and_does_not_rebalance():
    scene = Scene(2)
    recreate(scene)
    member = join_eagerly(scene)

    scene.restart()

    assert (offsets(scene), heartbeat(scene, member)) == (NONE, 0)


@pytest.mark.parametrize("committed", [[], [7]])
def test_a_restored_topic_keeps_its_offsets_and_members_even_if_it_was_once_recreated(committed):
    scene = Scene(2)
    recreate(scene)
    member = join_eagerly(scene)
    for offset in committed:
        commit(scene, offset, member=member)
    delete(scene)

    assert restore(scene.lab, "t").error_code == 0
    scene.lab.sleep(100)

    assert (offsets(scene), heartbeat(scene, member)) == ([*committed, -1, -1][:2], 0)
    assert len(scene.shard.stored_groups.offsets_of("g")) == len(committed)


def test_a_mirrored_topic_gets_no_offset_and_takes_commits_of_any_epoch():
    scene = Scene(2)
    commit(scene, 7)
    delete(scene)

    assert scene.client.request(mirroring("t", 1)).topics[0].error_code == 0
    scene.lab.sleep(100)

    assert offsets(scene) == NONE
    assert not scene.lab.node.broker.metadata.image.topics["t"].recreation.first_epoch


def test_nothing_new_is_stored_below_the_feature_level():
    scene = Scene(2, attrs.evolve(Limits(), level_max=level.RECREATED_TOPICS - 1))
    commit(scene, 7)

    recreate(scene)

    assert len(scene.shard.stored_groups.offsets_of("g")) == 1
    assert not scene.lab.node.broker.metadata.image.topics["t"].recreation.first_epoch


@pytest.mark.parametrize(("epoch", "stored"), [(-1, 5), (0, 0), (1, 0), (2, 5)])
def test_a_commit_with_an_epoch_before_the_first_counts_as_0(epoch, stored):
    scene = Scene(2)
    recreate(scene)
    recreate(scene)
    scene.restart()

    commit(scene, 5, epoch)

    assert offsets(scene)[0] == stored


@pytest.mark.parametrize(("epoch", "stored"), [(0, 5), (1, 0)])
def test_a_client_that_always_sends_epoch_0_can_commit_after_a_while(epoch, stored):
    scene = Scene(2)
    recreate(scene)
    recreate(scene)
    scene.lab.mono += EPOCH_ZERO_STALE_MS * MS
    scene.lab.wall += EPOCH_ZERO_STALE_MS

    commit(scene, 5, epoch)

    assert offsets(scene)[0] == stored


def test_an_old_position_counts_as_0_in_a_transaction():
    lab, producer = with_producer()
    x.find(producer.client, "g")
    producer.client.request(x.deletion("t"))
    x.create(producer.client, "t")
    assert producer.offset(3) == 0
    request, version = producer.committing(5)
    request.topics[0].partitions[0].committed_leader_epoch = 0

    assert not codes(producer.request(request, version))
    assert producer.end() == 0

    assert x.committed(lab.connect(), "g", "t").committed_offset == 0


def test_a_transaction_cannot_commit_what_a_member_has_read_in_the_new_topic_before_it_rejoins():
    lab, producer = with_producer(config={"group.initial.rebalance.delay.ms": "0"})
    x.find(producer.client, "g")
    scene = SimpleNamespace(lab=lab, client=lab.connect())
    member = join_eagerly(scene)
    delete(scene)
    x.create(scene.client, "t")
    assert producer.offset(3) == 0

    def commit_in_new_epoch():
        request, version = producer.committing(5, member_id=member.id, generation_id=member.epoch)
        request.topics[0].partitions[0].committed_leader_epoch = 1
        return producer.request(request, version).topics[0].partitions[0].error_code

    assert commit_in_new_epoch() == ErrorCode.ILLEGAL_GENERATION
    join_eagerly(scene, member)
    assert commit_in_new_epoch() == 0


def commit_by_id(producer, topic_id, offset, epoch, member=None):
    sender = {} if member is None else {"member_id": member.id, "generation_id": member.epoch}
    request, _ = producer.committing(offset, **sender)
    (topic,) = request.topics
    topic.name, topic.topic_id, topic.partitions[0].committed_leader_epoch = "", topic_id, epoch
    (result,) = producer.request(request, 6).topics
    assert result.topic_id == topic_id
    return result.partitions[0].error_code


def fetch_by_id(client, topic_id, member=None):
    request = x.offset_fetching("g", "")
    request.groups[0].topics[0].topic_id = topic_id
    request.groups[0].member_id = member and member.id
    (result,) = client.request(request, 10).groups[0].topics
    assert result.topic_id == topic_id
    return result.partitions[0].error_code, result.partitions[0].committed_offset


def with_id_of_deleted_topic(config):
    """Return a producer, a scene in which "t" was recreated, the old id of "t", and a member that has joined since."""
    lab, producer = with_producer(v2=True, config={"group.initial.rebalance.delay.ms": "0"} | config)
    x.find(producer.client, "g")
    scene = SimpleNamespace(lab=lab, client=lab.connect())
    old_id = lab.node.broker.topics["t"].id
    delete(scene)
    x.create(scene.client, "t")
    return producer, scene, old_id, join_eagerly(scene)


@pytest.mark.parametrize(("epoch", "stored"), [(0, 0), (1, 5)])
def test_only_a_member_may_name_the_new_topic_by_the_id_of_the_deleted_one(epoch, stored):
    producer, scene, old_id, member = with_id_of_deleted_topic({})

    assert commit_by_id(producer, old_id, 5, epoch) == ErrorCode.UNKNOWN_TOPIC_ID
    assert commit_by_id(producer, old_id, 5, epoch, member) == 0
    assert producer.end() == 0

    assert fetch_by_id(scene.client, old_id) == (ErrorCode.UNKNOWN_TOPIC_ID, -1)
    assert fetch_by_id(scene.client, old_id, member) == (0, stored)


def test_the_id_of_a_deleted_topic_is_unknown_where_kafka_is_emulated():
    producer, scene, old_id, member = with_id_of_deleted_topic({"emulate.kafka": "true"})

    assert commit_by_id(producer, old_id, 5, 0, member) == ErrorCode.UNKNOWN_TOPIC_ID
    assert fetch_by_id(scene.client, old_id, member) == (ErrorCode.UNKNOWN_TOPIC_ID, -1)


def test_the_id_of_a_deleted_topic_does_not_name_an_older_one_that_was_restored():
    producer, scene, old_id, member = with_id_of_deleted_topic({})
    newer_id = scene.lab.node.broker.topics["t"].id
    delete(scene)
    assert not restore(scene.lab, "t", 0).error_code
    assert scene.lab.node.broker.topics["t"].id == old_id

    assert commit_by_id(producer, newer_id, 5, 1, member) == ErrorCode.UNKNOWN_TOPIC_ID


def test_the_id_of_a_deleted_topic_needs_the_permissions_of_its_name():
    producer, scene, old_id, member = with_id_of_deleted_topic(secured.SETTINGS)
    secured.grant(scene.client, "WRITE TRANSACTIONAL_ID x", "READ GROUP g")
    app = secured.as_user(producer.client)

    assert commit_by_id(producer, old_id, 5, 1, member) == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert fetch_by_id(app, old_id, member) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, -1)
    secured.grant(scene.client, "READ TOPIC t")
    assert commit_by_id(producer, old_id, 5, 1, member) == 0


@pytest.mark.parametrize("restarts", [False, True])
def test_a_group_rebalances_once_and_its_commits_count_as_0_until_then(restarts):
    scene = Scene(2)
    member = join_eagerly(scene)
    recreate(scene)
    if restarts:
        scene.restart()

    commit(scene, 7, member=member)
    assert (offsets(scene), heartbeat(scene, member)) == (AT_START, ErrorCode.REBALANCE_IN_PROGRESS)
    commit(scene, 2, epoch=1, member=member)
    assert offsets(scene) == AT_START

    join_eagerly(scene, member)
    scene.restart()
    commit(scene, 7, member=member)
    assert (offsets(scene), heartbeat(scene, member)) == ([7, 0], 0)


@pytest.mark.parametrize("instance", [None, "i"])
def test_a_cooperative_member_loses_its_partitions_once(instance):
    scene = Scene(2)
    member = ClassicConsumer(scene, instance)
    scene.settle(member)
    ids = {member.id}

    recreate(scene)
    for _ in range(10):
        scene.settle(member, rounds=1)
        ids.add(member.id)

    assert len(ids - {""}) == 2
    assert (member.code, len(member.owned), offsets(scene)) == (0, 2, AT_START)


def test_the_commits_of_a_consumer_group_count_as_0_until_its_member_has_the_new_partition():
    scene = Scene(2)
    (member,) = scene.settled("a")
    recreate(scene)

    commit(scene, 7, member=member)
    assert offsets(scene) == AT_START

    scene.settle(member)
    commit(scene, 7, member=member)
    assert offsets(scene) == [7, 0]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_thread_of_a_streams_group_loses_its_tasks_once(restarts):
    scene = StreamsScene(2)
    (member,) = scene.settled("a")
    delete(scene)
    if restarts:
        scene.restart()
    scene.create("t", 2)
    scene.lab.sleep(100)

    assert member.beat() == ErrorCode.UNKNOWN_MEMBER_ID
    (member,) = scene.settled("a")
    scene.restart()
    assert (member.beat(), member.active, offsets(scene)) == (0, [0, 1], AT_START)


def test_a_thread_that_has_given_up_its_tasks_while_the_topic_was_missing_stays():
    scene = StreamsScene(2)
    (member,) = scene.settled("a")
    delete(scene)
    scene.settle(member)
    assert not member.active

    scene.create("t", 2)
    scene.lab.sleep(100)

    assert (member.beat(), offsets(scene)) == (0, AT_START)


def test_a_deleted_offset_does_not_come_back():
    scene = Scene(2)
    commit(scene, 7)
    recreate(scene)

    assert not codes(scene.client.request(filled(OffsetDeleteRequest, 0, group_id="g", name="t", partition_index=0)))
    scene.restart()

    assert offsets(scene) == [-1, 0]


@pytest.mark.parametrize(("is_subscribed", "expected"), [(False, NONE), (True, AT_START)])
def test_a_mark_is_never_overdue(is_subscribed, expected):
    retention = {"offsets_retention_minutes": 1, "offsets_retention_overdue_groups": 1}
    scene = Scene(2, offsets_retention_check_interval_ms=10_000, **retention)
    commit(scene, 7)
    member = join_eagerly(scene) if is_subscribed else None
    erase_topic(scene.client, "t")

    for _ in range(2):
        scene.lab.sleep(40_000)
        assert member is None or heartbeat(scene, member) == 0
    scene.create("t", 2)

    assert offsets(scene) == expected


@pytest.mark.parametrize(("groups", "expected"), [(3, AT_START), (1.5, NONE)])
def test_a_mark_expires_when_half_of_the_memory_is_used(groups, expected):
    limits = attrs.evolve(Limits(), group_bytes_total=int(groups * GROUP_OVERHEAD))
    scene = Scene(2, limits, offsets_retention_check_interval_ms=100)
    commit(scene, 7)

    erase_topic(scene.client, "t")
    scene.lab.sleep(500)
    scene.create("t", 2)

    assert offsets(scene) == expected
