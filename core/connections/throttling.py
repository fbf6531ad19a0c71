"""This module charges requests to quotas, and stops reading from connections that are over one (KIP-13, KIP-124,
KIP-219).

Each user, client id or address has an `Allowance` for each of its quotas.  Usage is converted to time at the quota's
rate.  If that time reaches into the future, the connection is muted until then.

Invariant: a request is never rejected here.  It is served, its response reports the throttle time, and the next request
is read after that delay.
"""

from __future__ import annotations

from enum import Enum
from math import floor
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.config.values import BrokerConfig
from odradek.core.connections.throttle_notes import QuotaDelay, ThrottleNotes
from odradek.core.effects import FileSlice
from odradek.core.limits import Limits
from odradek.core.security import quota
from odradek.core.security.access import AccessRules
from odradek.core.types import MS, ConnId, Instant, Now
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.connections.session import Call, Session
    from odradek.core.wire.fetch import FetchRequest, FetchResponse
    from odradek.core.wire.topics import CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse
    from odradek.core.wire.trash import RestoreTopicsResponse

SECOND: Final = 1000 * MS
DEBT_NS_MAX: Final = 60 * SECOND
"""The longest delay that a client can owe for exceeding a quota. Debt beyond this is forgiven, because a client that
times out and resends would otherwise never pay it back."""

DELAY_MS_MAX: Final = 2**31 - 1
NAME_CHARS: Final = 256
"""Clients whose names agree in this many leading characters share one allowance of a default quota."""

MEASURE: Final = "request time is measured"
"""The text of the note (log event) that makes the driver start measuring request time, which it reports in `Spent`
events. With the field `wanted=False`, the note makes it stop."""


class Meter(Enum):
    """A meter names the quota to which the requests of an API are charged. Whatever the meter, their processing time is
    charged to the request quota too."""

    REQUEST_TIME = quota.REQUEST_PERCENTAGE
    PRODUCED_BYTES = quota.PRODUCE_RATE
    """The size of the request is charged to the client's produce quota."""
    FETCHED_BYTES = quota.FETCH_RATE
    """The records in the response are charged to the client's fetch quota. The request must have a field `max_bytes`,
    which the node lowers to what is left of the quota."""
    CHANGED_PARTITIONS = quota.MUTATION_RATE
    """The partitions that the request changes are charged to the controller mutation quota. The active controller
    charges them (`requests/mutations.py`), and this node delays the client's connection."""


class Exempt(NamedTuple):
    """Declares that the requests of an API are neither charged to a quota nor delayed."""

    reason: str


class Quota(NamedTuple):
    """The quota that the requests of an API are charged to."""

    meter: Meter
    exempt: Exempt | None = None


class Allowance:
    """This is what one user, client id or address has used of one quota: a token bucket, kept as a single instant."""

    __slots__ = ("burst", "paid_until", "price")

    def __init__(self, rate: float, burst: int, now: Instant) -> None:
        self.price = SECOND / rate
        """The nanoseconds that one unit of usage costs."""
        self.burst = burst
        """The most unused time that can be saved up, in nanoseconds."""
        self.paid_until = now - burst
        """The instant at which all usage so far is paid for. The client is over its quota while this is in the
        future."""

    def charge(self, units: int, now: Instant) -> Instant:
        """Charge this many units, and return the new `paid_until`."""
        paid, oldest = self.paid_until, now - self.burst
        if paid < oldest:
            paid = oldest
        elif paid > now:
            paid = min(paid, now + DEBT_NS_MAX)
        self.paid_until = paid = paid + floor(units * self.price)
        return paid


class QuotaState:
    """The quota allowances of a connection. They are valid for one client id and one version of the quota rules."""

    __slots__ = ("allowances", "changes", "client_id", "fetch_delay", "fetch_max_bytes")

    def __init__(self, client_id: str | None, changes: int, *allowances: Allowance | None) -> None:
        self.client_id = client_id
        self.changes = changes
        self.allowances = allowances
        """The allowances for produced bytes, fetched bytes and request time, in this order."""
        self.fetch_max_bytes = 0
        """The `max_bytes` of the last fetch, before the quota on fetched bytes lowered it."""
        self.fetch_delay: QuotaDelay | None = None
        """The delay of the fetch in progress for the quota on request time. It is noted with the response."""


