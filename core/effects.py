"""Effects are the output of a node: the I/O that a driver performs after `Node.step` has returned them.

The field `then` of an effect is a token, which comes back in the event that reports its completion.

The contract of both drivers (`tests/test_disk_contract.py` runs against each):

1. Effects on one file happen in the order emitted; across files, in any order.
2. `Done(append.then)`: the bytes are visible to later reads.  They survive `kill -9`, but not a power cut.
3. `Done(sync.then)`: all earlier effects on that file, and its directory entry, survive a power cut.
4. A completion never arrives inside the step that emitted the effect.  For one file, completions of appends and
   truncates keep their order, and so do those of syncs.  A sync never overtakes an earlier change, and delays
   no later effect.  A read returns the bytes that the file had at its place in the order of clause 1, but it may
   complete after any later effect.  It delays only a truncation of its bytes, and the effects that follow that.
5. The driver may merge k appends into one `writev` and k syncs into one `fdatasync`.  It may not merge their `Done`s,
   except those of `cumulative` appends.
6. A buffer that was handed to the driver is never changed again.
7. `Failed(then, reason)` comes at most once for each effect.  ENOSPC on `Append` leaves the file as it was before that
   append, and fails the file's appends emitted before the node could know of it; ENOSPC on `Replace` keeps the
   old content.  A failed `Read` means that these bytes cannot be read.  Any other failure means that the data directory
   cannot be used any more.  A failed fsync is never retried.
8. After a crash a file is its synced prefix plus some, possibly torn, part of the rest.
9. `Append` creates the file, and its directories, if they are missing.  A missing file reads as empty, and truncating,
   syncing or removing it completes at once.  `Done(remove.then)`: the removal survives a power cut.
10. A `FileSlice` in a `Send` may be read later, even if its file was truncated or removed meanwhile.  (Then the
    driver may close the connection instead; it never sends other bytes in their place.)  If the disk does not return
    the bytes, the driver feeds `Unreadable` and closes the connection.

Objects are in the store that `remote.storage.url` names (`tests/test_object_contract.py` runs against each store):

11. Each effect on objects has exactly one completion, `ObjectDone` or `ObjectFailed`, in a later step, at the latest
    when it has made no progress for about `remote.storage.request.timeout.ms`, or for a bounded multiple of that on a
    slow line.  There is no order among them.  The node bounds how many are in flight, and the node retries:
    the driver does not.
12. Every failure is retriable, and says nothing about the data directory.
13. An object appears whole or not at all, and is never changed: the node puts a name again only with the same bytes.
    After `ObjectDone(put.then)` it is durable, and the driver has read it back with the checksum of what it sent.
    A put that failed may leave other bytes under its name, until the node puts that name again.
14. A put or a delete that failed, or whose process died, may still take effect at any later time: also after a delete
    of that name.  So the node never refers to an object whose put was not done, and never uses a deleted name again.
15. The bytes of a `FileSlice` in a put were appended, and that append is done.  If its file is truncated or removed
    before the completion, the put fails or stores the bytes that the slice had.  The object of a put that failed with
    `LOCAL` may have other bytes.
16. A listing may lack objects that exist, and have objects that were just deleted.  It serves to find garbage.
17. A name has parts of letters, digits and `._-`, joined by `/`.  No part begins with a dot, and no name is a folder
    of another.
"""

from typing import Any, NamedTuple

from odradek.core.types import Buffer, ConnId, FileName


class FileSlice(NamedTuple):
    """`size` bytes of a file from byte `at`.  The driver reads them when they are needed; the node never holds them."""

    file: FileName
    at: int
    size: int


Chunk = Buffer | FileSlice
Chunks = tuple[Chunk, ...]


class Append(NamedTuple):
    """Write the chunks, in order, after the last byte of the file.

    `Done` or `Failed` of a `cumulative` append also counts for all cumulative appends to the file directly before
    it: the driver may perform them as one, and report only the last.
    """

    file: FileName
    chunks: tuple[Buffer, ...]
    then: Any
    cumulative: bool = False


class Sync(NamedTuple):
    """This effect makes the driver fsync the file. `behind` marks a background sync, which must not delay the syncs
    that an acknowledgement waits for."""

    file: FileName
    then: Any
    behind: bool = False


class Read(NamedTuple):
    """Read a range of a file. `Done.value` has at most `size` bytes from byte `at`, fewer only where the file ends."""

    file: FileName
    at: int
    size: int
    then: Any


class Truncate(NamedTuple):
    """Cut the file to `size` bytes; a shorter file is left unchanged."""

    file: FileName
    size: int
    then: Any


class Replace(NamedTuple):
    """Replace the whole file with `data`, durably and atomically. The driver writes a temporary file, fsyncs it,
    renames it, and fsyncs the directory. `behind` means the same as in `Sync`."""

    file: FileName
    data: bytes
    then: Any
    behind: bool = False


class Remove(NamedTuple):
    """Unlink the file, and its directory if that is empty then."""

    file: FileName
    then: Any


