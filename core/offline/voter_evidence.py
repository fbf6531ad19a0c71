"""This module finds out from a damaged data directory whether the metadata quorum has other voters."""

from odradek.core.controller.state.era import EraRecord, EraStage, Origin
from odradek.core.metadata import tail
from odradek.core.raft.control import LeaderChangeMessage, VotersRecord, read_control, voters_of
from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.voters import NO_NODE, VoterSet
from odradek.core.types import NodeId


class VoterEvidence:
    """This class collects what a data directory shows of the quorum's voters, also in the records that follow damage.

    If it shows nothing, the voters are unknown. That does not mean that this node is the only one.
    """

    def __init__(self, me: NodeId, of_snapshot: VoterHistory) -> None:
        self._me = me
        self.ids: tuple[int, ...] = tuple(of_snapshot.current.ids)
        """The voters that the last intact record about them names; empty if there is none."""
        self.dynamic: VoterSet | None = of_snapshot.current if of_snapshot.kraft_version else None
        """The last intact voter set of a dynamic quorum, with its addresses; None if there is none."""
        self._in_vote_file: tuple[int, ...] = ()
        self._founded_by_several = False

    @property
    def others(self) -> list[NodeId]:
        """The other nodes that are known to be voters."""
        return [NodeId(node) for node in sorted({*self.ids, *self._in_vote_file} - {self._me, NO_NODE})]

    @property
    def has_others(self) -> bool:
        """Whether another voter is known to exist, even if its id is not."""
        return bool(self.others) or (self._founded_by_several and not self.ids)

    def learn_control(self, batch: bytes) -> None:
        """Take the voters from a control batch. A new leader names them even if they are static."""
        for record in read_control(batch):
            if isinstance(record.body, LeaderChangeMessage | VotersRecord):
                self.ids = tuple(voter.voter_id for voter in record.body.voters) or self.ids
            if isinstance(record.body, VotersRecord):
                self.dynamic = voters_of(record.body)

    def learn_founding(self, batch: bytes) -> None:
        """Look for the record of a founding that was only proposed. The only voter opens its era at once."""
        for record in tail.read(memoryview(batch))[0].records:
            if isinstance(record, EraRecord) and record.stage == EraStage.PROPOSED and record.origin != Origin.COPY:
                self._founded_by_several = True

    def learn_election(self, election: ElectionState, epoch_read: int) -> None:
        """Take the leader and the candidate from the vote file, unless the log has been read up to its epoch."""
        if not self.ids or election.epoch > epoch_read:
            self._in_vote_file = (election.leader, NO_NODE if election.voted is None else election.voted.id)
