from random import Random

import pytest

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.modern.streams.topology import ENTRIES_MAX, TASKS_MAX, StatusCode, check, lay_out
from odradek.core.wire.streams import CopartitionGroup
from tests.support.streams import internal, part


def layout(*parts, **topics):
    check(parts)
    return lay_out(parts, lambda name: topics.get(name, 0))


def test_a_repartition_topic_gets_the_largest_count_upstream_and_a_changelog_one_partition_per_task():
    parts = (
        part("2", internal("second"), internal("fixed", 3), logs=(internal("log"),)),
        part("1", internal("first"), sinks=("second", "first")),
        part("0", "a", sinks=("first", "fixed")),
        part("3", "b", sinks=("first",)),
    )

    found = layout(*parts, a=2, b=5, fixed=3)

    assert found.tasks == {"0": 2, "1": 5, "2": 5, "3": 5}
    assert {it.name: found.partitions[it.name] for it in found.missing} == {"first": 5, "second": 5, "log": 5}
    assert layout(*parts, a=2, b=5, fixed=3, first=5, second=5, log=5).problem is None


def test_joined_repartition_topics_follow_the_source_then_a_fixed_count_then_the_largest():
    feeds = part("0", "a", sinks=("x",)), part("1", "b", sinks=("y",))

    for other, count in (("c", 3), (internal("z", 4), 4), (internal("y"), 7)):
        assert layout(*feeds, part("2", internal("x"), other, joined=True), a=2, b=7, c=3).partitions["x"] == count


@pytest.mark.parametrize(
    ("one", "code", "text"),
    [
        (part("0", "a", "absent"), StatusCode.MISSING_SOURCE_TOPICS, "absent"),
        (part("0", "a", "b", joined=True), StatusCode.INCORRECTLY_PARTITIONED_TOPICS, "a=2, b=3"),
        (part("0", "a", internal("r", 9), joined=True), StatusCode.INCORRECTLY_PARTITIONED_TOPICS, "a=2, r=9"),
        (part("0", "a", logs=(internal("b"),)), StatusCode.INCORRECTLY_PARTITIONED_TOPICS, "expected 2, found 3"),
        (part("0", internal("r", 2**31 - 1)), StatusCode.INCORRECTLY_PARTITIONED_TOPICS, f"at most {TASKS_MAX}"),
    ],
)
def test_topics_that_do_not_fit_are_named_and_nothing_is_created(one, code, text):
    found = layout(one, a=2, b=3)

    assert (found.problem[0], found.missing) == (code, ()) and text in found.problem[1]


@pytest.mark.parametrize(
    "parts",
    [
        [part("0")],
        [part("0", "a"), part("0", "b")],
        [part("0", "__consumer_offsets")],
        [part("0", "a", sinks=("no good",))],
        [part("0", "a", logs=(internal("log", 2),))],
        [part("0", internal("r", -1))],
        [part("0", internal("r"), sinks=("r",))],
        [part("0", *map(str, range(ENTRIES_MAX)))],
    ],
)
def test_a_topology_that_cannot_run_is_refused(parts):
    with pytest.raises(Refused) as refused:
        check(parts)

    assert refused.value.code == ErrorCode.STREAMS_INVALID_TOPOLOGY


def test_every_accepted_topology_has_a_layout():
    rng, accepted = Random(1), 0

    def some(make):
        return tuple([make(rng.choice("abcde")) for _ in range(rng.randrange(3))])

    for _ in range(3_000):
        parts = []
        for name in "012"[: rng.randrange(4)]:
            inputs = *some(str), *some(lambda it: internal(it, rng.choice((0, 0, 2))))
            parts.append(part(name, *inputs, sinks=some(str), logs=some(internal), joined=rng.random() < 0.5))
            if rng.random() < 0.1:
                parts[-1].copartition_groups = (CopartitionGroup(source_topics=(rng.randrange(-1, 3),)),)
        try:
            found = layout(*parts, **{name: rng.choice((0, 2, 2, 2, 3)) for name in "abcde"})
        except Refused:
            continue
        accepted += 1
        assert found.problem or all(found.tasks[it.subtopology_id] > 0 for it in parts)
    assert accepted > 1_000
