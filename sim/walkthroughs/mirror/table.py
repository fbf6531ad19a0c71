"""This module lists the walkthroughs about the mirror."""

from typing import Final

from odradek.sim.walkthroughs.mirror import changes, copying, differences, failures, links, promotion, traffic
from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {
    "mirror": (
        copying.mirror_copies_records,
        copying.mirror_reports_progress,
        copying.mirror_follows_topics,
        copying.mirror_copies_settings,
        copying.mirror_copies_offsets,
        copying.mirror_copies_share_groups,
        copying.newer_mirror_takes_over,
        copying.mirror_stops_at_divergence,
        copying.copy_keeps_to_its_source,
        copying.mirror_copies_anew,
        copying.mirror_misses_no_tombstone,
        links.mirror_needs_no_topic_ids,
        links.finished_jobs_stay_finished,
        links.mirror_crosses_a_slow_link,
        promotion.copy_refuses_changes,
        promotion.promotion_waits,
        promotion.promotion_compares,
        promotion.promotion_copies_the_rest,
        promotion.promotion_renews_offsets,
        promotion.forced_promotion_aborts,
        promotion.late_mirror_is_fenced,
        promotion.copy_waits_for_its_replicas,
        promotion.mirror_keeps_gaps,
        promotion.promotion_warns,
        differences.group_differences_are_judged,
        failures.mirror_warns_of_each_failure,
        failures.status_names_each_failure,
        failures.promotion_needs_each_response,
        traffic.mirror_sends_only_what_is_needed,
        traffic.mirror_notices_a_rollback,
        changes.mirror_requests_follow_model,
        differences.topic_differences_are_judged,
    ),
}
