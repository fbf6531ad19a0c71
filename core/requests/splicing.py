"""This module encodes a response with one long list part by part, so that the work can be spread over several turns.

Each part is encoded as a small response of its own, and the bytes of its entries are cut out.  They are located by
comparing that response with the same response without entries.  At the end, all parts are spliced into an empty
response, with the total count.

Invariant: the client gets the bytes that encoding the whole response at once would give.  The parts count for the
node's backlog until they are sent.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.work import Scheduler, Sliced
from odradek.core.connections.refusals import close_for_bound
from odradek.core.connections.session import Call
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.frames import encode_response, payload
from odradek.core.wire.primitives import uvarint
from odradek.core.wire.refusal import entries
from odradek.core.wire.registry import APIS

IMMEDIATE_WORK_MAX: Final = 50
"""A response that takes at most this many units of work, each about a microsecond, is built at once, even if the
scheduler's budget is used up."""


class SplicedResponse:
    """This class collects the encoded entries of a response's long list.

    The list is at the dotted `path`.  Every other list on that path must have exactly one entry, and the fields after
    the list must have a fixed size.
    """

    __slots__ = ("_call", "_count", "_field", "_flexible", "_parts", "_path", "_tail", "size")

    def __init__(self, call: Call, path: str) -> None:
        self._call = call
        self._path, _, self._field = path.rpartition(".")
        self._flexible = APIS[call.api_key].is_flexible(call.version)
        self._parts: list[bytes] = []
        self._count = self._tail = self.size = 0

    def add(self, response: object, encoded: bytes | None = None) -> None:
        """Move the list entries of a partial response into this spliced response. `encoded` is the partial response's
        frame, if the caller has already encoded it."""
        (holder,) = entries(response, self._path)
        count = len(getattr(holder, self._field))
        if not count:
            return
        full = encoded or self._encoded(response)
        setattr(holder, self._field, ())
        empty = self._encoded(response)
        # The two differ first in the number of entries.
        at = next(at for at, byte in enumerate(empty) if byte != full[at])
        after = at + (1 if self._flexible else (count.bit_length() + 7) // 8)
        self._tail = len(empty) - after
        part = full[after - len(self._counted(0)) + len(self._counted(count)) : len(full) - self._tail]

        self._parts.append(part)
        self._count += count
        self.size += len(part)
        self._call.size += len(part)
        self._call.session.backlog.add(self._call.pool, len(part))

    def send(self, response: object, out: Out) -> None:
        """Send the whole response: all collected entries, and the other fields of `response`."""
        call = self._call
        for hook in call.response_hooks:
            hook(call, response, out)
        self.add(response)
        empty = self._encoded(response)
        chunks = [empty]
        if self._count:
            after = len(empty) - self._tail
            head = empty[: after - len(self._counted(0))] + self._counted(self._count)
            chunks = [head, *self._parts, empty[after:]]
        size = sum(map(len, chunks)).to_bytes(4, "big")
        call.session.finish(call, (size + chunks[0], *filter(None, chunks[1:])), out)

    def _encoded(self, response: object) -> bytes:
        call = self._call
        return payload(encode_response(call.api_key, call.version, call.correlation_id, response))

    def _counted(self, count: int) -> bytes:
        return uvarint(count + 1) if self._flexible else count.to_bytes(4, "big")


class ListedResponse(NamedTuple):
    """This value describes how to build a response with one long list, such as all topics or ACLs, so that it can be
    built in portions."""

    path: str
    """The dotted path of the list in the response."""
    items: Callable[[], Iterable[Any]]
    """Returns the items to list."""
    describe: Callable[[Any, Out], tuple[Any, int]]
    """Returns the entry for an item, or None if the item is hidden or gone, and the work that this took."""
    response: Callable[[tuple[Any, ...]], Any]
    """Builds a response that has the given entries at `path`."""


def fits_turn(scheduler: Scheduler, work: int) -> bool:
    """Return whether the scheduler has enough budget left to build a response that takes `work` units right now. If so,
    the work is charged to it."""
    if work > scheduler.left and work > IMMEDIATE_WORK_MAX:
        return False
    scheduler.left -= work
    return True


def reply_listed(broker: Broker, call: Call, listed: ListedResponse, work: int, out: Out) -> None:
    """Send the response that `listed` describes: at once if the scheduler has budget left for the expected `work`, and
    otherwise after building it in portions, with other requests served in between."""
    scheduler = broker.scheduler
    if fits_turn(scheduler, work):
        described = [listed.describe(item, out)[0] for item in listed.items()]
        broker.reply(call, listed.response(tuple([entry for entry in described if entry is not None])), out)
    elif not call.session.closing:
        task = ListingCall(broker, call, listed)
        if broker.park(call, task, None):
            scheduler.add(call.session.conn, task)
        else:
            close_for_bound(call.session, f"{broker.limits.parked_requests} requests wait at this node", out)


class ListingCall:
    """This task builds a response with a long list (`ListedResponse`) in portions, so that other requests are served in
    between (see `work.Task`)."""

    __slots__ = ("broker", "call", "items", "listed", "partial", "spliced")

    def __init__(self, broker: Broker, call: Call, listed: ListedResponse) -> None:
        self.broker = broker
        self.call = call
        self.listed = listed
        self.items: deque[Any] | None = None
        """The items that still need an entry in the response; None before the task has first run."""
        self.spliced = SplicedResponse(call, listed.path)
        self.partial: Sliced[Any] | None = None

    def advance(self, now: Now, out: Out) -> bool:
        """Describe the next items of the list, until the work budget of this turn is used up."""
        scheduler, listed, described = self.broker.scheduler, self.listed, []
        if self.items is None:
            self.items = deque(listed.items())
            scheduler.left -= len(self.items) // 2
        while self.items and scheduler.left > 0:
            entry, work = listed.describe(self.items.popleft(), out)
            scheduler.left -= work
            if entry is not None:
                described.append(entry)
        self.spliced.add(listed.response(tuple(described)))
        if self.items:
            return False
        self.broker.unpark(self.call)
        self.spliced.send(listed.response(()), out)
        return True

    def expire(self, now: Now, out: Out) -> None:
        """Never called: this task has no timeout, because it waits only for the scheduler to run it again."""
        raise AssertionError("a listing is not timed")

    def abandon(self, out: Out) -> None:
        """Cancel the task, because the connection has closed."""
        self.broker.scheduler.cancel(self.call.session.conn, self)
