"""This module lists the walkthroughs about replicas, the controller and the metadata quorum."""

from typing import Final

from odradek.sim.walkthroughs.replication import (
    broker_requests,
    controller_rules,
    leader_disks,
    log_ends,
    loss_limits,
    losses,
    partition_follower,
    partition_leader,
    partitions,
    quorum_disks,
    quorum_follower,
    quorum_leader,
    registrations,
    sole_voter,
    topics,
    truncations,
    voter_changes,
    voting,
)
from odradek.sim.walkthroughs.sandbox import ScriptsByFeature

SCRIPTS: Final[ScriptsByFeature] = {
    "replication": (
        broker_requests.broker_keeps_its_registration,
        broker_requests.active_controller_is_reached,
        losses.lost_records_are_set_aside,
        partition_follower.follower_keeps_up,
        partition_leader.high_watermark_follows_the_model,
        partition_leader.leader_relies_on_its_isr,
        partitions.elections_follow_the_model,
        quorum_follower.metadata_is_replicated,
        quorum_leader.quorum_commits_with_a_majority,
        registrations.only_live_brokers_belong,
        registrations.leadership_is_handed_over,
        registrations.features_wait_for_every_node,
        sole_voter.snapshots_bound_the_log,
        sole_voter.full_controller_recovers,
        sole_voter.recovered_voter_leads,
        topics.topics_change_by_the_rules,
        topics.replicas_are_spread,
        voter_changes.voters_change_one_at_a_time,
        voting.votes_follow_the_model,
        voting.quorum_elects_on_time,
        truncations.truncation_survives_bad_reads,
        truncations.follower_crosses_deleted_records,
        loss_limits.losses_are_reported_despite_faults,
        quorum_disks.slow_snapshots_lose_nothing,
        quorum_disks.voter_claims_only_what_it_has,
        log_ends.only_current_log_ends_count,
        controller_rules.controller_guards_partitions,
        controller_rules.large_access_changes_are_refused,
        leader_disks.leader_copes_with_its_disk,
    ),
}
