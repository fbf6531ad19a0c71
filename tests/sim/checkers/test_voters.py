"""The tie between the voters of a cluster and KRaft: every step of a voter is one that the specification allows."""

import pytest

from odradek.core.effects import Note
from odradek.core.raft.leader import RaftLeader
from odradek.sim.checkers.refinement.ballots import MessageOrigin
from odradek.sim.checkers.refinement.copies import record
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.voters import Voters
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run
from odradek.sim.world import Violation, World
from odradek.specs.tla.values import FALSE, TRUE, Fn

ONE = record(1, "first")


def stands(epoch, voted=-1, leader=-1):
    return Fn({"epoch": epoch, "voted": voted, "leader": leader})


class Quorum:
    """Voters 1, 2 and 3, whose steps are made up."""

    def __init__(self):
        world = World("a quorum")
        self.voters = Voters(world, Damage(world), lambda: None)
        self.voters._begin(frozenset([1, 2, 3]))

    @property
    def tallies(self):
        return self.voters.world.tallies

    def step(self, node, *roles, by=0, at=None, cut=False, **shown):
        """A node shows this, after these changes of role, having heard `by` as it was `at` some step."""
        world = self.voters.world
        world.step(f"n{node}", "steps")
        notes = [Note("quorum role", {"role": role, "epoch": epoch, "leader": lead}) for role, epoch, lead in roles]
        notes += [Note("metadata log cut", {})] if cut else []
        heard = MessageOrigin(by, f"n{by}", at or world.steps) if by else None
        self.voters.shows(node, f"n{node}", self.voters.parts[node]._replace(**shown), notes, heard)
        return world.steps

    def run(self, node, by, epoch=1):
        """A node asks for pre-votes, and then for votes."""
        self.step(node, ("Prospective", epoch - 1, -1), role="prospective")
        self.step(node, ("Candidate", epoch, -1), by=by, role="candidate", vote=stands(epoch, node))
        return self.step(node, file=stands(epoch, node), polled=frozenset([node]))

    def vote(self, node, candidate, epoch=1, **more):
        """A node votes, and its file knows."""
        voted = stands(epoch, candidate)
        roles = [("Unattached", epoch, -1)] * 2
        self.step(node, *roles, by=candidate, role="unattached", vote=voted, **more)
        return self.step(node, file=voted)

    def lead(self, node, by, epoch=1):
        led = {"role": "leader", "vote": stands(epoch, node, node), "polled": frozenset()}
        return self.step(node, ("Leader", epoch, node), by=by, start=self.voters.parts[node].length, **led)


@pytest.fixture
def quorum():
    """Node 1 leads epoch 1 with node 2's vote, and has a record that is durable; node 2 follows and is answered."""
    made = Quorum()
    made.run(1, by=2)
    made.vote(2, 1)
    made.lead(1, by=2)
    made.step(1, log=(ONE,))
    made.step(1, disk=1)
    made.step(2, ("Follower", 1, 1), by=1, role="follower", vote=stands(1, 1, 1), log=(ONE,), heard=TRUE)
    return made


def test_the_quorum_of_a_cluster_is_judged_at_its_steps():
    run = Run(draw_plan("10", 10_000, nodes=3))
    run.all()

    for action, least in {"Answer": 30, "Fetch": 30, "AdvanceHw": 10, "Grant": 1, "BecomeLeader": 1}.items():
        assert run.world.tallies[f"spec KRaft.{action}"] >= least


def test_a_leader_that_commits_alone_is_found(monkeypatch):
    monkeypatch.setattr(RaftLeader, "majority_end", lambda self, voters, me, durable: durable)
    run = Run(draw_plan("10", 10_000, nodes=3))
    run.watch.others = [tie for tie in run.ties if isinstance(tie, Voters)]

    with pytest.raises(Violation, match="AdvanceHw"):
        run.all()


def test_what_no_action_explains_is_refused(quorum):
    with pytest.raises(Violation, match='role is "candidate", the specification says "unattached"'):
        quorum.step(3, role="candidate")


def test_who_has_given_up_since_he_asked_gets_the_vote():
    quorum = Quorum()
    quorum.run(1, by=2)
    quorum.step(1, ("Prospective", 1, -1), role="prospective", polled=frozenset())

    quorum.vote(3, 1)

    assert quorum.tallies["spec KRaft.Grant"] == 1


def test_who_never_ran_gets_no_vote():
    with pytest.raises(Violation, match=r"Grant\(3, 1\) is not allowed"):
        Quorum().vote(3, 1, epoch=0)


def test_a_second_vote_in_one_epoch_is_refused():
    quorum = Quorum()
    quorum.run(1, by=2)
    quorum.run(3, by=2)
    quorum.vote(2, 1)

    with pytest.raises(Violation, match=r"Grant\(2, 3\) is not allowed"):
        quorum.vote(2, 3)


def test_a_vote_counts_when_its_file_has_it():
    quorum = Quorum()
    quorum.run(1, by=2)
    quorum.step(2, ("Unattached", 1, -1), ("Unattached", 1, -1), by=1, vote=stands(1, 1))

    with pytest.raises(Violation, match=r"SendVote\(2\) is not allowed"):
        quorum.lead(1, by=2)


