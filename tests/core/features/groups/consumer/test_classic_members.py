import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.membership import JoinGroupRequestProtocol
from tests.support.consumers import ClassicConsumer, Scene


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


def test_an_instance_changes_its_protocol_both_ways_without_a_pause():
    scene = Scene()
    scene.settle(old := ClassicConsumer(scene, "i"))

    new = scene.joined("a", instance_id="i")
    old.poll()
    assert (len(new.owned), old.code) == (4, ErrorCode.FENCED_INSTANCE_ID)

    scene.settle(again := ClassicConsumer(scene, "i"))
    assert (len(again.owned), scene.listed()) == (4, [("classic", "Stable")])


def test_an_empty_instance_id_is_not_that_of_members_without_one():
    scene = Scene()
    scene.settle(old := ClassicConsumer(scene, ""))

    scene.settle(old, scene.joined("a"), scene.joined("b"))

    assert len(scene.group.members) == 3
