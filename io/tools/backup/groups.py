"""This module reads the offsets of groups for a backup.

Commits may be held while the offsets of a cut are read, and 10,000 groups take more than a second. So if many groups
have no members, those are read before and after the cut instead. Offsets that are equal both times are the cut's.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.wire.groups import ListGroupsRequest
from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import EMPTY, Committed, committed_at
from odradek.io.client.admin.offsets import EARLIEST, offsets_on
from odradek.io.client.admin.share_groups import share_offsets_at
from odradek.io.client.errors import RETRIABLE, ClientError, error_of
from odradek.io.client.link import Link
from odradek.io.client.tasks import together
from odradek.io.tools.groups.visibility import EVERY_NAME, require_visible_groups

EMPTY_GROUPS_IN_CUT_MAX = 500
"""Up to this many groups without members are read within the cut, like all others."""
FAILED_COMPARISONS_MAX = 3
"""After so many cuts were lost because a group without members had committed, all groups are read within the cut."""

Offsets = dict[str, dict[TopicPartition, Committed]]


@dataclass
class GroupReading:
    """One reading of the chosen groups."""

    offsets: Offsets = field(default_factory=dict)
    types: dict[str, str] = field(default_factory=dict)
    """The type of each listed group; "" if the broker is too old to report it."""
    empty: set[str] = field(default_factory=set)
    """The groups without members."""
    unstable: list[str] = field(default_factory=list)
    """The groups that have offsets in an unfinished transaction, if the reading has checked that."""
    refused: dict[str, ClientError] = field(default_factory=dict)
    """The error of each group whose offsets a retry would not read either."""
    outages: list[str] = field(default_factory=list)
    """A message for each unavailable coordinator or group."""


class GroupReader:
    """The reader of the groups of one backup. The constructor reads them once, and raises `Failed` if some of the
    chosen groups may be hidden from this user."""

    def __init__(self, client: Client, chosen: NameFilter) -> None:
        self._client = client
        self._chosen = chosen
        self._before = GroupReading()
        """The reading that precedes the next cut."""
        self._taken_from_before: set[str] = set()
        """The groups that were not read within the last cut."""
        self._committing: set[str] = set()
        """The groups that have committed although they have no members."""
        self._failed_comparisons = 0
        require_visible_groups(client, chosen)
        self.read_before_cut()
        if (patterns := chosen.unmatched(self._before.types)) and not self._before.outages:
            raise Failed(f"no group that this user can see matches {', '.join(map(ascii, patterns))}: correct --group")

    def read_before_cut(self) -> None:
        """Read all groups, and wait for unavailable coordinators. Each outage is waited for only once."""
        backoff = self._client.backoff()
        reading = self._read()
        while self.new_outages(reading) and backoff.pause():
            self._client.forget()
            reading = self._read()
        self._before = reading

    def new_outages(self, reading: GroupReading) -> list[str]:
        return [outage for outage in reading.outages if outage not in self._before.outages]

    def read_in_cut(self, *, checks_stability: bool) -> GroupReading:
        """Read the groups without waiting for a coordinator. `changed_around_cut` must then confirm the result."""
        idle = (self._before.empty & self._before.offsets.keys()) - self._committing
        if (
            checks_stability
            or len(idle) <= EMPTY_GROUPS_IN_CUT_MAX
            or self._failed_comparisons >= FAILED_COMPARISONS_MAX
        ):
            idle = set()
        reading = self._read(idle, checks_stability)
        self._taken_from_before = idle & reading.empty
        reading.offsets |= {name: self._before.offsets[name] for name in self._taken_from_before}
        return reading

    def changed_around_cut(self) -> list[str]:
        """Return the groups that were not read within the cut, and have other offsets now than before it."""
        after = self._read().offsets if self._taken_from_before else {}
        changed = sorted(name for name in self._taken_from_before if after.get(name) != self._before.offsets[name])
        self._committing.update(changed)
        self._failed_comparisons += bool(changed)
        return changed

    def _read(self, idle: Collection[str] = (), checks_stability: bool = False) -> GroupReading:
        """Read the groups once. The `idle` ones are only listed, if they still have no members."""
        reading = GroupReading()
        if EVERY_NAME in self._chosen.excluded:
            return reading
        cluster = self._client.metadata([OFFSETS_TOPIC])
        # A broker lists no groups of a partition that has no leader, or whose log is quarantined.
        leaders = {shard.number: shard.leader for topic in cluster.topics.values() for shard in topic.partitions}
        unserved = [number for number, leader in leaders.items() if leader < 0]

        def read_from(node: int) -> None:
            link = self._client.node(node)
            led = {TopicPartition(OFFSETS_TOPIC, n): EARLIEST for n, leader in leaders.items() if leader == node}
            codes = offsets_on(link, led)[1] if led else {}
            unserved.extend(at.partition for at, code in codes.items() if code in RETRIABLE)
            response = link.ask(ListGroupsRequest())  # With an error it may still list the groups of other partitions.
            listed = [group for group in response.groups if self._chosen.has(group.group_id)]
            reading.types |= {group.group_id: group.group_type.lower() for group in listed}
            reading.empty |= {group.group_id for group in listed if group.group_state == EMPTY}
            names = [group.group_id for group in listed if group.group_state != EMPTY or group.group_id not in idle]
            _read_offsets(link, names, reading, checks_stability)
            if error := error_of(response.error_code, f"groups at {link.address}"):
                raise error

        for node, error in together(cluster.nodes, read_from).errors.items():
            if not error.retriable:
                raise error
            reading.outages.append(f"some groups of broker {node} were not saved: {error}")
        reading.outages += [
            f"the groups in partition {number} of {OFFSETS_TOPIC} were not saved: no broker serves it"
            for number in sorted(unserved)
        ]
        return reading


def _read_offsets(link: Link, names: list[str], reading: GroupReading, checks_stability: bool) -> None:
    """Add the offsets of these groups, which one broker coordinates, to `reading`."""
    consumers = [name for name in names if reading.types[name] != SHARE]
    results = committed_at(link, consumers, require_stable=checks_stability)
    unstable = [name for name, error in results.errors.items() if error.code == ErrorCode.UNSTABLE_OFFSET_COMMIT]
    reading.unstable += unstable
    results.update(committed_at(link, unstable))
    starts = share_offsets_at(link, [name for name in names if reading.types[name] == SHARE])
    results.update(starts.errors)
    for name, shares in starts.succeeded.items():
        results[name] = {at: Committed(share.start, "") for at, share in shares.items() if share.start is not None}
    reading.offsets |= results.succeeded
    for name, error in sorted(results.errors.items()):
        if error.retriable:
            reading.outages.append(f"group {name} was not saved: {error}")
        else:
            reading.refused[name] = error
