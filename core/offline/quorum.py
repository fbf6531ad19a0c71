"""This module makes a surviving controller the only voter of a quorum that has lost its majority for good.

It has only the metadata on one disk, and cannot know what the lost voters committed after that.

It begins a new era (`new_era`), whose snapshot is far ahead of all that the old quorum can have reached. So every node
of the parent era that meets this one follows it, and replaces its own metadata by the snapshot, whether that was older
or newer: a lost voter returns as an observer.
"""

from odradek.core.config.node import CONTROLLER_ROLE
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.state.era import Origin
from odradek.core.controller.state.identity import new_topic_id
from odradek.core.errors import Unusable
from odradek.core.kernel.machine_settings import first_voters, own_voter
from odradek.core.offline import new_era
from odradek.core.offline.ports import Row, WritableDisk
from odradek.core.offline.survey import Survey
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.voters import DYNAMIC_VOTERS, ReplicaKey, Voter, VoterSet, voter_set

OTHER_ONLY_VOTER = (
    "node {} is the only voter: if you recover the quorum here, never start that node with its old data, because it"
    " would elect itself and serve as a second cluster"
)


class QuorumRecovery:
    """The plan for the recovery of the quorum from one data directory. Raises `Unusable` or OSError.

    `config` is needed if the voters are static, because the log does not name them then.
    """

    def __init__(self, survey: Survey, config: BrokerConfig | None) -> None:
        self._survey = survey
        self._known = known = survey.metadata()
        new_era.require_metadata(survey, known, "choose the controller that has the most")
        self._me, voters = self._voters(config)
        voter_ids = list(voters.ids)
        if not known.history.current.ids and config is not None and not config.controller_quorum_voters:
            # The static voters were already removed from the settings: any registered node may have been one.
            voter_ids = sorted({survey.node.node_id, *known.image.brokers, *known.image.controllers})
        self.needed = voter_ids != [survey.node.node_id] or not voters.has(self._me.key) or not known.complete
        self.rows = new_era.metadata_rows(survey, known, voter_ids)
        """The plan as the user sees it: the metadata on this disk, what is lost, and the partitions at risk."""
        lost = frozenset(voter_ids) - {survey.node.node_id}
        if len(voter_ids) == len(lost) == 1:
            self.rows.append({"kind": "note", "text": OTHER_ONLY_VOTER.format(*voter_ids)})
        for topic, number, partition in known.image.partitions():
            in_sync = (*partition.isr, *partition.elr)
            if lost.issuperset(in_sync or partition.last_known_elr or partition.replicas):
                row: Row = {"kind": "at_risk", "topic": topic.name, "partition": number, "in_sync": list(in_sync)}
                self.rows.append(row | {"replicas": list(partition.replicas)})

    def _voters(self, config: BrokerConfig | None) -> tuple[Voter, VoterSet]:
        """Return this node's description as a voter, and the set of voters that the quorum had before the recovery."""
        survey, voters = self._survey, self._known.history.current
        key = ReplicaKey(survey.node.node_id, survey.node.identity.directory_id)
        if config is None:
            old = voters.of(key.id)
            if old is None:
                raise Unusable(f"the metadata has no address of node {key.id} as a voter: name its file with --config")
            return old._replace(key=key), voters
        if config.node_id != key.id:
            raise Unusable(f"{survey.node.path} belongs to node {key.id}, and the settings to node {config.node_id}")
        if CONTROLLER_ROLE not in config.process_roles:
            raise Unusable(f"node {key.id} is no controller: add that to its process.roles, with a listener for it")
        me = own_voter(config, key.directory)
        return me, voters if voters.ids else first_voters(config, me, survey.node.identity.may_found_quorum).current

    def apply(self, files: WritableDisk) -> str:
        """Write the snapshot.  Returns the folder with the old snapshots and the old vote."""
        survey, known = self._survey, self._known
        snapshot = new_era.first_snapshot(survey, known, Origin.RECOVERY)
        image = new_era.begin_era(known, new_topic_id(survey.node.rng, ()), Origin.RECOVERY)
        return new_era.store(survey, snapshot, VoterHistory(voter_set(self._me), DYNAMIC_VOTERS), image, files)
