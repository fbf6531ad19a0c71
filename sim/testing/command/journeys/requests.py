"""This module sends the inputs that are journeys of HTTP requests, as the clients behind a load balancer would.

Invariant: a request is sent only to an instance that has accepted its connection, and again only if it got no response
and its input has `retries`. So a request with a successful response must have its effects, and any other request must
have all of them or none.
"""

import asyncio
import time
from collections import deque
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Final
from urllib.parse import urlsplit

from odradek.core.records.build import build
from odradek.core.records.read import Record
from odradek.sim.testing.command.journeys.http_client import TIMEOUT_S, Session, exchange
from odradek.sim.testing.command.journeys.logins import Logins
from odradek.sim.testing.judging.model import Input, Response, ServiceTest, Step, main_step
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import DELIVERY, FAILED, RESPONSE, Partition, located
from odradek.sim.testing.reporting.redaction import without_secret_fields
from odradek.sim.testing.services.stage import Stage

POLL_S: Final = 0.5
BACKOFF_S_MAX: Final = 15.0
"""After a failed request its client pauses, for longer each time, so that one outage does not use up all inputs."""
NOT_SENT: Final = Response(None, attempts=0)
"""The result of a step at whose URL no instance has listened for too long."""


def steps_of(test: ServiceTest) -> list[Step]:
    """Return one step for each route to which the test sends requests."""
    lists = [*test.before.values(), *(request.steps for request in test.spare_requests)]
    return list({step.route: step for steps in lists for step in steps}.values())


def servers_of(stage: Stage, step: Step) -> dict[str, str]:
    """Return the instances that listen at the URL of a step, each with its own host."""
    url = urlsplit(step.url)
    return stage.servers_at(url.hostname or "", url.port or 80)


