"""The reading of what a source and its copy have committed."""

from types import SimpleNamespace

import pytest

from odradek.core.features.mirroring.client.comparison import Difference, DifferenceKind
from odradek.core.log.segments.segment import log_file
from odradek.sim.checkers.model import Payload
from odradek.sim.checkers.refinement.mirror import CommittedReader, Mirrored, MirroredPartition
from odradek.sim.clients import messages
from odradek.sim.clients.migration import Migration
from odradek.sim.plans.plan import TopicPlan
from odradek.sim.world import Violation, World


@pytest.mark.parametrize("base", [0, 1], ids=["its segment stays", "its segment is deleted"])
def test_a_batch_is_read_although_the_step_that_committed_it_moved_the_start_beyond_it(base):
    file = SimpleNamespace(cache=bytes(messages.batch([Payload("a", 0)], [0], b"k")))
    segment = SimpleNamespace(base=base, file=log_file("t-0", base))
    log = SimpleNamespace(name="t-0", start=0, generation=0, segment_of=lambda offset: segment)
    reader = CommittedReader(log, 0)
    log.start = 1

    found = reader.fresh(SimpleNamespace(disk=SimpleNamespace(files={log_file("t-0", 0): file})), 0, 1)

    assert [header.base_offset for header, _ in found] == [0]


@pytest.mark.parametrize(
    ("starts", "excused"), [((0, 5), []), ((0, 5, 3), [4, 5]), ((2, 1, 6), [2]), ((5, 4, 2, 5), [3, 4, 5])]
)
def test_a_copy_may_begin_later_than_its_source_only_where_the_source_has_begun_before(starts, excused):
    partition = MirroredPartition(SimpleNamespace(count=lambda *_: None), ("t", 0), False, True)
    for start in starts:
        partition.source_starts_at(start)

    assert [start for start in range(8) if partition.source_moved_back_from(start)] == excused


def promoted_beside_a_slow_topic(policy):
    """Return the partitions that get a planned promotion, if a topic with this policy cannot be copied in time."""
    world = World("1")
    topics = tuple(TopicPlan(name=name, partitions=1, config={"cleanup.policy": policy}) for name in ("slow", "fast"))
    partitions = {(topic.name, 0): MirroredPartition(world, (topic.name, 0), False, True) for topic in topics}
    move = Migration(topics, {}, Mirrored(partitions, ()))
    obstacle = Difference(DifferenceKind.BEHIND, "slow-0", "it cannot be copied within delete.retention.ms")

    def promoted(client, plan):
        yield
        failure = obstacle.text if plan.topics.has("slow") else ""
        return SimpleNamespace(obstacle=obstacle, failure=failure, topics=move.topics)

    move._promoted = promoted
    list(move.promoter(SimpleNamespace(world=world, advances=0)))
    return move.planned


def test_an_obstacle_of_one_topic_does_not_excuse_the_others():
    assert promoted_beside_a_slow_topic("compact") == [("fast", 0)]


def test_the_retention_of_tombstones_is_no_excuse_without_compaction():
    with pytest.raises(Violation, match=r"^MirrorCatchesUp"):
        promoted_beside_a_slow_topic("delete")
