"""This module ends a consumer's wait for records when its client sends another request behind the fetch.

Responses leave in the order of their requests, so on Kafka that request waits for up to `fetch.max.wait.ms`. Consumers
send one to look up offsets, to refresh metadata, and to close their fetch session. The rule covers ShareFetch too.

Invariant: a fetch gets the response that it would get at its timeout, only sooner. A follower's fetch, a fetch that
collects `min_bytes`, and a wait for anything but records keep their deadlines.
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


def end_of_wait(call: Call[Any], now: Now) -> Instant:
    """Return until when a consumer's fetch may wait for records from now on. If it had to wait for something else
    first, another request may be behind it already."""
    calls = call.session.calls
    if calls and calls[-1] is not call and _may_end_early(call):
        behind = takewhile(lambda later: later is not call, reversed(calls))
        if not all(map(_is_next_fetch, behind)):
            return _early_end(call, now)
    wait_ms: int = call.body.max_wait_ms
    return now.mono + wait_ms * MS


def _may_end_early(call: Call[Any]) -> bool:
    return bool(call.body.min_bytes <= 1 and call.body.max_wait_ms > WAIT_MS_MIN)


def _early_end(call: Call, now: Now) -> Instant:
    return max(now.mono, call.received + WAIT_MS_MIN * MS)


def _is_next_fetch(call: Call[Any]) -> bool:
    """Whether a request only fetches again. It ends no wait, or a client with two fetches in flight would spin."""
    body = call.body
    if call.api_key not in FETCH_KEYS:
        return False
    if body is None:  # It has its response already.
        return True
    if call.api_key == ApiKey.SHARE_FETCH:
        return bool(body.share_session_epoch != FINAL_EPOCH)
    return bool(body.session_epoch != FINAL_EPOCH or not body.session_id)  # Without a session, each has that epoch.
