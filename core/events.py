"""The events that a driver feeds to `Node.step`, one at a time.

Invariant: an event is a value; it holds no callback and no handle of the driver.
"""

from typing import Any, Final, NamedTuple

from odradek.core.types import ConnId, FileName


class Started(NamedTuple):
    """The first event of a node: look at the disk and begin.

    `boot_id` is the same as in an earlier run if, and only if, everything that was written to the data directory since
    then can still be read: the system has not restarted, and no write or sync has failed.  Empty if that is not known.
    """

    boot_id: str = ""
    cleans: bool = False
    """Whether the driver performs `Clean`.  If not, compacted topics keep all their records."""


class Opened(NamedTuple):
    """A client connected, or a connection that the node asked for is made (then `conn` is the negative number of its
    `Dial`).  `peer` and `local` are (host, port) of the two ends of the socket."""

    conn: ConnId
    peer: tuple[str, int]
    local: tuple[str, int]
    subject: str | None = None
    """That of the client's certificate, which TLS has verified, in the form of RFC 2253."""


class Provided(NamedTuple):
    """For OAUTHBEARER on a listener: the `keys` of the issuer as a valid JSON Web Key Set, or the `token` with which
    this node logs in to others."""

    listener: str
    keys: str = ""
    token: str = ""

    def __repr__(self) -> str:
        return f"Provided({self.listener!r})"


class Received(NamedTuple):
    """One whole frame, without its four length bytes.

    The buffer is writable and belongs to the node from now on: the driver neither reads nor changes it again.
    """

    conn: ConnId
    frame: memoryview


class Offered(NamedTuple):
    """Whole frames that wait on several connections, or several on one.  A driver need not use this event: it lets
    requests share work.

    The node takes the first frames of each connection, possibly none, as if they were `Received`, and says with `Taken`
    how many.  The driver feeds the others as `Received`.
    """

    frames: dict[ConnId, list[memoryview]]


class Closed(NamedTuple):
    """The connection ended, whichever side closed it.  Comes exactly once for each client that was `Opened`, and for
    each `Dial`, even if the connection was never made."""

    conn: ConnId


class Done(NamedTuple):
    """An effect that carried `then` is complete.  `value` is the result of `Read`, `List` or `Clean`."""

    then: Any
    value: Any = None


class AllDone(NamedTuple):
    """The completions of several cumulative appends, in order.  A driver need not use this event: it lets the logs of
    one request share a commit round, and a response to a follower."""

    dones: list[Done]


class Failed(NamedTuple):
    """An effect that carried `then` failed; `why` is an errno name such as "EIO" or "ENOSPC" (contract, clause 7)."""

    then: Any
    why: str


class ObjectDone(NamedTuple):
    """An effect on objects is complete.  `value` is the result of `GetObject` or `ListObjects`."""

    then: Any
    value: Any = None


class ObjectFailed(NamedTuple):
    """An effect on objects failed (contract, clauses 12 and 14).  `why` is one of the words below.  `detail` is
    one short line for the log, without keys."""

    then: Any
    why: str
    detail: str = ""


MISSING: Final = "missing"
"""A get found no such object."""
TIMED_OUT: Final = "timeout"
DENIED: Final = "denied"
"""The store refuses the keys, or this operation."""
UNAVAILABLE: Final = "unavailable"
"""Any other failure of the store or of the way to it."""
DAMAGED: Final = "damaged"
"""The store accepted a put, and then returned other bytes for the object, or none."""
ARCHIVED: Final = "archived"
"""A get found the object in a storage class from which a person must restore it first."""
LOCAL: Final = "local"
"""A `FileSlice` of a put cannot be read."""


class Unreadable(NamedTuple):
    """A `FileSlice` could not be sent because its bytes cannot be read; the connection is closed.

    `why` is an errno name such as "EIO", or "EOF" for a file that ends before byte `at` although nothing truncated it.
    """

    file: FileName
    at: int
    why: str


class SpaceMeasured(NamedTuple):
    """The size of the file system with the data directory, and the space on it that the node may still use, in bytes.
    A driver reports this from time to time, or never."""

    total: int
    usable: int


class CertificateLoaded(NamedTuple):
    """The certificate that this node now shows on a listener is valid between these times, in seconds since 1970."""

    listener: str
    begins: int
    expires: int


class Spent(NamedTuple):
    """The driver and the node have worked this long for a connection.  A driver reports this after the note `request
    time is measured`, or never."""

    conn: ConnId
    nanoseconds: int


class Woke(NamedTuple):
    """The time of `node.deadline` has come."""


class Stopping(NamedTuple):
    """Stop in order: make everything durable, write the clean-shutdown marker, then emit `Halt`."""


_OnConnections = Opened | Received | Offered | Closed | Spent
_OfTheMachine = Provided | SpaceMeasured | CertificateLoaded
_OfEffects = Done | AllDone | Failed | ObjectDone | ObjectFailed | Unreadable
Event = _OnConnections | _OfTheMachine | _OfEffects | Started | Woke | Stopping
