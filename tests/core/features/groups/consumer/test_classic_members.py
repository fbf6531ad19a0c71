import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups import events
from odradek.core.wire.membership import JoinGroupRequestProtocol, LeaveGroupRequest, MemberIdentity
from tests.support.consumers import ClassicConsumer, Scene, owned_by


def test_a_classic_member_joins_without_waiting_and_is_told_when_its_partitions_are_free():
    scene = Scene()
    new, old = scene.joined("a"), ClassicConsumer(scene)
    scene.settle(old)
    assert (old.epoch, old.owned, old.code) == (3, set(), ErrorCode.NONE)

    scene.settle(new, old)

    assert (len(old.owned), owned_by(new, old)) == (2, [0, 1, 2, 3])


@pytest.mark.parametrize(
    "fields",
    [
        {"protocol_type": "connect"},
        {"protocols": ()},
        {"protocols": (JoinGroupRequestProtocol(name="sticky", metadata=b"\0"),)},
        {"protocols": (JoinGroupRequestProtocol(name="other", metadata=bytes(10)),)},
    ],
)
def test_a_join_that_does_not_fit_the_group_is_inconsistent(fields):
    scene = Scene()
    scene.settle(scene.joined("a"), ClassicConsumer(scene))

    answer = scene.client.request(ClassicConsumer(scene).joining(**fields))

    assert answer.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


def test_a_classic_member_that_does_not_join_when_told_is_removed():
    scene = Scene()
    scene.settle(old := ClassicConsumer(scene))
    new = scene.joined("a")

    old.poll()
    scene.lab.sleep(10_000)
    new.beat()

    assert len(new.owned) == 4 and events.LATE in scene.history_texts()


def test_an_instance_changes_its_protocol_both_ways_without_a_pause():
    scene = Scene()
    scene.settle(old := ClassicConsumer(scene, "i"))

    new = scene.joined("a", instance_id="i")
    old.poll()
    assert (len(new.owned), old.code) == (4, ErrorCode.FENCED_INSTANCE_ID)

    scene.settle(again := ClassicConsumer(scene, "i"))
    assert (len(again.owned), scene.listed()) == (4, [("classic", "Stable")])


def test_an_administrator_removes_a_member_of_the_consumer_protocol_by_its_instance_id():
    scene = Scene()
    scene.joined("a", instance_id="i")
    named = (MemberIdentity(group_instance_id="i"), MemberIdentity(member_id="x"))

    answer = scene.client.request(LeaveGroupRequest(group_id="g", members=named))

    assert [one.error_code for one in answer.members] == [0, ErrorCode.UNKNOWN_MEMBER_ID]
    assert scene.listed() == [("consumer", "Empty")]


def test_an_empty_instance_id_is_not_that_of_members_without_one():
    scene = Scene()
    scene.settle(old := ClassicConsumer(scene, ""))

    scene.settle(old, scene.joined("a"), scene.joined("b"))

    assert len(scene.group.members) == 3
