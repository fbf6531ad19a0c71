"""This module cuts the console's one snapshot down to the part that a visitor may see.

The console reads the snapshot with its own login, which may describe everything. The cut shows what the console would
have read with the visitor's login.

Invariant: a value that can mention another topic or group is built from fields that are listed here. So a new field of
a snapshot, a reading or a group stays hidden until it is added.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.io.client import Cluster, TopicPartition
from odradek.io.client.admin.activity import GroupActivity
from odradek.io.client.admin.groups import Group, Member
from odradek.io.tools.lag.judge import judge
from odradek.io.tools.lag.reading import Reading, hiding
from odradek.io.tools.lag.report import GroupLag, Report
from odradek.io.web.console.snapshot import GroupRow, NodeRow, Snapshot, TopicRow, group_row

# The texts of failures may quote any topic or group, so most visitors get these instead.
FAILURE = "the console gets no current data from the brokers; the details need DESCRIBE on the cluster"
PROBLEM = "a part of the cluster cannot be read; the details need DESCRIBE on the cluster"
UNREADABLE = "the group, or a part of it, cannot be read now"


class Scope(NamedTuple):
    """What a visitor may describe."""

    topics: frozenset[str]
    groups: frozenset[str]
    cluster: bool = False


def cut(whole: Snapshot, scope: Scope) -> Snapshot:
    """Return the part of a snapshot that is within `scope`."""
    failure = whole.failure if scope.cluster else whole.failure and FAILURE
    if whole.report is None:
        return Snapshot(failure=failure)
    groups = {name: _group_row(row, whole, scope) for name, row in whole.groups.items() if name in scope.groups}
    topics = {name: _topic_row(row, groups) for name, row in whole.topics.items() if name in scope.topics}
    lags = {name: row.detail for name, row in groups.items()}
    return Snapshot(
        at=whole.at,
        failure=failure,
        report=Report(_reading(whole.report.reading, lags, scope), lags),
        described=whole.described if scope.cluster else None,
        topics=topics,
        groups=groups,
        nodes=_nodes(whole.nodes, topics, scope),
        moves=[move for move in whole.moves if move.place.topic in topics],
        troubled=[row for row in whole.troubled if row.name in topics],
        problems=_problems(whole.problems, scope),
        mirrors=[mirror for mirror in whole.mirrors if mirror.place.topic in topics],
        hides_topics=whole.hides_topics
        or any(not (row.internal or row.name in topics) for row in whole.topics.values()),
        hides_groups=len(groups) < len(whole.groups),
    )


def _problems(problems: Iterable[str], scope: Scope) -> tuple[str, ...]:
    return tuple(dict.fromkeys(problem if scope.cluster else PROBLEM for problem in problems))


def _own[T](by_partition: Mapping[TopicPartition, T], scope: Scope) -> dict[TopicPartition, T]:
    return {partition: value for partition, value in by_partition.items() if partition.topic in scope.topics}


def _reading(whole: Reading, groups: Mapping[str, GroupLag], scope: Scope) -> Reading:
    cluster = whole.cluster
    topics = {name: topic for name, topic in cluster.topics.items() if name in scope.topics}
    return Reading(
        at_ms=whole.at_ms,
        cluster=Cluster(cluster.id, cluster.controller, cluster.nodes, topics),
        groups={name: lag.group for name, lag in groups.items() if name in whole.groups},
        commits={name: _own(commits, scope) for name, commits in whole.commits.items() if name in groups},
        starts=_own(whole.starts, scope),
        ends=_own(whole.ends, scope),
        problems=_problems(whole.problems, scope),
        all_groups=whole.all_groups,
        undescribed=whole.undescribed.intersection(groups),
        shares={name: _own(starts, scope) for name, starts in whole.shares.items() if name in groups},
        activity={
            name: GroupActivity(_own(seen.partitions, scope), seen.members, seen.changes_at, seen.hidden_topics)
            for name, seen in whole.activity.items()
            if name in groups
        },
    )


def _topic_row(row: TopicRow, groups: Mapping[str, GroupRow]) -> TopicRow:
    readers = tuple(name for name in row.groups if name in groups)
    if len(readers) == len(row.groups):
        return row
    lags = [
        sum(lag.lag for partition, lag in groups[name].detail.partitions.items() if partition.topic == row.name)
        for name in readers
    ]
    return row._replace(groups=readers, lag=max(lags, default=None))


def _nodes(nodes: Iterable[NodeRow], topics: Mapping[str, TopicRow], scope: Scope) -> list[NodeRow]:
    partitions = [partition for topic in topics.values() for partition in topic.partitions]
    leaders = Counter(partition.leader for partition in partitions)
    replicas = Counter(node for partition in partitions for node in partition.replicas)
    return [
        NodeRow(node.id, node.known, node.up, leaders[node.id], replicas[node.id], node.disks if scope.cluster else [])
        for node in nodes
    ]


def _group_row(row: GroupRow, whole: Snapshot, scope: Scope) -> GroupRow:
    """A group that also reads other topics has no total lag and no chart, and is not OK, as in `odradek group`."""
    lag = row.detail
    assigned = [partition for member in lag.group.members for partition in member.assigned or ()]
    used = {*lag.group.subscribed, *(partition.topic for partition in (*lag.partitions, *lag.unread, *assigned))}
    hidden = [name for name in used - scope.topics if name in whole.topics]
    unreadable = lag.unreadable if scope.cluster else lag.unreadable and UNREADABLE
    group = _group(lag.group, scope)
    members = {member.id: member for member in group.members}
    own = GroupLag(
        group=group,
        partitions={
            partition: found._replace(owner=found.owner and members.get(found.owner.id))
            for partition, found in _own(lag.partitions, scope).items()
        },
        share=lag.share,
        # The console has observed with its own permissions, so the full wording may quote keys and transactional ids.
        observations=tuple(
            observation.public()
            for observation in lag.observations
            if all(partition.topic in scope.topics for partition in observation.partitions)
            and (observation.partitions or not hidden)
        ),
        unread=_own(lag.unread, scope),
        unreadable=hiding(len(hidden)) if hidden else unreadable,
        unexamined=lag.unexamined,
    )
    return group_row(judge(own), None, None) if hidden else group_row(judge(own), row.lags, row.trend)


def _group(group: Group, scope: Scope) -> Group:
    def own(partitions: tuple[TopicPartition, ...] | None) -> tuple[TopicPartition, ...] | None:
        return partitions and tuple(partition for partition in partitions if partition.topic in scope.topics)

    members = tuple(
        Member(
            member.id, member.instance, member.client_id, member.host, own(member.assigned), target=own(member.target)
        )
        for member in group.members
    )
    subscribed = tuple(name for name in group.subscribed if name in scope.topics)
    return Group(group.name, group.state, group.strategy, group.coordinator, members, subscribed=subscribed)
