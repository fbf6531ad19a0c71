"""This checker verifies that the nodes of a cluster agree on records and leaders. It only reads.

* CommittedStable: below any replica's high watermark, all replicas always hold the same bytes.
* OneLeaderPerEpoch: each epoch of a partition has one leader.
* CandidateCompleteness: that leader has all committed records.
"""

from bisect import bisect_right
from collections.abc import Callable, Container, Iterator
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import Image
from odradek.core.log.partition.log import Log
from odradek.core.node import Node
from odradek.core.records.batch import ATTRIBUTES_AT, DELETE_HORIZON_BIT, Header, check_crc, scan
from odradek.core.records.thin import is_thinned
from odradek.core.replica.leader import Leader
from odradek.core.types import made
from odradek.sim.checkers.files import parsed_file
from odradek.sim.checkers.invariants import SYNC, Marks
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import Host

COMPARED_EVERY: Final = 20
"""The number of a node's steps between two checks of its logs. Committed records never change, so a later check misses
nothing."""

POSITION: Final = itemgetter(1)


class Committed(NamedTuple):
    """One batch, as stored by the first replica that committed it."""

    next: int
    epoch: int
    crc: int
    by: str


class LogCursor:
    """This cursor records how far the checker has read one log of one process."""

    __slots__ = ("at", "cleaned", "log", "next", "segment")

    def __init__(self, log: Log) -> None:
        self.log = log
        self.cleaned = log.cleaned
        self.segment = -1
        self.at = 0
        self.next = 0

    def fresh(self, log: Log, disk: Disk, upto: int) -> Iterator[Header]:
        """Yield the headers of the whole batches below offset `upto` that this cursor has not read yet."""
        for segment in log.segments:
            file = disk.files.get(segment.file) if segment.base >= self.segment else None
            if file is None or file.cache is None:
                continue
            start = self.at if segment.base == self.segment else 0
            if not file.corruptions:  # Other checkers, and earlier processes, have parsed most of it.
                read = parsed_file(file)
                first = bisect_right(read.batch_ends, start, key=POSITION)
                if start == (read.batch_ends[first - 1][1] if first else 0):
                    for index in range(first, len(read.batch_ends)):
                        end, start = read.batch_ends[index]
                        if end > upto:
                            return
                        self.segment, self.at, self.next = segment.base, start, end
                        yield read.headers[index]
            if start == len(file.cache):
                continue
            data = file.cache[start:]
            for at, header in scan(data):
                end = header.next_offset
                if end > upto or not check_crc(data, at):
                    return
                if file.corruptions and any(
                    start + at <= position < start + at + ATTRIBUTES_AT for position in file.corruptions
                ):
                    return  # A fault changed the offset or the epoch, which the CRC does not cover.
                self.segment, self.at, self.next = segment.base, start + at + header.size, end
                yield header


