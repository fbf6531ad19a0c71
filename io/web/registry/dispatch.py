"""The dispatcher chooses where a request to the registry is handled.

Every request is first decided on this instance's own state. If it changes nothing, that result is the response.
Otherwise the request goes to this instance's writer if this instance is the leader, and is forwarded to the leader if
not.

Invariant: a request is forwarded at most once. An instance whose state may be behind reads the topic to its end before
it responds with "not found", and before it responds to anything but a GET. With the header CURRENT, which
brokers send to validate schema ids, it does so for every request, and fails if it cannot.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from odradek.io.base.http.replies import Reply
from odradek.io.base.http.security import HttpSecurity
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.web.registry.budget import Budget
from odradek.io.web.registry.client import NoAnswer, forward
from odradek.io.web.registry.deciding import Decision, NeedsTime
from odradek.io.web.registry.election import Election, Term
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.lane import Lane
from odradek.io.web.registry.responses import HttpResponse, success
from odradek.io.web.registry.rules.call import Change
from odradek.io.web.registry.rules.library import Library
from odradek.io.web.registry.rules.routes import route
from odradek.io.web.registry.topic import Tail
from odradek.io.web.registry.writer import Deposed, Writer

ANSWER_S = 25.0
"""The time after which a request fails with a timeout."""
LEADER_WAIT_S = 15.0
"""How long a change waits for a leader. This is longer than the group takes to replace a leader that was killed."""

CATCH_UP_S = 3.0
SLOW_THREADS = 4
PAUSE_S = 0.05
SUCCESSOR_CHECK_S = 0.5
FORWARDED, TOPIC = "x-forward", "x-odradek-topic"
CURRENT = "x-odradek-current"


class RegistryRequest(NamedTuple):
    """An HTTP request to the registry. The names of its headers are in lower case."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes


