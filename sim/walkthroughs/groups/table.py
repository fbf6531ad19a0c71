"""This module lists the walkthroughs about consumer groups, streams groups and committed offsets."""

from typing import Final

from odradek.sim.walkthroughs.groups import (
    bounds,
    classic,
    consumer_run,
    consumers,
    failed_writes,
    histories,
    loading,
    migration,
    offsets,
    refusals,
    slices,
    streams,
    streams_run,
    subscriptions,
    topologies,
)
from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {
    "mixed": (
        consumers.group_passes_its_states,
        consumers.members_are_removed_on_time,
        consumers.static_member_takes_over,
        consumers.assignors_balance,
        consumers.assignors_prefer_racks,
        consumers.subscriptions_follow_topics,
        consumers.protocol_changes_by_policy,
        consumers.history_measures_standstills,
        consumers.offsets_expire_on_time,
        consumers.deleted_offsets_stay_deleted,
        consumers.group_keeps_its_bounds,
        consumers.coordinator_loads_during_a_write,
        classic.classic_group_follows_model,
        consumer_run.consumer_group_follows_model,
        offsets.offsets_follow_model,
    ),
    "groups": (
        bounds.group_memory_is_exact,
        bounds.group_counts_are_bounded,
        failed_writes.refused_records_change_no_group,
        failed_writes.group_records_fit_into_batches,
        failed_writes.reads_show_committed_groups,
        histories.histories_follow_owners,
        migration.migration_keeps_owners,
        loading.coordinator_loads_what_it_finds,
        refusals.invalid_group_requests_leave_no_trace,
        refusals.groups_keep_their_types,
        slices.coordinator_works_in_slices,
        slices.checkpoints_keep_loads_short,
        subscriptions.expressions_follow_topics_and_rights,
        subscriptions.groups_hide_forbidden_topics,
    ),
    "streams": (
        streams.streams_group_prepares_topics,
        streams.streams_tasks_are_balanced,
        streams.streams_tasks_follow_state,
        streams.streams_group_informs_members,
        streams_run.streams_group_follows_model,
        topologies.streams_topologies_are_laid_out,
        topologies.streams_assignment_is_computed_in_slices,
    ),
}
