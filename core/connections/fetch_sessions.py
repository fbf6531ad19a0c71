"""This module implements incremental fetch sessions (KIP-227): a consumer names its partitions once, and later requests
and responses carry only what changed.

A session does not poll its partitions.  When the client is up to date with a partition, the session subscribes to the
partition's leader, and checks the partition again only after the leader reports a change.  So the cost of a fetch
depends on what changed, not on the size of the session.

Invariant: a response omits a partition only if it has no records, no error, and the offsets that the client already
knows.  A partition that is not in `FetchSession.dirty` meets all three conditions, and its leader notifies the session
when that changes.
"""

from random import Random
from typing import Any, Final, NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.base.traffic import Traffic
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import Progress
from odradek.core.types import Instant, NodeId, Now, TopicId, TopicPartition
from odradek.core.wire.fetch import FetchPartition, FetchRequest

NO_SESSION: Final = 0
INITIAL_EPOCH: Final = 0
FINAL_EPOCH: Final = -1
EPOCH_MAX: Final = 2**31 - 1
EVICT_AFTER_NS = 120_000_000_000
"""A session that was not used for two minutes may be replaced by a new one: Kafka's
`min.incremental.fetch.session.eviction.ms`."""
EXPIRE_AFTER_NS = 600_000_000_000
"""A session that was not used for ten minutes is removed even if the cache is not full."""

Key = tuple[str, TopicId, int]
"""Topic name ("" if the client uses ids), topic id (zeroes if it uses names), partition."""


def is_sessionless(request: FetchRequest) -> bool:
    """Whether this is the fetch of a client that neither has a session nor requests one."""
    state = request.replica_state
    is_client = request.replica_id < 0 and (state is None or state.replica_id < 0)
    return is_client and request.session_id == NO_SESSION and request.session_epoch == FINAL_EPOCH


class WaitingFetch(Protocol):
    """A fetch that waits for something to read."""

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Notify the fetch that one of its partitions has more to read, or is no longer on this node."""


class SessionFetch(WaitingFetch, Protocol):
    """A waiting fetch of a session."""

    def supersede(self, out: Out) -> None:
        """Respond at once and without records, because the next fetch of the session has arrived."""


class WatchedReplica(Protocol):
    """The interface of a partition's leader that a fetch session uses to listen for changes."""

    @property
    def partition(self) -> TopicPartition: ...

    def listen(self, listener: WaitingFetch) -> None: ...

    def unlisten(self, listener: WaitingFetch) -> None: ...


class Slot(NamedTuple):
    """A slot refers directly to what the fast path for fetches needs of one partition (`requests/fetch/tail.py`)."""

    leader: Leader
    watched: WatchedReplica
    """The object that notifies the session when the partition has more to read."""
    progress: Progress | None
    """The leader's record of the follower that owns the session; None if a consumer owns it."""
    traffic: Traffic
    """The counters to which the bytes that are sent are added."""


class SessionOwner(NamedTuple):
    """The follower that opens a session. The bounds of a cache must never stop replication, so they grow by what the
    metadata assigns."""

    node: NodeId
    partitions: int
    """The most partitions that this follower can have to fetch from this broker."""
    partitions_of_all: int
    """The most partitions that all followers together can have to fetch from this broker."""


class CachedPartition:
    """One partition of a fetch session: the client's request for it, and what the client was last sent about it."""

    __slots__ = ("high_watermark", "last_error", "partition", "slot", "start")

    def __init__(self, partition: FetchPartition) -> None:
        self.partition = partition
        self.high_watermark = -1
        """The high watermark that the client knows."""
        self.start = -1
        """The log start offset that the client knows."""
        self.last_error = 0
        self.slot: Slot | None = None
        """The fast path sets this once it has validated `partition`, apart from its offsets."""


