"""These tests plant published bugs of Raft and KRaft, one at a time. The random walk must find each bug by name, and
only when it is planted.

Each test removes one safeguard. The comment above its row gives the Kafka issue, or the rule that it breaks.
"""

from typing import Any

import pytest

from odradek.core.raft import election_store, following, leader, leading, raft, reconfig, roles, voters, voting
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.peers import Peers
from odradek.core.raft.roles import Prospective
from odradek.core.raft.voters import ReplicaKey
from tests.core.raft.raft_world import World, drawn
from tests.support.walks import Bug, InvariantBroken, always, named

Patch = pytest.MonkeyPatch


def vote_not_persisted(patch: Patch) -> None:
    patch.setattr(election_store.ElectionStore, "durable", property(lambda self: True))


def old_epochs_committed(patch: Patch) -> None:
    patch.setattr(leading, "of_own_epoch", always(True))


def fetch_without_flush(patch: Patch) -> None:
    patch.setattr(following, "flushed", always(True))


def leader_again_after_restart(patch: Patch) -> None:
    first = voting.first_role

    def again(self: raft.Raft, now: Any) -> Any:
        if self.leader == self.key.id and self.is_voter:
            return RaftLeader(self.epoch, self.log.end - 1, now, 10)
        return first(self, now)

    patch.setattr(voting, "first_role", again)


def cut_below_the_high_watermark(patch: Patch) -> None:
    patch.setattr(following, "may_cut", always(True))


def no_check_quorum(patch: Patch) -> None:
    patch.setattr(leading, "stale", always(False))


def directory_ids_not_compared(patch: Patch) -> None:
    def same_node(voter: ReplicaKey, other: ReplicaKey) -> bool:
        return voter.id == other.id

    patch.setattr(voters, "matches", same_node)
    patch.setattr(leader, "matches", same_node)
    patch.setattr(leader.RaftLeader, "progress_of", position_by_node)


def position_by_node(self: RaftLeader, voter: ReplicaKey) -> Any:
    found = [position for key, position in self.replica_progress.items() if key.id == voter.id]
    return found[-1] if found else None


def wiped_voter_votes(patch: Patch) -> None:
    patch.setattr(voting, "meant_for", lambda raft, voter, directory: voter in (-1, raft.key.id))


def reconfigure_before_own_commit(patch: Patch) -> None:
    patch.setattr(reconfig, "own_epoch_committed", always(True))


def two_changes_at_once(patch: Patch) -> None:
    patch.setattr(reconfig, "one_at_a_time", always(True))


def non_voter_campaigns(patch: Patch) -> None:
    patch.setattr(raft.Raft, "may_campaign", property(lambda self: not self.stopping))


def told_before_caught_up(patch: Patch) -> None:
    patch.setattr(leading, "may_announce", always(True))


def longest_log_wins(patch: Patch) -> None:
    patch.setattr(voting, "up_to_date", lambda their_epoch, their_end, our_epoch, our_end: their_end >= our_end)


def doubled_votes_count(patch: Patch) -> None:
    def count(self: roles.VoteTally, voter: ReplicaKey, granted: bool) -> None:
        number = len(self.granted) + len(self.rejected)
        (self.granted if granted else self.rejected)[voter._replace(directory=number.to_bytes(16, "big"))] = None

    patch.setattr(roles.VoteTally, "count", count)
    patch.setattr(Peers, "expects", always(True))


def pre_vote_while_following(patch: Patch) -> None:
    patch.setattr(voting, "grants_pre_vote", always(True))


def pre_vote_begins_an_epoch(patch: Patch) -> None:
    def become_prospective(self: raft.Raft, now: Any, out: Any) -> None:
        role = Prospective(self.random_timeout_at(now))
        self._become(role, election_store.ElectionState(self.epoch + 1), out)
        role.tally.count(self.my_voter_key(), True)

    patch.setattr(raft.Raft, "become_prospective", become_prospective)


ROUGH = {"crashes": 1.0, "partitions": 0.5, "power": 1.0}
FLAPS = {
    "nodes": 3,
    "observers": 0,
    **dict.fromkeys(("drop", "double", "crashes", "partitions", "wipes", "admin", "resigns", "refuse"), 0),
    "flaps": 2.0,
    "writes": 0,
    "delay_ms": (1, 3),
    "sync_ms": (0.5, 2),
}

STALE_TAILS = {
    "nodes": 5,
    "observers": 0,
    "partitions": 3,
    "isolate_leader": 0.6,
    "crashes": 1,
    "writes": 60,
    "stale": 1.0,
}
"""Leaders that are cut off, and go on writing."""

