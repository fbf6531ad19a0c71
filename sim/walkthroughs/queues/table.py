"""This module lists the walkthroughs about share groups."""

from typing import Final

from odradek.sim.walkthroughs.queues import (
    bounds,
    delivery,
    letters,
    membership,
    reads,
    retries,
    selection,
    sessions,
    state_log,
    stored_state,
    waiting,
)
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
        bounds.invalid_share_requests_change_nothing,
        bounds.deliveries_stay_small,
        letters.every_failure_gets_one_letter,
        membership.share_members_follow_model,
        membership.share_offsets_follow_model,
        retries.records_wait_as_configured,
        sessions.share_sessions_follow_model,
        stored_state.share_state_follows_model,
        stored_state.lost_state_skips_no_record,
        waiting.share_fetch_waits_as_requested,
        waiting.wide_sessions_deliver_everything,
        waiting.share_coordinator_outage_is_reported,
        reads.queue_reads_the_bucket,
        reads.queue_changes_during_reads,
        selection.share_fetch_leaves_records_out,
        selection.letters_wait_for_their_topic,
        state_log.share_state_replays_updates,
    ),
}
