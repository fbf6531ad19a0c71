"""A controller that is not a broker registers its listeners and features with the active controller (KIP-919).

Invariant: the request is repeated until it succeeds or is rejected permanently; one request is in flight at a time.
"""

from __future__ import annotations

from random import Random
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.brokers.brokers import FATAL_REGISTRATION_ERRORS, rejection_message
from odradek.core.controller.brokers.features import supported
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.brokers import (
    ControllerRegistrationRequest,
    ControllerRegistrationRequestFeature,
    ControllerRegistrationRequestListener,
    ControllerRegistrationResponse,
)

RETRY_MS: Final = 1_000


class ControllerHost(Protocol):
    """The host is the node of this controller. It is notified if the registration is rejected permanently."""

    def refused(self, why: str, out: Out) -> None:
        """Handle a permanent rejection of the registration: the cluster will never accept this node."""


class ControllerRegistration:
    """This machine sends the ControllerRegistration request of one process, until it succeeds."""

    __slots__ = ("_broker", "_host", "_request", "_requested", "done")

    def __init__(self, broker: ClusterServices, rng: Random, host: ControllerHost) -> None:
        config = broker.config
        self._broker = broker
        self._host = host
        self._requested = False
        """Whether the request is in flight or has succeeded."""
        self.done = False
        """Whether the active controller has accepted the registration."""
        self._request = ControllerRegistrationRequest(
            controller_id=config.node_id,
            incarnation_id=rng.randbytes(16),
            listeners=tuple(
                ControllerRegistrationRequestListener(name=listener.name, host=listener.host, port=listener.port)
                for listener in config.advertised_controller_listeners or config.controller_listeners
            ),
            features=tuple(
                ControllerRegistrationRequestFeature(
                    name=name, min_supported_version=version_min, max_supported_version=version_max
                )
                for name, version_min, version_max in supported(broker.limits)
            ),
        )

    @property
    def incarnation(self) -> bytes:
        """The random id of this process."""
        return self._request.incarnation_id

    @property
    def is_in_image(self) -> bool:
        """Return whether this node's metadata image contains the registration with this process's incarnation id."""
        registered = self._broker.metadata.image.controllers.get(NodeId(self._request.controller_id))
        return registered is not None and registered.incarnation == self._request.incarnation_id

    def send_now(self, now: Now, out: Out) -> None:
        """Send the registration, unless a request is in flight or has succeeded. It is called when an active controller
        is known."""
        if not self.done and not self._requested:
            self._requested = True
            timeout_ms = self._broker.config.broker_session_timeout_ms // 2
            self._broker.controllers.send_request(self._request, timeout_ms, self, now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Send the request again, now that the retry backoff is over."""
        self.send_now(now, out)

    def on_response(self, body: ControllerRegistrationResponse, now: Now, out: Out) -> None:
        """Handle the active controller's response."""
        if body.error_code in FATAL_REGISTRATION_ERRORS:
            self._host.refused(rejection_message("controller", ErrorCode(body.error_code)), out)
        elif body.error_code:
            out.note("this controller is not registered yet", code=body.error_code)
            self._retry_later(now)
        else:
            self.done = True

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Schedule a retry, because the active controller did not respond."""
        self._retry_later(now)

    def _retry_later(self, now: Now) -> None:
        self._requested = False
        self._broker.timers.set(self, now.mono + RETRY_MS * MS)