HASTE = {"nodes": 5, "observers": 2, "admin": 100.0, "resigns": 2.0, "crashes": 0.5, "delay_ms": (1, 30), "drop": 0.02}
"""Voters are changed all the time, even when a leader has just begun."""

BUGS = (
    # A vote is on disk before the reply is sent (Raft, figure 2).
    Bug("Q1", vote_not_persisted, ("VotePersistedBeforeReply", "OneVotePerEpoch", "ElectedByMajority"), ROUGH),
    # KAFKA-12619: a leader commits only with a record of its own epoch (Raft §5.4.2).
    Bug("Q2", old_epochs_committed, ("NeverCommitOldEpochDirectly",), ROUGH),
    # KAFKA-10533: a follower flushes before its next fetch.
    Bug("Q3", fetch_without_flush, ("HwMajority",), ROUGH),
    # KAFKA-10527: a restarted leader does not lead again in the same epoch.
    Bug("Q5", leader_again_after_restart, ("NotLeaderAfterRestartSameEpoch",), ROUGH),
    # KAFKA-12460: nothing below the high watermark is truncated.
    Bug("Q6", cut_below_the_high_watermark, ("NoTruncateBelowHw",), {"forge": 0.01}),
    # KAFKA-15489: a leader that a majority no longer fetches from resigns.
    Bug("Q7", no_check_quorum, ("StaleLeaderResigns",), {"partitions": 1.0, "isolate_leader": 1.0}),
    # KAFKA-14077, KIP-853: a voter that has lost its disk neither counts nor votes.
    Bug("Q8-log", directory_ids_not_compared, ("HwMajority", "OnlyVotersElectOrCount"), {"wipes": 0.5}),
    Bug("Q8-vote", wiped_voter_votes, ("NewDirIsNewVoter",), {"wipes": 0.5, "crashes": 1.0}),
    # The voters change only after the leader has committed in its own epoch (KIP-853).
    Bug("Q9", reconfigure_before_own_commit, ("QuorumsIntersect",), HASTE, 12),
    # At most one change of the voters is uncommitted (KIP-853).
    Bug("Q10", two_changes_at_once, ("AtMostOneUncommittedConfig",), {"admin": 10.0, "observers": 2}),
    # KAFKA-17067: only a voter becomes a candidate.
    Bug("Q13", non_voter_campaigns, ("OnlyVotersElectOrCount",), {"observers": 2, "crashes": 1.0}),
    # KAFKA-17333: a leader becomes active only when it has caught up with its log.
    Bug("Q14", told_before_caught_up, ("ActiveOnlyAtLeo",), ROUGH),
    # Logs are compared by their last epoch, and only then by their length (Raft §5.4.1).
    Bug("Q18", longest_log_wins, ("LeaderCompleteness",), STALE_TAILS, 60),
    # A vote counts once, and only in its own epoch.
    Bug("Q19", doubled_votes_count, ("ElectedByMajority",), {"double": 0.3, "nodes": 5, "crashes": 1.0}),
    # KIP-996: the follower of a live leader grants no pre-vote, and a pre-vote begins no epoch.
    Bug("Q20-live", pre_vote_while_following, ("NoDisruptionByIsolatedVoter",), FLAPS),
    Bug("Q20-epoch", pre_vote_begins_an_epoch, ("PreVoteChangesNothing",), ROUGH),
)


def found_by(bug: Bug, seeds: int, seconds: float = 4) -> list[tuple[int, int, str]]:
    """What the walk says to the first `seeds` seeds: seed, step, invariant."""
    wrong = []
    for seed in range(seeds):
        world = World(seed, drawn(seed, **(bug.plan | {"seconds": seconds})))
        try:
            world.run()
        except InvariantBroken as fallen:
            wrong.append((seed, world.agenda.steps, fallen.name))
    return wrong


@pytest.mark.parametrize("bug", BUGS, ids=named)
def test_a_planted_bug_is_found_by_name(bug: Bug, monkeypatch: Patch) -> None:
    bug.plant(monkeypatch)
    for seed in range(bug.seeds):
        world = World(seed, drawn(seed, **(bug.plan | {"seconds": 4})))
        try:
            world.run()
        except InvariantBroken as fallen:
            assert fallen.name in bug.names
            return
    raise AssertionError(f"{bug.seeds} seeds did not find {bug.id}")


@pytest.mark.parametrize("bug", BUGS, ids=named)
def test_the_same_faults_without_the_bug_are_harmless(bug: Bug) -> None:
    assert found_by(bug, 1) == []
