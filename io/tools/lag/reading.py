"""This module reads a cluster's groups, their committed offsets, the ends of its logs, and what the nodes know of the
groups' progress, with a few requests for each broker.

Invariant: offsets are read before the ends of logs, so that no lag is too small. An offset below the start of its log
was read after that start, so it proves a loss. What cannot be read is left out and named in `problems`: one broken
broker does not hide the others.
"""

from collections.abc import Collection, Iterable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.io.base.runtime import time
from odradek.io.base.text import plural
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.activity import Fetches, GroupActivity, activity_at, fetches_at
from odradek.io.client.admin.fenced import missing_coordinators
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import STABLE, Group, GroupState, committed_at, states_at
from odradek.io.client.admin.lag import offsets_in
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_on
from odradek.io.client.coverage import Vanished
from odradek.io.client.errors import ClientError, ServerError, Unsupported, is_denied
from odradek.io.client.link import Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import both, together
from odradek.io.tools.lag.fetching import Fetching, Key, Owner, attributed
from odradek.io.tools.topics.topic_order import is_internal

GROUP_PROBLEMS_MAX = 10


class Reading(NamedTuple):
    """The groups and offsets of a cluster at one time."""

    at_ms: int
    """The wall time of the reading."""
    cluster: Cluster
    groups: dict[str, Group]
    commits: dict[str, dict[TopicPartition, int]]
    """The committed offsets; there is an entry for each of `groups`."""
    starts: dict[TopicPartition, int]
    ends: dict[TopicPartition, int]
    problems: tuple[str, ...] = ()
    all_groups: bool = True
    """Whether the list of groups is complete. If so, a group that is neither in `groups` nor in `unreadable` does not
    exist, or this client may not see it."""
    undescribed: frozenset[str] = frozenset()
    """The groups whose members are not known."""
    shares: Mapping[str, dict[TopicPartition, int]] = MappingProxyType({})
    """The start offsets of the share groups."""
    vanished: tuple[Vanished, ...] = ()
    """The groups that were deleted during this reading."""
    is_selection: bool = False
    """Whether only some named groups were asked for."""
    overdue: frozenset[tuple[str, str]] = frozenset()
    """Each group with a topic in which its offsets are overdue."""
    unreadable: Mapping[str, str] = MappingProxyType({})
    """Why a group could not be read at all, or why its coordinator has not reported its activity."""
    activity: Mapping[str, GroupActivity] = MappingProxyType({})
    """What their coordinators have seen of the groups. Apache Kafka reports nothing."""
    fetches: Mapping[Key, Fetching] = MappingProxyType({})
    """What the members have fetched, in the partitions where records may wait."""
    later_ends: Mapping[TopicPartition, int] = MappingProxyType({})
    """The high watermarks of the topics in which an offset exceeds its entry in `ends`. That entry may be older than
    the offset, or be the start of an open transaction."""

    def subscribed(self, name: str) -> set[str] | None:
        """The topics that a group reads now; None if it has no members, or if that is not known."""
        group = self.groups[name]
        if group.state != STABLE or not group.members or any(member.assigned is None for member in group.members):
            return None
        return {*group.subscribed, *(partition.topic for partition in _assigned(group))}

    def expected(self, name: str) -> set[TopicPartition]:
        """The partitions that a group is expected to read: those of its offsets, its assignment and its topics."""
        topics = self.cluster.topics
        partitions = {*self.commits[name], *_assigned(self.groups[name])}
        for topic in (self.subscribed(name) or set()) & topics.keys():
            partitions.update(TopicPartition(topic, state.number) for state in topics[topic].partitions)
        return partitions

    def never_commits(self, name: str) -> bool:
        """Whether a group has no committed offset in the topics that its members read."""
        topics = {partition.topic for partition in _assigned(self.groups[name])}
        return bool(topics) and not any(partition.topic in topics for partition in self.commits[name])

    def positions(self, name: str) -> dict[TopicPartition, int]:
        """The offsets from which the lag of a group counts. Without a commit that is a fetch of its member (see
        `report.Basis`), or else the start of the log. A partition without records and without a commit is left out."""
        positions = dict(self.commits[name])
        never_commits = self.never_commits(name)
        for partition in self.expected(name) - positions.keys():
            start, fetching = self.starts.get(partition), self.fetches.get((name, partition), Fetching())
            if start is not None and start < self.ends.get(partition, 0):
                positions[partition] = max(start, (fetching.offset if never_commits else fetching.first_offset) or 0)
        return positions

    def hidden_topics(self, name: str) -> int:
        """The number of a group's topics that this user may not describe."""
        if name in self.activity:
            return self.activity[name].hidden_topics
        # Other brokers leave out such offsets without a word, but an assignment may still name the topic.
        return len({partition.topic for partition in _assigned(self.groups[name])} - self.cluster.topics.keys())