def test_a_file_that_gets_what_memory_never_held_is_refused(quorum):
    with pytest.raises(Violation, match=r"Persist|file is"):
        quorum.step(3, file=stands(7))


def test_a_pre_vote_of_who_hears_from_a_leader_is_refused(quorum):
    with pytest.raises(Violation, match=r"Campaign(.|\n)*WouldVote"):
        quorum.run(3, by=2)


def test_a_pre_vote_for_who_is_behind_is_refused(quorum):
    quorum.step(2, heard=FALSE)

    quorum.step(3, ("Unattached", 1, -1), by=2, vote=stands(1))

    with pytest.raises(Violation, match=r"Campaign(.|\n)*NotBehind"):
        quorum.run(3, by=2, epoch=2)


def test_a_pre_vote_counts_though_its_voter_has_heard_from_a_leader_since():
    """He was asked before that."""
    quorum = Quorum()
    quorum.run(1, by=2)
    quorum.step(3, ("Prospective", 0, -1), role="prospective")
    quorum.step(2)
    said = quorum.step(3)
    quorum.vote(2, 1)
    quorum.lead(1, by=2)
    quorum.step(2, ("Follower", 1, 1), by=1, role="follower", vote=stands(1, 1, 1), heard=TRUE)

    quorum.step(3, ("Candidate", 1, -1), by=2, at=said, role="candidate", vote=stands(1, 3))

    assert quorum.tallies["spec KRaft.Campaign"] == 2


def test_a_fetch_of_what_is_not_durable_is_refused(quorum):
    with pytest.raises(Violation, match=r"Fetch\(2, 1\)(.|\n)*disk"):
        quorum.step(1, by=2, pos=((2, 1),))


def test_a_high_watermark_that_no_majority_holds_is_refused(quorum):
    with pytest.raises(Violation, match=r"AdvanceHw\(1, 1\) is not allowed(.|\n)*Majority"):
        quorum.step(1, hw=1)


def test_a_leader_may_commit_in_the_step_in_which_it_resigns(quorum):
    quorum.step(2, disk=1)
    quorum.step(1, ("Resigned", 1, 1), by=2, role="resigned", hw=1)

    quorum.step(2, by=1, leader_high_watermark=1, hw=1)

    assert quorum.tallies["spec KRaft.HearHw"] == 1


def test_a_process_that_lost_what_was_durable_is_found(quorum):
    quorum.voters.died[1] = None

    with pytest.raises(Violation, match=r"Crash\(1, 0\) is not allowed"):
        quorum.step(1, role="resigned", log=(), disk=0)


def test_what_was_cut_may_be_back_after_a_crash(quorum):
    """Until the cut is durable; nobody was promised the contrary."""
    stale, new = record(1, "stale"), record(2, "new")
    quorum.step(1, log=(ONE, stale))
    quorum.step(2, heard=FALSE)
    quorum.step(3, ("Unattached", 1, -1), by=2, vote=stands(1))
    quorum.run(2, by=3, epoch=2)
    quorum.vote(3, 2, epoch=2)
    quorum.lead(2, by=3, epoch=2)
    quorum.step(2, log=(ONE, new))
    quorum.step(1, ("Follower", 2, 2), by=2, role="follower", vote=stands(2, -1, 2), start=0)
    quorum.step(1, by=2, cut=True, log=(ONE,), heard=TRUE)
    quorum.voters.died[1] = None

    quorum.step(1, role="unattached", vote=stands(1, 1), log=(ONE, stale), heard=FALSE)

    assert quorum.tallies["spec KRaft.Diverge"] == quorum.tallies["spec KRaft.Crash"] == 1


@pytest.mark.parametrize("kills", [0, 1])
def test_what_a_full_disk_undid_may_be_back_after_a_crash(quorum, kills):
    longer = (ONE, record(1, "undone"))
    quorum.step(1, log=longer)
    quorum.step(1, log=(ONE,))

    for found in [(ONE,)] * kills + [longer]:
        quorum.voters.died[1] = None
        quorum.step(1, role="unattached", vote=stands(1, 1), log=found, start=0)

    assert (quorum.tallies["spec KRaft.Undo"], quorum.tallies["spec KRaft.Crash"]) == (1, 1 + kills)


def test_a_candidate_whose_record_was_undone_runs_no_more(quorum):
    quorum.step(2, heard=FALSE)
    quorum.step(3, ("Follower", 1, 1), by=1, role="follower", vote=stands(1, -1, 1), log=(ONE,), heard=TRUE)
    quorum.step(3, heard=FALSE)
    quorum.run(3, by=2, epoch=2)

    with pytest.raises(Violation, match='role is "candidate", the specification says "unattached"'):
        quorum.step(3, log=())


def test_two_leaders_of_one_epoch_are_found():
    quorum = Quorum()
    quorum.run(1, by=2)
    quorum.run(3, by=2)
    quorum.vote(2, 1)
    quorum.lead(1, by=2)

    with pytest.raises(Violation, match="is not allowed"):
        quorum.step(3, ("Leader", 1, 3), by=2, role="leader", vote=stands(1, 3, 3), polled=frozenset())