class Requests:
    """This class holds the HTTP clients of one run. There is one for each `Input.partition` of each route, and it sends
    its journeys one after the other."""

    def __init__(self, stage: Stage, inputs: list[Input], patience_s: float) -> None:
        self.journeys: dict[int, tuple[Response, ...]] = {}
        """The results of the steps of each journey that has ended, by the index of its input."""
        self.responses: dict[int, Response] = {}
        """The last result of each of these journeys."""
        self.abandons = False
        """Whether the clients leave their journeys early, in turn after each step but the last."""
        self.logins = Logins(stage.observed, inputs, self._take_step_of_before)
        self._texts: dict[tuple[str, int], str] = {}
        """The `Input.text` of each journey with the values that it has kept, by its route and its running number."""
        self._stage = stage
        self._inputs = inputs
        self._patience_s = patience_s
        """How long the services may need to recover from the faults."""
        self._queues: dict[Partition, deque[int]] = {}
        """The due requests of each client that is at work. It is sending the first one."""
        self._connections = 0
        self._waiting: dict[asyncio.StreamWriter, tuple[str, str]] = {}
        """The connections on which a client waits for its response, each with its instance and its route."""
        self._failing: dict[str, Response] = {}
        """The routes that have not served their latest request, with the result of that request."""

    def location(self, index: int) -> Location:
        """Return the position by which events and reports name a journey that has ended."""
        journey = self._inputs[index]
        sent = sum(response.attempts > 0 for response in self.journeys[index])
        return (main_step(journey.steps[:sent]).route, 0), journey.number

    def text_of(self, subject: Input) -> str:
        """Return the text by which the report of this run names an input."""
        return self._texts.get((subject.topic, subject.number), subject.text)

    def repeated(self) -> set[int]:
        """Return the journeys in which a request was sent more than once."""
        return {index for index, own in self.journeys.items() if any(response.attempts > 1 for response in own)}

    def release(self, index: int) -> list[asyncio.Task[None]]:
        """Let a request be sent. Returns the task of its client, unless that client is at work already."""
        client = self._inputs[index].topic, self._inputs[index].partition
        is_idle = client not in self._queues
        self._queues.setdefault(client, deque()).append(index)
        return [asyncio.create_task(self._work(client))] if is_idle else []

    def waiting(self) -> dict[Partition, range]:
        """Return the running numbers of the due requests that have no result yet, for each client."""
        numbers = {client: [self._inputs[index].number for index in queue] for client, queue in self._queues.items()}
        return {client: range(own[0], own[-1] + 1) for client, own in numbers.items() if own}

    async def unserved(self, spare_requests: list[Input]) -> str:
        """Send spare requests to each route whose latest request has failed, until one is served. Returns the
        description of a route that stays out of service, or an empty string."""
        for route in list(self._failing):
            began = time.monotonic()
            for attempt, request in enumerate(spare for spare in spare_requests if spare.topic == route):
                await self._send(request)
                if route not in self._failing or time.monotonic() - began >= self._patience_s:
                    break
                await asyncio.sleep(min(BACKOFF_S_MAX, 2**attempt))
            if route in self._failing:
                return f"{time.monotonic() - began:.0f} s after the last input, {route} gives {self._failing[route]}"
        return ""

    async def send_unjudged(self, request: Input, body: bytes) -> None:
        """Send a journey that is no input, with another body in its main step. Any response is right, even none."""
        steps = tuple(step._replace(body=body) if step.route == request.topic else step for step in request.steps)
        await self._send(request._replace(steps=steps, retries=0))
        self._failing.pop(request.topic, None)

    def hang_up(self, instance: str, route: str) -> bool:
        """Close the connections of the clients that wait for an instance, and return whether there was one. An empty
        `route` stands for all."""
        writers = [
            writer for writer, (server, own) in self._waiting.items() if server == instance and route in ("", own)
        ]
        for writer in writers:
            writer.transport.abort()
        return bool(writers)

    async def _work(self, client: Partition) -> None:
        queue = self._queues[client]
        failures = 0
        while queue:
            responses = await self._send(self._inputs[queue[0]])
            index = queue.popleft()
            if responses[0] != NOT_SENT:
                self.journeys[index] = responses
                self.responses[index] = responses[-1]
            if responses[-1] == NOT_SENT:
                break
            failures = 0 if responses[-1].shows_service else failures + 1
            if failures:
                await asyncio.sleep(min(BACKOFF_S_MAX, 2 ** (failures - 1)))
        del self._queues[client]

    async def _take_step_of_before(self, step: Step, session: Session) -> Response:
        (response,) = await self._take_steps([step], session, 0, 0, names_steps=True)
        return response

    async def _send(self, journey: Input) -> tuple[Response, ...]:
        steps = journey.steps
        if self.abandons and len(steps) > 1:
            steps = steps[: 1 + journey.number % (len(steps) - 1)]
        session = await self.logins.session_for(journey.topic)
        renewals = self.logins.renewals
        responses = await self._take_steps(steps, session, journey.number, journey.retries, len(steps) > 1)
        self.logins.note(responses[-1], renewals)
        self._texts.setdefault((journey.topic, journey.number), session.for_report(journey.text))
        self._failing[journey.topic] = responses[-1]
        if responses[-1].shows_service:
            del self._failing[journey.topic]
        return responses

    async def _take_steps(
        self, steps: Sequence[Step], session: Session, number: int, retries: int, names_steps: bool
    ) -> tuple[Response, ...]:
        """Send these steps until one has no success, and return their results. `names_steps` gives each step its own
        moments."""
        responses: list[Response] = []
        for step in steps:
            request = session.completed(step)
            response = NOT_SENT
            for attempt in range(1 + retries):
                if pause_s := min(BACKOFF_S_MAX, 2 ** (attempt - 1)) if attempt else step.wait_s:
                    await asyncio.sleep(pause_s)
                if (result := await self._attempt(request, session, number, names_steps)) == NOT_SENT:
                    break
                response = result._replace(attempts=attempt + 1)
                if response.status is not None:
                    break
            responses.append(response)
            if not response.is_success:
                break
        return tuple(responses)

    async def _attempt(self, request: Step, session: Session, number: int, names_step: bool) -> Response:
        """Send a request to the next instance that listens, and record that as events."""
        deadline = time.monotonic() + self._patience_s
        while (connection := await self._connect(request)) is None:
            if time.monotonic() >= deadline:
                return NOT_SENT
            await asyncio.sleep(POLL_S)
        instance, reader, writer = connection
        observed = self._stage.observed
        life = observed.latest_life(instance)
        route = request.route, 0
        offsets = {route: range(number, number + 1)}
        detail = request.route * names_step
        # As a record batch, the request is followed like any other input. Its path may hold its id.
        record = Record(0, 0, urlsplit(request.url).path.encode(), without_secret_fields(request.body) or None, ())
        batch = number.to_bytes(8) + bytes(build([record]))[8:]
        observed.add(life, DELIVERY, f"received {located(route, number)}", offsets, detail, batches={route: batch})
        self._waiting[writer] = instance, request.route
        with closing(writer):
            received = await exchange(request, reader, writer)
        del self._waiting[writer]
        if received is None:
            return Response(None)
        response = session.accept(request, received)
        tag = "" if response.is_success else FAILED
        observed.add(life, RESPONSE, f"responded to request {number} with {response}", offsets, detail, tag=tag)
        return response

    async def _connect(self, request: Step) -> tuple[str, asyncio.StreamReader, asyncio.StreamWriter] | None:
        servers = list(servers_of(self._stage, request).items())
        if servers:
            self._connections += 1
            instance, host = servers[self._connections % len(servers)]
            with suppress(OSError):
                opening = asyncio.open_connection(host, urlsplit(request.url).port or 80)
                return instance, *await asyncio.wait_for(opening, TIMEOUT_S)
        return None
