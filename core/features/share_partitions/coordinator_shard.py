"""This module is the share coordinator of one partition of `__share_group_state` (KIP-932).

It stores the state of share partitions for their leaders. Each of the five APIs is a pure function from the stored
state and an entry of a request to the next state. `ShareShard` applies such a rule, and appends a snapshot if the state
has changed.

Invariant: a write is accepted only in the current state epoch, from a leader whose epoch has read the state last. No
write moves the start offset back, or lowers a delivery count. Every response waits until what it shows is committed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.base.notes import REFUSED_FOR_BOUND
from odradek.core.coordinator.error_codes import coordinator_error
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import Budget, Record, ShardAppend, ShardOut, Ticket
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.share_partitions import state_pages, states
from odradek.core.features.share_partitions.states import ShareKey, StoredShare
from odradek.core.records.batch import Header
from odradek.core.records.read import Record as LogRecord
from odradek.core.types import (
    MS,
    NO_EPOCH,
    NO_OFFSET,
    NO_TOPIC_ID,
    UNCHOSEN_IN_NEW_TOPIC,
    Instant,
    Now,
    Offset,
    TopicId,
)

if TYPE_CHECKING:
    from odradek.core.wire.share_state import (
        DeleteShareGroupStateRequestPartitionData,
        InitializeShareGroupStateRequestPartitionData,
        ReadShareGroupStateRequestPartitionData,
        ReadShareGroupStateSummaryRequestPartitionData,
        WriteShareGroupStateRequestPartitionData,
    )

CHECKPOINT_KEY: Final = states.state_record(ShareKey("", NO_TOPIC_ID, 0), None)[0]

STATE_BYTES, RANGE_BYTES = 700, 150
"""The memory of a state without its group's name, and of one of its ranges."""

RANGES_MAX: Final = 40_000
"""The most ranges in one write, and in a state without pages. They are few enough for one batch of 1 MiB."""

PAGED_RANGES_MAX: Final = 300_000
"""The most ranges in a state with pages. It is more than a leader keeps with the highest limits of a group."""

RANGES_FREE: Final = 16
"""An existing state with at most this many ranges is written even if the memory budget is used up."""

ENCODED_BYTES_PER_WORK: Final = 100

SWEEP_MS: Final = 300_000
"""How often a shard looks for the state of deleted topics."""

NOT_INITIALIZED: Final = "The share partition is not initialized: no member of the group has been assigned it."


class StateResult(NamedTuple):
    """The result of a request for one share partition."""

    error_code: int = 0
    error_message: str | None = None
    stored: StoredShare | None = None


StateRule = Callable[[StoredShare | None, Any, Now], StoredShare | None]
"""Maps a state and an entry of a request to the next state: the same object if unchanged. Raises `Refused`."""


def initialize(
    stored: StoredShare | None, entry: InitializeShareGroupStateRequestPartitionData, now: Now
) -> StoredShare | None:
    """Create or reset the state.

    Without a start offset, existing state is kept, so a request that is retried or delayed loses no progress.
    """
    if stored is not None and entry.start_offset < 0:
        return stored
    if stored is not None and entry.state_epoch < stored.state_epoch:
        raise Refused(ErrorCode.FENCED_STATE_EPOCH)
    start = NO_OFFSET if entry.start_offset < UNCHOSEN_IN_NEW_TOPIC else entry.start_offset
    return StoredShare(entry.state_epoch, now.wall, start)


def read(
    stored: StoredShare | None,
    entry: ReadShareGroupStateRequestPartitionData | WriteShareGroupStateRequestPartitionData,
    now: Now,
) -> StoredShare | None:
    """Record the reader's leader epoch, which fences the leaders of earlier epochs."""
    if stored is None:
        raise Refused(ErrorCode.INVALID_REQUEST, NOT_INITIALIZED)
    if stored.leader_epoch == NO_EPOCH and getattr(entry, "from_offset", 0) > 0:
        raise Refused(ErrorCode.FENCED_STATE_EPOCH)  # The state was reset since the leader read its beginning.
    if NO_EPOCH < entry.leader_epoch < stored.leader_epoch:
        raise Refused(ErrorCode.FENCED_LEADER_EPOCH)
    return stored._replace(leader_epoch=entry.leader_epoch) if entry.leader_epoch > stored.leader_epoch else stored


