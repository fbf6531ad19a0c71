"""`HttpEndpoint` describes one HTTP service: its URLs, trust, client certificate, login, proxy and retries.

A call goes through three layers. `request` retries by the rule in `outages.py`. Each attempt tries the servers in turn,
beginning with the one that last gave a final response, which is one that no retry would change. At each server,
redirects are followed, and `exchange.py` sends each request, through the proxy that `proxies.py` chooses.

Invariants:

* A redirect is followed only within its origin, so no login and no client certificate reaches another server.
* A request that is not repeatable is sent again, by any layer, only if it cannot have been carried out.
* A server gets no request while its `Retry-After` lasts. The current call may wait for the whole pause, and later
  calls hold back for at most `BUSY_S_MAX`.
"""

from base64 import b64decode
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from time import monotonic
from types import MappingProxyType
from typing import NamedTuple
from urllib.parse import SplitResult, urlsplit

from odradek.io.base.http.exchange import RESPONSE_BYTES_MAX, NoResponse, Untrusted, send_request
from odradek.io.base.http.proxies import proxy_for
from odradek.io.base.http.replies import RETRIABLE_STATUSES, Reply
from odradek.io.base.http.security import HttpSecurity
from odradek.io.base.http.urls import origin_of, without_login
from odradek.io.base.notices import NOTICEABLE_S, notify
from odradek.io.base.outages import RETRY_S, Outage
from odradek.io.base.text import lasting

TOO_MANY_REQUESTS = 429
REDIRECTS_MAX = 5
BUSY_S_MAX = 60.0
"""A server that has asked for a longer pause gets another call after this time, because it may have recovered."""


class Policy(NamedTuple):
    """How a kind of service is called."""

    timeout_s: float
    """A request fails when it has made no progress for this long."""
    patience_s: float = 0.0
    """For how long an outage is waited out. Retries end after `RETRY_S` if that is shorter; only the pauses that a
    `Retry-After` asks for may use all of this time."""
    uses_proxy: bool = False
    """Whether the proxy variables apply."""
    follows_redirects: bool = False
    is_address_verified: bool = False
    """If false, a service that has never responded gets less patience, because its address may be mistyped."""
    headers: Mapping[str, str] = MappingProxyType({})
    response_bytes_max: int = RESPONSE_BYTES_MAX


class _Request(NamedTuple):
    method: str
    target: str
    body: bytes
    headers: Mapping[str, str]
    is_repeatable: bool


class _Server:
    """One URL of an endpoint, and what the calls so far have shown about it."""

    def __init__(self, url: SplitResult, authorization: str) -> None:
        self.url = url
        self.authorization = authorization
        self._busy_reply = Reply(TOO_MANY_REQUESTS, b"")
        self._replied_at = -inf
        """The monotonic time at which `_busy_reply`, the last response with a `Retry-After`, has arrived."""

    @property
    def busy_s(self) -> float:
        """What is left of the pause that the server has asked for."""
        elapsed_s = monotonic() - self._replied_at
        return max(0.0, self._busy_reply.retry_after_s - elapsed_s) if elapsed_s < BUSY_S_MAX else 0.0

    def reply(self, send: Callable[[], Reply], is_repeatable: bool) -> Reply:
        """Return the result of `send`. While the server is busy, repeat its last response instead. Raise `NoResponse`
        if that response would suggest that a request which is not repeatable may have been carried out."""
        if self.busy_s:
            if not is_repeatable and self._busy_reply.status != TOO_MANY_REQUESTS:
                text = f"not sent, because the server has asked for a pause, with status {self._busy_reply.status}"
                raise NoResponse(text, sent=False, retriable=True)
            return self._busy_reply
        reply = send()
        if pause_s := reply.retry_after_s:
            self._busy_reply = reply._replace(headers={**reply.headers, "retry-after": f"{pause_s:.3f}"})
            self._replied_at = monotonic()
        return reply


