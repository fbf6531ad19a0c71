"""This module declares the watch for skipped records to the node: its API, its hook, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.connections.session import Call
from odradek.core.features.feature import Feature
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import (
    IN_ORDER,
    NODE_TRAFFIC,
    REQUEST_SIZE,
    REQUEST_TIME,
    THIS_NODE,
    Api,
    Lazy,
    Listeners,
)
from odradek.core.security.acl import Operation
from odradek.core.security.rights import on_cluster
from odradek.core.types import Offset, TopicPartition
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.features.skips.service import SkipWatch


def _report_first_fetches() -> Handler:
    from odradek.core.features.skips.handlers import report_first_fetches

    return report_first_fetches


class SkipsFeature(Feature["SkipWatch"]):
    """The warnings about skipped records. The feature is loaded with the first consumer of an emulating cluster."""

    name = "skips"
    # fmt: off
    apis = (
        Api(ApiKey.REPORT_FIRST_FETCHES, Lazy(_report_first_fetches), Listeners.CLIENTS, THIS_NODE,
            rights=(on_cluster(Operation.CLUSTER_ACTION),),
            quota=REQUEST_TIME, work=REQUEST_SIZE, order=IN_ORDER, audit=NODE_TRAFFIC),
    )
    # fmt: on

    def load(self, broker: Broker) -> SkipWatch:
        from odradek.core.features.skips.service import SkipWatch

        return SkipWatch(broker)

    def first_fetch(self, broker: Broker, call: Call, partition: TopicPartition, start: Offset, offset: Offset) -> None:
        self.of(broker).fetched(call, partition, start, offset)
