"""This module finds out which group commits the offsets of a partition, and when it last did (see
`commit_priority.py`).

A fetch names no group, and the group's coordinator may be another node. So the node reads the keys of the records that
its own replicas of `__consumer_offsets` get, as leaders or as followers. It does that only while some partition is
*watched*. A partition is watched for `RECENT_MS` after a *bulk request*, which is a large Produce with acks=all.

Invariant: the tables hold only the watched partitions, and at most about two groups for each.
"""

from struct import Struct
from typing import Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import Refused
from odradek.core.limits import KIB
from odradek.core.records.batch import HEADER_BYTES, scan
from odradek.core.records.fields import record_keys
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import NEVER
from odradek.core.types import MS, Instant, Now

RECENT_MS: Final = 10_000
"""Consumers count as active for this long after they got records or committed offsets. A consumer that is behind
fetches seldom, because each response lasts for many polls."""

EXAMINED_BYTES_MAX: Final = 128 * KIB
"""How much of one append is read. Only a follower that catches up gets more at once."""

_KEY_START: Final = Struct(">hH")
"""The key of a committed offset begins with its version and the length of the group id. The group id, the topic and the
partition follow."""
OFFSET_KINDS: Final = (0, 1)
"""The key versions of committed offsets. Other versions belong to other records, such as group metadata."""


class WatchedPartition:
    """A partition of this node that gets bulk requests."""

    __slots__ = ("group", "watched_at")

    def __init__(self) -> None:
        self.group: bytes | None = None
        """The last group to commit an offset of the partition; None if none has since the watch began."""
        self.watched_at: Instant = 0


class Committers:
    """The groups that commit offsets of the watched partitions."""

    def __init__(self) -> None:
        self.commits = 0
        """The number of commits of such groups so far."""
        self.latest_at: Instant = NEVER
        """When one of them has last committed."""
        self._watched: dict[bytes, WatchedPartition] = {}
        """Indexed by the bytes with which the key of a committed offset ends: the topic and the partition."""
        self._committed_at: dict[bytes, Instant] = {}
        """When each group has last committed. A commit for any partition counts, because many consumers commit only the
        partitions of their last poll."""
        self._next_sweep: Instant = 0
        self._context: ReplicaContext | None = None

    def watch(self, leader: Leader, now: Now) -> None:
        """Look for the commits of a partition during the next `RECENT_MS`."""
        key_end = _key_end(leader)
        if key_end not in self._watched:
            self._sweep(now)
            self._watched[key_end] = WatchedPartition()
            self._context = leader.context
            leader.context.append_observers[OFFSETS_TOPIC] = self._observe
        self._watched[key_end].watched_at = now.mono

    def committed_at(self, leader: Leader) -> Instant:
        """Return when the group that reads a partition has last committed; `NEVER` if no such group is known."""
        watched = self._watched.get(_key_end(leader))
        return NEVER if watched is None or watched.group is None else self._committed_at[watched.group]

    def _observe(self, batches: memoryview, now: Now) -> None:
        for at, header in scan(batches):
            if at + header.size > EXAMINED_BYTES_MAX:
                break
            if header.is_control or header.compression:  # The coordinator compresses no commit.
                continue
            try:
                keys, _ = record_keys(bytes(batches[at + HEADER_BYTES : at + header.size]), header.count)
            except Refused:
                continue
            self._observe_commit(keys, now)
        self._sweep(now)

    def _observe_commit(self, keys: list[bytes | None], now: Now) -> None:
        is_relevant = False
        for key in keys:
            if key is None or len(key) < _KEY_START.size:
                continue
            kind, group_size = _KEY_START.unpack_from(key)
            group_end = _KEY_START.size + group_size
            group, watched = key[_KEY_START.size : group_end], self._watched.get(key[group_end:])
            if kind in OFFSET_KINDS and (watched is not None or group in self._committed_at):
                is_relevant = True
                self._committed_at[group] = now.mono
                if watched is not None:
                    watched.group = group
        if is_relevant:
            self.commits += 1
            self.latest_at = now.mono

    def _sweep(self, now: Now) -> None:
        """From time to time, forget the partitions without recent bulk requests, and the groups that no watched
        partition refers to."""
        if now.mono < self._next_sweep and len(self._committed_at) <= 2 * len(self._watched):
            return
        self._next_sweep = now.mono + RECENT_MS * MS
        since = now.mono - RECENT_MS * MS
        self._watched = {key: watched for key, watched in self._watched.items() if watched.watched_at > since}
        groups = [watched.group for watched in self._watched.values() if watched.group is not None]
        self._committed_at = {group: self._committed_at[group] for group in groups}
        if not self._watched and self._context is not None:
            self._context.append_observers.pop(OFFSETS_TOPIC, None)


def _key_end(leader: Leader) -> bytes:
    topic = leader.name.encode()
    return len(topic).to_bytes(2, "big") + topic + leader.partition.partition.to_bytes(4, "big")
