"""This module sends the requests that share groups need to any broker, this one included, and creates topics.

Invariant: every request completes exactly once, and never before `send_request` has returned.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.controllers import InternalSession
from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.cluster.links import Requester
from odradek.core.cluster.new_topics import CREATE_MS, auto_created_topic
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, received_code
from odradek.core.types import MS, Instant, NodeId, Now
from odradek.core.wire.registry import APIS
from odradek.core.wire.topics import CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.ports import SharePartitionServices

REQUEST_TIMEOUT_MS: Final = 8_000
"""The timeout of a request to another broker."""

CREATE_AGAIN_MS: Final = 2_000
"""The least time between two attempts to create one topic."""


class SharePeers:
    """The client through which share groups reach brokers and the controller."""

    __slots__ = ("_creating", "broker")

    def __init__(self, broker: SharePartitionServices) -> None:
        self.broker = broker
        self._creating: dict[str, Instant] = {}
        """The topics whose creation was requested recently, each with the time of the request."""

    def send_request(self, node: NodeId, body: Any, requester: Requester, now: Now, out: Out) -> None:
        """Send a request to a broker, which may be this one. Each API has its own connection (a lane) to another
        broker, so that no API waits behind another."""
        broker, key = self.broker, type(body).__wire__.key
        if node == broker.config.node_id:
            session = InternalSession(requester, broker, broker.deliver_response)
            call = Call(session, key, APIS[key].settled, 0, None, body, 0, now.mono)
            broker.serve_own(call, now, out)
        else:
            InterBrokerClient(broker, node, f"shares-{key}").send_request(body, REQUEST_TIMEOUT_MS, requester, now, out)

    def create(self, name: str, settings: Mapping[str, str], now: Now, out: Out) -> None:
        """Send CreateTopics to the controller, unless that was done for this topic within CREATE_AGAIN_MS."""
        self._creating = {
            topic_name: requested_at
            for topic_name, requested_at in self._creating.items()
            if now.mono - requested_at < CREATE_AGAIN_MS * MS
        }
        if name in self._creating:
            return
        self._creating[name] = now.mono
        topic = auto_created_topic(self.broker, name)
        topic.configs += tuple([CreatableTopicConfig(name=key, value=value) for key, value in settings.items()])
        request = CreateTopicsRequest(topics=(topic,), timeout_ms=CREATE_MS)
        self.broker.controllers.send_request(request, 2 * CREATE_MS, self, now, out)

    def on_response(self, body: CreateTopicsResponse, now: Now, out: Out) -> None:
        """Log the errors of a CreateTopics response."""
        for result in body.topics:
            if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.NOT_CONTROLLER):
                why = result.error_message or received_code(result.error_code).name
                out.note("a topic that share groups need was not created", level="warning", topic=result.name, why=why)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """Ignore that there is no active controller: the request is sent again when the topic is next needed."""
