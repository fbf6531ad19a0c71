"""The quorum's machine: seeded runs under all kinds of faults, and the behaviour of a cluster without faults."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import LeaderKnown, LeadingEnded, SendRequest
from odradek.core.raft.roles import MAY_BECOME, Candidate, RaftFollower, Resigned, Unattached
from odradek.core.records.build import Record, build
from odradek.core.types import MS, Now
from tests.core.raft.raft_world import Plan, World, drawn

CALM = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


def calm(**more):
    return World(1, Plan(**(CALM | {"seconds": 2} | more))).run()


def leader_of(world):
    return next(node for node in world.all() if isinstance(node.raft.role, RaftLeader))


@pytest.mark.parametrize("seed", range(14))
def test_every_invariant_holds_under_the_faults_of_a_seed(seed):
    world = World(seed, drawn(seed, seconds=4)).run()
    assert world.committed_end > 0


@pytest.mark.parametrize("seed", range(100, 105))
def test_every_invariant_holds_while_disks_are_lost_and_voters_change(seed):
    world = World(seed, drawn(seed, seconds=4, wipes=0.5, admin=4, crashes=0.5)).run()
    assert world.conflicts == 0


@pytest.mark.parametrize("seed", range(100, 106))
def test_every_invariant_holds_where_one_or_two_vote_and_others_come_and_go(seed):
    plan = drawn(seed, seconds=4, nodes=1 + seed % 2, observers=2, wipes=0, admin=6, crashes=1.5, refuse=0)
    assert World(seed, plan).run().conflicts == 0


@pytest.mark.parametrize("seed", range(3))
def test_the_same_seed_gives_the_same_run(seed):
    one, two = (World(seed, drawn(seed, seconds=2)).run() for _ in range(2))
    assert (one.agenda.steps, one.mono, one.chain) == (two.agenda.steps, two.mono, two.chain)


def test_every_role_occurs_under_some_faults():
    seen = set()
    for seed in range(4):
        seen |= World(seed, drawn(seed, seconds=3, crashes=1, resigns=0.5)).run().roles_seen.keys()
    assert seen == {kind.__name__ for kind in MAY_BECOME}


def test_a_leader_is_told_again_when_its_address_becomes_known():
    world = calm()
    raft = next(node.raft for node in world.all() if isinstance(node.raft.role, RaftFollower))
    endpoints, stranger, epoch, now = raft.role.endpoints, 77, raft.epoch + 1, Now(world.mono, 0)
    raft.follow(stranger, epoch, (), now, Out())
    raft.become_unattached(epoch, now, Out())
    out = Out()

    raft.follow(stranger, epoch, endpoints, now, out)

    assert LeaderKnown(stranger, epoch, endpoints) in out.facts


def test_a_single_voter_leads_by_itself():
    world = calm(nodes=1, observers=0)
    assert leader_of(world).raft.epoch == 1


def test_a_single_voter_whose_log_refuses_appends_pauses_before_the_next_election():
    world = calm(nodes=1, observers=0)
    raft = leader_of(world).raft
    raft.resign(raft.epoch, world.now, Out())
    world.plan = attrs.evolve(world.plan, refuse=1)

    raft.lead((raft.key,), world.now, Out())

    assert isinstance(raft.role, Resigned)
    assert raft.role.deadline == world.now.mono + raft.config.retry_backoff_ms * MS


def test_messages_pass_through_their_bytes():
    assert calm(wire=True, admin=5, observers=2).committed_end > 0


def test_a_leader_commits_what_it_is_given_and_all_nodes_learn_of_it():
    world = calm(writes=10)
    assert {node.raft.high_watermark for node in world.all()} == {world.committed_end}


def test_only_the_leader_of_the_epoch_takes_batches():
    world = calm()
    follower = next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))
    batch = build([Record(0, 0, None, b"x")])
    with pytest.raises(Refused) as refused:
        follower.raft.append(batch, follower.raft.epoch, world.now, Out())
    assert refused.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_leader_that_is_stopped_resigns_and_never_runs_again():
    world = calm()
    leader = leader_of(world)
    out = Out()
    leader.raft.stop(world.now, out)
    assert isinstance(leader.raft.role, Resigned)
    assert LeadingEnded(leader.raft.epoch) in out.facts
    assert not leader.raft.may_campaign


def test_a_candidate_that_is_stopped_does_not_lead_when_its_vote_is_durable():
    world = calm(nodes=1, observers=0)
    voter = leader_of(world)
    voter.crash(power=False)
    voter.boot()
    while not isinstance(voter.raft.role, Candidate):
        world.agenda.go(lambda steps=world.agenda.steps: world.agenda.steps > steps)

    voter.feed(voter.raft.stop)
    world.agenda.go(lambda until=world.mono + 10**9: world.mono > until)

    assert voter.raft.election_store.durable
    assert isinstance(voter.raft.role, Unattached)


def test_a_leader_whose_first_record_was_undone_resigns():
    world = calm()
    leader = leader_of(world)
    leader.raft.undone(leader.raft.role.start, world.now, Out())
    assert isinstance(leader.raft.role, Resigned)


def test_a_candidate_whose_last_record_was_undone_runs_no_more():
    """It may have votes for a log that had the record, and the record may be committed."""
    world = calm()
    follower = next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))
    out = Out()
    follower.raft.become_prospective(world.now, out)
    follower.raft.become_candidate(world.now, out)

    follower.raft.undone(follower.raft.log.end - 1, world.now, out)

    assert isinstance(follower.raft.role, Unattached)


def test_a_candidate_that_gave_up_before_its_vote_was_durable_asks_for_no_votes():
    world = calm()
    follower = next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))
    out = Out()
    follower.raft.become_prospective(world.now, out)
    follower.raft.become_candidate(world.now, out)
    follower.raft.wake(world.now, out)
    assert any(isinstance(message, SendRequest) for _, message in follower.raft.election_store.held)

    follower.raft.become_unattached(follower.raft.epoch, world.now, out)

    assert not any(isinstance(message, SendRequest) for _, message in follower.raft.election_store.held)
