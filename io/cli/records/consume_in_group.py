"""This module consumes as a member of a consumer group: it reads the assigned partitions, commits what was printed, and
follows rebalances.

Invariant: only printed records are committed.  The member leaves the group however the command ends.
"""

from time import monotonic, sleep

from odradek.io.cli.records.consuming import IDLE_S, Order, Output, Subscription, complain
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import committed_offsets
from odradek.io.client.admin.offsets import EARLIEST, LATEST
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.member import GroupMember
from odradek.io.tools.formats.moments import START

COMMIT_S = 5.0


def read_as_member(
    connected: Client, group: str, order: Order, output: Output, subscription: Subscription | None = None
) -> None:
    """Print the records of this member's partitions until the requested number is reached."""
    connected.topics(order.topics)
    subscription = subscription or Subscription(order.topics)
    member = GroupMember(connected, group, order.topics)
    try:
        while not _one_generation(connected, member, group, order, output, subscription):
            output.done.clear()
            member.subscribe(subscription.topics)
    finally:
        member.leave()


def _one_generation(
    connected: Client, member: GroupMember, group: str, order: Order, output: Output, subscription: Subscription
) -> bool:
    """Read until the next rebalance; returns whether everything requested was read."""
    member.join()
    restart = EARLIEST if order.begin.kind == START else LATEST
    positions = _begin(connected, member, group, order, subscription)
    output.assigned(positions)
    fetcher = Fetcher(connected, positions, committed=order.committed, restart=restart, columns=True)
    committed: dict[TopicPartition, int] = {}
    commit_at = monotonic() + COMMIT_S
    try:
        while not output.is_full and not (order.exit_at_end and fetcher.at_end()):
            if not member.beat():
                return False
            if subscription.refresh():  # A topic that was deleted takes no commit.
                output.done = {
                    partition: at for partition, at in output.done.items() if partition.topic in subscription.topics
                }
                return False
            if not fetcher.positions:
                sleep(IDLE_S)  # More members than partitions: this one waits until another leaves.
                continue
            chunks = fetcher.poll()
            complain(fetcher)
            output.write(chunks)
            if monotonic() >= commit_at:
                if not member.commit(_news(output.done, committed)):
                    return False
                committed.update(output.done)
                commit_at = monotonic() + COMMIT_S
        return True
    finally:
        member.commit(_news(output.done, committed))


def _begin(
    connected: Client, member: GroupMember, group: str, order: Order, subscription: Subscription
) -> dict[TopicPartition, int]:
    if not member.assigned:
        return {}
    committed = committed_offsets(connected, group, member.assigned)
    new = [partition for partition in member.assigned if partition not in committed]
    return {**committed, **(subscription.positions(connected, order, new) if new else {})}


def _news(done: dict[TopicPartition, int], committed: dict[TopicPartition, int]) -> dict[TopicPartition, int]:
    return {partition: offset for partition, offset in done.items() if committed.get(partition) != offset}