class Agreement:
    """This class remembers the committed batches and the leaders that any node of a run has had, and compares each node
    with them."""

    def __init__(self, world: World, marks: dict[str, Marks]) -> None:
        """Create the checker. `marks` holds what was observed of the current process of each node."""
        self.world = world
        self.marks = marks
        self.committed: dict[str, dict[int, Committed]] = {}
        self.cursors: dict[tuple[str, str], LogCursor] = {}
        self.leads: dict[tuple[str, int], tuple[str, int]] = {}
        """By log and leader epoch: the node that led, and the number of its process."""
        self.newest: dict[str, int] = {}
        """By log, the newest epoch that had a leader."""
        self.high_watermarks: dict[str, int] = {}
        """By log, the largest high watermark that was seen."""
        self.led: Callable[[NamedPartition, str, int], None] = lambda partition, node, epoch: None
        """Called when a node begins to lead a partition in a new epoch."""
        self.on_loss: Callable[[NamedPartition], None] = lambda partition: None
        """Called when a replica of a log in `at_risk` begins to lead, and lacks committed records."""
        self.roles: dict[str, tuple[int, list[Leader]]] = {}
        """By node: the offset up to which it had applied the metadata, and its leaders of replicated partitions, when
        they were last checked. The check is skipped while both stay the same."""
        self.under_min_isr: dict[str, list[tuple[Leader, int, int]]] = {}
        """By node: each leader that is under min ISR, with its partition epoch and its high watermark at that time."""
        self.lossy_logs: dict[str, None] = {}
        """Logs that may lose records in a power cut."""
        self.exposed: Container[str] = self.lossy_logs
        """The logs that the latest power cut can have changed."""
        self.at_risk: Container[str] = ()
        """The logs that may lose committed records in an election, through damage or an operator's act."""
        self.lost_up_to: dict[str, int] = {}
        """For each log in `lossy_logs`, the offset up to which it lost records. The replica that lost them may lead
        later, although another replica still had them."""

    def began(self, host: Host) -> None:
        """Forget the state of the node's previous process, because a new one has started."""
        self.roles.pop(host.name, None)
        self.under_min_isr.pop(host.name, None)
        self.cursors = {key: cursor for key, cursor in self.cursors.items() if key[0] != host.name}

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check the node's leaders and logs after one of its steps."""
        if host.node is None:
            return
        self._successions(host.name, host.lives, host.node)
        for leader, epoch, high_watermark in self.under_min_isr.get(host.name, ()):
            if leader.partition_epoch == epoch and leader.high_watermark > high_watermark and is_under_min_isr(leader):
                raise Violation(
                    "NoLossBelowMinIsrFailures",
                    f"{leader.name} {leader.log.name}: {leader.high_watermark} with {leader.isr} in sync",
                )

    def dies(self, host: Host, power: bool) -> None:
        """Record the high watermarks of a process that is about to die. Unless the power fails, also compare its
        committed records one last time."""
        for log_name, high_watermark in self.marks[host.name].high_watermarks.items() if host.node is not None else ():
            if log_name not in self.lossy_logs:
                self.high_watermarks[log_name] = max(self.high_watermarks.get(log_name, 0), high_watermark)
        if host.node is not None and not power:
            self.compare(host, host.node)

    def power_cut(self, elsewhere: bool) -> None:
        """Forget the records that a power cut may have lost. With `elsewhere`, the other nodes have all that was
        committed, and nothing is forgotten."""
        if not elsewhere:
            struck = [name for name in self.lossy_logs if name in self.exposed]
            for name in struck:
                lost = self.committed.pop(name, {})
                self.lost_up_to[name] = max([self.lost_up_to.get(name, 0), *(batch.next for batch in lost.values())])
                self.high_watermarks.pop(name, None)
            self.cursors = {key: cursor for key, cursor in self.cursors.items() if key[1] not in struck}

    def forget(self, log_name: str) -> None:
        """Accept other records at the offsets of a log that are committed now. Later offsets are still compared."""
        ends = [marks.high_watermarks.get(log_name, 0) for marks in self.marks.values()]
        self.lost_up_to[log_name] = max(self.lost_up_to.get(log_name, 0), self.high_watermarks.get(log_name, 0), *ends)

    def _successions(self, name: str, life: int, node: Node) -> None:
        """Check the leaders of a node if they or its metadata have changed. A replica can begin to lead long after the
        metadata has elected it, for example if it must search the bucket first."""
        if not node.broker.ready:
            return
        replicas = node.broker.replicas.by_log.values()
        leaders = [replica for replica in replicas if isinstance(replica, Leader) and len(replica.replicas) > 1]
        roles = (node.broker.metadata.applied, leaders)
        if self.roles.get(name) == roles:
            return
        self.roles[name] = roles
        if node.broker.metadata.controller is not None:
            check_fenced(node.broker.metadata.image)
        self.under_min_isr[name] = [
            (candidate, candidate.partition_epoch, candidate.high_watermark)
            for candidate in leaders
            if is_under_min_isr(candidate)
        ]
        for leader in leaders:
            self._leads(leader.log.name, leader, name, life)

    def _leads(self, log_name: str, leader: Leader, name: str, life: int) -> None:
        process, epoch = (name, life), leader.epoch
        known = self.leads.setdefault((log_name, epoch), process)
        if known != process:
            rule = "OneLeaderPerEpoch"
            raise Violation(rule, f"{known} and {process} (node, life) lead {leader.name} {log_name} in epoch {epoch}")
        if known is not process:
            return
        self.led((leader.name, leader.partition.partition), name, epoch)
        newest = self.newest.get(log_name, 0)
        self.newest[log_name] = max(epoch, newest)
        if log_name in self.at_risk:
            self.forget(log_name)
            if leader.log.end < self.lost_up_to[log_name] or self._has_diverged(leader.log):
                self.on_loss((leader.name, leader.partition.partition))
        committed = self._committed(log_name)
        # A node that is behind in the metadata learns of its election after later ones.
        if leader.log.end < committed and epoch >= newest and not leader.log.quarantined:
            raise Violation(
                "CandidateCompleteness",
                f"{name} leads {leader.name} {log_name} in epoch {epoch} up to {leader.log.end}, {committed} committed",
            )

    def _has_diverged(self, log: Log) -> bool:
        """Return whether a log has a batch of another epoch in place of the last one that is known to be committed."""
        known = self.committed.get(log.name, {})
        last = max(known, default=-1)
        return last >= log.start and log.epochs.at(last) != known[last].epoch

    def _committed(self, log_name: str) -> int:
        """Return the largest high watermark that any replica of a log has had. For a log whose durability lets a power
        cut lose committed records, only the values in `self.high_watermarks` count, and after such a loss the result is
        0. For another log it is 0 until the high watermark has passed the lost offsets."""
        if log_name in self.lost_up_to and log_name in self.lossy_logs:
            return 0
        high_watermarks = (
            []
            if log_name in self.lossy_logs
            else [marks.high_watermarks.get(log_name, 0) for marks in self.marks.values()]
        )
        committed = max(self.high_watermarks.get(log_name, 0), *high_watermarks, 0)
        return committed if committed > self.lost_up_to.get(log_name, 0) else 0

    def compare(self, host: Host, node: Node) -> None:
        """Compare what a node has committed since the last call with what the others have."""
        if not node.broker.ready:
            return
        for log_name, replica in node.broker.replicas.by_log.items():
            if replica.high_watermark > self.high_watermarks.get(log_name, 0):
                self.high_watermarks[log_name] = replica.high_watermark
            self._read(host, replica.name, replica.log, replica.high_watermark)
        raft = node.broker.metadata.raft
        if raft is not None:
            self._read(host, "metadata", node.broker.metadata.log, raft.high_watermark)

    def _read(self, host: Host, topic: str, log: Log, high_watermark: int) -> None:
        if log.quarantined:
            return
        if log.config.durability is not SYNC:
            self.lossy_logs[log.name] = None
        cursor = self.cursors.get((host.name, log.name))
        # A replica that was moved away and back, or compacted, begins anew.
        if cursor is None or cursor.log is not log or cursor.cleaned is not log.cleaned:
            cursor = self.cursors[host.name, log.name] = LogCursor(log)
        if cursor.next >= high_watermark:
            return
        known = self.committed.setdefault(log.name, {})
        compared = 0
        for header in cursor.fresh(log, host.disk, high_watermark):
            if header.base_offset < log.start:
                continue  # Deleted records: if the leader deleted them, a follower may have other records there.
            if is_thinned(header) or header.attributes & DELETE_HORIZON_BIT:
                continue  # Each replica compacts by itself.
            here, there = (cursor.next, header.leader_epoch, header.crc), known.get(header.base_offset)
            compared += there is not None
            if there is None or there[:3] != here:
                new = known[header.base_offset] = made(Committed, (*here, host.name))
                if there is not None and header.base_offset >= self.lost_up_to.get(log.name, 0):
                    where = f"{topic} {log.name} at {header.base_offset}"
                    raise Violation("CommittedStable", f"{where}: {there}, now {new}")
        self.world.count("committed batches compared", compared)


def is_under_min_isr(leader: Leader) -> bool:
    """Whether too few replicas are in sync for anything to be committed (KIP-966); computed independently of the
    core."""
    return len(leader.isr) < min(leader.min_isr, len(leader.replicas))


def check_fenced(image: Image) -> None:
    """Check that a fenced broker is in no ISR, except as its only member (KIP-841)."""
    for topic in image.topics.values():
        for index, partition in enumerate(topic.partitions):
            fenced = [node for node in partition.isr if node not in image.brokers or image.brokers[node].fenced]
            if fenced and len(partition.isr) > 1:
                raise Violation("FencedNotInMultiIsr", f"{topic.name}-{index}: {fenced} in the ISR {partition.isr}")
