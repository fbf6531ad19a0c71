"""This module holds what all mappings of the quorum need to know about its nodes: their names, votes and messages.

With fixed voters, a specification knows a node by its id. Where voters change, a node with a new disk is another
replica: it is called "n3", and "n3 disk 2" after its first disk was lost.
"""

from collections.abc import Iterable, Iterator

from odradek.core.log.partition.log import Log
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.raft.election_store import ELECTION_FILE, ElectionState, decode_election
from odradek.core.raft.raft import Raft
from odradek.core.raft.voters import NO_DIRECTORY, ReplicaKey, VoterSet
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.quorum.messages import Message
from odradek.sim.world.host import Host
from odradek.specs.tla.values import Value


def vote_of(host: Host) -> ElectionState:
    """Return the election state that is durable on the host's disk, and would survive a power cut."""
    file = host.disk.files.get(ELECTION_FILE)
    return decode_election(bytes(file.platter or b"")) if file is not None else ElectionState()


class Member:
    """One machine of the cluster as a member of the quorum, across its restarts. An observer is a member too."""

    metadata: MetadataLog
    """The metadata of the latest process. It stays readable in the step in which that process halts."""

    def __init__(self, host: Host, name: Value) -> None:
        self.host = host
        self.name = name
        """The name of the member in the specifications."""
        self.disks = 1
        """How many disks the machine has had."""
        self.has_started = False
        """Whether Raft has ever started under this name. Only a later start stands for a crash."""
        self.durable_vote = ElectionState()
        """The election state of the vote file, as far as the labels have reported it."""
        self.unstored_votes: list[tuple[int, ElectionState]] = []
        """The later election states in memory, each with its sequence number."""
        self.durable_end = -1
        """The offset in the last label Flush of the current process. Raft repeats that label with each input."""
        self.message: Message | None = None
        """The message that the current step handles, if another member has sent it."""
        self.leader_response: Message | None = None
        """The last response of the member's leader."""
        self.counted_fetches: dict[Value, Message] = {}
        """By follower: the last fetch that the member has counted since it last became the leader."""
        self.must_be_adopted = False
        """Whether a fault has put the member into a state to which no action leads. The state after its next step is
        then taken over, and only the invariants check it."""
        self.forgotten_epoch: int | None = None
        """If the member's disk has lost records or votes that the quorum may need: the highest epoch that it had
        reached. None once it has caught up."""

    @property
    def raft(self) -> Raft:
        assert self.metadata.raft is not None
        return self.metadata.raft

    @property
    def log(self) -> Log:
        return self.metadata.log


class Members:
    """All members of the quorum of one run."""

    def __init__(self, hosts: Iterable[Host], are_voters_fixed: bool) -> None:
        self.are_voters_fixed = are_voters_fixed
        self.by_machine = {host.name: Member(host, None) for host in hosts}
        self.names: frozenset[Value] = frozenset()
        """The names of all replicas, including those whose disks are lost."""
        self.recovered_epoch = 0
        """The epoch in which the quorum was last recovered, or 0."""
        self._by_directory: dict[bytes, Value] = {}
        self._earlier_names: Past[Value] = Past()
        """By machine: its name in the specifications at each step."""
        self.rename_all(step=0)

    def __iter__(self) -> Iterator[Member]:
        return iter(self.by_machine.values())

    def rename_all(self, step: int) -> None:
        """Name all members afresh, for specifications whose walks begin in this step."""
        self.names = frozenset()
        for member in self:
            self._name(member, member.host.config().node_id if self.are_voters_fixed else member.host.name, step)

    def replace(self, member: Member, step: int) -> None:
        """Make a member that has a new disk another replica."""
        member.disks += 1
        member.has_started = False
        member.must_be_adopted = False
        member.durable_vote = ElectionState()
        member.unstored_votes = []
        member.forgotten_epoch = None
        self._name(member, f"{member.host.name} disk {member.disks}", step)

    def recover(self, epoch: int, survivor: Member) -> None:
        """Begin a new quorum in this epoch. All members but the survivor must first get its snapshot."""
        self.recovered_epoch = epoch
        for member in self:
            member.durable_vote = ElectionState(epoch)
            member.forgotten_epoch = None
            member.must_be_adopted = member is not survivor

    def _name(self, member: Member, name: Value, step: int) -> None:
        member.name = name
        self.names |= {name}
        self._by_directory[member.host.identity.directory_id] = name
        self._earlier_names.keep(member.host.name, step, name)

    def name_at(self, machine: str, step: int) -> Value | None:
        """Return the name that a machine had in a step; None if it is no member."""
        return self._earlier_names.at(machine, step)

    def name_of(self, key: ReplicaKey) -> Value:
        """Return the name of a replica that the core identifies by its key."""
        if self.are_voters_fixed:
            return key.id
        if key.directory == NO_DIRECTORY:  # The voters are not converted yet.
            return next(member.name for member in self if member.host.config().node_id == key.id)
        return self._by_directory[key.directory]

    def names_of(self, keys: Iterable[ReplicaKey]) -> frozenset[Value]:
        return frozenset(map(self.name_of, keys))

    def names_in(self, voters: VoterSet) -> frozenset[Value]:
        return self.names_of([voter.key for voter in voters.voters])

    def lost(self) -> frozenset[Value]:
        """Return the names of the replicas whose disks were replaced."""
        return self.names - {member.name for member in self}

    def stored_vote(self, member: Member) -> ElectionState:
        """Return the election state on the member's disk. A damaged file stands for what was written to it, and a vote
        from before a recovery of the quorum does not count."""
        file = member.host.disk.files.get(ELECTION_FILE)
        vote = member.durable_vote if file is not None and file.corruptions else vote_of(member.host)
        return vote if vote.epoch >= self.recovered_epoch else ElectionState(self.recovered_epoch)

    def observed_vote(self, member: Member) -> ElectionState:
        """Return `stored_vote`, without a write that is on the disk but whose completion the node still awaits."""
        vote = self.stored_vote(member)
        return member.durable_vote if any(vote == unstored for _, unstored in member.unstored_votes) else vote
