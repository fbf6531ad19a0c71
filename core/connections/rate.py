"""This module delays new connections while more open per second than `max.connection.creation.rate` allows (KIP-612).

It enforces the rates of the node and of its listeners.  The rates of single addresses are quotas, and are enforced with
those.

Invariant: the connections of a listener are served in the order in which they opened.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from math import floor
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.config.access import connection_rates
from odradek.core.configs import BrokerConfig
from odradek.core.connections.session import Session
from odradek.core.connections.throttling import SECOND, Allowance
from odradek.core.quorum.image import BROKER_RESOURCE
from odradek.core.quorum.ports import ImageServices
from odradek.core.types import Instant, Now

NODE: Final = ""
"""The key of the rate of the whole node, in place of the name of a listener."""

UNTIL_ADMITTED: Final = 2**63 - 1
"""The value of `Session.muted_until` for a new connection that waits because of the connection rate limit. It means no
deadline: the node reads from the connection only once the limit admits it."""


class ConnectionRate:
    """The queue of connections that wait to be admitted.

    If `is_exempt(session)` is true, only the rate of its listener applies to the connection, not that of the node.
    `admit` is called once for each connection, when it may be served.
    """

    def __init__(
        self, broker: ImageServices, is_exempt: Callable[[Session], bool], admit: Callable[[Session, Now, Out], None]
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

    def opened(self, session: Session, now: Now, out: Out) -> None:
        """Admit a new connection, or let it wait."""
        self._apply_settings(now.mono)
        if not self._allowances and not self._waiting:
            self._admit(session, now, out)
            return
        self._waiting.setdefault(session.listener, OrderedDict())[session] = None
        self.expire(now, out)
        if session in self._waiting.get(session.listener, ()):
            out.note("connection waits for max.connection.creation.rate", listener=session.listener)
            session.mute(UNTIL_ADMITTED, out)

    def closed(self, session: Session) -> None:
        """Remove a connection from the queue, if it waits there."""
        waiting = self._waiting.get(session.listener)
        if waiting is not None:
            waiting.pop(session, None)
            if not waiting:
                del self._waiting[session.listener]

    def expire(self, now: Now, out: Out) -> None:
        """Admit the connections that the rates now allow; listeners alternate.  A changed rate applies within a
        second."""
        self._apply_settings(now.mono)
        while self._waiting:
            session = min(
                (next(iter(queue)) for queue in self._waiting.values()), key=lambda head: self._admit_at(head, now)
            )
            if (admit_at := self._admit_at(session, now)) > now.mono:
                self._broker.timers.set(self, min(admit_at, now.mono + SECOND))
                return
            for allowance in self._allowances_of(session):
                allowance.charge(1, now.mono)
            self._waiting[session.listener] = self._waiting.pop(session.listener)
            self.closed(session)
            session.muted_until, session.last_seen = 0, now.mono
            self._admit(session, now, out)
            if not session.closing:
                session.resume_if_drained(out)

    def _admit_at(self, session: Session, now: Now) -> Instant:
        return max(
            (now.mono, *(allowance.paid_until + floor(allowance.price) for allowance in self._allowances_of(session)))
        )

    def _allowances_of(self, session: Session) -> list[Allowance]:
        names = (session.listener,) if self._is_exempt(session) else (session.listener, NODE)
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
        for name, rate in connection_rates(layers).items():
            new = Allowance(max(1, rate), burst if rate else SECOND, now)
            old = before.get(name, new)
            self._allowances[name] = old if (old.price, old.burst) == (new.price, new.burst) else new
