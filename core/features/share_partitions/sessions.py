"""A share session holds the partitions that one member fetches from this node, and orders the member's requests.

Invariant: a session ends when its connection closes, and its locks are released with it. The numbers of sessions and of
their partitions are bounded.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep, Task
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.share_partitions.partition import SharePartition
from odradek.core.types import ConnId, Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.service import Shares

OPENING, CLOSING = 0, -1
"""The session epochs with which a request opens and closes a session."""

EPOCH_MAX: Final = 2**31 - 1

RELEASE_WORK: Final = 20
"""The units of work (see `base/work.py`) that releasing one partition of a session costs."""


class ShareSession:
    """The session of one member of a share group at this node (KIP-932)."""

    __slots__ = ("conn", "epoch", "group", "is_open", "member", "used", "wanted")

    def __init__(self, group: str, member: str, conn: ConnId) -> None:
        self.group = group
        self.member = member
        self.conn = conn
        self.epoch = 1
        """The session epoch that the next request must have."""
        self.is_open = True
        self.wanted: dict[TopicPartition, None] = {}
        """The partitions that are fetched, in the order in which they are served."""
        self.used: dict[TopicPartition, tuple[SharePartition, int]] = {}
        """The share partitions in which the member may hold locks on records.

        Each share partition numbers its requests to the share coordinator, and is stored here with the number of its
        first request after the session began to use it. A fetch waits for that request, because the group's offsets may
        have been reset just before.
        """


class ShareSessions:
    """The share sessions of one node, by member and by connection."""

    __slots__ = ("_members", "_shares", "by_conn", "by_member", "entries", "evicted")

    def __init__(self, shares: Shares) -> None:
        self._shares = shares
        self.by_member: dict[tuple[str, str], ShareSession] = {}
        self.by_conn: dict[ConnId, dict[ShareSession, None]] = {}
        self._members: dict[SharePartition, dict[str, None]] = {}
        """The members whose sessions have each share partition in `used`."""
        self.entries = 0
        """The entries of `wanted` and `used` in all sessions together."""
        self.evicted = 0
        """A metric: the sessions that ended because their connection closed."""

    def open(self, group: str, member: str, conn: ConnId) -> ShareSession:
        """Begin a session. It replaces an older session of the member, which keeps its locks. Raises `Refused`."""
        old = self.by_member.get((group, member))
        if old is None and len(self.by_member) >= self._shares.broker.config.group_share_max_share_sessions:
            why = "The broker has as many share sessions as group.share.max.share.sessions allows."
            raise BoundExceeded(ErrorCode.SHARE_SESSION_LIMIT_REACHED, why, "group.share.max.share.sessions")

        session = ShareSession(group, member, conn)
        if old is not None:
            self._remove(old)
            session.used, old.used = (
                {key: (partition, partition.last_request_sent + 1) for key, (partition, _) in old.used.items()},
                {},
            )
        self.by_member[group, member] = session
        self.by_conn.setdefault(conn, {})[session] = None
        return session

    def continued(self, group: str, member: str, epoch: int) -> ShareSession:
        """Return the session of a request whose epoch is not 0, and advance its epoch. Raises `Refused`."""
        session = self.by_member.get((group, member))
        if session is None:
            raise Refused(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if epoch not in (CLOSING, session.epoch):
            raise Refused(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        session.epoch = session.epoch % EPOCH_MAX + 1
        return session

    def change(
        self, session: ShareSession, added: Iterable[TopicPartition], forgotten: Iterable[TopicPartition]
    ) -> None:
        """Add and remove partitions that a session fetches. Raises `Refused` if there are too many; the caller must
        then end the session."""
        wanted, before, limits = session.wanted, len(session.wanted), self._shares.broker.limits
        wanted |= dict.fromkeys(added)
        for topic_partition in forgotten:
            wanted.pop(topic_partition, None)
        self.entries += len(wanted) - before
        if len(wanted) > before and (len(wanted) > limits.fetch_partitions_max or self.entries > limits.share_entries):
            why = (
                f"A share session has at most {limits.fetch_partitions_max} partitions, and all {limits.share_entries}."
            )
            raise BoundExceeded(ErrorCode.SHARE_SESSION_LIMIT_REACHED, why)

    def use(self, session: ShareSession, topic_partition: TopicPartition) -> tuple[SharePartition, int]:
        """Return the session's entry in `used` for a partition, and create it if it is missing. Raises `Refused`."""
        entry = session.used.get(topic_partition)
        if (
            entry is None
            and topic_partition not in session.wanted
            and self.entries >= self._shares.broker.limits.share_entries
        ):
            raise Refused(ErrorCode.INVALID_RECORD_STATE, "The member holds no records of this partition.")
        if entry is None:
            partition = self._shares.partition_of(session.group, topic_partition)
            partition.users += 1
            partition.last_conn = session.conn
            self.entries += 1
            self._members.setdefault(partition, {})[session.member] = None
            entry = session.used[topic_partition] = (partition, partition.last_request_sent + 1)
        return entry

    def partition_ended(self, partition: SharePartition) -> None:
        """Remove a share partition from all sessions, which would keep its leader and its log in memory."""
        for member in self._members.pop(partition, ()):
            session = self.by_member.get((partition.key.group, member))
            if session is not None and session.used.pop(partition.key.topic_partition, None) is not None:
                self.entries -= 1

    def close(self, session: ShareSession, now: Now, out: Out) -> Task | None:
        """End a session, and release its member's locks. Returns the task that does so, if it is not done yet."""
        return self._end([session], now, out) if session.is_open else None

    def disconnected(self, conn: ConnId, now: Now, out: Out) -> None:
        """End the sessions of a connection that has closed."""
        if sessions := list(self.by_conn.get(conn, ())):
            self.evicted += len(sessions)
            self._end(sessions, now, out)

    def _end(self, sessions: list[ShareSession], now: Now, out: Out) -> Task | None:
        """End these sessions, and release their members' record locks in a task of the scheduler, one partition at a
        time.

        Returns the task if it is not done yet, so that the caller can advance it too; otherwise None.
        """
        to_release: list[tuple[str, SharePartition]] = []
        for session in sessions:
            self._remove(session)
            to_release += [(session.member, partition) for partition, _ in session.used.values()]
            session.used = {}
        turns = self._shares.broker.scheduler
        sweep = Sweep(turns, to_release, self._release_partition)
        return None if turns.run(sweep, sweep, now, out) else sweep

    def _release_partition(self, entry: tuple[str, SharePartition], now: Now, out: Out) -> int:
        """Release the record locks that the member of an ended session holds in one share partition, unless the
        member's new session uses that partition. Returns the cost in units of the scheduler's work."""
        member, partition = entry
        successor = self.by_member.get((partition.key.group, member))
        self.entries -= 1
        partition.users -= 1
        if successor is None or partition.key.topic_partition not in successor.used:
            self._members.get(partition, {}).pop(member, None)
            partition.release(member, now, out)
        partition.send_or_stop(now, out)
        return RELEASE_WORK

    def _remove(self, session: ShareSession) -> None:
        self.entries -= len(session.wanted)
        session.is_open, session.wanted = False, {}
        del self.by_member[session.group, session.member], self.by_conn[session.conn][session]
        if not self.by_conn[session.conn]:
            del self.by_conn[session.conn]
