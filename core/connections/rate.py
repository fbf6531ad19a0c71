"""This module delays new connections while more open per second than `max.connection.creation.rate` allows (KIP-612).

It enforces the rates of the node and of its listeners, and after them the quota `connection_creation_rate` of the
connection's address.

Invariant: the connections of a listener are served in the order in which they opened.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from math import floor
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.config.access import CONNECTION_RATE, limits_by_listener
from odradek.core.config.values import BrokerConfig
from odradek.core.connections.ports import AcceptorServices
from odradek.core.connections.refusals import close_for_bound
from odradek.core.connections.session import Session
from odradek.core.connections.throttling import SECOND, Allowance
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.types import MS, Instant, Now

NODE: Final = ""
"""The key of the rate of the whole node, in place of the name of a listener."""

ADMITTED_PER_STEP: Final = 100
"""The most connections that are admitted at once, for example when a rate is lifted. Each may bring a request."""


class AddressDelay(NamedTuple):
    """The timer that ends a connection's wait for the quota of its address."""

    rate: ConnectionRate
    session: Session

    def expire(self, now: Now, out: Out) -> None:
        """Admit or close the connection."""
        self.rate.end_delay(self.session, now, out)


class ConnectionRate:
    """The queue of connections that wait to be admitted.

    If `is_exempt(listener)` is true, only the rate of that listener applies to its connections.
    `admit` is called once for each connection, when it may be served.
    """

    def __init__(
        self, broker: AcceptorServices, is_exempt: Callable[[str], bool], admit: Callable[[Session, Now, Out], None]
    ) -> None:
        self._broker = broker
        self._is_exempt = is_exempt
        self._admit = admit
        self._config: BrokerConfig | None = None
        """The settings from which `_allowances` were made."""
        self._allowances: dict[str, Allowance] = {}
        self._waiting: dict[str, OrderedDict[Session, None]] = {}
        """The new connections that wait to be admitted, by listener. The listener whose connection was admitted most
        recently is at the end, so that listeners take turns."""
        self._delayed: dict[Session, bool] = {}
        """The connections that wait for the quota of their address, each with whether it is admitted afterwards."""
        self._charged: dict[Session, list[Allowance]] = {}
        """The allowances to which each connection was charged, for `refund`."""

    def opened(self, session: Session, now: Now, out: Out) -> None:
        """Admit a new connection, or let it wait."""
        self._apply_settings(now.mono)
        if not self._allowances and not self._waiting:
            self._charge_address(session, now, out)
            return
        self._waiting.setdefault(session.listener, OrderedDict())[session] = None
        self.expire(now, out)

    def refund(self, session: Session) -> None:
        """Forget a connection that is no client's, and give back what it was charged."""
        for allowance in self._charged.get(session, ()):
            allowance.paid_until -= floor(allowance.price)
        self.forget(session)

    def forget(self, session: Session) -> None:
        """Forget a connection, whether it waits or not."""
        self._dequeue(session)
        self._charged.pop(session, None)
        if self._delayed.pop(session, None) is not None:
            self._broker.timers.cancel(AddressDelay(self, session))

    def _dequeue(self, session: Session) -> None:
        waiting = self._waiting.get(session.listener)
        if waiting is not None:
            waiting.pop(session, None)
            if not waiting:
                del self._waiting[session.listener]

    def expire(self, now: Now, out: Out) -> None:
        """Admit the connections that the rates now allow; listeners alternate.  A changed rate applies within a
        second."""
        self._apply_settings(now.mono)
        for _ in range(ADMITTED_PER_STEP):
            if not self._waiting:
                return
            session = min(
                (next(iter(queue)) for queue in self._waiting.values()), key=lambda head: self._admit_at(head, now)
            )
            if (admit_at := self._admit_at(session, now)) > now.mono:
                self._broker.timers.set(self, min(admit_at, now.mono + SECOND))
                return
            for allowance in self._allowances_of(session):
                self._charge(session, allowance, now)
            self._waiting[session.listener] = self._waiting.pop(session.listener)
            self._dequeue(session)
            self._charge_address(session, now, out)
        self._broker.timers.set(self, now.mono + MS)

    def _charge(self, session: Session, allowance: Allowance, now: Now) -> Instant:
        self._charged.setdefault(session, []).append(allowance)
        return allowance.charge(1, now.mono)

    def _charge_address(self, session: Session, now: Now, out: Out) -> None:
        """Admit a connection when the quota of its address allows it. If a delay of a second is not enough, the
        connection is closed after that second."""
        broker = self._broker
        has_quota = broker.access.quotas and not self._is_exempt(session.listener)
        allowance = broker.throttler.allowance_of_address(session.peer[0], now.mono) if has_quota else None
        if allowance is not None and allowance.paid_until + allowance.price > now.mono + SECOND:
            self._delayed[session] = False
            broker.timers.set(AddressDelay(self, session), now.mono + SECOND)
        elif allowance is not None and self._charge(session, allowance, now) > now.mono:
            self._delayed[session] = True
            broker.throttler.delayed_ms += (allowance.paid_until - now.mono) // MS
            broker.timers.set(AddressDelay(self, session), allowance.paid_until)
        else:
            self._admit(session, now, out)

    def end_delay(self, session: Session, now: Now, out: Out) -> None:
        """Admit or close a connection that has waited for the quota of its address."""
        if self._delayed.pop(session):
            self._admit(session, now, out)
        else:
            bound = "its address opens connections faster than its quota allows"
            close_for_bound(session, bound, out, "the quota connection_creation_rate")

    def _admit_at(self, session: Session, now: Now) -> Instant:
        return max(
            (now.mono, *(allowance.paid_until + floor(allowance.price) for allowance in self._allowances_of(session)))
        )

    def _allowances_of(self, session: Session) -> list[Allowance]:
        names = (session.listener,) if self._is_exempt(session.listener) else (session.listener, NODE)
        return [self._allowances[name] for name in dict.fromkeys(names) if name in self._allowances]

    def _apply_settings(self, now: Instant) -> None:
        """Rebuild the allowances if the settings have changed.

        A rate of 0 admits one connection per second, as in Kafka, so that a client can still correct the setting.
        """
        config, settings = self._broker.config, self._broker.metadata.image.settings
        if config is self._config:
            return
        self._config, before = config, self._allowances
        layers = (config.properties, settings(BROKER_RESOURCE, ""), settings(BROKER_RESOURCE, str(config.node_id)))
        burst = max(1, config.quota_window_num - 1) * config.quota_window_size_seconds * SECOND
        self._allowances = {}
        for name, rate in limits_by_listener(CONNECTION_RATE, layers).items():
            new = Allowance(max(1, rate), burst if rate else SECOND, now)
            old = before.get(name, new)
            self._allowances[name] = old if (old.price, old.burst) == (new.price, new.burst) else new
