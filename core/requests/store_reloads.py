"""Kafka's command to renew a certificate: an IncrementalAlterConfigs that sets a listener's key store or trust store
to the path that it already has (KIP-226).

The core cannot read files itself. So it emits the note `RELOAD_REQUESTED`, to which the driver subscribes. The driver
reads the files, and passes the event `StoresReloaded` to the node. Only then does the node respond: with success if the
new certificate is in use, and otherwise with the reason. With `validate_only`, the driver makes the same checks, and
keeps the present certificate.

Invariant: no setting changes, and no request makes a node read a file that its own settings do not name.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.base.notes import RELOAD_REQUESTED
from odradek.core.config.authentication import PREFIX, ListenerSettings, unprefixed
from odradek.core.config.setting import shown
from odradek.core.connections.session import Call
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.events import StoresReloaded
from odradek.core.kernel.broker import Broker
from odradek.core.types import MS, Now
from odradek.core.wire import configs as wire

SET = 0
RELOAD_MS_MAX = 20_000
LOCATIONS = ("ssl.keystore.location", "ssl.truststore.location", "ssl.key.location", "ssl.certificate.location")
PASSWORDS = ("ssl.keystore.password", "ssl.truststore.password", "ssl.key.password")
TYPES = ("ssl.keystore.type", "ssl.truststore.type")
"""A request may give any value for the `TYPES`, because the content of a file decides its type. The values of
`LOCATIONS` and `PASSWORDS` must equal those that the node has."""


def is_reload(request: wire.IncrementalAlterConfigsRequest) -> bool:
    """Whether a request sets only key store and trust store settings of one broker's listeners, with at least one
    path."""
    if len(request.resources) != 1:
        return False
    resource = request.resources[0]
    if resource.resource_type != BROKER_RESOURCE or not resource.resource_name:
        return False
    names = {unprefixed(config.name) for config in resource.configs}
    return (
        all(config.config_operation == SET and config.name.startswith(PREFIX) for config in resource.configs)
        and names <= {*LOCATIONS, *PASSWORDS, *TYPES}
        and not names.isdisjoint(LOCATIONS)
    )


class StoreReload:
    """A request for which `is_reload` is true. It waits for the driver (see `Parked`)."""

    def __init__(self, broker: Broker, call: Call[wire.IncrementalAlterConfigsRequest]) -> None:
        self._broker = broker
        self._call = call
        self._resource: wire.IncrementalAlterConfigsRequestAlterConfigsResource = call.body.resources[0]

    def begin(self, now: Now, out: Out) -> None:
        call = self._call
        if refusal := self._refusal():
            self.respond(ErrorCode.INVALID_REQUEST, refusal, out)
        elif self._broker.park(call, self, now.mono + RELOAD_MS_MAX * MS):
            out.note(
                RELOAD_REQUESTED,
                listeners=self._listeners(),
                conn=call.session.conn,
                request=call.correlation_id,
                validate_only=call.body.validate_only,
            )
        else:
            self.expire(now, out)

    def _listeners(self) -> list[str]:
        return sorted({_listener_in(config.name) for config in self._resource.configs})

    def _refusal(self) -> str | None:
        node = self._broker.config
        if self._resource.resource_name != str(node.node_id):
            return f"Settings of TLS are read-only, and broker {node.node_id} can reload only its own stores"
        for config in self._resource.configs:
            listener = _listener_in(config.name)
            name = unprefixed(config.name)
            if "SSL" not in node.secured.get(listener, ""):
                return f"{shown(config.name)} is read-only, and this broker has no such listener with TLS"
            if name not in TYPES and config.value != ListenerSettings(node.properties, listener)[name]:
                return (
                    f"Cannot update these configs dynamically: {shown(config.name)} is read-only; replace the content "
                    "of the present store, which needs no restart, or set it in the broker's file and restart it"
                )
        return None

    def expire(self, now: Now, out: Out) -> None:
        self.respond(ErrorCode.REQUEST_TIMED_OUT, "The stores were not read in time", out)

    def abandon(self, out: Out) -> None:
        """The connection has closed. The driver still reads the files."""

    def respond(self, code: ErrorCode, message: str | None, out: Out) -> None:
        result = wire.IncrementalAlterConfigsResponseAlterConfigsResourceResponse(
            error_code=code,
            error_message=message,
            resource_type=BROKER_RESOURCE,
            resource_name=self._resource.resource_name,
        )
        self._broker.unpark(self._call)
        self._broker.reply(self._call, wire.IncrementalAlterConfigsResponse(responses=(result,)), out)


def reloaded(broker: Broker, event: StoresReloaded, now: Now, out: Out) -> None:
    """Respond to the request for which the driver has read the files, if it still waits."""
    for call, parked in broker.parked.items():
        if isinstance(parked, StoreReload) and (call.session.conn, call.correlation_id) == (event.conn, event.request):
            parked.respond(ErrorCode.INVALID_REQUEST if event.failure else ErrorCode.NONE, event.failure, out)
            return


def _listener_in(setting: str) -> str:
    return setting.removeprefix(PREFIX).partition(".")[0].upper()