def write(
    stored: StoredShare | None, entry: WriteShareGroupStateRequestPartitionData, now: Now, page_ranges: int = RANGES_MAX
) -> StoredShare | None:
    """Return the share state after a WriteShareGroupState entry: the ranges that the partition's leader sent are merged
    into `stored`. `page_ranges` is the size of a page; by default, a state must fit into its snapshot.

    If no leader has read `stored` yet, the write gets FENCED_STATE_EPOCH even if the state epochs are equal. A leader
    reads before it writes, so this one knows only the state of an earlier group with the same id.
    """
    stored_now = read(stored, entry, now)
    assert stored is not None
    assert stored_now is not None
    if stored.leader_epoch == NO_EPOCH or entry.state_epoch not in (NO_EPOCH, stored.state_epoch):
        raise Refused(ErrorCode.FENCED_STATE_EPOCH)
    if len(entry.state_batches) > RANGES_MAX:
        raise Refused(ErrorCode.INVALID_REQUEST, f"A share partition has at most {RANGES_MAX} state batches.")
    ranges = states.ranges_in(entry.state_batches)
    for first, after, state, count in ranges:
        if not (0 <= first < after and states.AVAILABLE <= state <= states.ARCHIVED and count >= 0):
            raise Refused(ErrorCode.INVALID_REQUEST, f"The state batch at offset {first} is invalid.")
    written = state_pages.with_ranges(stored_now, max(stored.start, entry.start_offset), ranges, page_ranges)
    ranges_max = PAGED_RANGES_MAX if stored.pages or page_ranges < RANGES_MAX else RANGES_MAX
    if written.range_count > ranges_max:
        raise Refused(ErrorCode.INVALID_REQUEST, f"A share partition has at most {ranges_max} state batches.")
    return written


def delete(
    stored: StoredShare | None, entry: DeleteShareGroupStateRequestPartitionData, now: Now
) -> StoredShare | None:
    """Delete the state. It is no error if there is none."""
    return None


def summarize(
    stored: StoredShare | None, entry: ReadShareGroupStateSummaryRequestPartitionData, now: Now
) -> StoredShare | None:
    """Return the share state unchanged, for ReadShareGroupStateSummary. Unlike ReadShareGroupState, that request
    records no leader epoch, and so fences no earlier leader."""
    return stored


