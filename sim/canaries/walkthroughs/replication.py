"""These planted bugs are for the walkthroughs about replicas, the controller and the metadata quorum."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WC1", "BrokerKeepsItsRegistration", "a forgotten broker does not register again", "cluster.registration",
        "if code in NOT_REGISTERED_ERRORS and", "if False and"),
    bug("WC2", "ActiveControllerIsReached", "the request of a client that has left is forwarded", "requests.forward",
        "if not self.call.session.closing:", "if True:"),
    bug("WC3", "FollowerKeepsUp", "a lost fetch session is retried without a pause", "replica.fetcher",
        " and was_incremental", ""),
    bug("WC4", "LostRecordsAreSetAside", "a dismissed loss forgets its file", "replica.set_aside",
        "if loss.number in numbers and loss.file:", "if False:"),
    bug("WC5", "HighWatermarkFollowsTheModel", "a consumer is sent to another rack", "replica.nearest",
        "broker.rack == rack", "True"),
    bug("WC6", "LeaderReliesOnItsIsr", "a replica with deleted records joins the ISR", "replica.followers",
        " and follower.start >= start", ""),
    bug("WC7", "ElectionsFollowTheModel", "a follower may change the ISR", "quorum.in_sync",
        "if leader != old.leader:", "if False:"),
    bug("WC8", "MetadataIsReplicated", "a batch of a future epoch is appended", "raft.following",
        "header.leader_epoch <= newest", "header.leader_epoch"),
    bug("WC9", "QuorumCommitsWithAMajority", "a leader commits without a record of its epoch", "raft.leading",
        "return end > leader.start", "return end >= leader.start"),
    bug("WC10", "VotersChangeOneAtATime", "two voter sets are uncommitted", "raft.reconfig",
        "leader.change is None and raft.history.current_at < raft.high_watermark", "leader.change is None"),
    bug("WC11", "OnlyLiveBrokersBelong", "a broker is unfenced before it has caught up", "quorum.brokers",
        "if caught_up and not leaves", "if not leaves"),
    bug("WC12", "LeadershipIsHandedOver", "a broker stops before its successors are known", "quorum.brokers",
        "return handover_known or", "return True or"),
    bug("WC13", "FeaturesWaitForEveryNode", "a feature level is lowered", "quorum.features",
        "if wanted < agreed:", "if False:"),
    bug("WC14", "SnapshotsBoundTheLog", "a large snapshot is taken too often", "metadata.metadata_log",
        "metadata_snapshot_bytes, self.snapshots.bytes)", "metadata_snapshot_bytes, 0)"),
    bug("WC15", "FullControllerRecovers", "a vote that did not fit is never written", "raft.raft",
        "self.ballot.write(out)", "pass"),
    bug("WC16", "RecoveredVoterLeads", "an epoch before the snapshot's is used", "raft.raft",
        "VoteState(self.log.last_epoch)", "VoteState(self.log.last_epoch - 1)"),
    bug("WC17", "TopicsChangeByTheRules", "delete.topic.enable is ignored", "quorum.topics",
        "if not view.config.delete_topic_enable:", "if False:"),
    bug("WC18", "ReplicasAreSpread", "racks are ignored", "quorum.placement",
        "(used.get(self._racks[node_id], 0), node_id", "(0, node_id"),
    bug("WC19", "VotesFollowTheModel", "a vote goes to a shorter log", "raft.voting",
        "(their_epoch, their_end) >= (our_epoch, our_end)", "their_epoch >= our_epoch"),
    bug("WC20", "QuorumElectsOnTime", "the shortest log succeeds a leader", "raft.leader",
        "-self._end_of(key)", "self._end_of(key)"),
)
# fmt: on
