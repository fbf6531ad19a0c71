"""This module reads a cluster's groups, their committed offsets, and the ends of its logs, with a few requests for each
broker.

Invariant: offsets are read before the ends of logs, so that no lag is negative. What cannot be read is left out and
named in `problems`: one broken broker does not hide the others.
"""

from collections.abc import Collection, Iterable, Mapping
from math import inf
from time import time
from types import MappingProxyType
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import Group, GroupState, states_at
from odradek.io.client.admin.lag import offsets_in
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_on
from odradek.io.client.coverage import Vanished
from odradek.io.client.errors import ServerError, Unsupported, is_denied
from odradek.io.client.link import Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import both, together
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
    """Whether the list of groups is complete. If so, a group that is missing from it does not exist, or this client may
    not see it."""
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

    def positions(self, group: str) -> dict[TopicPartition, int]:
        """The offsets from which the lag of a group counts: its committed offsets, and the start of the log for each
        assigned partition that has records but no committed offset."""
        assigned = (partition for member in self.groups[group].members for partition in member.assigned or ())
        waiting = (partition for partition in assigned if self.ends.get(partition, 0) > self.starts.get(partition, inf))
        return {partition: self.starts[partition] for partition in waiting} | self.commits[group]


def read(client: Client, only: Collection[str] | None = None, stable: bool = False) -> Reading:
    """Read all groups and topics, or `only` these groups and their topics. Raises `ClientError` if no broker responds.
    With `stable`, a log ends at its first open transaction."""
    problems: list[str] = []
    results: Results[str, GroupState] = Results()
    cluster = client.metadata(None if only is None else ())
    vanished: list[Vanished] = []
    by_broker = together(cluster.nodes, lambda node: states_at(client.node(node), only, vanished.append))
    problems += map(str, by_broker.errors.values())
    for coordinated in by_broker.succeeded.values():
        results |= coordinated
    states, errors = results.succeeded, results.errors.values()
    complete = not problems and all(is_denied(error) or isinstance(error, Unsupported) for error in errors)
    caveats = {name: state.caveat for name, state in states.items() if state.caveat}
    problems += _few([*map(str, errors), *caveats.values()])
    groups = {name: state.group for name, state in states.items()}
    if only is not None:
        used = [
            *(state.positions for state in states.values()),
            *(member.assigned or () for group in groups.values() for member in group.members),
        ]
        cluster = client.metadata(sorted({partition.topic for partitions in used for partition in partitions}))
    topics = {name: topic for name, topic in cluster.topics.items() if topic.partitions}
    led: dict[int, list[TopicPartition]] = {}
    for topic in topics.values():
        for partition in topic.partitions:
            led.setdefault(partition.leader, []).append(TopicPartition(topic.name, partition.number))
    leaderless = led.pop(-1, [])
    all_groups = complete and not any(topics[topic_partition.topic].internal for topic_partition in leaderless)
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
    commits = {name: offsets_in(state.positions, ends) for name, state in states.items()}
    cluster = cluster._replace(topics=topics)
    return Reading(
        int(time() * 1000),
        cluster,
        groups,
        commits,
        starts,
        ends,
        tuple(dict.fromkeys(problems)),
        all_groups,
        frozenset(caveats),
        {
            name: {at: p.offset for at, p in state.positions.items()}
            for name, state in states.items()
            if state.type == SHARE
        },
        tuple(vanished),
        is_selection=only is not None,
        overdue=frozenset(
            (name, at.topic) for name, state in states.items() for at, p in state.positions.items() if p.is_overdue
        ),
    )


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