class HttpEndpoint:
    """An HTTP service, whose servers have the `urls`. Each URL may have `user:password@`. Threads may share it.

    The constructor raises `ConfigError` if `security` has a bad login or names a bad file.
    """

    def __init__(self, urls: Sequence[SplitResult], policy: Policy, security: HttpSecurity | None = None) -> None:
        self.urls = [without_login(url) for url in urls]
        self.url = ",".join(self.urls)
        """The URLs for messages and pages. They have no passwords."""
        self._policy = policy
        self._security = security or HttpSecurity()
        self._servers = [_Server(url, self._security.authorization(url)) for url in urls]
        self._current = 0
        """The index of the server that has given the last final response."""
        retry_s = min(RETRY_S, policy.patience_s)
        self._outage = Outage(retry_s, has_responded=policy.is_address_verified, patience_s=policy.patience_s)
        if any(url.scheme == "https" for url in urls):
            self._security.tls_context()

    @property
    def has_login(self) -> bool:
        return any(server.authorization for server in self._servers)

    @property
    def is_anonymous(self) -> bool:
        """Whether requests carry neither a login nor a client certificate."""
        return not (self.has_login or self._security.has_certificate)

    def with_authorization(self, authorization: str) -> HttpEndpoint:
        """Make an endpoint for the same servers that sends this Authorization header. A proxy could read the header of
        a plain request, so only HTTPS may use one."""
        urls = [server.url for server in self._servers]
        is_encrypted = all(url.scheme == "https" for url in urls)
        policy = self._policy if is_encrypted else self._policy._replace(uses_proxy=False)
        endpoint = HttpEndpoint(urls, policy, self._security)
        endpoint._servers = [_Server(url, authorization) for url in urls]
        return endpoint

    def request(
        self,
        method: str,
        target: str,
        body: bytes | Callable[[], bytes] = b"",
        headers: Mapping[str, str] | None = None,
        *,
        is_repeatable: bool = True,
        retries: bool = True,
    ) -> Reply:
        """Send a request for `target` below the URL, until the service gives a final response, or until
        the time for retries is over. Returns the last response, or raises the last `NoResponse`.

        A function as `body` is called for each attempt. Without `retries`, each server is tried once.
        """
        attempts = self._outage.attempts()
        while True:
            request = _Request(method, target, body() if callable(body) else body, headers or {}, is_repeatable)
            outcome = self._attempt(request)
            if isinstance(outcome, Reply):
                self._outage.has_responded = True
                if outcome.status not in RETRIABLE_STATUSES:
                    self._outage.end()
            if retries and _is_retriable(outcome) and _may_resend(request, outcome):
                busy_s = min(server.busy_s for server in self._servers)
                if attempts.pause(busy_s, self._announce_pause):
                    continue
            if isinstance(outcome, NoResponse):
                raise outcome
            return outcome

    def remarks(self, reply: Reply, secrets: Iterable[str] = ()) -> str:
        """The result of `Reply.remarks`, with the endpoint's logins hidden as well as `secrets`."""
        hidden = list(secrets)
        for server in self._servers:
            scheme, _, credentials = server.authorization.partition(" ")
            hidden.append(credentials)
            if scheme == "Basic":
                hidden.append(b64decode(credentials).decode(errors="replace").partition(":")[2])
        return reply.remarks(filter(None, hidden))

    def _announce_pause(self, pause_s: float) -> None:
        if pause_s >= NOTICEABLE_S:
            notify(self.url, f"{self.url} is busy, and has asked for a pause: waiting {lasting(pause_s)}.")

    def _attempt(self, request: _Request) -> Reply | NoResponse:
        """Try each server once. If none gives a final response, return the outcome that a retry may improve."""
        outcomes: dict[str, Reply | NoResponse] = {}
        first = self._current
        for index in (*range(first, len(self._servers)), *range(first)):
            server = self._servers[index]
            try:
                outcome: Reply | NoResponse = server.reply(partial(self._send, server, request), request.is_repeatable)
            except NoResponse as error:
                outcome = error
            if isinstance(outcome, Reply) and outcome.status not in RETRIABLE_STATUSES:
                self._current = index
                return outcome
            if len(self._servers) == 1 or not _may_resend(request, outcome):
                return outcome
            outcomes[self.urls[index]] = outcome
        failures = {url: outcome for url, outcome in outcomes.items() if isinstance(outcome, NoResponse)}
        if len(failures) < len(outcomes):
            return next(outcome for outcome in outcomes.values() if isinstance(outcome, Reply))
        return NoResponse(
            "; ".join(f"{url}: {error}" for url, error in failures.items()),
            sent=any(error.sent for error in failures.values()),
            retriable=any(error.retriable for error in failures.values()),
        )

    def _send(self, server: _Server, request: _Request) -> Reply:
        """Send a request to one server, and follow its redirects within the server's origin. Raises `NoResponse`."""
        policy = self._policy
        try:
            proxy = proxy_for(server.url) if policy.uses_proxy else None
        except ValueError as error:
            raise NoResponse(str(error), sent=False, retriable=False) from None
        login = {"Authorization": server.authorization} if server.authorization else {}
        url = without_login(server.url) + request.target
        for _ in range(1 + REDIRECTS_MAX):
            try:
                reply = send_request(
                    request.method,
                    url,
                    request.body,
                    {**policy.headers, **login, **request.headers},
                    self._security.tls_context() if server.url.scheme == "https" else None,
                    policy.timeout_s,
                    bytes_max=policy.response_bytes_max,
                    proxy=proxy,
                )
            except Untrusted as error:
                advice = f"check the URL and {self._security.spelled('ssl.truststore.location')}"
                raise Untrusted(f"{error}: {advice}", sent=False, retriable=False) from None
            if not (policy.follows_redirects and _stays_at(server.url, request.method, reply)):
                break
            url = reply.location
        return reply


def _is_retriable(outcome: Reply | NoResponse) -> bool:
    return outcome.retriable if isinstance(outcome, NoResponse) else outcome.status in RETRIABLE_STATUSES


def _may_resend(request: _Request, outcome: Reply | NoResponse) -> bool:
    """Whether sending the request again cannot do harm."""
    was_not_carried_out = not outcome.sent if isinstance(outcome, NoResponse) else outcome.status == TOO_MANY_REQUESTS
    return request.is_repeatable or was_not_carried_out


def _stays_at(server: SplitResult, method: str, reply: Reply) -> bool:
    """Whether a response redirects within the origin of `server`, and lets the request keep its method."""
    with suppress(ValueError):
        if reply.location and (method == "GET" or reply.status in (307, 308)):
            return origin_of(urlsplit(reply.location)) == origin_of(server)
    return False
