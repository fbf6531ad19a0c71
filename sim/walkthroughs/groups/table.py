"""This module lists the walkthroughs about consumer groups, streams groups and committed offsets."""

from typing import Final

from odradek.sim.walkthroughs.groups import consumers, streams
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
    ),
    "streams": (
        streams.streams_group_prepares_topics,
        streams.streams_tasks_are_balanced,
        streams.streams_tasks_follow_state,
        streams.streams_group_informs_members,
    ),
}