class FetchSession:
    """The partitions that one consumer fetches, kept between its requests."""

    __slots__ = (
        "by_id",
        "cached",
        "dirty",
        "epoch",
        "id",
        "isolation_level",
        "last_used_at",
        "owner",
        "tail_fetch",
        "waiting",
        "watched",
    )

    def __init__(self, session_id: int, by_id: bool) -> None:
        self.id = session_id
        self.by_id = by_id
        """Whether the client names topics by id."""
        self.epoch = 1
        self.isolation_level = 0
        """The isolation level of the last request, on which it depends whether the client is up to date."""
        self.owner: NodeId | None = None
        """The follower that has opened the session; None for a consumer."""
        self.last_used_at: Instant = 0
        """When the session was last used."""
        self.cached: dict[Key, CachedPartition] = {}
        """All partitions of the session."""
        self.dirty: dict[Key, CachedPartition] = {}
        """The partitions that the next fetch must check; those that got records longest ago come first.  The client is
        up to date with all others."""
        self.watched: dict[TopicPartition, tuple[WatchedReplica, Key]] = {}
        """The leaders that this session listens to, each with the key of its partition in `cached`."""
        self.waiting: dict[SessionFetch, None] = {}
        """The fetches of this session that are in progress."""
        self.tail_fetch: Any = None
        """The object that serves this session's fetches on the fast path, if any (`requests/fetch/tail.py`)."""

    def update(self, request: FetchRequest) -> None:
        """Add, change and remove the partitions that the request names."""
        if request.isolation_level != self.isolation_level:
            self.isolation_level = request.isolation_level
            self.dirty.update(self.cached)
        for forgotten in request.forgotten_topics_data:
            for index in forgotten.partitions:
                key = (forgotten.topic, forgotten.topic_id, index)
                self.cached.pop(key, None)
                self.dirty.pop(key, None)
        for topic in request.topics:
            for partition in topic.partitions:
                key = (topic.topic, topic.topic_id, partition.partition)
                known = self.cached.get(key)
                if known is None:
                    known = self.cached[key] = CachedPartition(partition)
                else:
                    known.partition = partition
                    known.slot = None
                self.dirty.setdefault(key, known)

    def growth(self, request: FetchRequest) -> int:
        """Return by how many partitions `update` would enlarge the session; negative if it would shrink."""
        named = {
            (topic.topic, topic.topic_id, partition.partition)
            for topic in request.topics
            for partition in topic.partitions
        }
        forgotten = {
            (topic.topic, topic.topic_id, index)
            for topic in request.forgotten_topics_data
            for index in topic.partitions
        }
        return len(named.difference(self.cached)) - len(self.cached.keys() & (forgotten - named))

    def move_to_end(self, key: Key) -> None:
        """Move a partition that got records to the end, so that the next fetch begins with the others and each gets its
        share (KIP-227)."""
        cached = self.dirty.pop(key, None)
        if cached is not None:
            self.dirty[key] = cached

    def mark_up_to_date(self, key: Key, leader: WatchedReplica) -> None:
        """The client is up to date with this partition: check it again only when its leader reports a change."""
        if self.dirty.pop(key, None) is not None:
            self.watch(leader, key)

    def watch(self, leader: WatchedReplica, key: Key) -> None:
        """Register this session as a listener of a partition's leader. It stays registered until the leader reports a
        change while no fetch is waiting."""
        self.watched[leader.partition] = (leader, key)
        leader.listen(self)

    def cached_at(self, partition: TopicPartition) -> CachedPartition | None:
        """The session's entry for a watched partition; None if it has none."""
        known = self.watched.get(partition)
        return None if known is None else self.cached.get(known[1])

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Mark a changed partition as dirty, so that the next fetch checks it, and notify the waiting fetches."""
        leader, key = self.watched[partition]
        cached = self.cached.get(key)
        if cached is not None:
            self.dirty.setdefault(key, cached)
            for fetch in list(self.waiting):
                fetch.poke(partition, out)
        if cached is None or (not self.waiting and key in self.dirty):
            self.watched.pop(partition, None)
            leader.unlisten(self)

    def close(self) -> None:
        """The session has ended: stop listening."""
        for leader, _ in self.watched.values():
            leader.unlisten(self)
        self.watched.clear()
        if self.tail_fetch is not None:
            self.tail_fetch.detach()


class FetchSessions:
    """All sessions of this broker: at most `slots`, with at most `partitions_total` partitions together. With
    `timers`, sessions expire."""

    __slots__ = (
        "_by_use",
        "_partitions_max",
        "_partitions_total",
        "_rng",
        "_slots",
        "_timers",
        "evicted",
        "partitions",
    )

    def __init__(
        self, slots: int, partitions_max: int, partitions_total: int, rng: Random, timers: Timers | None = None
    ) -> None:
        self._timers = timers
        self._slots = slots
        self._partitions_max = partitions_max
        self._partitions_total = partitions_total
        self.partitions = 0
        """The number of partitions in all sessions together."""
        self.evicted = 0
        """The number of sessions that were evicted for new ones."""
        self._rng = rng
        self._by_use: dict[int, FetchSession] = {}

    def __len__(self) -> int:
        return len(self._by_use)

    def get(self, session_id: int) -> FetchSession | None:
        """Return the session with this id, if it is still cached."""
        return self._by_use.get(session_id)

    def open(
        self, request: FetchRequest, by_id: bool, now: Instant, owner: SessionOwner | None = None, existing: int = 0
    ) -> tuple[FetchSession, bool]:
        """Find or create the session of a request, and apply the request to it. Returns the session, and whether the
        response is incremental. `existing` is the number of partitions in the cluster: a client may name them all.

        A request that uses no session, or whose session does not fit into the cache, gets a temporary session with id
        0.  Raises `Refused` with FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH or
        FETCH_SESSION_TOPIC_ID_ERROR (KIP-516).
        """
        count = 0
        for topic in request.topics:
            count += len(topic.partitions)
        size_max = max(self._partitions_max, existing)
        total_max = self._partitions_total
        if owner is not None:
            size_max += owner.partitions
            total_max += 2 * owner.partitions_of_all  # Each follower may also have one outdated session.
        if count > size_max:
            why = f"{count} partitions in one fetch, at most {size_max} are allowed"
            raise BoundExceeded(ErrorCode.INVALID_REQUEST, why)
        if request.session_epoch not in (FINAL_EPOCH, INITIAL_EPOCH):
            known = self._by_use.get(request.session_id)
            if known is not None and owner is not None and known.owner != owner.node:
                raise Refused(ErrorCode.FETCH_SESSION_ID_NOT_FOUND, "the session belongs to another follower")
            return self._continue(request, by_id, count, size_max, total_max, now), True

        if request.session_id != NO_SESSION:
            self._forget(request.session_id)
        if owner is not None:
            self._forget_outdated(owner.node)
        session = None if request.session_epoch == FINAL_EPOCH else self._create(by_id, count, total_max, now)
        if session is None:
            session = FetchSession(NO_SESSION, by_id)
            session.update(request)
        else:
            session.owner = None if owner is None else owner.node
            self._update(session, request)
        return session, False

    def _forget_outdated(self, follower: NodeId) -> None:
        """Remove the sessions of a follower that begins a new one. The one that it used last stays, because the request
        for the new one may be a delayed one."""
        for session in [session for session in self._by_use.values() if session.owner == follower][:-1]:
            self._forget(session.id)

    def _continue(
        self, request: FetchRequest, by_id: bool, count: int, size_max: int, total_max: int, now: Instant
    ) -> FetchSession:
        session = self._by_use.get(request.session_id)
        if session is None:
            raise Refused(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if session.by_id != by_id:
            raise Refused(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
        if request.session_epoch != session.epoch:
            raise Refused(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        growth_max = min(size_max - len(session.cached), total_max - self.partitions)
        # A request that would fit even if all its partitions were new needs no exact count.
        if count > growth_max and session.growth(request) > growth_max:
            self._forget(session.id)
            raise Refused(ErrorCode.FETCH_SESSION_ID_NOT_FOUND, "the session has grown past its bound, begin a new one")

        self.advance(session, request.session_epoch, now)
        self._update(session, request)
        return session

    def advance(self, session: FetchSession, epoch: int, now: Instant) -> bool:
        """Count a request with this session epoch as the next one of a session. Returns False, with nothing changed, if
        the session has ended or expects another epoch."""
        if epoch != session.epoch or self._by_use.get(session.id) is not session:
            return False
        session.epoch = epoch + 1 if epoch < EPOCH_MAX else 1
        session.last_used_at = now
        self._by_use[session.id] = self._by_use.pop(session.id)
        return True

    def _create(self, by_id: bool, count: int, total_max: int, now: Instant) -> FetchSession | None:
        """Create a session for `count` partitions. If the cache is full, evict the least recently used sessions that
        have been idle for `EVICT_AFTER_NS`. Returns None if the session still does not fit."""
        while len(self._by_use) >= self._slots or self.partitions + count > total_max:
            oldest = next(iter(self._by_use.values()), None)
            if oldest is None or now - oldest.last_used_at < EVICT_AFTER_NS:
                return None
            self._forget(oldest.id)
            self.evicted += 1
        session_id = self._rng.randrange(1, 2**31)
        while session_id in self._by_use:
            session_id = self._rng.randrange(1, 2**31)
        session = FetchSession(session_id, by_id)
        session.last_used_at = now
        self._by_use[session_id] = session
        self._schedule(now)
        return session

    def _schedule(self, now: Instant) -> None:
        if self._timers is not None and self._by_use and self not in self._timers:
            self._timers.set(self, now + EVICT_AFTER_NS)

    def expire(self, now: Now, out: Out) -> None:
        """Remove the sessions whose clients have gone without closing them."""
        for session in list(self._by_use.values()):
            if now.mono - session.last_used_at >= EXPIRE_AFTER_NS and not session.waiting:
                self._forget(session.id)
        self._schedule(now.mono)

    def _update(self, session: FetchSession, request: FetchRequest) -> None:
        before = len(session.cached)
        session.update(request)
        self.partitions += len(session.cached) - before

    def _forget(self, session_id: int) -> None:
        session = self._by_use.pop(session_id, None)
        if session is not None:
            self.partitions -= len(session.cached)
            session.close()
        if self._timers is not None and not self._by_use:
            self._timers.cancel(self)


class PositionHolder(Protocol):
    """The object that remembers the positions of a consumer without a session (`requests/fetch/sessionless.py`)."""

    @property
    def is_busy(self) -> bool:
        """Whether a fetch is in progress, which needs the positions."""

    def detach(self) -> None:
        """Forget the positions, and release them in the budget."""


class PositionBudget:
    """The bound on the positions that a node remembers for all consumers without sessions together."""

    __slots__ = ("_by_use", "_positions_max", "positions")

    def __init__(self, positions_max: int) -> None:
        self._positions_max = positions_max
        self.positions = 0
        self._by_use: dict[PositionHolder, tuple[int, Instant]] = {}
        """The number of positions of each holder and the time of its last fetch, the least recent first."""

    def reserve(self, holder: PositionHolder, count: int, now: Instant) -> bool:
        """Replace the reservation of a holder with one for `count` positions, and return whether they fit. To make them
        fit, holders that have not fetched for `EVICT_AFTER_NS` lose theirs."""
        self.release(holder)
        while self.positions + count > self._positions_max:
            oldest = next(iter(self._by_use), None)
            if oldest is None or now - self._by_use[oldest][1] < EVICT_AFTER_NS:
                return False
            if oldest.is_busy:  # A fetch that still waits counts as a use.
                self._by_use[oldest] = (self._by_use.pop(oldest)[0], now)
            else:
                oldest.detach()
        self._by_use[holder] = (count, now)
        self.positions += count
        return True

    def release(self, holder: PositionHolder) -> None:
        """End the reservation of a holder, if it has one."""
        count, _ = self._by_use.pop(holder, (0, 0))
        self.positions -= count
