"""This module declares transactions to the node: its APIs, its hooks, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.core.cluster.totals import Total, total_of
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.features.feature import Feature
from odradek.core.features.transactions.apis import APIS
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import Lazy
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.features.transactions.service import Transactions
    from odradek.core.metrics.metric import Table


def _produce() -> Handler:
    from odradek.core.features.transactions.produce import serve

    return serve


def _init_producer_id() -> Handler:
    from odradek.core.features.transactions.handlers import init

    return init


def _offset_fetch() -> Handler:
    from odradek.core.features.transactions.offset_handlers import fetch_after_markers

    return fetch_after_markers


class TransactionsFeature(Feature["Transactions"]):
    """Transactions (KIP-98, KIP-890).  They are loaded with the first request that needs them, or when this node leads
    a partition of `__transaction_state`."""

    name = "transactions"
    apis = APIS
    delegated = (
        (ApiKey.PRODUCE, Lazy(_produce)),
        (ApiKey.INIT_PRODUCER_ID, Lazy(_init_producer_id)),
        (ApiKey.OFFSET_FETCH, Lazy(_offset_fetch)),
    )
    """The handlers for Produce and InitProducerId requests that have a transactional id, and for OffsetFetch requests
    whose groups have offsets in a transaction. The node passes such requests to this feature, and handles the others
    itself."""
    coordinator_topic = TRANSACTIONS_TOPIC

    def load(self, broker: Broker) -> Transactions:
        from odradek.core.features.transactions.service import Transactions

        transactions = Transactions(broker)
        broker.coordinators[TRANSACTIONS_TOPIC] = transactions.shards
        return transactions

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.transactions.metrics import TABLES

        return TABLES

    def totals(self, broker: Broker) -> Iterable[Total]:
        transactions = self.if_loaded(broker)
        if transactions is not None:
            yield total_of("limits.transactional.ids.bytes", transactions.context.idle_budget.used, broker.limits)
            yield total_of("limits.open.transactions.bytes", transactions.context.open_budget.used, broker.limits)
