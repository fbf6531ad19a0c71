"""This module lists the walkthroughs about share groups."""

from typing import Final

from odradek.sim.walkthroughs.queues import delivery
from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {
    "shares": (
        delivery.records_follow_their_life,
        delivery.locks_last_as_configured,
        delivery.failing_record_is_isolated,
        delivery.group_begins_as_configured,
        delivery.removed_records_are_skipped,
        delivery.dead_letters_describe_records,
        delivery.dead_letters_are_retried,
        delivery.reset_delivers_again,
        delivery.queue_keeps_its_bounds,
        delivery.workers_share_partitions,
    ),
}
