"""This module consumes as a member of a consumer group: it reads the assigned partitions, commits what was printed, and
follows rebalances.

Invariant: only records that have left the output's pipe are committed, and only for the topic id from which they were
read.  The member leaves the group however the command ends.
"""

from collections.abc import Iterator

from odradek.io.base.runtime import monotonic
from odradek.io.cli.records.consuming import Order, Output
from odradek.io.cli.records.partition_reader import PartitionReader
from odradek.io.cli.records.pipe_reader import PipeReader
from odradek.io.cli.records.subscription import Subscription
from odradek.io.cli.shared.terminal import warn_harmless
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import committed_offsets
from odradek.io.client.admin.offsets import EARLIEST, LATEST
from odradek.io.client.fetcher import Chunk
from odradek.io.client.member import GroupMember
from odradek.io.tools.formats.moments import START

COMMIT_S = 5.0


def read_as_member(
    connected: Client, group: str, order: Order, output: Output, subscription: Subscription, pipe: PipeReader
) -> None:
    """Print the records of this member's partitions until the requested number is reached."""
    member = GroupMember(connected, group, tuple(subscription.topics))
    ids = subscription.ids()
    try:
        while True:
            member.join()
            # The assignment may lack partitions that were added meanwhile, or have some that this member has not seen.
            is_current = not subscription.refresh()
            if ids != subscription.ids():  # The offsets in the pipe may be those of a deleted topic.
                ids = subscription.ids()
                output.done.clear()
            if is_current and _Generation(connected, group, member, order, output, subscription, pipe).read():
                break
            member.subscribe(tuple(subscription.topics))
    finally:
        member.leave()
    if not pipe.has_read_all():
        warn_harmless(
            ["the records that nothing has read from the pipe yet are not committed, so the group gets them again"]
        )


class _Generation:
    """The reading of a member between two rebalances."""

    def __init__(
        self,
        connected: Client,
        group: str,
        member: GroupMember,
        order: Order,
        output: Output,
        subscription: Subscription,
        pipe: PipeReader,
    ) -> None:
        self._member = member
        self._output = output
        self._subscription = subscription
        self._pipe = pipe
        self._is_assigned = True
        """False once the group has begun to rebalance."""
        self._uncommitted: dict[TopicPartition, int] = {}
        """The offsets after the records that have left the pipe since the last commit."""
        self._commit_at = monotonic() + COMMIT_S

        committed = committed_offsets(connected, group, member.assigned) if member.assigned else {}
        # What still lies in the pipe is not printed again, and is committed once it is read.
        output.done = {
            partition: offset
            for partition, offset in output.done.items()
            if partition in committed and offset > committed[partition]
        }
        committed |= output.done
        new = [partition for partition in member.assigned if partition not in committed]
        starts = subscription.positions(new, order.begin, order.committed)
        restart = EARLIEST if order.begin.kind == START else LATEST
        self._reader = PartitionReader(
            connected, order, output, subscription, committed | starts, owed=committed, restart=restart
        )
        # The starts are committed too. Otherwise the next member would begin at a later end, or a later log start.
        output.write([Chunk(partition, [], offset) for partition, offset in starts.items()])
        output.resumed()

    def read(self) -> bool:
        """Read until the next rebalance; returns whether everything requested was read."""
        try:
            while self._keep_alive() and not self._reader.is_outdated:
                if self._reader.is_finished():
                    return True
                for portion in self._portions(self._reader.poll()):
                    self._output.write([portion])
                    self._pipe.await_read(self._keep_alive)
                    if not self._keep_alive():
                        break
            return self._output.is_full
        finally:
            self._note_read()
            self._commit()

    def _portions(self, chunks: list[Chunk]) -> Iterator[Chunk]:
        for partition, records, next_offset in chunks:
            start = 0
            while len(records) - start > self._pipe.portion and self._output.left:
                part = records[start : start + self._pipe.portion]
                start += len(part)
                yield Chunk(partition, part, part[-1].offset + 1)
            yield Chunk(partition, records[start:], next_offset)

    def _note_read(self) -> None:
        if self._output.done and self._pipe.has_read_all():
            self._uncommitted |= self._output.done
            self._output.done.clear()

    def _keep_alive(self) -> bool:
        """Send a heartbeat and a commit if they are due. Returns whether the member still has its partitions."""
        self._note_read()
        self._is_assigned = self._is_assigned and self._member.beat()
        if self._is_assigned and monotonic() >= self._commit_at:
            self._commit()
        return self._is_assigned

    def _commit(self) -> None:
        self._commit_at = monotonic() + COMMIT_S
        if not self._uncommitted:
            return
        # A commit names its topic, so it would also apply to a newer topic of that name.
        self._reader.is_outdated |= self._subscription.refresh()
        same = {name for name, _ in self._subscription.ids().items() & self._reader.topic_ids.items()}
        offsets = {partition: offset for partition, offset in self._uncommitted.items() if partition.topic in same}
        self._uncommitted = {}
        if not self._member.commit(offsets):
            self._is_assigned = False
            warn_harmless(["the group has rebalanced before the last records were committed, so it gets them again"])
