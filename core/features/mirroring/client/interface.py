"""This module is the interface between the mirror's machines and their driver.

A machine does no I/O: it returns requests (`Ask`), and the driver passes in the responses and the time. Work that takes
several requests is written as a script, which is a generator that yields requests or a pause, and is resumed with the
responses.

Invariant: a driver ends every `Ask` exactly once, with `answered` or `failed`, and sends the requests of one lane in
order.
"""

from collections.abc import Callable, Generator, Hashable
from enum import Enum
from typing import Any, NamedTuple, TypeVar

import attrs

from odradek.core.config.address import Address
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant, Now

ANY = -1
"""In place of a node: any of the brokers that the user named."""

TIMEOUT_MS = 15_000

T = TypeVar("T")


class Side(Enum):
    SOURCE = "source"
    TARGET = "target"


@attrs.frozen(eq=False)
class Ask:
    """A request that the driver must send, in the highest version from `lowest` to `highest` that the broker
    supports."""

    side: Side
    node: int
    address: Address | None
    """The address of the broker; None if `node` is `ANY`."""
    lane: str
    """Each combination of side, node and lane has its own connection."""
    body: Any
    lowest: int = 0
    highest: int | None = None
    timeout_ms: int = TIMEOUT_MS


class NoResponse(NamedTuple):
    """The value that a script gets in place of the response to a failed request."""

    why: str
    unsupported: bool = False
    """Whether the broker lacks a suitable version of the API."""


class MirrorSetback(Exception):
    """A retriable error: this round of a script cannot continue, but the next may succeed. The text is for the user."""


Script = Generator[list[Ask] | int, list[Any], T]
"""Yields requests, and gets their responses in the same order; or yields a pause in milliseconds."""


def one(ask: Ask) -> Script[Any]:
    """The response to one request.  Raises `MirrorSetback` if there is none, or if it is an error as a whole."""
    (response,) = yield [ask]
    if why := trouble(response):
        raise MirrorSetback(f"the {ask.side.value}: {why}")
    return response


def trouble(response: Any) -> str:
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


class _Errand:
    """A running script, with the responses that it waits for."""

    def __init__(self, key: Hashable, script: Script[None]) -> None:
        self.key = key
        self.script = script
        self.responses: dict[Ask, Any] = {}
        self.missing = 0

    def take(self, ask: Ask, response: Any) -> bool:
        self.responses[ask] = response
        self.missing -= 1
        return not self.missing


class AskingMachine:
    """The base class of the mirror's machines, which runs their scripts.

    The driver calls `step` at the start, after responses, and at `deadline`. It may stop when `ended` is set.
    """

    def __init__(self) -> None:
        self.now = Now(0, 0)
        self.ended = False
        self._out: list[Ask] = []
        self._awaited: dict[Ask, Callable[[Ask, Any], None]] = {}
        self._errands: dict[Hashable, _Errand] = {}
        self._pauses: dict[_Errand, Instant] = {}

    @property
    def deadline(self) -> Instant | None:
        """When `step` must be called even if nothing arrives."""
        return min(self._pauses.values(), default=None)

    def step(self, now: Now) -> list[Ask]:
        """The requests to send."""
        self.now = now
        for errand in [errand for errand, at in self._pauses.items() if at <= now.mono]:
            del self._pauses[errand]
            self._resume(errand)
        self.decide()
        out, self._out = self._out, []
        return out

    def decide(self) -> None:
        """What a machine does in each step, beside its scripts."""

    def answered(self, ask: Ask, response: Any, now: Now) -> None:
        """A response has arrived.  The machine keeps slices of its records."""
        self.now = now
        self._awaited.pop(ask)(ask, response)

    def failed(self, ask: Ask, why: str, now: Now, *, unsupported: bool = False) -> None:
        """No response will arrive.  The broker may have carried out the request."""
        self.answered(ask, NoResponse(why, unsupported), now)

    def send(self, ask: Ask, then: Callable[[Ask, Any], None]) -> None:
        """Send a request outside of a script."""
        self._awaited[ask] = then
        self._out.append(ask)

    def runs(self, key: Hashable) -> bool:
        """Whether the script with this key has not ended."""
        return key in self._errands

    def start(self, key: Hashable, script: Script[None]) -> None:
        """Begin a script in the next step."""
        assert key not in self._errands, key
        errand = self._errands[key] = _Errand(key, script)
        self._pauses[errand] = self.now.mono

    def hurry(self, key: Hashable, within_ms: int) -> None:
        """Shorten the pause of a script, if it is in one."""
        errand = self._errands.get(key)
        if errand in self._pauses:
            self._pauses[errand] = min(self._pauses[errand], self.now.mono + within_ms * MS)

    def _resume(self, errand: _Errand) -> None:
        responses, errand.responses = list(errand.responses.values()), {}
        try:
            wanted = errand.script.send(responses) if responses else next(errand.script)
        except StopIteration:
            del self._errands[errand.key]
            return
        if isinstance(wanted, int):
            self._pauses[errand] = self.now.mono + wanted * MS
            return
        assert wanted, "a script that asks nothing would wait for ever"
        errand.responses, errand.missing = dict.fromkeys(wanted), len(wanted)
        for ask in wanted:
            self.send(ask, lambda ask, response: self._resume(errand) if errand.take(ask, response) else None)


def each(asks: list[Ask]) -> Script[list[Any]]:
    """The responses to requests that are sent together; there may be none."""
    return (yield asks) if asks else []