class ShareShard:
    """The share states of one partition of `__share_group_state`. It implements `HostedShard`."""

    __slots__ = (
        "_is_deleted",
        "_replayed_pages",
        "_restating",
        "_sweeping",
        "deadline",
        "memory_budget",
        "serving",
        "stored",
        "weight",
    )

    def __init__(self, memory_budget: CoordinatorMemory, is_deleted: Callable[[TopicId], bool]) -> None:
        self.memory_budget = memory_budget
        """The memory budget of all share coordinators of the node."""
        self.stored: dict[ShareKey, StoredShare] = {}
        self.weight = 0
        """The bytes that this shard has charged to the budget."""
        self.serving = False
        self.deadline: Instant | None = None
        self._is_deleted = is_deleted
        """Returns whether a topic is known to have been deleted."""
        self._replayed_pages: dict[ShareKey, dict[Offset, StoredShare]] = {}
        """While the shard loads: the values of the page records of each state, by their first offsets."""
        self._restating: list[tuple[ShareKey, Offset | None]] = []
        """The keys whose state has yet to be appended again in the current restatement, the rewrite of all live records
        that shortens the next load. Each comes with the first offset of a page, or with None for the snapshot."""
        self._sweeping: list[ShareKey] = []
        """The keys that the current search for deleted topics has still to examine."""

    def handle_request(
        self, rule: StateRule, key: ShareKey, entry: object, ticket: Ticket, now: Now, out: ShardOut
    ) -> None:
        """Apply a rule to one entry of a request, and respond with a `StateResult`."""
        if not self.serving:
            out.reply(ticket, StateResult(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
            return
        before = self.stored.get(key)
        try:
            after = rule(before, entry, now)
            self._check_budget(key, before, after)
        except Refused as refused:
            if isinstance(refused, BoundExceeded):  # The request comes from a broker, so the log names the group.
                bound = {"error": refused.code.name, "bound": refused.message, "setting": refused.setting}
                out.note(REFUSED_FOR_BOUND, level="warning", group=key.group[:255], **bound)
            out.reply(ticket, StateResult(refused.code, refused.message), after_commit=True, confirm_leadership=True)
            return
        if after is before:
            out.reply(ticket, StateResult(stored=after), after_commit=True, confirm_leadership=True)
            return

        if after is not None:
            number = 0 if before is None else (before.snapshot_epoch + 1) % 2**31
            after = after._replace(snapshot_epoch=number, written=now.wall)
        self._put(key, after)
        self._arm(now)
        out.append(
            state_pages.records_of_change(key, before, after),
            now.wall,
            ((ticket, StateResult(stored=after)),),
            ((key, before),),
        )

    def _check_budget(self, key: ShareKey, before: StoredShare | None, after: StoredShare | None) -> None:
        grows = after is not None and (before is None or after.range_count > RANGES_FREE)
        if grows and not self.memory_budget.has_space_for(_weight(key, after) - _weight(key, before)):
            why = "The share coordinator has no room: raise limits.shares.bytes."
            raise BoundExceeded(ErrorCode.POLICY_VIOLATION, why, "limits.shares.bytes")

    def _put(self, key: ShareKey, stored: StoredShare | None) -> None:
        more = _weight(key, stored) - _weight(key, self.stored.get(key))
        self.weight += more
        self.memory_budget.charge(more)
        if stored is None:
            self.stored.pop(key, None)
        else:
            self.stored[key] = stored

    def _arm(self, now: Now) -> None:
        if self.deadline is None and self.stored:
            self.deadline = now.mono + SWEEP_MS * MS

    def wake(self, budget: Budget, now: Now, out: ShardOut) -> None:
        """Delete the share state of deleted topics, as far as `budget` allows.

        This is safe even if this node's metadata lags, because no topic with state here is too new for the node to
        know. Each was created before the node became this shard's leader, or was known to the node when its state was
        written.
        """
        self._sweeping = self._sweeping or list(self.stored)
        while self._sweeping and budget.left > 0:
            key = self._sweeping.pop()
            budget.spend(1)
            if key in self.stored and self._is_deleted(key.topic_id):
                budget.spend(5)
                where = {"group": key.group[:255], "topic_id": key.topic_id.hex(), "partition": key.partition}
                out.note("state of a share group for a deleted topic dropped", start=self.stored[key].start, **where)
                out.append(
                    state_pages.records_of_change(key, self.stored[key], None), now.wall, (), ((key, self.stored[key]),)
                )
                self._put(key, None)
        if not self._sweeping:
            self.deadline = None
            self._arm(now)

    def replayed(self, header: Header, records: list[LogRecord]) -> None:
        """Apply a batch of the log while the shard loads. Records of unknown kinds are skipped."""
        if header.is_control:
            return
        for record in records:
            name = bytes(record.key or b"")
            if (named := states.read_state_key(name)) is not None:
                self._put(named[1], states.state_after(self.stored.get(named[1]), named[0], record.value))
            elif (page := state_pages.read_page_key(name)) is not None:
                key, first = page
                if (content := states.state_after(None, states.SNAPSHOT, record.value)) is not None:
                    self._replayed_pages.setdefault(key, {})[first] = content
                else:
                    self._replayed_pages.get(key, {}).pop(first, None)

    def loaded(self, budget: Budget, now: Now, out: ShardOut) -> bool:
        """Join the snapshots with their pages, and then begin to serve requests (see `HostedShard`)."""
        while self._replayed_pages:
            if budget.left <= 0:
                return False
            key, contents = self._replayed_pages.popitem()
            budget.spend(1 + 2 * len(contents))
            if key in self.stored:
                self._put(key, state_pages.with_replayed_pages(self.stored[key], contents.values()))
        self.serving = True
        self._arm(now)
        return True

    def committed(self, continuations: list[object], now: Now, out: ShardOut) -> None:
        """Do nothing: this shard defers no work until a commit."""

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """Roll back a batch that could not be appended, and fail its requests (see `HostedShard`)."""
        for key, before in appended.undo:
            self._put(key, before)
        for ticket, body in appended.replies:
            out.reply(ticket, self.failed(body, code))

    def failed(self, body: object, code: ErrorCode) -> StateResult:
        """Return the error result that replaces `body` (see `HostedShard`)."""
        return StateResult(coordinator_error(code))

    def restate(self, first: bool, budget: Budget) -> tuple[list[Record], bool]:
        """Return the next snapshot records of the shard's live state, which the host appends again to shorten the next
        load, and whether they are the last (see `HostedShard`)."""
        if first:
            self._restating = [(key, None) for key in self.stored]
        records = []
        while self._restating and budget.left > 0:
            key, page_first = self._restating.pop()
            budget.spend(1)
            if (stored := self.stored.get(key)) is None:
                continue
            if page_first is None:
                records.append(states.state_record(key, stored))
                self._restating += [(key, page.first) for page in stored.pages]
            else:
                records.append(state_pages.page_record(key, stored, page_first))
            budget.spend(len(records[-1][1] or b"") // ENCODED_BYTES_PER_WORK)
        return records, not self._restating

    def resign(self, now: Now, out: ShardOut) -> list[dict[Any, Any]]:
        """Stop serving, and return the memory to the budget. No request waits in this shard."""
        self.memory_budget.charge(-self.weight)
        self.serving, self.weight, self.deadline = False, 0, None
        return [self.stored]


def _weight(key: ShareKey, stored: StoredShare | None) -> int:
    return 0 if stored is None else STATE_BYTES + 2 * len(key.group) + RANGE_BYTES * stored.range_count
