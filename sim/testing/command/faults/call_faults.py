"""This module makes one sort of call of a service fail: it is refused, succeeds without a reply, or is slow.

A refused call never reaches its server, and its connection breaks. A refusal lasts until the client *moves on*: its
process ends, or it makes no further attempt, or it has dealt with all its inputs in another way. A client that still
retries at the bound of the refusal gets through with its next attempt, so no back-off is under way when the fault ends.

Such a refusal finds a service that gives up. But it can outlast `max.poll.interval.ms`: the consumer then leaves its
group and gets its batch again, which hides a retry that has lost data. So each call is also refused just once.

No protocol of a store is decoded here. So a refusal concerns all that the service sends to that server, and begins
after the call that usually precedes the aimed one. A reply is lost or delayed when the server reports the call.

Invariant: `has_struck` is true only if a call of the service was seen to meet the fault.
"""

import asyncio
from collections.abc import Awaitable, Callable
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.sim.testing.command.journeys.requests import Requests
from odradek.sim.testing.command.profile.aiming import REFUSAL_MS
from odradek.sim.testing.command.profile.pacing import POLL_S
from odradek.sim.testing.command.profile.profile import WRITES, Profile, Site, moment_of
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing import observed, wire
from odradek.sim.testing.observing.observed import (
    CALL_NO_REPLY,
    CALL_SLOW,
    ERRORS,
    FAULT,
    REFUSALS,
    SINGLE_FAILURES,
    Event,
    Observed,
    program_of_life,
)
from odradek.sim.testing.scenarios.world import World
from odradek.sim.testing.services.calls import Call, Connection
from odradek.sim.testing.services.faults import Fault

API_KEYS: Final = {
    observed.SEND: wire.PRODUCE,
    observed.COMMIT_SENT: wire.OFFSET_COMMIT,
    observed.COMMIT: wire.END_TXN,
    observed.TRANSACTION: wire.END_TXN,
    observed.DELIVERY: wire.FETCH,
}
"""The Kafka request behind each kind of moment."""
CALL_NAMES: Final = {
    wire.OFFSET_COMMIT: "offset commit",
    wire.END_TXN: "end of a transaction",
    wire.FETCH: "fetch",
}
ATTEMPT_S_MIN: Final = 0.02
ATTEMPT_S_MAX: Final = 4.0
"""The time until a refused attempt fails doubles between these bounds, so that retries without a pause cost little."""
RETRY_GAP_S: Final = 20.0
"""Kafka's clients never pause this long between two attempts."""
REPLY_S: Final = 0.5
"""A connection whose reply is lost breaks after this time, in which the server has done its work."""
UNAVAILABLE: Final = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
"""What a load balancer in front of another service responds."""
GAP_GROWTH: Final = 3
"""A client that backs off pauses at most so many times longer than it has paused before."""
QUIET_TIMES_MAX: Final = 15
"""A refusal for which work waits has its bound at so many times `ServiceTest.quiet_s`, which is 975 s by default.
Spring Kafka skips a record after ten attempts, in each of which a pool waits 30 s, and three partitions take turns."""
ATTEMPTS_MIN: Final = 32
REFUSAL_S_MAX: Final = 1800
"""A client that retries slowly gets so many attempts refused, but for no longer than this."""
BACKLOG_CHECK_S: Final = 30


class Backlog(Enum):
    """A backlog is the work that a service has not done yet."""

    NONE = auto()
    EFFECTS = auto()
    """It has committed or answered its inputs, but some of their effects are missing."""
    INPUTS = auto()


class RunContext(NamedTuple):
    """This is what the call faults of one run share."""

    test: ServiceTest
    profile: Profile
    world: World
    observed: Observed
    requests: Requests
    backlog: Callable[[], Awaitable[Backlog]] | None
    """None in real time, where no refusal outlasts its planned duration."""