class HardLink(NamedTuple):
    """Give a file the second name `to`, which does not exist yet, without copying it (a hard link).

    The node emits this only for a driver that sets `Started.links`.  The new name exists before any later effect is
    performed, and it is durable before a later sync of changed bytes completes.  The node then only removes `file`, and
    syncs or removes `to`.  `Failed` means that there is no second name, and says nothing about the data directory.
    """

    file: FileName
    to: FileName
    then: Any


class Release(NamedTuple):
    """Close the descriptor of a file that the node does not expect to use soon, if that needs no sync.

    The node emits this only for a driver that sets `Started.releases`.  It has no completion, and changes nothing that
    the node can see: a later effect opens the file again.
    """

    file: FileName


class List(NamedTuple):
    """List the data directory. `Done.value` is a sorted tuple of (file name, size in bytes) for every file."""

    then: Any


class Clean(NamedTuple):
    """Run `compaction.copying.clean(job, files)` in the background, or `erasure.rewriting.erase` for an `ErasureJob`;
    `Done.value` is its result.

    The node emits this only for a driver that sets `Started.cleans`, and only one at a time.  The input files may be
    removed meanwhile.  After the completion, or the end of the node's process, nothing more is written for the job.
    `Failed` does not mean that the data directory has failed, and some finished files may remain.
    """

    job: Any
    then: Any


class StopCleaning(NamedTuple):
    """Stop the `Clean` effect that is in flight as soon as possible. That effect still completes or fails as usual."""


class PutObject(NamedTuple):
    """Store the concatenated chunks as a new object in the object store. The driver reads any `FileSlice` without
    blocking the node. `behind` marks an upload that the driver may delay for a few seconds while the node is busy."""

    name: str
    chunks: Chunks
    then: Any
    behind: bool = False


class GetObject(NamedTuple):
    """Read a range of an object.

    `ObjectDone.value` is a `Buffer` with at most `size` bytes from byte `at`, fewer only where the object ends.  `size`
    is positive, and `at` is less than the size of the object that was put.
    """

    name: str
    at: int
    size: int
    then: Any


class DeleteObject(NamedTuple):
    """Delete an object from the object store. This also succeeds if the object does not exist."""

    name: str
    then: Any


class ListObjects(NamedTuple):
    """List the first `most` objects anywhere below `folder` whose names are greater than `after`.

    `ObjectDone.value` is a sorted tuple of (name, size in bytes).  `folder` has no slash at its end.
    """

    folder: str
    after: str
    most: int
    then: Any


class LookUpSchema(NamedTuple):
    """Run `schema_validation.registry.look_up(query, …)` against the schema registry, without blocking the node.

    `SchemaLookedUp` comes exactly once, in a later step. The driver caches nothing. The node emits this only if it was
    started with `confluent.schema.registry.url`, and it bounds the number in flight.
    """

    query: Any


class Send(NamedTuple):
    """Send one whole frame, with its length bytes first: a response, or a request on an outgoing connection.

    Frames of one connection leave in the order emitted.
    """

    conn: ConnId
    chunks: Chunks


class Dial(NamedTuple):
    """Open a connection to another node, at a host name or address.

    The node chooses `conn`: a negative number, which it never uses twice in one run; the driver's own numbers are
    positive. `Opened(conn, …)` comes when the connection is made.  `Closed(conn)` comes exactly once: when the
    connection could not be made within `limits.dial_ms_max`, or when it ended, whichever side closed it.  Neither comes
    inside the step that emitted this.
    """

    conn: ConnId
    host: str
    port: int
    listener: str = ""
    """The name of the other node's listener, if it uses TLS or SASL. With TLS, `Opened` arrives after the handshake."""


class Close(NamedTuple):
    """Close the connection when everything sent before has left, or at once if the peer does not read.  A connection
    that is still being made is abandoned."""

    conn: ConnId


class Pause(NamedTuple):
    """Deliver no further frame of this connection until `Resume`: stop reading, so that TCP slows the peer
    down."""

    conn: ConnId


class Resume(NamedTuple):
    """Resume reading from a connection after `Pause`."""

    conn: ConnId


class Taken(NamedTuple):
    """This effect is the node's answer to the event `Offered`, in which the driver offers frames of several connections
    at once. `counts` says how many frames the node took from each connection, in the order of the offer.

    The effect comes in the same step as the offer. Without it, the node took no frame.
    """

    counts: list[int]


class Note(NamedTuple):
    """Report a noteworthy event. A note is a log line, a metric and a coverage mark in one.

    `text` is a constant of the code (never a client's bytes); `fields` carry the details.
    """

    text: str
    fields: dict[str, Any]


class Halt(NamedTuple):
    """The node has ended.  `why` is empty after a clean stop; otherwise it is the fault."""

    why: str


_OnFiles = Append | Sync | Read | Truncate | Replace | Remove | HardLink | Release | List | Clean | StopCleaning
ObjectEffect = PutObject | GetObject | DeleteObject | ListObjects
Effect = _OnFiles | ObjectEffect | LookUpSchema | Dial | Send | Close | Pause | Resume | Taken | Note | Halt


def note(text: str, **fields: Any) -> Note:
    """A `Note` with its fields as keywords."""
    return Note(text, fields)
