"""This module declares share partitions to the node: its APIs, its hooks, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.cluster.totals import Total, total_of
from odradek.core.controller.state.names import SHARE_STATE_TOPIC
from odradek.core.features.feature import Feature
from odradek.core.features.share_partitions.apis import APIS
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import ShareStateRequests
from odradek.core.types import ConnId, Now

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.service import Shares
    from odradek.core.metrics.metric import Table


class SharePartitionsFeature(Feature["Shares"]):
    """The delivery of records to share groups (KIP-932).  It is loaded with the first request that needs it, or when
    this node leads a partition of the share coordinators' topic."""

    name = "share_partitions"
    apis = APIS
    coordinator_topic = SHARE_STATE_TOPIC

    def load(self, broker: Broker) -> Shares:
        from odradek.core.features.share_partitions.service import Shares

        shares = Shares(broker)
        broker.coordinators[SHARE_STATE_TOPIC] = shares.shards
        return shares

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.share_partitions.metrics import TABLES

        return TABLES

    def share_state_requests(self, broker: Broker) -> ShareStateRequests:
        return self.of(broker).persister

    def input_ended(self, broker: Broker, conn: ConnId, now: Now, out: Out) -> None:
        """End the share sessions at once: their consumer cannot acknowledge the records that it has or would get."""
        self.session_closed(broker, conn, now, out)

    def session_closed(self, broker: Broker, conn: ConnId, now: Now, out: Out) -> None:
        shares = self.if_loaded(broker)
        if shares is not None:
            shares.sessions.disconnected(conn, now, out)

    def totals(self, broker: Broker) -> Iterable[Total]:
        shares = self.if_loaded(broker)
        if shares is not None:
            used = max(shares.memory_budget.used, shares.coordinator_memory.used)
            yield total_of("limits.shares.bytes", used, broker.limits)
