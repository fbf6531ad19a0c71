"""These planted bugs are for the walkthroughs about transactions and idempotent producers."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

TRANSACTIONS: Final = "features.transactions."
SCHEMAS: Final = "features.schema_validation."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WX1", "TransactionsFollowModel", "a producer gets an epoch beyond the last",
        TRANSACTIONS + "rules", "if empty.epoch <= epoch_max else", "if True else"),
    bug("WX2", "InvalidTransactionsAreRefused", "a second batch overtakes a refused first one",
        TRANSACTIONS + "produce", "if header.base_sequence != first:", "if False:"),
    bug("WX3", "UnstoredChangesAreUndone", "a state is listed before it is stored",
        TRANSACTIONS + "listing", "committed=True", "committed=False"),
    bug("WX4", "IdsAreListedUntilTheyExpire", "idle ids do not expire",
        TRANSACTIONS + "shard", "self.forget(expired, now, out)", "pass"),
    bug("WX5", "TransactionsKeepTheirTotals", "the smallest family loses its ids",
        TRANSACTIONS + "service", "max(families, ", "min(families, "),
    bug("WX6", "SlowLinksKeepTransactionsApart", "OffsetFetch waits for an open transaction",
        TRANSACTIONS + "marker_waits", "self._query_coordinators(now, out)", "pass"),
    bug("WX7", "SlowLinksKeepTransactionsApart", "a verification outlives a marker",
        TRANSACTIONS + "admission", "if leader in admission.codes:", "if False:"),
    bug("WX8", "ProducersFollowModel", "the epoch of the coordinator is not remembered",
        "log.producers", "coordinator_epoch=outcome.coordinator_epoch", "coordinator_epoch=-1"),
    bug("WX9", "ProducersFollowModel", "the limit on producers has no effect",
        "log.producer_budget", "if total > self.limit:", "if False:"),
    bug("WX10", "SchemaIdsAreValidated", "an enum of Protobuf counts as a message",
        SCHEMAS + "registry", "keyword == \"message\" and ", ""),
    bug("WX11", "SchemaIdsAreValidated", "misses are not limited",
        SCHEMAS + "lookups", "if result.failure or result.rejection:", "if False:"),
    bug("WX12", "MarkersAreWrittenOnce", "a delayed marker is written",
        "features.transactions.marker_handlers", "leader.epoch >= 2", "False"),
)
# fmt: on
