"""This module lists the walkthroughs about tiered storage."""

from typing import Final

from odradek.sim.walkthroughs.sandbox import ScriptsByFeature
from odradek.sim.walkthroughs.tiering import (
    descriptions,
    interruptions,
    losses,
    reads,
    recovery,
    restore,
    schedule,
    uploads,
)

SCRIPTS: Final[ScriptsByFeature] = {
    "tiering": (
        uploads.uploads_happen_on_time,
        uploads.clients_notice_no_tiering,
        uploads.retention_covers_both_tiers,
        uploads.local_retention_counts_age,
        uploads.tiering_switches_safely,
        uploads.bucket_outage_loses_nothing,
        uploads.lost_objects_are_reported,
        uploads.unconfirmed_records_stay,
        uploads.damaged_upload_is_replaced,
        uploads.new_replica_copies_local_part,
        uploads.description_is_current,
        uploads.disputed_bucket_is_kept,
        uploads.clusters_share_a_bucket,
        uploads.transfers_keep_their_bounds,
        descriptions.description_keeps_one_copy,
        losses.reports_name_lost_offsets,
        losses.local_records_repair_the_bucket,
        losses.long_listings_are_paged,
        reads.remote_reads_follow_model,
        reads.cache_saves_downloads,
        recovery.recovered_quorum_finds_uploads,
        recovery.recovered_leader_searches_first,
        recovery.short_replica_waits_for_the_bucket,
        restore.restore_goes_past_damage,
        schedule.settings_decide_uploads,
        schedule.backlog_is_reported,
        interruptions.interrupted_work_leaves_nothing,
    ),
}
