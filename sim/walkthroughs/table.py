"""This module lists the walkthroughs, and plays one.

A walkthrough is named after its function: `mirror_copies_records` is `MirrorCopiesRecords`. That is also the name of
the rule that a failure breaks.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.sim.walkthroughs import groups, mirror_copying, mirror_links, mirror_promotion, queues, streams, tiering
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world import World


class Walkthrough(NamedTuple):
    """A scripted check of one feature."""

    script: Callable[[Sandbox], None]
    workload: str
    """The workload that tests the same feature under random faults."""


_BY_WORKLOAD: Final = {
    "mirror": (
        mirror_copying.mirror_copies_records,
        mirror_copying.mirror_reports_progress,
        mirror_copying.mirror_follows_topics,
        mirror_copying.mirror_copies_settings,
        mirror_copying.mirror_copies_offsets,
        mirror_copying.mirror_copies_share_groups,
        mirror_copying.newer_mirror_takes_over,
        mirror_copying.mirror_stops_at_divergence,
        mirror_copying.copy_keeps_to_its_source,
        mirror_copying.mirror_copies_anew,
        mirror_copying.mirror_misses_no_tombstone,
        mirror_links.mirror_needs_no_topic_ids,
        mirror_links.finished_jobs_stay_finished,
        mirror_links.mirror_crosses_a_slow_link,
        mirror_promotion.copy_refuses_changes,
        mirror_promotion.promotion_waits,
        mirror_promotion.promotion_compares,
        mirror_promotion.promotion_copies_the_rest,
        mirror_promotion.promotion_renews_offsets,
        mirror_promotion.forced_promotion_aborts,
        mirror_promotion.late_mirror_is_fenced,
        mirror_promotion.copy_waits_for_its_replicas,
        mirror_promotion.mirror_keeps_gaps,
        mirror_promotion.promotion_warns,
    ),
    "shares": (
        queues.records_follow_their_life,
        queues.locks_last_as_configured,
        queues.failing_record_is_isolated,
        queues.group_begins_as_configured,
        queues.removed_records_are_skipped,
        queues.dead_letters_describe_records,
        queues.dead_letters_are_retried,
        queues.reset_delivers_again,
        queues.queue_keeps_its_bounds,
        queues.workers_share_partitions,
    ),
    "mixed": (
        groups.group_passes_its_states,
        groups.members_are_removed_on_time,
        groups.static_member_takes_over,
        groups.assignors_balance,
        groups.assignors_prefer_racks,
        groups.subscriptions_follow_topics,
        groups.protocol_changes_by_policy,
        groups.history_measures_standstills,
        groups.offsets_expire_on_time,
        groups.deleted_offsets_stay_deleted,
        groups.group_keeps_its_bounds,
        groups.coordinator_loads_during_a_write,
    ),
    "streams": (
        streams.streams_group_prepares_topics,
        streams.streams_tasks_are_balanced,
        streams.streams_tasks_follow_state,
        streams.streams_group_informs_members,
    ),
    "tiering": (
        tiering.uploads_happen_on_time,
        tiering.clients_notice_no_tiering,
        tiering.retention_covers_both_tiers,
        tiering.local_retention_counts_age,
        tiering.tiering_switches_safely,
        tiering.bucket_outage_loses_nothing,
        tiering.lost_objects_are_reported,
        tiering.unconfirmed_records_stay,
        tiering.damaged_upload_is_replaced,
        tiering.new_replica_copies_local_part,
        tiering.description_is_current,
        tiering.disputed_bucket_is_kept,
        tiering.clusters_share_a_bucket,
        tiering.transfers_keep_their_bounds,
    ),
}

WALKTHROUGHS: Final = {
    script.__name__.title().replace("_", ""): Walkthrough(script, workload)
    for workload, scripts in _BY_WORKLOAD.items()
    for script in scripts
}


def play(name: str, world: World) -> dict[str, int]:
    """Play a walkthrough with the seed of a run's world, which records its steps. Returns how often its nodes emitted
    each note. Raises Violation."""
    world.step(name, "begins")
    sandbox = Sandbox(world, name)
    try:
        WALKTHROUGHS[name].script(sandbox)
        for finish in reversed(sandbox.at_end):
            finish()
    finally:
        world.failed_step = sandbox.world.failed_step
    return sandbox.notes
