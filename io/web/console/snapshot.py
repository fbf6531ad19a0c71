"""The state of a cluster as the rows that pages show.

Knows: sums.  Does not know: how a cluster is read, what counts as broken (`tools.health`).
Invariant: a number that the cluster did not report is None.  All sums are made here, so no page walks over all
partitions.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from attrs import Factory, frozen

from odradek.io.client import Topic, TopicPartition
from odradek.io.client.admin.cluster import Described, Node
from odradek.io.client.admin.logs import LogDir
from odradek.io.client.admin.partitions import Move
from odradek.io.tools.health import findings
from odradek.io.tools.health.judgement import partition_trouble
from odradek.io.tools.lag.monitor import GroupLag, PartitionLag, Report
from odradek.io.tools.lag.verdict import Status
from odradek.io.tools.mirror.status import Standing
from odradek.io.web.console.history import History
from odradek.io.web.console.series import Series
from odradek.io.web.console.survey import Survey

OFFLINE, BELOW_MINIMUM, UNDER_REPLICATED = TROUBLES = ("without a leader", "below minimum ISR", "under-replicated")
"""The worst first."""

TROUBLE_OF = {
    findings.OFFLINE: OFFLINE,
    findings.BELOW_MIN_ISR: BELOW_MINIMUM,
    findings.UNDER_REPLICATED: UNDER_REPLICATED,
}

TREND_POINTS_MIN = 4

Sizes = Mapping[TopicPartition, Mapping[int, int]]


class PartitionRow(NamedTuple):
    name: str
    number: int
    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    start: int | None
    end: int | None
    size: int | None
    trouble: str
    remote: int | None = None
    """Bytes in the bucket, if it is tiered."""

    @property
    def records(self) -> int | None:
        return None if self.start is None or self.end is None else max(0, self.end - self.start)


class TopicRow(NamedTuple):
    """`size` is that of one replica of each partition; `lag` that of its slowest group."""

    name: str
    internal: bool
    partitions: list[PartitionRow]
    width: int
    records: int | None
    size: int | None
    rate: float | None
    rates: Series | None
    groups: Sequence[str]
    lag: int | None
    trouble: str
    remote: int | None = None


class GroupRow(NamedTuple):
    """`status` is that of its worst partition, None while it is too early to tell; `trend` the change of its lag per
    second."""

    name: str
    state: str
    members: int
    status: Status | None
    lag: int | None
    seconds: float | None
    trend: float | None
    lags: Series | None
    detail: GroupLag
    is_current: bool = True
    """False if its coordinator or one of its partitions could not be read: its figures are those of an earlier time."""


class DiskRow(NamedTuple):
    """`used` is the share of its file system; `size` what its logs take."""

    node: int
    path: str
    failed: bool
    size: int
    free: int
    used: float | None
    full_in_s: float | None


class NodeRow(NamedTuple):
    """`known` is None for a broker that only partitions still name."""

    id: int
    known: Node | None
    up: bool | None
    """None while the cluster cannot be read."""
    leaders: int
    replicas: int
    disks: list[DiskRow]


class MoveRow(NamedTuple):
    """`done` is the share of the bytes that the slowest new replica has."""

    place: TopicPartition
    move: Move
    size: int | None
    done: float | None


@frozen(kw_only=True)
class Snapshot:
    """`at` is in seconds since 1970, 0 before the first reading.  `failure` says why there is no newer snapshot,
    `problems` which parts of this one are missing."""

    at: float = 0.0
    failure: str = ""
    report: Report | None = None
    described: Described | None = None
    topics: dict[str, TopicRow] = Factory(dict)
    groups: dict[str, GroupRow] = Factory(dict)
    nodes: Sequence[NodeRow] = ()
    moves: Sequence[MoveRow] = ()
    troubled: Sequence[PartitionRow] = ()
    problems: Sequence[str] = ()
    mirrors: Sequence[Standing] = ()


def snapshot_of(report: Report, survey: Survey, sizes: Sizes, history: History) -> Snapshot:
    lags: dict[str, Counter[str]] = {}
    for name, group in report.groups.items():
        for place, one in group.partitions.items():
            lags.setdefault(place.topic, Counter())[name] += one.lag
    topics = {
        name: _topic(topic, _partitions(topic, report, survey, sizes), history.topics.get(name), lags.get(name, {}))
        for name, topic in sorted(report.reading.cluster.topics.items())
    }
    partitions = [one for topic in topics.values() for one in topic.partitions]
    troubled = sorted((one for one in partitions if one.trouble), key=lambda one: TROUBLES.index(one.trouble))
    nodes = _nodes(partitions, report, survey, history)
    return Snapshot(
        at=report.reading.at_ms / 1000,
        report=report,
        described=survey.described,
        topics=topics,
        groups={
            name: _group(group, report, history.lags.get(name), history.trend(name))
            for name, group in report.groups.items()
        },
        nodes=nodes,
        moves=[_move(place, move, sizes.get(place, {})) for place, move in survey.moves.items()],
        troubled=troubled,
        problems=[*report.reading.problems, *survey.problems],
        mirrors=survey.mirrors,
    )


def _partitions(topic: Topic, report: Report, survey: Survey, sizes: Sizes) -> list[PartitionRow]:
    found = []
    for one in topic.partitions:
        place = TopicPartition(topic.name, one.number)
        adding = survey.moves[place].adding if place in survey.moves else ()
        kind = partition_trouble(one, adding, survey.isr_min.get(topic.name, 0))
        trouble = "" if kind is None else TROUBLE_OF[kind]
        size = max(sizes[place].values()) if place in sizes else None
        start, end = report.reading.starts.get(place), report.reading.ends.get(place)
        remote = survey.remote[place].bytes if place in survey.remote else None
        found.append(PartitionRow(*place, one.leader, one.replicas, one.isr, start, end, size, trouble, remote))
    return found


def _topic(topic: Topic, partitions: list[PartitionRow], rates: Series | None, lags: Mapping[str, int]) -> TopicRow:
    return TopicRow(
        name=topic.name,
        internal=topic.internal or topic.name.startswith("_"),
        partitions=partitions,
        width=len(partitions),
        records=total(one.records for one in partitions),
        size=total(one.size for one in partitions),
        rate=rates.last if rates else None,
        rates=rates,
        groups=tuple(lags),
        lag=max(lags.values(), default=None),
        trouble=min((one.trouble for one in partitions if one.trouble), key=TROUBLES.index, default=""),
        remote=total(one.remote for one in partitions),
    )


def total(numbers: Iterable[int | None]) -> int | None:
    """The sum of those that are known, if any is."""
    known = [number for number in numbers if number is not None]
    return sum(known) if known else None


def _group(one: GroupLag, report: Report, lags: Series | None, trend: float | None) -> GroupRow:
    group, worst = one.group, one.worst
    status = None if worst is None else verdict(worst)
    lag, seconds = (one.lag, one.seconds) if one.partitions else (None, None)
    is_current = all(report.is_current(group.name, partition) for partition in one.partitions)
    return GroupRow(group.name, group.state, len(group.members), status, lag, seconds, trend, lags, one, is_current)


def verdict(one: PartitionLag) -> Status | None:
    """None for a partition that is behind, and was not watched for long enough to call it OK."""
    return None if one.status == Status.OK and one.lag and one.window.complete < 1 else one.status


def _nodes(partitions: list[PartitionRow], report: Report, survey: Survey, history: History) -> list[NodeRow]:
    leaders = Counter(one.leader for one in partitions)
    replicas = Counter(node for one in partitions for node in one.replicas)
    live = report.reading.cluster.nodes
    found = []
    for node in sorted({*live, *survey.nodes, *replicas}):
        disks = [_disk(node, one, history.free.get((node, one.path))) for one in survey.dirs.get(node, ())]
        found.append(NodeRow(node, survey.nodes.get(node), node in live, leaders[node], replicas[node], disks))
    return found


def _disk(node: int, one: LogDir, free: Series | None) -> DiskRow:
    slope = free.slope() if free and len(free.points()) >= TREND_POINTS_MIN else None
    used = 1 - one.usable / one.total if one.total > 0 else None
    full_in_s = one.usable / -slope if slope and slope < 0 else None
    size = sum(log.size for log in one.logs.values())
    return DiskRow(node, one.path, bool(one.error), size, one.usable, used, full_in_s)


def _move(place: TopicPartition, move: Move, sizes: Mapping[int, int]) -> MoveRow:
    size = max(sizes.values(), default=None)
    done = min((sizes.get(node, 0) for node in move.adding), default=size) / size if size else None
    return MoveRow(place, move, size, done)
