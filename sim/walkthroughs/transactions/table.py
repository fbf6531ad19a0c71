"""This module lists the walkthroughs about transactions and idempotent producers."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature
from odradek.sim.walkthroughs.transactions import (
    coordinator,
    ids,
    marker_requests,
    markers,
    producers,
    refusals,
    schemas,
)

SCRIPTS: Final[ScriptsByFeature] = {
    "transactions": (
        coordinator.transactions_follow_model,
        ids.ids_are_listed_until_they_expire,
        ids.transactions_keep_their_totals,
        markers.slow_links_keep_transactions_apart,
        producers.producers_follow_model,
        refusals.invalid_transactions_are_refused,
        refusals.unstored_changes_are_undone,
        marker_requests.markers_are_written_once,
    ),
    "schemas": (schemas.schema_ids_are_validated,),
}
