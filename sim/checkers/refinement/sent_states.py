"""This module records the views that the replicas of a changing quorum had when they sent their messages.

A view is a replica's value of each variable of a specification. A replica is a machine with one particular disk: it is
called "n3", and "n3 disk 2" after the first disk was lost.

Invariant: a stored view is never changed.
"""

from typing import Final

from odradek.core import events as ev
from odradek.core.raft.ballot import ELECTION_FILE, VoteState, decode_election
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.voters import ReplicaKey, VoterSet
from odradek.sim.checkers.refinement.crowd import View
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.plans.plan import Plan
from odradek.sim.world import World
from odradek.sim.world.host import Host
from odradek.specs.tla.values import TRUE

RUNS, LEADS, THERE = "runs", "leads", "there"
"""The role of a replica in an epoch: candidate, leader, or any."""

FETCHES: Final = (1, 59)
"""The API keys of Fetch and FetchSnapshot."""

NOTHING: Final[dict[str, View]] = {}


class SentStates:
    """This class keeps each quorum replica's earlier values of the specification's variables (its views), so that a
    message can be checked against the state in which it was sent."""

    def __init__(self, world: World, plan: Plan) -> None:
        self.world = world
        self._disks = {node.name: 1 for node in plan.nodes}
        """By machine: the number of disks that it has had."""
        self._recovered_epoch = 0
        """The epoch of the snapshot with which the quorum was last recovered, or 0."""
        self.replicas = frozenset(self._disks)
        self.here = {name: name for name in self._disks}
        """By machine: the name of its current replica."""
        self.names: dict[bytes, str] = {}
        """The name of the replica for each directory id."""
        self.lives: dict[str, int] = {}
        """For each replica, the number of the process that was mapped last."""
        self._past: Past[tuple[str, View]] = Past()
        self._stood: dict[tuple[str, int, str], View] = {}
        self._heard: dict[str, dict[str, View]] = {}
        """By receiver and sender: the sender's view when it sent its last message."""
        self._fresh: dict[str, View] = {}
        """The sender of this step's message, with its view at that time."""
        self._latest: dict[tuple[str, str], int] = {}
        """By receiver and sender: the step in which the last message was sent."""
        self._counted: dict[str, dict[str, View]] = {}
        """By leader and follower: the follower's view when it sent the last fetch that the leader counted."""
        self.votes: dict[tuple[str, int], frozenset[str]] = {}
        """By candidate and epoch: every replica that voted for it."""

    def began(self, host: Host) -> None:
        """Associate the directory id of a process that has started with the name of its replica."""
        self.names[host.identity.directory_id] = self.here[host.name]

    def wiped(self, host: Host) -> str:
        """Give a node that has lost its disk a new replica name. Returns the name of the lost replica."""
        lost = self.here[host.name]
        self._disks[host.name] += 1
        self.here[host.name] = f"{host.name} disk {self._disks[host.name]}"
        self.replicas |= {self.here[host.name]}
        return lost

    def quorum_recovered(self, epoch: int) -> None:
        """Forget the processes and fetches of the old quorum. The new quorum begins in `epoch`."""
        self._recovered_epoch = epoch
        self.lives.clear()
        self._counted.clear()

    def vote_of(self, host: Host) -> VoteState:
        """Return the election state that is durable on the host's disk. A vote from before a recovery of the quorum
        does not count."""
        vote = vote_of(host)
        return vote if vote.epoch >= self._recovered_epoch else VoteState(epoch=self._recovered_epoch)

    def named(self, key: ReplicaKey) -> str:
        """Return the name under which the specification knows a replica."""
        return self.names[key.directory]

    def voters(self, voters: VoterSet) -> frozenset[str]:
        """Returns the names of the replicas in a voter set."""
        return frozenset([self.named(voter.key) for voter in voters.voters])

    # Messages ----------------------------------------------------------------------------------------------------

    def hears(self, host: Host, event: ev.Event, raft: Raft, led: bool) -> None:
        """Record the values of the specification's variables that the sender of this step's message had when it sent
        it. `led` is true if the receiver was the leader before the step."""
        sent, self._fresh = host.sent, {}
        sender_state = self._past.at(sent.by, sent.step) if sent is not None else None
        if sent is None or sender_state is None:
            return
        (replica, view), me = sender_state, self.here[host.name]
        self._fresh = {replica: view}
        if sent.step >= self._latest.get((me, replica), 0):  # Another connection may be quicker.
            self._latest[me, replica] = sent.step
            self._heard.setdefault(me, {})[replica] = view
        if isinstance(raft.role, RaftLeader):
            key = next((key for key in raft.role.positions if self.names.get(key.directory) == replica), None)
            led = key is not None and raft.role.positions[key].last_fetch_at == host.now.mono
        if led and _is_fetch(host, event):  # A leader that resigns in this step may still have counted it.
            # A message of this epoch may have left when its sender was in the next.
            there = view["epoch"] == raft.epoch
            fetched = view if there else self._stood.get((replica, raft.epoch, THERE), view)
            self._counted.setdefault(me, {})[replica] = fetched

    def keeps(self, host: Host, view: View, part: str) -> None:
        """Store a node's view after its step, with its role."""
        me, epoch = self.here[host.name], view["epoch"]
        self._past.keep(host.name, self.world.steps, (me, view))
        self._stood[me, epoch, THERE] = self._stood[me, epoch, part] = view
        if part != LEADS:
            self._counted.pop(me, None)

    def counted(self, leader: str) -> dict[str, View]:
        """The replicas whose fetches a leader has counted, each with its view when it sent the last one."""
        return self._counted.get(leader, NOTHING)

    def leader(self, follower: str, leader: str, epoch: int) -> View | None:
        """Returns the view that the leader of an epoch had when it last responded to a follower, even if it resigned in
        that step. If that response is from another epoch, returns its last view as leader."""
        view = self._fresh.get(leader) or self._heard.get(follower, NOTHING).get(leader)
        if view is not None and view["epoch"] == epoch and (leader, epoch, LEADS) in self._stood:
            return view | {"leads": TRUE}
        return self._stood.get((leader, epoch, LEADS))

    def ran(self, candidate: str, view: View) -> None:
        """Record the view of a replica that becomes a candidate. It may give up in the same step, and still get
        votes."""
        self._stood[candidate, view["epoch"], RUNS] = view

    def candidate(self, candidate: str, epoch: int) -> View:
        """The view of a candidate during its campaign."""
        return self._stood[candidate, epoch, RUNS]

    def voted(self, voter: str, candidate: str, epoch: int) -> frozenset[str]:
        """Record a vote.  Returns all voters of this candidate so far."""
        given = self.votes.get((candidate, epoch), frozenset([candidate])) | {voter}
        self.votes[candidate, epoch] = given
        return given


def _is_fetch(host: Host, event: ev.Event) -> bool:
    """Whether the message of this step is a Fetch or FetchSnapshot request of the metadata quorum. Fetches are tracked
    separately, because an older message of the same sender may arrive after one, on another connection."""
    assert isinstance(event, ev.Received)
    number, frame = event
    conn = host.sockets[number].conn
    return number > 0 and conn is not None and not host.ports[conn.port] and int.from_bytes(frame[:2]) in FETCHES


def vote_of(host: Host) -> VoteState:
    """Returns the election state that is durable on the host's disk, and would survive a power cut."""
    file = host.disk.files.get(ELECTION_FILE)
    return decode_election(bytes(file.platter or b"")) if file is not None else VoteState()
