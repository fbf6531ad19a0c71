"""Unless the retention is set, overdue groups keep their offsets, up to a limit."""

import attrs
import pytest

from odradek.core.config.values import parse_broker
from odradek.core.features.groups.context.config import group_config
from odradek.core.features.groups.shard.expiry import TOO_MANY_OVERDUE
from odradek.core.features.groups.stored.memory_budget import GROUP_OVERHEAD
from odradek.core.features.groups.stored.overdue import BUDGET_DIVISOR, OverdueGroup, OverdueGroups
from odradek.core.limits import Limits
from tests.support import exchanges as x

MINUTE_MS = 60_000
WEEK_MS = 10_080 * MINUTE_MS
RETENTION, LIMIT = "offsets.retention.minutes", "offsets.retention.overdue.groups"
SHORT = {RETENTION: "1", "offsets.retention.check.interval.ms": "1000"}


def node(config, limits=None):
    lab, client = x.booted(config={"offsets.topic.num.partitions": "3"} | config, limits=limits)
    x.create(client, "t", 4)
    x.find(client, "g")
    return lab, client


def with_offset(client, groups, partition=0):
    return [group for group in groups if x.committed(client, group, "t", partition).committed_offset == 7]


@pytest.mark.parametrize(
    ("settings", "limit"),
    [({}, 5_000), ({RETENTION: "10080"}, 0), ({RETENTION: "1", LIMIT: "3"}, 3), ({LIMIT: "0"}, 0)],
)
def test_overdue_groups_are_kept_unless_the_retention_is_set(settings, limit):
    assert group_config(parse_broker(settings)).overdue_groups_max == limit


@pytest.mark.parametrize(("settings", "kept"), [({}, ["g"]), ({RETENTION: "10080"}, [])])
def test_an_offset_outlasts_a_week_by_default(settings, kept):
    lab, client = node(settings | {"offsets.retention.check.interval.ms": "1000"})
    assert x.commit(client, "g", "t", 7) == 0

    lab.mono += WEEK_MS * 1_000_000
    lab.wall += WEEK_MS
    lab.sleep(5_000)

    assert with_offset(lab.connect(), ["g"]) == kept


@pytest.mark.parametrize(
    ("limit", "limits"),
    [
        (3, Limits()),
        (3, Limits(shard_work_per_step=2)),
        (100, attrs.evolve(Limits(), group_bytes_total=4 * GROUP_OVERHEAD * BUDGET_DIVISOR)),
    ],
    ids=["by count", "in slices", "by memory"],
)
def test_the_oldest_groups_of_all_shards_expire_beyond_the_limit(limit, limits):
    lab, client = node(SHORT | {LIMIT: str(limit)}, limits)
    groups = [f"group {letter}" for letter in "zyxwvu"]
    for group in groups:
        assert x.commit(client, group, "t", 7) == x.commit(client, group, "t", 7, 1) == 0
        lab.sleep(10)

    lab.sleep(MINUTE_MS - 1_000)
    assert with_offset(client, groups) == groups
    lab.sleep(5_000)

    assert with_offset(client, groups) == with_offset(client, groups, 1) == groups[-3:]
    assert lab.noted("committed offsets dropped")


@pytest.mark.parametrize("limit", [3, 6])
def test_the_largest_family_loses_its_oldest_groups_first_and_the_node_warns(limit):
    lab, client = node(SHORT | {LIMIT: str(limit)})
    throwaways = [f"console-consumer-{number}" for number in range(5)]
    for group in ("billing", *throwaways):
        assert x.commit(client, group, "t", 7) == 0
        lab.sleep(10)

    lab.sleep(MINUTE_MS + 5_000)

    assert with_offset(client, ["billing", *throwaways]) == ["billing", *throwaways[1 - limit :]]
    assert bool(lab.noted(TOO_MANY_OVERDUE)) == (limit <= len(throwaways))


def test_a_group_that_still_commits_keeps_the_offset_of_an_idle_partition_before_newer_groups():
    lab, client = node(SHORT | {LIMIT: "1"})
    assert x.commit(client, "running", "t", 7) == 0
    lab.sleep(1_000)
    assert x.commit(client, "stopped", "t", 7) == 0
    lab.sleep(MINUTE_MS // 2)
    assert x.commit(client, "running", "t", 1, 1) == 0

    lab.sleep(MINUTE_MS // 2 + 5_000)

    assert with_offset(client, ["running", "stopped"]) == ["running"]


def test_an_expiry_time_that_the_client_has_requested_holds():
    lab, client = node({"offsets.retention.check.interval.ms": "1000"})
    commit = x.committing("g", "t", 7)
    commit.retention_time_ms = 2_000
    assert client.request(commit, 4).topics[0].partitions[0].error_code == 0

    lab.sleep(4_000)

    assert with_offset(client, ["g"]) == []


def test_a_topic_is_marked_as_overdue_only_on_request_and_when_all_of_its_offsets_are():
    lab, client = node(SHORT | {LIMIT: "1"})

    def is_marked(is_requested):
        request = x.offset_fetching("g", "t")
        request.groups[0].mark_overdue = is_requested
        return client.request(request, 9).groups[0].topics[0].is_overdue

    assert x.commit(client, "g", "t", 7) == 0
    assert not is_marked(True)
    lab.sleep(MINUTE_MS)
    assert (is_marked(True), is_marked(False)) == (True, False)
    assert x.commit(client, "g", "t", 7, 1) == 0
    assert not is_marked(True)


def test_a_group_that_is_too_large_to_keep_does_not_displace_older_ones():
    overdue = OverdueGroups(100 * BUDGET_DIVISOR)

    assert overdue.limit(0, [OverdueGroup(1, "old", 100), OverdueGroup(2, "large", 101)], 10) == ["large"]
