"""This module takes the steps of `before`, and logs in again if a restart or the passing of time has ended the login.

As a real client does, it notices that by a refused request. It does not repeat that request, which may have effects.

Invariant: only a step that has given the client a cookie or a token is taken again, unless the service refuses that
too. Other steps may create data, which would then be there twice.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from odradek.sim.testing.command.journeys.http_client import Session
from odradek.sim.testing.judging.model import SETUP, Input, Response, Step
from odradek.sim.testing.observing.observed import START, Observed
from odradek.sim.testing.reporting.redaction import is_secret_field
from odradek.sim.testing.scenarios.world import PromiseBroken

LOGIN_S_MIN: Final = 30
"""No login expires sooner than this."""
CLIENT_ERROR: Final = 400
NOT_LOGGED_IN: Final = (401, 403, 419, 440)
"""A request without a login gets one of these statuses, or is sent to a page for the login."""

TakeStep = Callable[[Step, Session], Awaitable[Response]]


class Logins:
    """This class holds what the steps of `ServiceTest.before` have kept."""

    def __init__(self, observed: Observed, inputs: Sequence[Input], take_step: TakeStep) -> None:
        self.renews = False
        """Whether an ended login is renewed. It is not in the references, which must show what is usually refused."""
        self.renewals = 0
        self._observed = observed
        self._take_step = take_step
        self._headers = {value for journey in inputs for step in journey.steps for _, value in step.headers if value}
        self._sessions = {"": Session(observed.secrets)}
        """The cookies and values, by the keys of `ServiceTest.before`. So are the next two."""
        self._steps: dict[str, list[Step]] = {}
        self._login_steps: dict[str, list[Step]] = {}
        self._position = 0
        """The number of events at the latest login."""
        self._has_ended = False
        self._lock = asyncio.Lock()

    async def prepare(self, before: dict[str, list[Step]]) -> None:
        """Take the steps that run before the inputs. Raises `PromiseBroken` if one has no success."""
        self._steps = before
        for route, steps in before.items():
            session = self._sessions[route] = Session(self._observed.secrets, self._sessions[""])
            for step in steps:
                cookies_set = session.cookies_set
                if not (response := await self._take_step(step, session)).is_success:
                    raise PromiseBroken(f"{SETUP}: {step.route} got {response}. Check that step")
                if session.cookies_set > cookies_set or any(map(self._is_token, step.keep.items())):
                    self._login_steps.setdefault(route, []).append(step)
        self._position = len(self._observed.events)

    async def session_for(self, route: str) -> Session:
        """Return the session with which a journey begins."""
        if self._has_ended:
            async with self._lock:
                if self._has_ended:  # Another client may have logged in meanwhile.
                    await self._renew()
        return Session(self._observed.secrets, self._sessions.get(route, self._sessions[""]))

    def note(self, response: Response, renewals: int) -> None:
        """Note the last response of a journey that has begun after so many renewals."""
        status = response.status
        is_refused = not response.is_success and status and (status < CLIENT_ERROR or status in NOT_LOGGED_IN)
        if is_refused and renewals == self.renewals:
            self.renew_if_in_doubt()

    def renew_if_in_doubt(self) -> None:
        """Log in before the next journey if a service has restarted since the latest login, or that is old."""
        if self.renews and self._login_steps:
            events = self._observed.events[self._position - 1 :]
            is_old = self._observed.clock() >= events[0].ms + LOGIN_S_MIN * 1000
            self._has_ended |= is_old or any(event.kind == START for event in events)

    async def _renew(self) -> None:
        for route, session in self._sessions.items():
            if route:
                session.update(self._sessions[""])
            responses = [await self._take_step(step, session) for step in self._login_steps.get(route, ())]
            if not all(response.shows_service for response in responses):
                return  # The service is still down, so the next journey tries again.
            if not all(response.is_success for response in responses):  # The user may have to register again.
                for step in self._steps[route]:
                    await self._take_step(step, session)
        self._has_ended = False
        self._position = len(self._observed.events)
        self.renewals += 1

    def _is_token(self, kept: tuple[str, str]) -> bool:
        name = f"{{{kept[0]}}}".encode()
        return any(map(is_secret_field, kept)) or any(name in header for header in self._headers)
