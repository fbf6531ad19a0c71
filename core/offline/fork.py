"""This module makes copied, restored or moved disks a cluster of their own: `odradek log fork`.

It runs on each disk separately. The disks may be from different moments, so each gets a snapshot of its own metadata,
but all snapshots have the same position and the same era. To Raft the logs are equal. The voter with the newest
metadata is elected (`metadata.first_election`), and its first decision replaces the metadata of all nodes with its own.

Invariant: the new metadata has no address of the original's nodes, unless the settings name it.
"""

from collections.abc import Sequence

from odradek.core.config.node import CONTROLLER_ROLE, QuorumVoter
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.state.era import Origin
from odradek.core.controller.state.identity import id_text
from odradek.core.errors import Unusable
from odradek.core.kernel.machine_settings import first_voters, own_voter
from odradek.core.metadata.addresses import address_text
from odradek.core.metadata.stored_voters import voters_text
from odradek.core.offline import new_era
from odradek.core.offline.ports import WritableDisk
from odradek.core.offline.survey import Survey
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.voters import DYNAMIC_VOTERS, Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId

NAME_THE_VOTERS = "name the voters with --voters ID@HOST:PORT,..., the same on each disk"


class Fork:
    """The plan for one data directory. Raises `Unusable` or OSError.

    `config` has the settings with which the node will start; a single node needs none. `named_voters` is for settings
    that do not show which voter has which address.
    """

    def __init__(
        self, survey: Survey, era_id: bytes, config: BrokerConfig | None, named_voters: Sequence[QuorumVoter] = ()
    ) -> None:
        self._survey = survey
        self._era_id = era_id
        self._known = known = survey.metadata()
        new_era.require_metadata(survey, known, "an empty node joins the copy without this command")
        self._is_repeated = known.image.era.is_proposed_copy and known.last.end == known.covered
        """Whether the disk was forked and has not been used since, so that its id and voters can be corrected."""
        used = known.image.era.lineage if self._is_repeated else known.image.era.history
        if any(era.id == era_id for era in used):
            raise Unusable(
                f"{survey.node.path} has already run with the id {id_text(era_id)}: start the node, or take a new id "
                "from 'odradek random-uuid' for another copy"
            )
        self._voters = self._new_voters(config, named_voters)
        self.rows = new_era.metadata_rows(survey, known, known.voter_ids)
        """The plan as the user sees it."""
        self.rows.append({"kind": "fork", "id": id_text(era_id), "voters": voters_text(self._voters.current)})

    def _new_voters(self, config: BrokerConfig | None, named: Sequence[QuorumVoter]) -> VoterHistory:
        node, known = self._survey.node, self._known
        if config is None:
            if named or known.voters.has_others or {*known.image.brokers} - {node.node_id}:
                raise Unusable(f"node {node.node_id} is one of several: name its new settings with --config")
            return VoterHistory(voter_set(Voter(ReplicaKey(node.node_id, node.identity.directory_id))), DYNAMIC_VOTERS)
        if config.node_id != node.node_id:
            raise Unusable(f"{node.path} belongs to node {node.node_id}, and the settings to node {config.node_id}")
        me = own_voter(config, node.identity.directory_id)
        if named and config.controller_quorum_voters:
            raise Unusable("the settings have controller.quorum.voters: leave out --voters")
        if not named and (config.alone or config.controller_quorum_voters):
            return first_voters(config, me)
        if not config.controller_listener_names:
            raise Unusable("--voters needs settings with controller.listener.names")
        listener = config.controller_listener_names[0]
        voters = voter_set(*(self._voter(voter, listener) for voter in named or self._bootstrap_voters(config)))
        for endpoint in voters.endpoints_of(node.node_id):
            if CONTROLLER_ROLE not in config.process_roles:
                raise Unusable(f"node {node.node_id} would be a voter, but is no controller: {NAME_THE_VOTERS}")
            if not named and endpoint not in me.endpoints:
                raise Unusable(
                    f"controller.quorum.bootstrap.servers has {address_text(endpoint)} in the position of node "
                    f"{node.node_id}, whose listener is {address_text(me.endpoints[0])}: {NAME_THE_VOTERS}"
                )
        return VoterHistory(voters, DYNAMIC_VOTERS)

    def _bootstrap_voters(self, config: BrokerConfig) -> list[QuorumVoter]:
        """Return the stored voters, in the order of their ids, with the addresses of the bootstrap servers."""
        ids, servers = sorted(self._known.voter_ids), config.controller_quorum_bootstrap_servers
        if len(ids) != len(servers):
            raise Unusable(
                f"controller.quorum.bootstrap.servers does not have one address for each of the voters {ids}: "
                f"{NAME_THE_VOTERS}"
            )
        return [QuorumVoter(node, host, port) for node, (host, port) in zip(ids, servers, strict=True)]

    def _voter(self, named: QuorumVoter, listener: str) -> Voter:
        """Return a voter with its new address. It keeps its directory id, if the stored voters have one."""
        stored = self._known.history.current.of(NodeId(named.id))
        key = ReplicaKey(NodeId(named.id)) if stored is None else stored.key
        return Voter(key, (Endpoint(listener, named.host, named.port),))

    def apply(self, files: WritableDisk) -> str:
        """Write the snapshot.  Returns the folder with the old metadata files."""
        survey, known = self._survey, self._known
        if self._is_repeated:
            image = known.image.copy()
            image.era = image.era._replace(id=self._era_id)
            return new_era.store(survey, known.last, self._voters, image, files)
        image = new_era.begin_era(known, self._era_id, Origin.COPY)
        image.brokers = {node: broker._replace(endpoints=()) for node, broker in image.brokers.items()}
        image.controllers = {}
        image.incarnation = b""  # The copy gets a folder of its own in the bucket.
        return new_era.store(survey, new_era.first_snapshot(survey, known, Origin.COPY), self._voters, image, files)
