"""This module has the two tests of a link. Each request opens a new connection, which a firewall may reject while the
old ones work. Times are numbers of the watchdog's checks, so a pause of this process makes no failure older.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Links, RequestFailure
from odradek.core.errors import ErrorCode
from odradek.core.limits import KIB
from odradek.core.types import Now
from odradek.core.watchdog.blame import FLOOR_BYTES_PER_S, LinkState
from odradek.core.watchdog.peers import PeerListener
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS

if TYPE_CHECKING:
    from odradek.core.wire.peers import CheckPeerResponse

LANE: Final = "link-test"
LARGE_BYTES: Final = 10 * KIB
"""The size of a test's request and of its response. It is more than a jumbo frame carries."""
FIRST_TIMEOUT_MS: Final = 3900
"""The first attempt ends early, because a short fault may have left only its connection stuck."""
TIMEOUT_MS: Final = 11_900
"""Further attempts allow for a crowded link. Both timeouts end just before a check, which begins the next attempt."""

SPEED_LANE: Final = "speed-test"
SPEED_BYTES: Final = 4 * FLOOR_BYTES_PER_S
FAST_MS: Final = 1000
"""A node is clearly faster than the floor if it sends `SPEED_BYTES` in this time."""
SLOW_MS: Final = 7900
"""A node that needs longer, while two witnesses test it at once, is slower than the floor."""


class Exchange:
    """One request and its response, on a connection of their own (a `links.Requester`)."""

    def __init__(self, links: Links, lane: str, target: PeerListener) -> None:
        self._links = links
        self._lane = lane
        self._target = target
        self.state = LinkState.PENDING

    def send(self, request_bytes: int, response_bytes: int, timeout_ms: int, now: Now, out: Out) -> None:
        """Send the request. Both sizes stay below the limits of this node, which its peers probably share."""
        limits = self._links.limits
        request = APIS[ApiKey.CHECK_PEER].request(
            wants_padding=True,
            padding=bytes(min(request_bytes, limits.frame_bytes_max // 2)),
            response_padding_bytes=min(response_bytes, limits.answer_bytes_max // 2),
        )
        _, host, port, listener = self._target
        self._links.disconnect(self._lane, host, port, out)
        self._links.send_request(self._lane, host, port, request, timeout_ms, self, now, out, listener)

    def on_response(self, body: CheckPeerResponse, now: Now, out: Out) -> None:
        if body.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            self.state = LinkState.DENIED
        else:
            self.state = LinkState.NO_RESPONSE if body.error_code else LinkState.PASSED
        self._links.disconnect(self._lane, self._target.host, self._target.port, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        if why is RequestFailure.LOGIN_REFUSED:
            self.state = LinkState.DENIED
        else:
            self.state = LinkState.NO_RESPONSE if why.may_have_arrived else LinkState.NO_CONNECTION


class PatientExchange(Exchange):
    """An exchange that does not time out while the bytes of its response keep arriving."""

    def __init__(self, links: Links, lane: str, target: PeerListener) -> None:
        super().__init__(links, lane, target)
        self.has_progressed = False

    def on_progress(self, arrived_bytes: int, now: Now) -> int:
        self.has_progressed = True
        return TIMEOUT_MS


class LinkTest:
    """The repeated test of one listener of a peer: does it accept a connection, and carry large messages both ways?"""

    def __init__(self, target: PeerListener) -> None:
        self._target = target
        self._exchange: PatientExchange | None = None
        """The attempt that has not been evaluated yet."""
        self.began_at = 0
        """The check at which the last attempt began."""
        self.state: LinkState | None = None
        """The result of the attempts so far; None until the first one is evaluated."""
        self.since = 0
        """The check at which the last attempt began that has passed, or else the first one that has not."""

    @property
    def is_running(self) -> bool:
        return self._exchange is not None

    @property
    def is_in_doubt(self) -> bool:
        return self.state not in (None, LinkState.PASSED)

    def begin(self, links: Links, size: int, check: int, now: Now, out: Out) -> None:
        """Begin an attempt with `size` bytes in each direction."""
        self.began_at = check
        self._exchange = PatientExchange(links, LANE, self._target)
        self._exchange.send(size, size, TIMEOUT_MS if self.is_in_doubt else FIRST_TIMEOUT_MS, now, out)

    def evaluate(self) -> None:
        """Update the result. An earlier failure stands until an attempt passes, or at least receives bytes."""
        exchange = self._exchange
        if exchange is None:
            return
        if exchange.state is LinkState.PASSED or not self.is_in_doubt:
            self.since = self.began_at
        if exchange.state is not LinkState.PENDING:
            self.state = exchange.state
            self._exchange = None
        elif exchange.has_progressed or not self.is_in_doubt:
            self.state = LinkState.PENDING


class SpeedTest:
    """A comparison of a slow leader with a third node, which shows whether the tester or the whole network is slow."""

    def __init__(self, links: Links, leader: PeerListener, other: PeerListener, check: int, was_too_slow: bool) -> None:
        self._leader = Exchange(links, SPEED_LANE, leader)
        self._other = Exchange(links, SPEED_LANE, other)
        self._was_too_slow = was_too_slow
        """The result of the previous comparison, which stands until the leader passes."""
        self.began_at = check

    def begin(self, now: Now, out: Out) -> None:
        self._leader.send(0, SPEED_BYTES, SLOW_MS, now, out)
        if not self._was_too_slow:
            self._other.send(0, SPEED_BYTES, FAST_MS, now, out)

    @property
    def is_too_slow(self) -> bool:
        if self._was_too_slow:
            return self._leader.state is not LinkState.PASSED
        return self._leader.state is LinkState.NO_RESPONSE and self._other.state is LinkState.PASSED
