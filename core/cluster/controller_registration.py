"""Registers a controller that is not a broker with the active controller: its listeners and supported features
(KIP-919).

Knows: whether the registration was committed since this process started.  Does not know: how the active controller
decides.
Invariant: the request is repeated until it succeeds or is rejected for good; one request is in flight at a time.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.cluster.links import Unanswered
from odradek.core.errors import ErrorCode
from odradek.core.machine import Out
from odradek.core.quorum.brokers import UNWELCOME, unwelcome
from odradek.core.quorum.features import supported
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.brokers import (
    ControllerRegistrationRequest,
    ControllerRegistrationRequestFeature,
    ControllerRegistrationRequestListener,
    ControllerRegistrationResponse,
)

if TYPE_CHECKING:
    from odradek.core.broker import Broker

RETRY_MS: Final = 1_000


class ControllerHost(Protocol):
    """The node of this controller."""

    def refused(self, why: str, out: Out) -> None:
        """The cluster will never accept this node."""


class ControllerRegistration:
    """One for each start of a node."""

    __slots__ = ("_asked", "_broker", "_host", "_request", "done")

    def __init__(self, broker: Broker, rng: Random, host: ControllerHost) -> None:
        config = broker.config
        self._broker = broker
        self._host = host
        self._asked = False
        self.done = False
        self._request = ControllerRegistrationRequest(
            controller_id=config.node_id,
            incarnation_id=rng.randbytes(16),
            listeners=tuple(
                ControllerRegistrationRequestListener(name=one.name, host=one.host, port=one.port)
                for one in config.advertised_controller_listeners or config.controller_listeners
            ),
            features=tuple(
                ControllerRegistrationRequestFeature(name=name, min_supported_version=low, max_supported_version=high)
                for name, low, high in supported(broker.limits)
            ),
        )

    @property
    def is_in_image(self) -> bool:
        """Whether this node has applied the registration of this process."""
        known = self._broker.metadata.image.controllers.get(NodeId(self._request.controller_id))
        return known is not None and known.incarnation == self._request.incarnation_id

    def poke(self, now: Now, out: Out) -> None:
        """There is an active controller: register, unless a request is in flight or has succeeded."""
        if not self.done and not self._asked:
            self._asked = True
            timeout_ms = self._broker.config.broker_session_timeout_ms // 2
            self._broker.controllers.ask(self._request, timeout_ms, self, now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Try again."""
        self.poke(now, out)

    def answered(self, body: ControllerRegistrationResponse, now: Now, out: Out) -> None:
        """The active controller has answered (see `Asker`)."""
        if body.error_code in UNWELCOME:
            self._host.refused(unwelcome("controller", ErrorCode(body.error_code)), out)
        elif body.error_code:
            out.note("this controller is not registered yet", code=body.error_code)
            self._again(now)
        else:
            self.done = True

    def unanswered(self, why: Unanswered, now: Now, out: Out) -> None:
        """The active controller did not answer (see `Asker`)."""
        self._again(now)

    def _again(self, now: Now) -> None:
        self._asked = False
        self._broker.timers.set(self, now.mono + RETRY_MS * MS)