def _assigned(group: Group) -> list[TopicPartition]:
    return [partition for member in group.members for partition in member.assigned or ()]


class _Coordinated(NamedTuple):
    """The groups of one coordinator."""

    states: Results[str, GroupState]
    activity: Results[str, GroupActivity]


def read(
    client: Client, only: Collection[str] | None = None, stable: bool = False, earlier: Reading | None = None
) -> Reading:
    """Read all groups and topics, or `only` these groups and their topics. Raises `ClientError` if no broker responds.
    With `stable`, a log ends at its first open transaction. `earlier` is the previous reading, if there is one."""
    cluster = client.metadata(None if only is None else ())
    vanished: list[Vanished] = []
    by_broker = together(cluster.nodes, lambda node: _groups_at(client.node(node), only, vanished))
    problems = [str(error) for error in by_broker.errors.values()]
    if only is None and OFFSETS_TOPIC not in cluster.topics:  # Otherwise its leaders show whether groups are missing.
        fenced = missing_coordinators(client, cluster.nodes, OFFSETS_TOPIC).errors
        problems += [f"the groups of broker {node} may be missing: {error}" for node, error in fenced.items()]
    results: Results[str, GroupState] = Results()
    activity: Results[str, GroupActivity] = Results()
    for coordinated in by_broker.succeeded.values():
        results |= coordinated.states
        activity |= coordinated.activity
    known = () if earlier is None else (*earlier.groups, *earlier.unreadable)
    results |= _denied(client, [name for name in dict.fromkeys((*(only or ()), *known)) if name not in results])
    states = results.succeeded
    complete = not problems and all(is_denied(one) or isinstance(one, Unsupported) for one in results.errors.values())
    groups = {name: state.group for name, state in states.items()}

    if only is not None:
        used = [partition for state in states.values() for partition in (*state.positions, *_assigned(state.group))]
        subscribed = [topic for group in groups.values() for topic in group.subscribed]
        cluster = client.metadata(sorted({*subscribed, *(partition.topic for partition in used)}))
    cluster = cluster._replace(topics={name: topic for name, topic in cluster.topics.items() if topic.partitions})
    starts, ends, leaderless = _read_logs(client, cluster, stable, problems)
    commits = {name: offsets_in(state.positions, ends) for name, state in states.items()}
    shares = {
        name: {partition: position.offset for partition, position in state.positions.items()}
        for name, state in states.items()
        if state.type == SHARE
    }
    errors = {**activity.errors, **results.errors}
    errors |= _reread_below_starts(client, by_broker.succeeded, commits, starts)
    caveats = {name: state.caveat for name, state in states.items() if state.caveat}
    reading = Reading(
        at_ms=int(time() * 1000),
        cluster=cluster,
        groups={name: group for name, group in groups.items() if name in commits},
        commits=commits,
        starts=starts,
        ends=ends,
        all_groups=complete and not any(cluster.topics[partition.topic].internal for partition in leaderless),
        undescribed=frozenset(caveats),
        shares=shares,
        vanished=tuple(vanished),
        is_selection=only is not None,
        overdue=frozenset(
            (name, at.topic) for name, state in states.items() for at, p in state.positions.items() if p.is_overdue
        ),
        unreadable={name: str(error) for name, error in errors.items() if not isinstance(error, Unsupported)},
        activity=activity.succeeded,
    )
    hidden = [f"group {name}: {hiding(count)}" for name in reading.groups if (count := reading.hidden_topics(name))]
    problems += _few([*dict.fromkeys(map(str, errors.values())), *caveats.values(), *hidden])
    ahead = {
        at.topic for offsets in commits.values() for at, offset in offsets.items() if offset > ends.get(at, offset)
    }
    topics = {name: topic for name, topic in cluster.topics.items() if name in ahead}
    _, later_ends, _ = _read_logs(client, cluster._replace(topics=topics), stable=False, problems=problems)
    fetches = _read_fetches(client, reading, earlier)
    return reading._replace(problems=tuple(dict.fromkeys(problems)), fetches=fetches, later_ends=later_ends)


def hiding(topics: int) -> str:
    """Say that a group has hidden topics."""
    return f"it reads {plural(topics, 'topic')} that this user may not describe"


def _groups_at(link: Link, only: Collection[str] | None, vanished: list[Vanished]) -> _Coordinated:
    states = states_at(link, only, vanished.append)
    try:
        return _Coordinated(states, Results(activity_at(link, states.succeeded)))
    except Unsupported:
        return _Coordinated(states, Results())
    except ClientError as error:
        return _Coordinated(states, Results(dict.fromkeys(states.succeeded, error)))


def _denied(client: Client, unlisted: list[str]) -> dict[str, ClientError]:
    """Return the errors of those groups that are not listed because this user may not describe them. Any broker checks
    that permission first, so it need not be their coordinator."""
    try:
        errors = committed_at(client.any(), unlisted).errors if unlisted else {}
    except ClientError:
        return {}
    return {name: error for name, error in errors.items() if is_denied(error)}


