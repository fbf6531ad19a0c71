"""This module handles CheckPeer, with which the watchdog of another node checks this one (see `watchdog/`).

Invariant: the response needs neither the disk nor another node.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.kernel.broker import Broker
from odradek.core.limits import MIB
from odradek.core.types import NodeId, Now
from odradek.core.wire.peers import CheckPeerRequest, CheckPeerResponse


def check(broker: Broker, call: Call[CheckPeerRequest], now: Now, out: Out) -> None:
    """Handle a CheckPeer request (key 20032)."""
    body = call.body
    if body.wants_padding:
        broker.reply(call, CheckPeerResponse(padding=bytes(max(0, min(body.response_padding_bytes, MIB)))), out)
        return
    watchdog = broker.watchdog
    watchdog.checked_by(body.status, now, out)
    response = CheckPeerResponse(
        status=watchdog.status_for(NodeId(body.status.node_id)),
        wall_ms=watchdog.clock.own_time(now),
        clock_wait_ms=watchdog.clock.wait_left_ms(now),
        impaired_nodes=tuple(node for node, peer in watchdog.peers.known.items() if peer.status.is_impaired),
    )
    broker.reply(call, response, out)
