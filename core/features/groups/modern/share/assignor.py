"""This module is the `simple` assignor of share groups, in which several members may share a partition.

Invariant: every partition has a member. Every member has a partition of a topic that it subscribes to, if there is one.
"""

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.core.types import TopicPartition

NAME: Final = "simple"


class ShareCandidate(NamedTuple):
    """The input of the assignor for one member."""

    topics: tuple[str, ...]
    """The topics that the member subscribes to."""
    previous_target: Collection[TopicPartition]
    """The member's previous target assignment."""


def assign(
    members: Sequence[ShareCandidate], partitions: Mapping[str, list[TopicPartition]]
) -> list[list[TopicPartition]]:
    """Return the target assignment of each member. `partitions` lists the partitions by topic name.

    If all subscriptions are equal, all partitions are distributed together. Otherwise the partitions of each topic are
    distributed among its subscribers.
    """
    if all(member.topics == members[0].topics for member in members):
        return _share_out(
            [member.previous_target for member in members],
            [partition for of_topic in partitions.values() for partition in of_topic],
        )
    subscribers: dict[str, list[int]] = {}
    for number, member in enumerate(members):
        for name in member.topics:
            subscribers.setdefault(name, []).append(number)
    targets: list[list[TopicPartition]] = [[] for _ in members]
    names = {of_topic[0].topic_id: name for name, of_topic in partitions.items() if of_topic}
    held: dict[tuple[int, str | None], list[TopicPartition]] = {}
    for number, member in enumerate(members):
        for partition in sorted(member.previous_target):
            held.setdefault((number, names.get(partition.topic_id)), []).append(partition)
    for name, of_topic in partitions.items():
        numbers = subscribers.get(name, [])
        previous = [held.get((number, name), []) for number in numbers]
        for number, share in zip(numbers, _share_out(previous, of_topic), strict=True):
            targets[number] += share
    return targets


def _share_out(
    previous: Sequence[Collection[TopicPartition]], partitions: list[TopicPartition]
) -> list[list[TopicPartition]]:
    """Distribute partitions among members, which keep their `previous` partitions as far as the balance allows.

    As in Kafka, the number of members for each partition is members / partitions, rounded up.
    """
    shares: list[list[TopicPartition]] = [[] for _ in previous]
    if not previous or not partitions:
        return shares
    sharing = -(-len(previous) // len(partitions))
    free = dict.fromkeys(partitions, sharing)
    least, extras = divmod(sharing * len(partitions), len(previous))
    for share, old in zip(shares, previous, strict=True):
        for partition in old:
            if free.get(partition) and len(share) < least + (extras > 0):
                share.append(partition)
                free[partition] -= 1
        extras -= len(share) > least

    below_quota = deque([share for share in shares for _ in range(least - len(share))])
    full = [share for share in shares if len(share) <= least]
    for partition, count in free.items():
        for _ in range(count):
            if below_quota:
                below_quota.popleft().append(partition)
            elif (at := next((at for at, share in enumerate(full) if partition not in share), None)) is not None:
                full.pop(at).append(partition)
    return shares