def _read_logs(
    client: Client, cluster: Cluster, stable: bool, problems: list[str]
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int], list[TopicPartition]]:
    """Return the starts and the ends of all logs, and the partitions without a leader."""
    led: dict[int, list[TopicPartition]] = {}
    for topic in cluster.topics.values():
        for partition in topic.partitions:
            led.setdefault(partition.leader, []).append(TopicPartition(topic.name, partition.number))
    leaderless = led.pop(-1, [])
    if leaderless:
        example = min(leaderless, key=lambda partition: is_internal(partition.topic))
        problems.append(f"partitions without a leader: {len(leaderless)}, such as {example}")
    starts: dict[TopicPartition, int] = {}
    ends: dict[TopicPartition, int] = {}

    def read_offsets(node: int) -> None:
        link = client.node(node)
        both(
            lambda: ends.update(_offsets(link, led[node], LATEST, problems, stable)),
            lambda: starts.update(_offsets(link, led[node], EARLIEST, problems)),
        )

    problems.extend(map(str, together(led, read_offsets).errors.values()))
    return starts, ends, leaderless


def _reread_below_starts(
    client: Client,
    by_broker: Mapping[int, _Coordinated],
    commits: dict[str, dict[TopicPartition, int]],
    starts: Mapping[TopicPartition, int],
) -> dict[str, ClientError]:
    """Read the offsets of each group again that has one below the start of its log: Kafka Streams may have committed,
    and then purged those records. A group for which that fails is removed from `commits`, and returned with its error.
    """
    suspects = {
        node: [
            name
            for name, state in coordinated.states.ignoring_errors(because="the caller has them").items()
            if state.type != SHARE and any(offset < starts.get(at, 0) for at, offset in commits[name].items())
        ]
        for node, coordinated in by_broker.items()
    }
    errors: dict[str, ClientError] = {}

    def reread(node: int) -> None:
        found = committed_at(client.node(node), suspects[node])
        errors.update(found.errors)
        for name, offsets in found.succeeded.items():
            commits[name] = {partition: committed.offset for partition, committed in offsets.items()}

    for node, error in together([node for node in suspects if suspects[node]], reread).errors.items():
        errors |= dict.fromkeys(suspects[node], error)
    for name in errors:
        del commits[name]
    return errors


def _read_fetches(client: Client, reading: Reading, earlier: Reading | None) -> dict[Key, Fetching]:
    """Read what members have fetched where records may wait. All brokers are asked, because followers serve too."""
    owners: dict[Key, Owner] = {}
    for name in reading.activity.keys() & reading.groups.keys() - reading.shares.keys():
        origins = reading.activity[name].members
        for member in reading.groups[name].members:
            owner = Owner(member, origins[member.id].user if member.id in origins else "")
            owners |= {(name, partition): owner for partition in member.assigned or ()}
    behind = [
        (name, partition)
        for name, partition in owners
        if reading.commits[name].get(partition, reading.starts.get(partition, 0)) < reading.ends.get(partition, 0)
    ]
    if not behind:
        return {}
    topics = {partition.topic for _, partition in behind}
    groups = sorted({name for name, _ in behind})
    by_broker = together(reading.cluster.nodes, lambda node: fetches_at(client.node(node), sorted(topics), groups))
    reports = by_broker.succeeded.values()
    is_complete = not by_broker.errors and all(report.is_complete for report in reports)
    fetches = Fetches([fetch for report in reports for fetch in report.listed], is_complete)
    owners = {key: owner for key, owner in owners.items() if key[1].topic in topics}
    if earlier is None:
        return attributed(owners, fetches, {}, 0)
    # A member that waited at the end of the log has repeated its fetch for a good reason.
    known = {
        key: fetching._replace(repeats=0) if (fetching.offset or 0) >= earlier.ends.get(key[1], 0) else fetching
        for key, fetching in earlier.fetches.items()
    }
    return attributed(owners, fetches, known, reading.at_ms - earlier.at_ms)


def _few(problems: list[str]) -> list[str]:
    more = len(problems) - GROUP_PROBLEMS_MAX
    return problems if more <= 0 else [*problems[:GROUP_PROBLEMS_MAX], f"{more} more groups could not be read in full"]


def _offsets(
    link: Link, partitions: Iterable[TopicPartition], when: int, problems: list[str], stable: bool = False
) -> dict[TopicPartition, int]:
    offsets, errors = offsets_on(link, dict.fromkeys(partitions, when), stable)
    failed = [(partition, code) for partition, code in errors.items() if code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
    problems += [str(ServerError(code, f"offsets of {partition}")) for partition, code in failed[:1]]
    return offsets
