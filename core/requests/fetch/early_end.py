"""This module ends a consumer's wait for records early where the wait would hold up its client. It has two rules.

A waiting fetch ends when its client sends another request on the same connection. Responses leave in the order of their
requests, so on Kafka that request waits for up to `fetch.max.wait.ms`. Consumers send such requests to look up offsets,
to refresh metadata, and to close their fetch session. This rule covers ShareFetch too.

A new consumer that has just caught up waits only briefly, once. Its application often seeks at that moment, above all
in a test. Java's consumer and librdkafka then send nothing until their fetch at the old position has returned.

Invariant: a fetch gets the response that it would get at its timeout, only sooner. A follower's fetch, a fetch with
`min_bytes` above 1, and a wait for anything but records keep their deadlines.
"""

from collections.abc import Mapping
from itertools import takewhile
from typing import Any, Final, Protocol, runtime_checkable

from odradek.core.connections.session import Call, Parked
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.keys import ApiKey

FETCH_KEYS: Final = (int(ApiKey.FETCH), int(ApiKey.SHARE_FETCH))

WAIT_MS_MIN: Final = 10
"""A fetch still waits this long, so that a client that sends a request after each fetch does not spin."""

NEW_CONSUMER_MS: Final = 10_000
"""For how long a connection counts as that of a new consumer. After that, the second rule causes no extra fetches."""
FIRST_WAIT_MS: Final = 50
"""How long the fetch of a new consumer waits, unless its previous request was a fetch that waited too."""

FINAL_EPOCH: Final = -1
"""The epoch of a fetch that closes its session (KIP-227, KIP-932)."""


@runtime_checkable
class ConsumerFetch(Protocol):
    """A parked fetch that may be waiting for records."""

    def shorten_wait(self, until: Instant) -> None:
        """If a consumer waits for records, end that wait at `until`."""


def shorten_waits(parked: Mapping[Call, Parked], newest: Call, now: Now) -> None:
    """Shorten the waits of the fetches at the head of a connection, on which the request `newest` has just arrived."""
    if _is_next_fetch(newest):
        return
    for call in takewhile(lambda call: call is not newest and call.api_key in FETCH_KEYS, newest.session.calls):
        fetch = parked.get(call)
        if isinstance(fetch, ConsumerFetch) and _may_end_early(call):
            fetch.shorten_wait(_early_end(call, now))


def begin_wait(call: Call[Any], now: Now) -> Instant:
    """Record that a consumer's fetch begins to wait for records, and return the deadline of that wait."""
    session = call.session
    wait_ms: int = call.body.max_wait_ms
    if session.calls and session.calls[-1] is not call and _may_end_early(call):
        # The fetch had to wait for something else first, and other requests have arrived meanwhile.
        behind = takewhile(lambda later: later is not call, reversed(session.calls))
        if not all(map(_is_next_fetch, behind)):
            return _early_end(call, now)
    if now.mono - session.opened < NEW_CONSUMER_MS * MS and _may_seek(call):
        if session.frames_at_last_wait + 1 < session.frames:
            wait_ms = min(wait_ms, FIRST_WAIT_MS)
        session.frames_at_last_wait = session.frames
    return now.mono + wait_ms * MS


def _may_seek(call: Call[Any]) -> bool:
    """Whether a fetch comes from an application's consumer, which may be about to seek. The client libraries that need
    the short wait all send their software name (KIP-511)."""
    session = call.session
    is_library = bool(session.software[0]) and not session.is_own_client
    return is_library and call.api_key == ApiKey.FETCH and _may_end_early(call)


def _may_end_early(call: Call[Any]) -> bool:
    return bool(call.body.min_bytes <= 1 and call.body.max_wait_ms > WAIT_MS_MIN)


def _early_end(call: Call, now: Now) -> Instant:
    return max(now.mono, call.received + WAIT_MS_MIN * MS)


def _is_next_fetch(call: Call[Any]) -> bool:
    """Whether a request is just another fetch, and closes no fetch session. Such a request does not end a wait, because
    a client with two fetches in flight would then spin."""
    body = call.body
    if call.api_key not in FETCH_KEYS:
        return False
    if body is None:  # It has its response already.
        return True
    if call.api_key == ApiKey.SHARE_FETCH:
        return bool(body.share_session_epoch != FINAL_EPOCH)
    # A fetch without a session always has the final epoch, and closes nothing.
    return bool(body.session_epoch != FINAL_EPOCH or not body.session_id)
