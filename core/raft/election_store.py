"""This module keeps the durable election state of a replica: its epoch, its vote, and the leader that it knows.

The state is in one small file, which is written asynchronously.  A change takes effect in memory at once, and every
message that is sent while the file is being written is held back until the write is durable.  Otherwise a replica that
crashed could vote twice (raft-java #57, PySyncObj PR 202).  The voter set is not in the file: since KIP-853 it is in
the log.

Invariant: no message depends on a state that a crash could undo.
"""

from __future__ import annotations

from collections import deque
from struct import Struct
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Replace
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.ports import ResponseDropped, SendRequest, SendResponse
from odradek.core.raft.voters import NO_NODE, ReplicaKey
from odradek.core.types import FileName, NodeId

ELECTION_FILE: FileName = "quorum.state"

_FORM: Final = Struct(">4siii16s")
_CRC: Final = Struct(">I")
_MAGIC: Final = b"OQS1"


class ElectionState(NamedTuple):
    """This is the election state that must survive a crash."""

    epoch: int = 0
    leader: NodeId = NO_NODE
    """The leader of `epoch`; -1 while none is known."""
    voted: ReplicaKey | None = None
    """The replica that this one voted for in `epoch`; None before a vote."""


def encode_election(election: ElectionState) -> bytes:
    """Return the bytes of the election state file."""
    voted = election.voted or ReplicaKey(NO_NODE)
    body = _FORM.pack(_MAGIC, election.epoch, election.leader, voted.id, voted.directory)
    return body + _CRC.pack(crc32c(body))


def decode_election(data: bytes) -> ElectionState:
    """Parse the contents of the election file. Empty data, as for a missing file, gives the initial state. Raises
    `Refused(CORRUPT_MESSAGE)`."""
    if not data:
        return ElectionState()
    if len(data) != _FORM.size + _CRC.size or _CRC.unpack_from(data, _FORM.size)[0] != crc32c(data[: _FORM.size]):
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{ELECTION_FILE} is damaged: this replica must not vote")
    magic, epoch, leader, voted, directory = _FORM.unpack_from(data)
    if magic != _MAGIC:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{ELECTION_FILE} is of another release: {magic!r}")
    return ElectionState(epoch, NodeId(leader), ReplicaKey(NodeId(voted), directory) if voted >= 0 else None)


class ElectionStored(NamedTuple):
    """This token comes back when the `Replace` that writes the state with this sequence number has completed."""

    number: int


class ElectionStore:
    """This class holds the election state, writes it to the disk, and delays messages until it is durable."""

    __slots__ = ("election", "held", "held_max", "number", "retry", "saved", "writing")

    def __init__(self, election: ElectionState, held_max: int) -> None:
        self.election = election
        """The current state, which may not be durable yet."""
        self.number = 0
        """The sequence number of the current state. It grows with each change."""
        self.saved = 0
        """The sequence number of the newest durable state."""
        self.writing = 0
        """The sequence number of the state that is being written; 0 if no write is in flight."""
        self.retry = False
        """Whether the file must be written again, because the disk was full."""
        self.held: deque[tuple[int, Any]] = deque()
        """The messages that wait, each with the sequence number of the state that must be durable first."""
        self.held_max = held_max
        """The largest number of messages that may wait."""

    @property
    def durable(self) -> bool:
        """Whether the current state survives a power failure."""
        return self.saved == self.number

    def set_state(self, election: ElectionState, out: Out) -> None:
        """Enter a new state.  An epoch never falls, and within one epoch neither the vote nor the leader changes."""
        previous = self.election
        if election == previous:
            return
        assert election.epoch >= previous.epoch, (election, previous)
        assert election.epoch > previous.epoch or previous.voted in (None, election.voted), (election, previous)
        assert election.epoch > previous.epoch or previous.leader in (NO_NODE, election.leader), (election, previous)
        self.election = election
        self.number += 1
        out.label(QUORUM, "SetVote", self.number, election)
        if not self.writing:
            self.write(out)

    def write(self, out: Out) -> None:
        """Start writing the current state to the election file. Only one write is in flight at a time, and later
        changes go into the next write."""
        self.writing = self.number
        self.retry = False
        out.do(Replace(ELECTION_FILE, encode_election(self.election), ElectionStored(self.number)))

    def send(self, message: SendRequest | SendResponse, out: Out) -> None:
        """Send `message` as soon as every election state that it may depend on is durable.

        If `held_max` messages are already waiting, the message is dropped and this is logged. A dropped request is
        repeated after its timeout. A dropped response closes its connection, so that the other node retries.
        """
        if out.labels is not None:
            out.label(QUORUM, "Send", message.body)
        if self.durable:
            out.emit(message)
        elif len(self.held) < self.held_max:
            self.held.append((self.number, message))
        else:
            out.note("quorum message dropped, its vote is not durable yet", held=self.held_max)
            if type(message) is SendResponse:
                out.emit(ResponseDropped(message.ticket))

    def withdraw(self, kind: type) -> None:
        """Drop the outgoing messages of the class `kind` that are still held back until the election state is
        durable."""
        self.held = deque(pair for pair in self.held if not isinstance(pair[1], kind))

    def stored(self, token: ElectionStored, out: Out) -> None:
        """Handle a completed write of the election file: send the messages that waited for it, and write again if the
        state has changed since."""
        out.label(QUORUM, "Persist", token.number)
        self.saved = token.number
        self.writing = 0
        while self.held and self.held[0][0] <= self.saved:
            out.emit(self.held.popleft()[1])
        if not self.durable:
            self.write(out)

    def not_stored(self, out: Out) -> None:
        """Record that the write failed on a full disk, so the file has its old content. `write` must be called
        again."""
        self.writing = 0
        self.retry = True
        out.note("quorum state not stored, the disk is full")