class Muted(NamedTuple):
    """The timer that ends the throttling of a muted connection."""

    throttler: Throttler
    session: Session

    def expire(self, now: Now, out: Out) -> None:
        """Read again if the delay is over, or if the quotas of the connection changed."""
        self.throttler.review(self.session, now.mono, out)


class Throttler:
    """This class holds the allowances on one node, and mutes connections. It need not be called while `rules` has no
    quotas."""

    __slots__ = (
        "_allowances",
        "_config",
        "_limits",
        "_measuring",
        "_notes",
        "_rules",
        "_sessions",
        "_swept",
        "_timers",
        "delayed_ms",
    )

    def __init__(
        self,
        config: BrokerConfig,
        limits: Limits,
        rules: AccessRules,
        timers: Timers,
        sessions: dict[ConnId, Session],
        notes: ThrottleNotes,
    ) -> None:
        self._config = config
        self._limits = limits
        self._rules = rules
        self._timers = timers
        self._sessions = sessions
        self._notes = notes
        self._allowances: dict[tuple[str, quota.Entity, float], Allowance] = {}
        self._swept: Instant = -SECOND
        self._measuring = False
        self.delayed_ms = 0
        """The sum of all delays that quotas have imposed on this node's clients, in milliseconds."""

    def charge(self, call: Call[Any], declared: Quota, size: int, out: Out) -> None:
        """Charge a request of `size` bytes, which arrived on a listener for clients, as its API declares. Traffic
        between nodes is never charged."""
        session, now = call.session, call.received
        meter, exempt = declared
        if exempt is not None or call.is_node_traffic:
            session.quota_state = None
            return
        quota_state = session.quota_state
        if quota_state is None or quota_state.client_id != call.client_id or quota_state.changes != self._rules.changes:
            quota_state = session.quota_state = self._new_quota_state(session, call.client_id, now, out)
        produce, fetch, time = quota_state.allowances
        if meter is Meter.PRODUCED_BYTES:
            if produce is not None and produce.charge(size, now) > now:
                self.delay(call, quota.PRODUCE_RATE, produce.paid_until, out)
        elif meter is Meter.FETCHED_BYTES and fetch is not None:
            saved = min(now - fetch.paid_until, fetch.burst)
            quota_state.fetch_max_bytes = call.body.max_bytes
            call.body.max_bytes = min(call.body.max_bytes, int(max(saved, SECOND // 10) / fetch.price) + 1)
            call.response_hooks += (self._charge_fetched,)
        elif meter is Meter.CHANGED_PARTITIONS:
            call.response_hooks += (self._mute_for_mutations,)
        if time is not None and time.paid_until > now and (call.api_key != ApiKey.PRODUCE or call.body.acks):
            until = min(time.paid_until, now + self._config.quota_window_size_seconds * SECOND)
            self.delay(call, quota.REQUEST_PERCENTAGE, until, out)

    def requested_max_bytes(self, call: Call[FetchRequest]) -> int:
        """Return the `max_bytes` with which the last fetch of a connection has arrived."""
        quota_state = call.session.quota_state
        if quota_state is not None and self._charge_fetched in call.response_hooks:
            return quota_state.fetch_max_bytes
        return int(call.body.max_bytes)

    def charge_if_within_quota(self, call: Call, size: int, now: Instant) -> bool:
        """Charge a Produce request of `size` bytes if it stays within its client's quotas, and return whether it was
        charged. This is a fast path: after False nothing was charged, and the caller must use `charge`."""
        quota_state = call.session.quota_state
        if quota_state is None or quota_state.client_id != call.client_id or quota_state.changes != self._rules.changes:
            return False
        produce, _, time = quota_state.allowances
        if time is not None and time.paid_until > now:
            return False
        if produce is not None:
            oldest = now - produce.burst
            paid = (oldest if produce.paid_until < oldest else produce.paid_until) + floor(size * produce.price)
            if paid > now:
                return False
            produce.paid_until = paid
        return True

    def spent(self, session: Session | None, nanoseconds: int, now: Instant, out: Out) -> None:
        """Charge the time that the driver has worked for a connection to its request quota."""
        if not self._rules.quotas:
            self._measure(out, wanted=False)
        elif session is not None and session.quota_state is not None and (time := session.quota_state.allowances[2]):
            time.charge(nanoseconds, now)

    def allowance_of_address(self, host: str, now: Instant) -> Allowance | None:
        """The allowance of an address for new connections; None if it has no limit."""
        return self._allowance(quota.CONNECTION_RATE, quota.of_host(self._rules.quotas, host), now)

    def allowance_of(self, key: str, session: Session, client_id: str | None, now: Instant) -> Allowance | None:
        """The allowance of a client for one quota; None if it has no limit."""
        return self._allowance(key, self._quota_of(key, session, client_id), now)

    def delay(self, call: Call, key: str, until: Instant, out: Out) -> None:
        """Mute the connection of a call until the instant `until` for the quota `key`, and report the throttle time in
        the call's response."""
        delay = self._mute(call, key, until, out)
        quota_state = call.session.quota_state
        if delay is not None and quota_state is not None and call.api_key in (ApiKey.FETCH, ApiKey.SHARE_FETCH):
            quota_state.fetch_delay = delay
            call.response_hooks += (self._note_fetch_delay,)
        elif delay is not None:
            self._notes.note_request(call, delay)
        call.response_hooks += (_set_throttle_time,)

    def mute_for_memory(self, session: Session, until: Instant, out: Out) -> None:
        """Mute a connection for a moment, until the instant `until`. That is no delay of a quota, so neither the
        metrics nor a response report it."""
        if until > session.muted_until and not session.closing:
            session.mute(until, out)
            self._timers.set(Muted(self, session), until)

    def review(self, session: Session, now: Instant, out: Out) -> None:
        """Unmute a connection whose delay is over. This runs each second, so that a change of its quota ends a long
        delay."""
        if session.closing:
            return
        before = session.quota_state
        if before is not None and before.changes != self._rules.changes:
            session.quota_state = self._new_quota_state(session, before.client_id, now, out)
            if session.quota_state.allowances != before.allowances:
                session.muted_until = now
        if session.muted_until > now:
            self._timers.set(Muted(self, session), min(session.muted_until, now + SECOND))
        else:
            session.muted_until = 0
            session.resume_if_drained(out)

    def _mute(self, call: Call, key: str, until: Instant, out: Out) -> QuotaDelay | None:
        """Mute the connection of a call for the quota `key`. Returns the further delay, if it has a millisecond."""
        session, now = call.session, call.received
        if until <= session.muted_until or session.closing:
            return None
        further_ms = (until - max(now, session.muted_until)) // MS
        self.delayed_ms += further_ms
        session.mute(until, out)
        self._timers.set(Muted(self, session), min(until, now + SECOND))
        entity_and_rate = self._quota_of(key, session, call.client_id)
        return QuotaDelay(key, entity_and_rate and entity_and_rate[1], further_ms) if further_ms > 0 else None

    def _quota_of(self, key: str, session: Session, client_id: str | None) -> tuple[quota.Entity, float] | None:
        return quota.of_client(self._rules.quotas, key, session.principal.partition(":")[2], client_id or "")

    def _note_fetch_delay(self, call: Call, response: FetchResponse, out: Out) -> None:
        quota_state = call.session.quota_state
        if quota_state is not None and quota_state.fetch_delay is not None:
            self._notes.note_fetch(call, quota_state.fetch_delay, response)
            quota_state.fetch_delay = None

    def _charge_fetched(self, call: Call, response: FetchResponse, out: Out) -> None:
        quota_state = call.session.quota_state
        allowance = (
            quota_state.allowances[1] if quota_state is not None and quota_state.client_id == call.client_id else None
        )
        allowance = allowance or self.allowance_of(quota.FETCH_RATE, call.session, call.client_id, call.received)
        # The field `records` can also hold plain bytes, but the handlers of Fetch always fill it with chunks.
        chunks: list[Any] = [
            chunk for topic in response.responses for part in topic.partitions for chunk in part.records or ()
        ]
        size = sum(chunk.size if isinstance(chunk, FileSlice) else len(chunk) for chunk in chunks)
        if allowance is not None and allowance.charge(size, call.received) > call.received:
            if delay := self._mute(call, quota.FETCH_RATE, allowance.paid_until, out):
                self._notes.note_fetch(call, delay, response)
            _set_throttle_time(call, response, out)

    def _mute_for_mutations(
        self,
        call: Call,
        response: CreateTopicsResponse | CreatePartitionsResponse | DeleteTopicsResponse | RestoreTopicsResponse,
        out: Out,
    ) -> None:
        """Stop reading from the client's connection for the throttle time in the controller's response. The controller
        enforces the quota on partition mutations, but only this node has the connection to the client."""
        until = call.received + response.throttle_time_ms * MS
        if response.throttle_time_ms and (delay := self._mute(call, quota.MUTATION_RATE, until, out)):
            self._notes.note_request(call, delay)

    def _new_quota_state(self, session: Session, client_id: str | None, now: Instant, out: Out) -> QuotaState:
        keys = (quota.PRODUCE_RATE, quota.FETCH_RATE, quota.REQUEST_PERCENTAGE)
        quota_state = QuotaState(
            client_id, self._rules.changes, *(self.allowance_of(key, session, client_id, now) for key in keys)
        )
        if quota_state.allowances[2] is not None:
            self._measure(out, wanted=True)
        return quota_state

    def _measure(self, out: Out, *, wanted: bool) -> None:
        if wanted != self._measuring:
            self._measuring = wanted
            out.note(MEASURE, wanted=wanted)

    def _allowance(
        self, key: str, entity_and_rate: tuple[quota.Entity, float] | None, now: Instant
    ) -> Allowance | None:
        """Return the allowance for a quota, creating it if needed. When the table is full, all further clients with the
        same rate share one allowance."""
        if entity_and_rate is None:
            return None
        entity, rate = entity_and_rate
        table_key = (key, tuple((kind, name and name[:NAME_CHARS]) for kind, name in entity), rate)
        if table_key not in self._allowances and not self._has_capacity(now):
            table_key = (key, (), rate)
        if table_key not in self._allowances:
            config = self._config
            seconds = max(1, config.quota_window_num - 1) * config.quota_window_size_seconds
            if key == quota.MUTATION_RATE:
                seconds = config.controller_quota_window_num * config.controller_quota_window_size_seconds
            units = rate * SECOND / 100 if key == quota.REQUEST_PERCENTAGE else rate
            self._allowances[table_key] = Allowance(units, seconds * SECOND, now)
        return self._allowances[table_key]

    def _has_capacity(self, now: Instant) -> bool:
        """Return whether the table of allowances (the clients' token buckets) can take another. A full table first
        drops the buckets that have refilled completely, because a new bucket would be the same."""
        if len(self._allowances) >= self._limits.quota_allowances and now - self._swept >= SECOND:
            self._swept = now
            self._allowances = {
                table_key: allowance
                for table_key, allowance in self._allowances.items()
                if allowance.paid_until > now - allowance.burst
            }
            for session in self._sessions.values():
                if session.quota_state is not None:
                    session.quota_state.changes = -1
        return len(self._allowances) < self._limits.quota_allowances


def delay_ms(until: Instant, now: Instant) -> int:
    """Return the throttle time for a response: the milliseconds until `until`, rounded up."""
    return min(max(0, -((now - until) // MS)), DELAY_MS_MAX)


def _set_throttle_time(call: Call, response: object, out: Out) -> None:
    if hasattr(response, "throttle_time_ms"):
        response.throttle_time_ms = max(response.throttle_time_ms, delay_ms(call.session.muted_until, call.received))
