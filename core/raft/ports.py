"""This module defines Raft's interfaces: its settings, the log and snapshot store that it needs, and its facts.

Facts are Raft's output.  Its owner (`metadata.metadata_log`) receives them in the same step, and acts on them.

Invariant: this file has only values and protocols, no behaviour.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple, Protocol

import attrs

from odradek.core.base.machine import Out
from odradek.core.raft.voters import Endpoints, Voter, VoterSet
from odradek.core.types import NodeId, Now, Offset
from odradek.core.wire.schema import Records

FETCH_WAIT_MS: Final = 500
OBSERVER_SESSION_MS: Final = 300_000
CAUGHT_UP_MS: Final = 3_600_000
UPDATE_VOTER_MS: Final = 6_000
"""These four are the defaults of the fields of `RaftConfig` that no setting changes."""


@attrs.frozen(kw_only=True)
class RaftConfig:
    """Kafka's `controller.quorum.*` settings and their defaults, in milliseconds and bytes."""

    election_timeout_ms: int = 1_000
    """An election is abandoned if it is not won within this time plus a random jitter of up to the same length."""
    fetch_timeout_ms: int = 2_000
    """A leader that has not responded for this long is considered dead."""
    election_backoff_ms_max: int = 1_000
    request_timeout_ms: int = 2_000
    retry_backoff_ms: int = 20
    fetch_wait_ms: int = attrs.Factory(lambda: FETCH_WAIT_MS)
    """How long a leader may hold a fetch when there are no new records."""
    fetch_bytes_max: int = 64 << 10
    """Kafka fetches 8 MiB. A node decodes and applies a response in one step, and this is about 1,500 elections."""
    snapshot_chunk_bytes: int = 1 << 20
    observer_session_ms: int = attrs.Factory(lambda: OBSERVER_SESSION_MS)
    """An observer that has not fetched for this long is removed from the leader's table."""
    caught_up_ms: int = attrs.Factory(lambda: CAUGHT_UP_MS)
    """A replica may become a voter if it has fetched, and was at the end of the log, within this time (KIP-853)."""
    update_voter_ms: int = attrs.Factory(lambda: UPDATE_VOTER_MS)
    """How often a voter reports its current endpoints while the voter set lists outdated ones."""
    auto_join: bool = False
    """Whether a controller that is no voter requests to become one, as often as `update_voter_ms` says."""


class SnapshotId(NamedTuple):
    """A snapshot contains everything below `end`; `epoch` is the epoch of its last record."""

    end: Offset
    epoch: int


class RaftLog(Protocol):
    """This is the metadata log, as Raft uses it.

    `end` is the offset of the next append.  Records below `written` can be read, and those below `durable` survive a
    power failure.  The owner calls `Raft.log_moved` whenever one of these has moved, or when a look-up has finished.  A
    look-up is a disk read that `truncate` or `read` needs before it can succeed.
    """

    @property
    def start(self) -> Offset: ...
    @property
    def end(self) -> Offset: ...
    @property
    def written(self) -> Offset: ...
    @property
    def durable(self) -> Offset: ...
    @property
    def last_epoch(self) -> int:
        """The epoch of the last record, or of the snapshot at which the log begins; -1 if there has never been one."""

    def end_offset_for(self, epoch: int) -> tuple[int, Offset]:
        """Return the largest epoch in the log that is at most `epoch`, and its end offset; (-1, -1) if there is none
        (KIP-101, KIP-279)."""

    def begin_epoch(self, epoch: int) -> None:
        """Record that this node leads `epoch` from the end of the log on."""

    def append(self, batch: bytearray, epoch: int, now: Now, out: Out) -> Offset:
        """As leader: append the batch with the next offsets and `epoch`.  Returns the new end.  May raise `Refused`."""

    def replicate(self, batches: memoryview, now: Now, out: Out) -> None:
        """As follower: append whole batches as the leader wrote them, the first at `end`.  May raise `Refused`."""

    def truncate(self, to: Offset, now: Now, out: Out) -> bool:
        """Remove all records from the offset `to` on. Returns False if the file position of `to` must first be read
        from the disk; call again after `Raft.log_moved`."""

    def reset(self, at: SnapshotId, now: Now, out: Out) -> None:
        """Remove everything: the log is empty and begins at the end of the snapshot."""

    def read(self, offset: Offset, size: int, now: Now, out: Out) -> tuple[Records, int] | None:
        """Read whole batches, beginning with the one that contains `offset` and staying below `written`. Returns the
        records and their size in bytes; at least one batch is included.

        Returns None if the position of `offset` must be looked up first. Call again after `Raft.log_moved`.
        """