class Dispatcher:
    """The dispatcher of one registry instance. It runs blocking work in `Lane`s, which are queues with threads of their
    own.

    `trust` verifies the certificates of other instances. `secure` is True if requests arrive over TLS. `log` logs a
    line.
    """

    def __init__(
        self,
        library: Library,
        tail: Tail,
        election: Election,
        connect: Callable[[], Client],
        trust: HttpSecurity,
        secure: bool,
        log: Callable[[str], None],
    ) -> None:
        self._library = library
        self._tail = tail
        self._election = election
        self._trust = trust
        self._secure = secure
        self._prober, producer = connect(), connect()
        self._prober.patience_s = CATCH_UP_S
        self._writer = Writer(producer, tail, log)
        self._deciding, self._forwarding = Lane("decisions"), Lane("forwarding")
        self._deciding_slowly = Lane("long decisions", threads=SLOW_THREADS)
        self._writing, self._probing = Lane("writer", producer.close), Lane("catch-up", self._prober.close)
        self._forwarding_to = ""
        self._caught_up_at = 0.0

    def close(self) -> None:
        for lane in (self._deciding, self._deciding_slowly, self._forwarding, self._writing, self._probing):
            lane.close()

    async def answer(self, request: RegistryRequest) -> HttpResponse:
        """Handle a request, and return its response. Raises `RegistryError`."""
        own = self._tail.place.topic
        if request.headers.get(TOPIC, own) != own:
            why = f"the leader has the topic {own}, not {brief(request.headers[TOPIC])}"
            raise RegistryError(Code.FORWARDING, f"Two registries share one group: {why}. Give each its own --group")
        budget = Budget()
        decision = Decision(route(self._library, request.method, request.target, request.body), self._tail, budget)
        try:
            async with asyncio.timeout(ANSWER_S):
                if request.headers.get(CURRENT) == "true":
                    await self._require_current_state()
                change = await self._decide(decision, cautious=request.method != "GET")
                return await self._change(request, decision) if change.entries else success(change.answer)
        except TimeoutError:
            why = "a change may or may not have been stored"
            raise RegistryError(Code.TIMEOUT, f"The request took more than {ANSWER_S:.0f} s: {why}") from None
        finally:
            budget.cancel()

    def _may_be_behind(self) -> bool:
        term = self._election.term
        return term is None or not self._writer.is_current(term.generation)

    async def _require_current_state(self) -> None:
        arrived = time.monotonic()
        if self._may_be_behind():
            await self._catch_up()
            if self._caught_up_at < arrived:
                raise RegistryError(Code.TIMEOUT, "This instance cannot read its topic, so it may lack new schemas")

    async def _decide(self, decision: Decision, cautious: bool) -> Change:
        if self._may_be_behind():
            if not cautious:
                try:
                    return await self._decide_now(decision)
                except RegistryError as error:
                    if error.status != 404:
                        raise
            await self._catch_up()
        return await self._decide_now(decision)

    async def _decide_now(self, decision: Decision) -> Change:
        if decision.routed.quick:
            return decision.at_once()
        with suppress(NeedsTime):
            return await self._deciding.run(decision.briefly)
        return await self._deciding_slowly.run(decision.slowly)

    async def _catch_up(self) -> None:
        """Wait until the state has reached the end of the topic. Requests that wait together share one ListOffsets
        request. If no broker can be reached, the state is used as it is."""
        arrived = time.monotonic()

        def job() -> None:
            if self._caught_up_at <= arrived:
                began = time.monotonic()
                self._tail.wait_for(self._tail.end(self._prober), CATCH_UP_S)
                self._caught_up_at = began

        with suppress(ClientError, RegistryError, TimeoutError):
            async with asyncio.timeout(CATCH_UP_S):
                await self._probing.run(job)

    async def _change(self, request: RegistryRequest, decision: Decision) -> HttpResponse:
        deadline = time.monotonic() + LEADER_WAIT_S
        failure = RegistryError(Code.NO_LEADER, "The leader is not known: an election is in progress")
        while time.monotonic() < deadline:
            term = self._election.term
            if self._election.vacancy:
                raise RegistryError(Code.NO_LEADER, f"There is no leader: {self._election.vacancy}")
            if term is not None and term.own:
                try:
                    with suppress(Deposed):
                        return success(await self._writing.run(partial(self._commit, decision, term)))
                except NeedsTime:
                    await self._deciding_slowly.run(decision.slowly)
                    deadline = time.monotonic() + LEADER_WAIT_S
            elif term is not None:
                try:
                    return await self._forward(request, term)
                except NoAnswer as error:
                    failure = RegistryError(Code.FORWARDING, f"Cannot forward the request to the leader: {error}")
                    if not error.passing or (error.sent and request.method == "DELETE"):  # `latest` may have moved.
                        break
            await asyncio.sleep(PAUSE_S)
        raise failure

    def _commit(self, decision: Decision, term: Term) -> object:
        if self._election.term != term:
            raise Deposed
        return self._writer.commit(decision.for_writer, term.generation)

    async def _forward(self, request: RegistryRequest, term: Term) -> HttpResponse:
        if FORWARDED in request.headers:
            raise RegistryError(Code.NO_LEADER, "The leader has just changed: try again")
        if self._secure and not term.url.startswith("https:"):
            raise RegistryError(Code.FORWARDING, f"The leader {term.url} has no TLS: start it with --https-cert")
        headers = {FORWARDED: "true", TOPIC: self._tail.place.topic}
        if "authorization" in request.headers:
            headers["authorization"] = request.headers["authorization"]

        def job() -> Reply:
            return forward(term.url, self._trust, request.method, request.target, request.body, headers, LEADER_WAIT_S)

        reply = await self._while_leading(term.url, job)
        if reply.status == 500 and b'"error_code":%d' % Code.NO_LEADER in reply.body:
            raise NoAnswer("it has changed", sent=False, passing=True)
        await self._catch_up()  # The client may read its own change here next.
        return HttpResponse(reply.status, reply.body)

    async def _while_leading(self, url: str, job: Callable[[], Reply]) -> Reply:
        """Run `job`, which forwards a request to the leading registry instance at `url`. Raises `NoAnswer` as soon as
        another instance is elected. Requests to a new leader get their own queue and threads, so that they do not wait
        behind a leader that hangs."""
        if url != self._forwarding_to:
            self._forwarding.close()
            self._forwarding, self._forwarding_to = Lane("forwarding"), url
        pending = self._forwarding.run(job)
        try:
            while not (await asyncio.wait([pending], timeout=SUCCESSOR_CHECK_S))[0]:
                if (term := self._election.term) is not None and term.url != url:
                    raise NoAnswer("it was replaced before it answered", sent=True, passing=True)
            return pending.result()
        finally:
            pending.cancel()
