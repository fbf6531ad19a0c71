from odradek.core.errors import ErrorCode
from odradek.core.wire.groups import DescribeGroupsRequest
from tests.support.consumers import ClassicConsumer, Scene


def test_a_description_has_what_each_member_holds_and_is_to_get():
    scene = Scene(2)
    first = scene.joined("a", rack_id="r", instance_id="i")
    scene.joined("b")
    first.beat()

    group = scene.described()
    shares = [(one.assignment, one.target_assignment) for one in group.members]

    assert (group.group_state, group.group_epoch, group.assignment_epoch) == ("Reconciling", 3, 3)
    assert [(it.member_epoch, it.instance_id, it.rack_id) for it in group.members] == [(2, "i", "r"), (3, None, None)]
    assert [[[it.partitions for it in one.topic_partitions] for one in pair] for pair in shares] == [
        [[(0, 1)], [(0,)]],
        [[], [(1,)]],
    ]


def test_each_api_describes_only_its_own_type_and_lists_filter_by_type():
    scene = Scene()
    scene.settle(ClassicConsumer(scene))
    assert scene.described().error_code == ErrorCode.GROUP_ID_NOT_FOUND

    scene.joined("a")
    old = scene.client.request(DescribeGroupsRequest(groups=("g",)), 6).groups[0]

    assert (old.error_code, old.group_state) == (ErrorCode.GROUP_ID_NOT_FOUND, "Dead")
    assert scene.listed(types_filter=("CONSUMER",), states_filter=("reconciling",)) == [("consumer", "Reconciling")]
    assert scene.listed(types_filter=("classic",)) == []
