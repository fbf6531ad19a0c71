"""The table of the host names of other nodes, with the last addresses that a look-up found for each.

A driver passes each `Dial` effect with a host name through this table. The real driver and the simulated one share it,
and each supplies its own resolver.

Every attempt to connect looks its name up, so that a node which has moved is found at once. But a resolver that is slow
or fails must not cut a node off from peers that have not moved. So an attempt waits only briefly if the name has
addresses from an earlier look-up, and then uses those. A look-up goes on when its attempts have stopped waiting, and
its result serves the later ones.

Invariant: at most one look-up of each name is in progress, and each attempt that is not cancelled is passed back to
the driver once, with or without addresses.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from odradek.core.effects import Dial
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant

WAIT_DIVISOR: Final = 24
"""If a name has earlier addresses, attempts wait for its look-up for `Limits.dial_ms_max` divided by this number:
250 ms by default. So most of the time for connecting remains, also where that limit is small."""
FRESH_MS: Final = 1000
"""For this long after a successful look-up, its addresses count as freshly resolved. Only a fresh address that refuses
a connection is evidence that its node has died: from an older one, the node may have moved away."""

LOOK_UP_FAILS: Final = "the DNS look-up of another node's host name fails or is slow"


class HostName[AddressT]:
    """What is known of one host name."""

    __slots__ = ("addresses", "fresh_until", "is_reported", "look_up_began")

    def __init__(self) -> None:
        self.addresses: Sequence[AddressT] = ()
        """The result of the last successful look-up."""
        self.fresh_until: Instant = 0
        self.look_up_began: Instant | None = None
        """When the look-up in progress began; None if there is none."""
        self.is_reported = False
        """Whether a warning was logged, and no look-up has succeeded quickly since."""


class WaitingDial(NamedTuple):
    """An attempt to connect that waits for a look-up, at most until `deadline`."""

    dial: Dial
    deadline: Instant


class HostNames[AddressT]:
    """The host names that one process has dialled, at most `Limits.links_max` of them besides those being looked up.

    The driver supplies three functions. `look_up(host)` begins a look-up, whose result the driver later passes to
    `look_up_ended`; it must end each look-up within a bounded time. `resolved(dial, addresses, is_fresh, now)`
    continues that one attempt, which has failed if there are no addresses. `log(text, level, **fields)` writes a log
    line.
    """

    def __init__(
        self,
        limits: Limits,
        look_up: Callable[[str], None],
        resolved: Callable[[Dial, Sequence[AddressT], bool, Instant], None],
        log: Callable[..., None],
    ) -> None:
        self._limits = limits
        self._brief_wait_ns = limits.dial_ms_max * MS // WAIT_DIVISOR
        self._look_up = look_up
        self._resolved = resolved
        self._log = log
        self._names: dict[str, HostName[AddressT]] = {}
        """The most recently dialled name is the last."""
        self._waiting: dict[ConnId, WaitingDial] = {}

    def resolve(self, dial: Dial, now: Instant) -> None:
        """Begin to find the addresses for an attempt to connect. `resolved` is never called from within this call."""
        name = self._names.pop(dial.host, HostName())
        self._names[dial.host] = name
        if name.look_up_began is None:
            name.look_up_began = now
            self._look_up(dial.host)
        deadline = name.look_up_began + self._brief_wait_ns if name.addresses else now + self._limits.dial_ms_max * MS
        self._waiting[dial.conn] = WaitingDial(dial, max(now, deadline))

    def look_up_ended(self, host: str, addresses: Sequence[AddressT], error: str, now: Instant) -> None:
        """Resolve the attempts that wait for this name. A look-up that has failed has an `error`, and no addresses."""
        name = self._names[host]
        assert name.look_up_began is not None
        if addresses:
            name.addresses = addresses
            name.fresh_until = now + FRESH_MS * MS
            if now - name.look_up_began < self._brief_wait_ns:
                name.is_reported = False
        else:
            name.fresh_until = 0
            self._report(host, error)
        name.look_up_began = None
        for dial in [waiting.dial for waiting in self._waiting.values() if waiting.dial.host == host]:
            self._end_wait(dial, now)
        if len(self._names) > self._limits.links_max:
            del self._names[next(oldest for oldest, known in self._names.items() if known.look_up_began is None)]

    def cancel(self, conn: ConnId) -> None:
        """Forget an attempt, if it waits. Its look-up goes on."""
        self._waiting.pop(conn, None)

    @property
    def deadline(self) -> Instant | None:
        """When `expire` must be called next; None for never."""
        return min((waiting.deadline for waiting in self._waiting.values()), default=None)

    def expire(self, now: Instant) -> None:
        """Resolve the attempts that have waited long enough, with the earlier addresses of their names."""
        for dial in [waiting.dial for waiting in self._waiting.values() if waiting.deadline <= now]:
            began = self._names[dial.host].look_up_began
            assert began is not None
            self._report(dial.host, f"no result after {(now - began) // MS} ms")
            self._end_wait(dial, now)

    def _end_wait(self, dial: Dial, now: Instant) -> None:
        del self._waiting[dial.conn]
        name = self._names[dial.host]
        self._resolved(dial, name.addresses, now < name.fresh_until, now)

    def _report(self, host: str, why: str) -> None:
        name = self._names[host]
        if not name.is_reported:
            name.is_reported = True
            meanwhile = "its last address is used" if name.addresses else "that node cannot be reached"
            self._log(LOOK_UP_FAILS, level="warning", host=host, why=why, meanwhile=meanwhile)
