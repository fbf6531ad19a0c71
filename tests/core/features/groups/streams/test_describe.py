from odradek.core.errors import ErrorCode
from tests.support.streams import StreamsScene


def test_a_description_has_the_topology_and_the_current_and_the_target_tasks():
    scene = StreamsScene(2)
    assert scene.described().error_code == ErrorCode.GROUP_ID_NOT_FOUND
    scene.settled("a")
    scene.joined("b")

    shown = scene.described()

    (log,) = shown.topology.subtopologies[0].state_changelog_topics
    assert (shown.group_state, log.name, log.partitions) == ("Reconciling", "log", 2)
    first = shown.members[0]
    assert [it.active_tasks[0].partitions for it in (first.assignment, first.target_assignment)] == [(0, 1), (0,)]
