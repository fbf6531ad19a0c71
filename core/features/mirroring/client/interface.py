"""This module is the interface between the mirror's machines and their driver.

A machine does no I/O: it returns requests (`ScriptRequest`), and the driver passes in the responses and the time. Work
that takes several requests is written as a script, which is a generator that yields requests or a pause, and is resumed
with the responses.

Invariant: a driver ends every `ScriptRequest` exactly once, with `on_response` or `on_no_response`, and sends the
requests of one lane in order.
"""

from collections.abc import Callable, Generator, Hashable
from enum import Enum
from typing import Any, NamedTuple

import attrs

from odradek.core.config.address import Address
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant, Now

ANY = -1
"""The node id that stands for any of the bootstrap brokers that the user named."""

TIMEOUT_MS = 15_000
BROKER_WAIT_MS = 10_000
"""The timeout within a request, after which the broker responds although its work is not complete."""


class Side(Enum):
    SOURCE = "source"
    TARGET = "target"


@attrs.frozen(eq=False)
class ScriptRequest:
    """A request that the driver must send, in the highest version from `lowest` to `highest` that the broker
    supports."""

    side: Side
    node: int
    address: Address | None
    """The address of the broker; None if `node` is `ANY`."""
    lane: str
    """The name of a class of requests that share a connection and are sent in order. There is one connection for each
    combination of cluster (source or target), broker and lane."""
    body: Any
    timeout_ms: int
    lowest: int = 0
    highest: int | None = None


class NoResponse(NamedTuple):
    """The value that a script gets in place of the response to a failed request."""

    why: str
    unsupported: bool = False
    """Whether the broker lacks a suitable version of the API."""


class RetriableMirrorError(Exception):
    """A retriable error: this round of a script cannot continue, but the next may succeed. The text is for the user."""


type Script[T] = Generator[list[ScriptRequest] | int, list[Any], T]
"""A generator that yields a list of requests and gets their responses in the same order, or yields a pause in
milliseconds."""


def send_request(request: ScriptRequest) -> Script[Any]:
    """Send one request, and return its response. Raises `RetriableMirrorError` if there is none, or if it has a
    top-level error."""
    (response,) = yield [request]
    if why := response_error(response):
        raise RetriableMirrorError(f"the {request.side.value}: {why}")
    return response


def response_error(response: object) -> str:
    """The text of a failed request or of a top-level error code; empty if the response is usable."""
    if isinstance(response, NoResponse):
        return response.why
    code = getattr(response, "error_code", 0)
    return error_text(code, getattr(response, "error_message", None)) if code else ""


def error_text(code: int, message: str | None = None) -> str:
    """An error code with its message, in one line."""
    try:
        name = ErrorCode(code).name
    except ValueError:
        name = f"error code {code}"
    return f"{' '.join(message.split())[:300]} ({name})" if message else name


class _RunningScript:
    """A running script, with the responses that it waits for."""

    def __init__(self, key: Hashable, script: Script[None]) -> None:
        self.key = key
        self.script = script
        self.responses: dict[ScriptRequest, Any] = {}
        self.missing = 0

    def take(self, request: ScriptRequest, response: object) -> bool:
        self.responses[request] = response
        self.missing -= 1
        return not self.missing


class ScriptMachine:
    """The base class of the mirror's machines, which runs their scripts.

    The driver calls `step` at the start, after responses, and at `deadline`. It may stop when `ended` is set.
    """

    def __init__(self) -> None:
        self.now = Now(0, 0)
        self.ended = False
        self._out: list[ScriptRequest] = []
        self._callbacks: dict[ScriptRequest, Callable[[ScriptRequest, Any], None]] = {}
        self._scripts: dict[Hashable, _RunningScript] = {}
        self._pauses: dict[_RunningScript, Instant] = {}

    @property
    def deadline(self) -> Instant | None:
        """When `step` must be called even if nothing arrives."""
        return min(self._pauses.values(), default=None)

    def step(self, now: Now) -> list[ScriptRequest]:
        """Resume the scripts whose pause has ended, and return the requests that the driver must send."""
        self.now = now
        for running in [running for running, at in self._pauses.items() if at <= now.mono]:
            del self._pauses[running]
            self._resume(running)
        self.decide()
        out, self._out = self._out, []
        return out

    def decide(self) -> None:
        """Do the work that is due in every call of `step` and belongs to none of the scripts (generators that yield
        requests). Subclasses override this."""

    def on_response(self, request: ScriptRequest, response: object, now: Now) -> None:
        """Pass the response to the script or callback that waits for it. The machine keeps slices of the response's
        records."""
        self.now = now
        self._callbacks.pop(request)(request, response)

    def on_no_response(self, request: ScriptRequest, why: str, now: Now, *, unsupported: bool = False) -> None:
        """Report that a request will get no response. The broker may still have carried it out."""
        self.on_response(request, NoResponse(why, unsupported), now)

    def send(self, request: ScriptRequest, then: Callable[[ScriptRequest, Any], None]) -> None:
        """Send a request that belongs to no script. The callback `then` receives the request and its outcome."""
        self._callbacks[request] = then
        self._out.append(request)

    def runs(self, key: Hashable) -> bool:
        """Whether the script with this key has not ended."""
        return key in self._scripts

    def start(self, key: Hashable, script: Script[None]) -> None:
        """Register `script`, a generator that yields requests or pauses, under `key`. It begins to run in the next call
        of `step`."""
        assert key not in self._scripts, key
        running = self._scripts[key] = _RunningScript(key, script)
        self._pauses[running] = self.now.mono

    def shorten_pause(self, key: Hashable, within_ms: int) -> None:
        """Wake the script `key` within `within_ms` at the latest, if it is paused."""
        running = self._scripts.get(key)
        if running in self._pauses:
            self._pauses[running] = min(self._pauses[running], self.now.mono + within_ms * MS)

    def _resume(self, running: _RunningScript) -> None:
        responses, running.responses = list(running.responses.values()), {}
        try:
            wanted = running.script.send(responses) if responses else next(running.script)
        except StopIteration:
            del self._scripts[running.key]
            return
        if isinstance(wanted, int):
            self._pauses[running] = self.now.mono + wanted * MS
            return
        assert wanted, "a script that asks nothing would wait for ever"
        running.responses, running.missing = dict.fromkeys(wanted), len(wanted)
        for request in wanted:
            self.send(
                request, lambda request, response: self._resume(running) if running.take(request, response) else None
            )


def send_requests(requests: list[ScriptRequest]) -> Script[list[Any]]:
    """Send requests together, and return their responses in the same order. The list may be empty."""
    return (yield requests) if requests else []
