"""This module lists the walkthroughs about replicas, the controller and the metadata quorum."""

from typing import Final

from odradek.sim.walkthroughs.replication import (
    broker_requests,
    losses,
    partition_follower,
    partition_leader,
    partitions,
    quorum_follower,
    quorum_leader,
    registrations,
    sole_voter,
    topics,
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
    ),
}
