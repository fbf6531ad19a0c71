"""This module makes one sort of call of a service fail: it is refused, succeeds without a reply, or is slow.

A refused call never reaches its server, and its connection breaks. A refusal lasts until the client has given up, which
shows in the end of its process or in a long time without another attempt, or else until its planned end.

No protocol of a store is decoded here. So a refusal concerns all that the service sends to that server, and begins
after the commit that usually precedes the aimed one. A reply is lost or delayed when the server reports the commit.

Invariant: `has_struck` is true only if a call of the service was seen to meet the fault.
"""

import asyncio
from typing import Final

from odradek.sim.testing.command.pacing import POLL_S
from odradek.sim.testing.command.profile import WRITES, Profile, moment_of
from odradek.sim.testing.command.requests import Requests
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing import observed, wire
from odradek.sim.testing.observing.observed import (
    CALL_ERROR,
    CALL_NO_REPLY,
    CALL_REFUSED,
    CALL_SLOW,
    FAULT,
    Event,
    program_of_life,
)
from odradek.sim.testing.scenarios.world import World
from odradek.sim.testing.services.calls import Call, Connection
from odradek.sim.testing.services.faults import Fault
from odradek.sim.testing.services.stage import Stage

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


class CallFault:
    """A call fault watches the calls of one service from its creation until `finish` returns."""

    def __init__(
        self, fault: Fault, test: ServiceTest, profile: Profile, world: World, stage: Stage, requests: Requests
    ) -> None:
        self._fault = fault
        self._site = profile.sites[fault.trigger]
        self._test = test
        self._profile = profile
        self._world = world
        self._stage = stage
        self._observed = stage.observed
        self._requests = requests
        self._loop = asyncio.get_running_loop()
        self._position: int | None = None
        """The index of the event that reports the fault, once it has struck."""
        self._began_ms = 0
        self._last_attempt_ms = 0
        self._attempt_s = ATTEMPT_S_MIN
        self._refused_lives: set[str] = set()
        self._is_over = False
        self._awaited_moment = self._preceding_moment() if fault.kind == CALL_REFUSED else ""
        """The moment after which the refusal begins; empty once it may."""
        self._connections: dict[Connection, str] = {}
        """The connections that have carried calls to the server, each with its process."""
        self._next_listener = self._observed.after_event
        self._observed.after_event = self._on_event
        stage.calls.on_send = self._on_send
        stage.calls.http_refusal_s = self._on_http_request

    @property
    def has_struck(self) -> bool:
        return self._position is not None

    async def finish(self) -> None:
        """Return when the fault is over. If it has not struck yet, the call gets the time in which it usually comes."""
        deadline_ms = self._observed.clock() + self._profile.quiet_s * 1000
        while not self.has_struck and self._observed.clock() < deadline_ms:
            await asyncio.sleep(POLL_S)
        while self.has_struck and self._lasts():
            await asyncio.sleep(2 * POLL_S)
        self._observed.after_event = self._next_listener
        self._stage.calls.on_send = None
        self._stage.calls.http_refusal_s = None

    def _preceding_moment(self) -> str:
        """Return the last moment before the aimed one in which the service calls the same store or web service."""
        moments = list(self._profile.sites)
        for moment in reversed(moments[: moments.index(self._fault.trigger)]):
            site = self._profile.sites[moment]
            if site.server and (site.service, site.server) == (self._site.service, self._site.server):
                return moment
        return ""

    def _lasts(self) -> bool:
        """Return whether the fault is still to strike or in force. The first call after its end completes its event."""
        if self._position is None or self._is_over:
            return not self._is_over
        now_ms = self._observed.clock()
        self._is_over = now_ms >= self._began_ms + self._fault.ms
        if self._refused_lives:
            running = {service.life for service in self._world.services if service.running}
            is_quiet = now_ms >= self._last_attempt_ms + max(RETRY_GAP_S, self._test.quiet_s) * 1000
            self._is_over = self._is_over or is_quiet or not self._refused_lives <= running
            if self._is_over:
                event = self._observed.events[self._position]
                seconds = (min(now_ms, self._last_attempt_ms + ATTEMPT_S_MAX * 1000) - self._began_ms) / 1000
                text = f"{event.text} for {seconds:.1f} s"
                self._observed.events[self._position] = event._replace(text=text, seconds=seconds)
        return not self._is_over

    def _on_send(self, call: Call) -> None:
        site = self._site
        if program_of_life(call.life) != site.service or self._awaited_moment:
            return
        is_to_service = site.kind == observed.SERVICE_CALL
        if is_to_service:
            is_aimed = call.name == site.target
        else:
            is_aimed = (API_KEYS.get(site.kind), site.target) in call.requests or call.server == site.server
        if not is_aimed or not self._lasts():
            return
        if self._fault.kind == CALL_REFUSED:
            call.connection.drop(True, self._refuse(call.life))
        elif self._fault.kind == CALL_ERROR and is_to_service:
            delay_s = self._refuse(call.life)
            call.connection.reply(UNAVAILABLE, delay_s)
            call.connection.drop(True, delay_s + REPLY_S)
        elif site.is_kafka or is_to_service:
            self._disturb_reply(call.life, [call.connection])
        else:
            self._connections[call.connection] = call.life

    def _on_http_request(self, life: str, route: str) -> float | None:
        is_aimed = (program_of_life(life), route) == (self._site.service, self._site.target)
        return self._refuse(life) if is_aimed and self._fault.kind == CALL_ERROR and self._lasts() else None

    def _on_event(self, event: Event) -> None:
        self._next_listener(event)
        if event.kind not in WRITES or program_of_life(event.who) != self._site.service:
            return
        moment = moment_of(event, len(self._test.services) > 1)
        if moment == self._awaited_moment:
            self._awaited_moment = ""
        elif self._site.kind == observed.RESPONSE:
            self._loop.call_soon_threadsafe(self._hang_up, event.who)
        elif moment == self._fault.trigger and self._fault.kind in (CALL_NO_REPLY, CALL_SLOW) and self._lasts():
            self._disturb_reply(event.who, [used for used, life in self._connections.items() if life == event.who])

    def _refuse(self, life: str) -> float:
        """Count a refused attempt, and return the time after which it fails."""
        how = "answered with the status 503" if self._fault.kind == CALL_ERROR else "refused"
        self._record(life, f"had each {self._call_name()} {how}")
        self._refused_lives.add(life)
        self._last_attempt_ms = self._observed.clock()
        self._attempt_s = min(ATTEMPT_S_MAX, 2 * self._attempt_s)
        return self._attempt_s

    def _disturb_reply(self, life: str, connections: list[Connection]) -> None:
        if connections and self._fault.kind == CALL_SLOW:
            self._record(life, f"waited {self._fault.ms / 1000:.1f} s for the reply to its {self._call_name()}")
            for connection in connections:
                connection.hold(False, (self._began_ms + self._fault.ms - self._observed.clock()) / 1000)
        elif connections and not self.has_struck:
            self._record(life, f"lost its connection after its {self._call_name()}, before the reply")
            for connection in connections:
                connection.drop(False, REPLY_S)

    def _hang_up(self, life: str) -> None:
        """Let the callers of an instance go away in the middle of its work. Many frameworks then cancel the handler."""
        if not self.has_struck and self._requests.hang_up(observed.service_of(life), self._site.target):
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
        is_named = self._fault.kind == CALL_ERROR or site.kind == observed.SERVICE_CALL
        return f"call of {site.target}" if is_named else f"call to {site.server}"