class CallFault:
    """A call fault aims at one `site`. It must get the calls and the events of the run until `finish` returns."""

    def __init__(self, fault: Fault, site: Site, run: RunContext) -> None:
        self.is_still_retrying = False
        """Whether a refusal has ended at its bound, before the client had moved on."""
        self._fault = fault
        self._site = site
        self._test = run.test
        self._profile = run.profile
        self._world = run.world
        self._observed = run.observed
        self._requests = run.requests
        self._backlog = run.backlog if site.kind in REFUSAL_MS else None
        self._loop = asyncio.get_running_loop()
        self._position: int | None = None
        """The index of the event that reports the fault, once it has struck."""
        self._began_ms = 0
        self._attempts = 0
        self._last_attempt_ms = 0
        self._longest_gap_ms = 0
        self._attempt_s = ATTEMPT_S_MIN
        self._refused_lives: set[str] = set()
        self._is_overdue = False
        """Whether a refusal goes on only because the service has a backlog."""
        self._is_over = False
        self._awaited_moment = site.follows if fault.kind in REFUSALS else ""
        """The moment after which the refusal begins; empty once it may."""
        self._connections: dict[Connection, str] = {}
        """The connections that have carried calls to the server, each with its process."""
        self._watching = asyncio.create_task(self._watch())

    @property
    def has_struck(self) -> bool:
        return self._position is not None

    async def finish(self) -> None:
        """Return when the fault is over. If it has not struck yet, the call gets the time in which it usually comes."""
        deadline_ms = self._observed.clock() + self._profile.quiet_s * 1000
        while not self.has_struck and self._observed.clock() < deadline_ms:
            await asyncio.sleep(POLL_S)
        if not self.has_struck:
            self._is_over = True
        await self._watching

    async def _watch(self) -> None:
        """Return when the fault is over, and end a refusal if the client has moved on."""
        next_check_ms = 0
        while self._lasts():
            now_ms = self._observed.clock()
            if self._refused_lives and now_ms >= next_check_ms and self._seems_over(now_ms):
                next_check_ms = now_ms + BACKLOG_CHECK_S * 1000
                await self._check_backlog()
            else:
                await asyncio.sleep(2 * POLL_S)

    def _quiet_ms(self) -> float:
        return max(RETRY_GAP_S, self._test.quiet_s) * 1000

    def _seems_over(self, now_ms: int) -> bool:
        return now_ms >= min(self._last_attempt_ms + self._quiet_ms(), self._began_ms + self._fault.ms)

    async def _check_backlog(self) -> None:
        """End a refusal that seems to be over, unless the service has work that waits for a further attempt."""
        backlog = Backlog.NONE if self._backlog is None else await self._backlog()
        pause_ms = max(self._quiet_ms(), GAP_GROWTH * self._longest_gap_ms)
        if backlog is Backlog.INPUTS:
            pause_ms = max(pause_ms, self._profile.patience_s * 1000)
        silence_ms = self._observed.clock() - self._last_attempt_ms
        if self._backlog is None:
            self._end_refusal(is_still_retrying=silence_ms < self._quiet_ms())
        elif backlog is Backlog.NONE or silence_ms >= pause_ms:
            self._end_refusal(is_still_retrying=False)
        else:
            self._is_overdue = True

    def _lasts(self) -> bool:
        """Return whether the fault is still to strike or in force."""
        if self._refused_lives:
            if not self._refused_lives <= {service.life for service in self._world.services if service.running}:
                self._end_refusal(is_still_retrying=False)
        elif self.has_struck and self._observed.clock() >= self._began_ms + self._fault.ms:
            self._is_over = True
        return not self._is_over

    def _meets_attempt(self) -> bool:
        """Return whether the fault applies to a call that the service makes now. At its bound, a refusal ends here."""
        if self._lasts() and self._is_overdue:
            age_s = (self._observed.clock() - self._began_ms) / 1000
            bound_s = max(self._fault.ms / 1000, QUIET_TIMES_MAX * self._test.quiet_s)
            if age_s >= REFUSAL_S_MAX or (age_s >= bound_s and self._attempts >= ATTEMPTS_MIN):
                self._end_refusal(is_still_retrying=True)
        return not self._is_over

    def _end_refusal(self, is_still_retrying: bool) -> None:
        """End the refusal, and add its duration to its event."""
        if self._position is not None and not self._is_over:
            self._is_over = True
            self.is_still_retrying = is_still_retrying
            event = self._observed.events[self._position]
            ended_ms = min(self._observed.clock(), self._last_attempt_ms + ATTEMPT_S_MAX * 1000)
            seconds = (ended_ms - self._began_ms) / 1000
            text = f"{event.text} for {seconds:.1f} s"
            self._observed.events[self._position] = event._replace(text=text, seconds=seconds)

    def on_send(self, call: Call) -> None:
        """Handle `Calls.on_send`."""
        site = self._site
        if program_of_life(call.life) != site.service or self._awaited_moment:
            return
        is_to_service = site.kind == observed.SERVICE_CALL
        if is_to_service:
            is_aimed = call.name == site.target
        else:
            is_aimed = (API_KEYS.get(site.kind), site.target) in call.requests or call.server == site.server
        if not is_aimed or not self._meets_attempt():
            return
        if self._fault.kind in REFUSALS:
            call.connection.drop(to_server=True, seconds=self._refuse(call.life))
        elif self._fault.kind in ERRORS and is_to_service:
            delay_s = self._refuse(call.life)
            call.connection.reply(UNAVAILABLE, delay_s)
            call.connection.drop(to_server=True, seconds=delay_s + REPLY_S)
        elif site.is_kafka or is_to_service:
            self._disturb_reply(call.life, [call.connection])
        else:
            self._connections[call.connection] = call.life

    def on_http_request(self, life: str, route: str) -> float | None:
        """Handle `Calls.http_refusal_s`."""
        is_aimed = (program_of_life(life), route) == (self._site.service, self._site.target)
        return self._refuse(life) if is_aimed and self._fault.kind in ERRORS and self._lasts() else None

    def on_event(self, event: Event) -> None:
        """Handle `Observed.after_event`."""
        if not (event.kind in WRITES or event.read) or program_of_life(event.who) != self._site.service:
            return
        moment = moment_of(event, len(self._test.services) > 1)
        if moment == self._awaited_moment:
            self._awaited_moment = ""
        elif self._site.kind == observed.RESPONSE and event.kind in WRITES:
            self._loop.call_soon_threadsafe(self._hang_up, event.who)
        elif moment == self._fault.trigger and self._fault.kind in (CALL_NO_REPLY, CALL_SLOW) and self._lasts():
            self._disturb_reply(event.who, [used for used, life in self._connections.items() if life == event.who])

    def _refuse(self, life: str) -> float:
        """Count a refused attempt, and return the time after which it fails."""
        how = "answered with the status 503" if self._fault.kind in ERRORS else "refused"
        if self._fault.kind in SINGLE_FAILURES:
            self._record(life, f"had one {self._call_name()} {how}")
            self._is_over = True
            return ATTEMPT_S_MIN
        self._record(life, f"had each {self._call_name()} {how}")
        self._refused_lives.add(life)
        now_ms = self._observed.clock()
        if self._attempts:
            self._longest_gap_ms = max(self._longest_gap_ms, now_ms - self._last_attempt_ms)
        self._attempts += 1
        self._last_attempt_ms = now_ms
        self._attempt_s = min(ATTEMPT_S_MAX, 2 * self._attempt_s)
        return self._attempt_s

    def _disturb_reply(self, life: str, connections: list[Connection]) -> None:
        if connections and self._fault.kind == CALL_SLOW:
            self._record(life, f"waited {self._fault.ms / 1000:.1f} s for the reply to its {self._call_name()}")
            for connection in connections:
                connection.hold(
                    to_server=False, seconds=(self._began_ms + self._fault.ms - self._observed.clock()) / 1000
                )
        elif connections and not self.has_struck:
            self._record(life, f"lost its connection after its {self._call_name()}, before the reply")
            for connection in connections:
                connection.drop(to_server=False, seconds=REPLY_S)

    def _hang_up(self, life: str) -> None:
        """Let the callers of an instance go away in the middle of its work. Many frameworks then cancel the handler."""
        if not (self.has_struck or self._is_over) and self._requests.hang_up(
            observed.service_of(life), self._site.target
        ):
            self._record(life, "lost its caller before it had responded")

    def _record(self, life: str, text: str) -> None:
        if not self.has_struck:
            self._began_ms = self._observed.clock()
            self._position = -1  # The new event must find the fault struck.
            self._observed.add(life, FAULT, text, detail=self._fault.kind)
            self._position = len(self._observed.events) - 1

    def _call_name(self) -> str:
        site = self._site
        if site.kind == observed.SEND:
            return f"send to {site.target}"
        if site.is_kafka:
            return CALL_NAMES[API_KEYS[site.kind]]
        is_named = self._fault.kind in ERRORS or site.kind == observed.SERVICE_CALL
        return f"call of {site.target}" if is_named else f"call to {site.server}"
