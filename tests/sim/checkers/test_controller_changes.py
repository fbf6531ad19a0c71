"""A controller is replaced only for a cause, and the excuse of each cause ends."""

import pytest

from odradek.core.types import MS
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.controller_changes import EXCUSED, RULE, aftermath_ns
from odradek.sim.checkers.silences import LOST_QUORUM
from odradek.sim.run import Run
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import PAUSED, STOPPING

ELECTION_MS = 4000


class IdleQuorum(Run):
    """Three voters whose start explains nothing any more: the active `controller`, a `voter` and its `neighbour`."""

    def __init__(self):
        super().__init__(Scene("1", 3, 600_000).plan, hashed=False)
        for host in self.hosts.values():
            host.start()
        self._create_topics()
        by_role = sorted(self.hosts.values(), key=lambda host: host.node.broker.metadata.controller is None)
        self.controller, self.voter, self.neighbour = by_role
        self.outlast_excuses()

    def outlast_excuses(self):
        self._pass_time(aftermath_ns(self.controller.raft) // MS + 100)

    def resign(self):
        self.controller.raft.role.wants_to_resign = True

    def campaign(self):
        """Let a voter stop following its leader, and believe that all others have granted their pre-votes."""
        raft = self.voter.raft
        while raft.role.name.lower() != "prospective":
            raft.role.deadline = 0
            self.world.pop()
        for voter in raft.voters.voters:
            raft.role.tally.count(voter.key, True)

    def causes(self):
        """Let an election pass, and return the causes that have excused changes of the controller."""
        self._pass_time(ELECTION_MS)
        return {name.removeprefix(EXCUSED) for name in self.world.tallies if name.startswith(EXCUSED)}


@pytest.fixture
def quorum():
    return IdleQuorum()


def cut_off_both_voters(quorum, ms):
    for host in (quorum.voter, quorum.neighbour):
        quorum.net.block((host.name, quorum.controller.name), ms, "part")


CAUSES = {
    STOPPING: lambda quorum: quorum.controller.stop(),
    PAUSED: lambda quorum: quorum.controller.pause(ELECTION_MS - 500),
    LOST_QUORUM: lambda quorum: cut_off_both_voters(quorum, ELECTION_MS - 500),
}


@pytest.mark.parametrize("cause", CAUSES)
def test_a_fault_of_the_controller_or_of_its_majority_explains_an_election(quorum, cause):
    CAUSES[cause](quorum)

    assert cause in quorum.causes()


NO_CAUSES = {
    "nothing": lambda quorum: None,
    "the death of one voter": lambda quorum: quorum.neighbour.kill(),
    "the link between the other voters": lambda quorum: quorum.net.block(
        (quorum.voter.name, quorum.neighbour.name), 9000
    ),
    "a clock": lambda quorum: quorum.controller.move_clock(100),
}


@pytest.mark.parametrize("fault", NO_CAUSES)
def test_no_other_fault_explains_that_a_controller_resigns(quorum, fault):
    NO_CAUSES[fault](quorum)
    quorum.resign()

    with pytest.raises(Violation, match=f"{RULE}.*{quorum.controller.name} resigns"):
        quorum.causes()


def test_its_own_fault_does_not_let_a_voter_depose_the_controller(quorum):
    quorum.voter.pause(1)
    quorum.campaign()

    with pytest.raises(Violation, match=f"{RULE}.*is deposed by {quorum.voter.name}"):
        quorum.causes()


def test_a_voter_that_returns_leaves_the_controller_in_place(quorum):
    quorum.voter.pause(ELECTION_MS - 500)

    assert not quorum.causes()


@pytest.mark.parametrize(
    "strike", [lambda quorum: quorum.controller.pause(1), lambda quorum: cut_off_both_voters(quorum, 1)]
)
def test_the_excuse_of_a_fault_ends(quorum, strike):
    strike(quorum)
    quorum.outlast_excuses()
    quorum.resign()

    with pytest.raises(Violation, match=RULE):
        quorum.causes()
