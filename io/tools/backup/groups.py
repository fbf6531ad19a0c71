"""This module reads the offsets of groups for a backup.

Commits may be held while the offsets of a cut are read, and 100,000 offsets take about a second. So the cut reads the
groups that are known to commit, and only a limited number of other offsets. The rest is read before and after the cut:
offsets that are equal both times are the cut's.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from itertools import accumulate

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.wire.groups import ListGroupsRequest
from odradek.io.base.errors import Failed
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.fenced import missing_coordinators
from odradek.io.client.admin.group_kinds import GROUPS_AT_ONCE, SHARE
from odradek.io.client.admin.groups import EMPTY, Committed, committed_at
from odradek.io.client.admin.offsets import EARLIEST, offsets_on
from odradek.io.client.admin.share_groups import share_offsets_at
from odradek.io.client.errors import RETRIABLE, ClientError, error_of
from odradek.io.client.link import Link
from odradek.io.client.tasks import both, together
from odradek.io.tools.visibility import EVERY_NAME, require_visible_groups

IDLE_OFFSETS_IN_CUT_MAX = 2000
"""The cut reads up to this many offsets of groups that were not seen to commit."""
FAILED_COMPARISONS_MAX = 3
"""After so many cuts were lost because another group had committed, all groups with members are read within the cut,
and after twice as many, all groups."""

Offsets = dict[str, dict[TopicPartition, Committed]]


@dataclass
class GroupReading:
    """One reading of the chosen groups."""

    offsets: Offsets = field(default_factory=dict)
    types: dict[str, str] = field(default_factory=dict)
    """The type of each listed group; "" if the broker is too old to report it."""
    names_by_broker: dict[int, list[str]] = field(default_factory=dict)
    """The groups that each coordinator has listed."""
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
        self._taken_from_before: Offsets = {}
        """The groups that were not read within the last cut."""
        self._committing: set[str] = set()
        """The groups whose offsets have changed between two readings."""
        self._failed_comparisons = 0
        self._fenced: dict[int, ClientError] = {}
        """The brokers that are down, if this user cannot see whether others have taken over their groups."""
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
        self._committing.update(_changed(self._before.offsets, reading.offsets))
        self._before = reading

    def new_outages(self, reading: GroupReading) -> list[str]:
        return [outage for outage in reading.outages if outage not in self._before.outages]

    def read_in_cut(self, reading: GroupReading, *, checks_stability: bool) -> None:
        """Add the offsets to the result of `list_groups`, in one round trip and without waiting for a coordinator.
        `changed_around_cut` must then confirm them."""
        idle = set() if checks_stability else self._idle_beyond_limit(reading)
        # A connection limits the requests in flight, so many small ones would take several round trips.
        self._add_offsets(reading, idle, checks_stability, groups_at_once=len(reading.types) or 1)
        self._taken_from_before = {name: self._before.offsets[name] for name in idle}
        reading.offsets |= self._taken_from_before

    def _idle_beyond_limit(self, listing: GroupReading) -> set[str]:
        """Return the groups that need not be read within the cut."""
        offsets = self._before.offsets
        idle = (listing.types.keys() & offsets.keys()) - self._committing
        if self._failed_comparisons >= FAILED_COMPARISONS_MAX:
            idle &= listing.empty if self._failed_comparisons < 2 * FAILED_COMPARISONS_MAX else set()
        # A group with members is the more likely to commit, so those come first.
        ranked = sorted(idle, key=lambda name: (name in listing.empty, len(offsets[name]), name))
        totals = accumulate(max(1, len(offsets[name])) for name in ranked)
        return {name for name, total in zip(ranked, totals, strict=True) if total > IDLE_OFFSETS_IN_CUT_MAX}

    def changed_around_cut(self) -> list[str]:
        """Return the groups that were not read within the cut, and have other offsets now than before it."""
        changed = _changed(self._taken_from_before, self._read().offsets) if self._taken_from_before else []
        self._committing.update(changed)
        self._failed_comparisons += bool(changed)
        return changed

    def _read(self) -> GroupReading:
        if EVERY_NAME in self._chosen.excluded:
            return GroupReading()
        cluster = self._client.metadata([OFFSETS_TOPIC])
        topic = cluster.topics.get(OFFSETS_TOPIC)
        is_hidden = topic is not None and topic.error == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        self._fenced = missing_coordinators(self._client, cluster.nodes, OFFSETS_TOPIC).errors if is_hidden else {}
        reading = self.list_groups(cluster)
        self._add_offsets(reading)
        return reading

    def list_groups(self, cluster: Cluster) -> GroupReading:
        """Begin a reading by listing the groups, in one round trip. `cluster` must describe `__consumer_offsets`."""
        reading = GroupReading()
        if EVERY_NAME in self._chosen.excluded:
            return reading
        # A broker lists no groups of a partition that has no leader, or whose log is quarantined.
        topic = cluster.topics.get(OFFSETS_TOPIC)
        leaders = {} if topic is None else {shard.number: shard.leader for shard in topic.partitions}
        unserved = [number for number, leader in leaders.items() if leader < 0]

        def list_at(node: int) -> None:
            link = self._client.node(node)
            led = {TopicPartition(OFFSETS_TOPIC, n): EARLIEST for n, leader in leaders.items() if leader == node}
            codes, response = both(
                lambda: offsets_on(link, led)[1] if led else {}, lambda: link.ask(ListGroupsRequest())
            )
            unserved.extend(at.partition for at, code in codes.items() if code in RETRIABLE)
            # A response with an error may still list the groups of other partitions.
            listed = [group for group in response.groups if self._chosen.has(group.group_id)]
            reading.names_by_broker[node] = [group.group_id for group in listed]
            reading.types |= {group.group_id: group.group_type.lower() for group in listed}
            reading.empty |= {group.group_id for group in listed if group.group_state == EMPTY}
            if error := error_of(response.error_code, f"groups at {link.address}"):
                raise error

        _at_brokers(cluster.nodes, list_at, reading)
        reading.outages += [
            f"the groups in partition {number} of {OFFSETS_TOPIC} were not saved: no broker serves it"
            for number in sorted(unserved)
        ]
        reading.outages += [f"groups of broker {node} may be missing: {error}" for node, error in self._fenced.items()]
        return reading

    def _add_offsets(
        self,
        reading: GroupReading,
        skipped: Collection[str] = (),
        checks_stability: bool = False,
        groups_at_once: int = GROUPS_AT_ONCE,
    ) -> None:
        def read_at(node: int) -> None:
            names = [name for name in reading.names_by_broker[node] if name not in skipped]
            _read_offsets(self._client.node(node), names, reading, checks_stability, groups_at_once)

        _at_brokers(reading.names_by_broker, read_at, reading)


def _changed(earlier: Offsets, later: Offsets) -> list[str]:
    return sorted(name for name, offsets in earlier.items() if later.get(name) != offsets)


def _at_brokers(nodes: Iterable[int], read: Callable[[int], None], reading: GroupReading) -> None:
    """Call `read` with each broker, and add those that are unavailable to the outages of `reading`."""
    for node, error in together(nodes, read).errors.items():
        if not error.retriable:
            raise error
        reading.outages.append(f"some groups of broker {node} were not saved: {error}")


def _read_offsets(
    link: Link, names: list[str], reading: GroupReading, checks_stability: bool, groups_at_once: int
) -> None:
    """Add the offsets of these groups, which one broker coordinates, to `reading`."""
    consumers = [name for name in names if reading.types[name] != SHARE]
    shares = [name for name in names if reading.types[name] == SHARE]
    results, starts = both(
        lambda: committed_at(link, consumers, require_stable=checks_stability, groups_at_once=groups_at_once),
        lambda: share_offsets_at(link, shares, groups_at_once),
    )
    unstable = [name for name, error in results.errors.items() if error.code == ErrorCode.UNSTABLE_OFFSET_COMMIT]
    reading.unstable += unstable
    results.update(committed_at(link, unstable, groups_at_once=groups_at_once))
    results.update(starts.errors)
    for name, offsets in starts.succeeded.items():
        results[name] = {at: Committed(share.start, "") for at, share in offsets.items() if share.start is not None}
    reading.offsets |= results.succeeded
    for name, error in sorted(results.errors.items()):
        if error.retriable:
            reading.outages.append(f"group {name} was not saved: {error}")
        else:
            reading.refused[name] = error