class SnapshotStore(Protocol):
    """The snapshots of the metadata on this node's disk."""

    @property
    def latest(self) -> SnapshotId | None:
        """The newest snapshot that is complete and durable."""

    def size(self, snapshot_id: SnapshotId) -> int | None:
        """Return the size of a snapshot in bytes; None if it is not on the disk."""

    def slice(self, snapshot_id: SnapshotId, position: int, size: int) -> Records:
        """Return at most `size` bytes of a snapshot, from `position` on."""

    def receive(self, snapshot_id: SnapshotId, position: int, data: memoryview, now: Now, out: Out) -> None:
        """Take the next bytes of a snapshot that is being fetched; position 0 begins a new one."""

    def install(self, snapshot_id: SnapshotId, now: Now, out: Out) -> None:
        """Check a snapshot whose bytes have all been received, and make it durable.

        The check may raise `Refused`. The store reports the outcome by calling `Raft.installed` or
        `Raft.not_installed`.
        """


# The facts that the quorum emits --------------------------------------------------------------------------------------


FIRST_BOOTSTRAP_SERVER: Final = -2
"""What stands for the node id of the first bootstrap server. Each further one has the next lower number."""


class RequestToken(NamedTuple):
    """This value identifies a request that Raft has sent. The code that runs Raft passes it back to `Raft.on_response`
    or `Raft.on_no_response`."""

    to: NodeId
    number: int


class SendRequest(NamedTuple):
    """Send `body`, a request of the protocol, to node `to`.  `endpoints` has its known addresses.

    A `to` below -1 is a bootstrap server, whose node id is not known yet.
    """

    to: NodeId
    endpoints: Endpoints
    body: Any
    token: RequestToken


class SendResponse(NamedTuple):
    """Raft emits this to have the node send `body` as the response to an incoming request. `ticket` is the opaque
    handle that came with that request."""

    ticket: Any
    body: Any


class ResponseDropped(NamedTuple):
    """The request with this `ticket` will never get its response. The node closes that connection, on which all later
    responses would wait for this one."""

    ticket: Any


class ProbeAddress(NamedTuple):
    """Find out whether `voter` responds at its endpoints, and call `Raft.address_confirmed` or `address_failed`."""

    voter: Voter


class LeaderKnown(NamedTuple):
    """Raft emits this notification when it learns that `leader` leads `epoch`; -1 means that no leader is known. It
    emits it again when the leader's address becomes known, or changes."""

    leader: NodeId
    epoch: int
    endpoints: Endpoints


class Leading(NamedTuple):
    """Reports that this node leads `epoch`, and has applied all records of earlier epochs, which are committed. The
    controller may now make decisions."""

    epoch: int


class LeadingEnded(NamedTuple):
    """This node no longer leads `epoch`: appended records that are not committed may be lost."""

    epoch: int


class Committed(NamedTuple):
    """The high watermark has advanced: every record below it is committed."""

    high_watermark: Offset


class LogTruncated(NamedTuple):
    """Reports that the log was truncated to the offset `to`. None of the removed records was committed."""

    to: Offset


class SnapshotInstalled(NamedTuple):
    """Reports that a snapshot fetched from the leader has replaced the log. The receiver must load the snapshot."""

    id: SnapshotId
    voters: VoterSet
