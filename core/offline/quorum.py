"""This module makes a surviving controller the only voter of a quorum that has lost its majority for good.

It has only the metadata on one disk, and cannot know what the lost voters committed after that.

The snapshot is far ahead of all that the old quorum can have reached. So every node that meets this one follows it, and
replaces its own metadata by the snapshot, whether that was older or newer: a lost voter returns as an observer. Leader
epochs and producer ids jump too, because the lost decisions may have used the next ones.

In the snapshot every broker is fenced, and the in-sync replicas are eligible replicas (KIP-966). So the first of them
that registers becomes the leader. If the lost brokers still counted as alive, a survivor that restarts would leave the
ISR to them.

Invariant: the change is one new snapshot, so it is made wholly or not at all.
"""

from collections.abc import Iterator
from typing import Final

from odradek.core.config.node import CONTROLLER_ROLE
from odradek.core.configs import BrokerConfig
from odradek.core.errors import Refused, Unusable
from odradek.core.kernel.machine_settings import DYNAMIC_VOTERS, first_voters, own_voter
from odradek.core.metadata import snapshots
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.offline.ports import Row, WritableDisk
from odradek.core.offline.survey import Survey
from odradek.core.quorum import level
from odradek.core.quorum import records as r
from odradek.core.quorum.era import Origin
from odradek.core.quorum.identity import new_topic_id
from odradek.core.quorum.image import NO_LEADER, Image, PartitionImage
from odradek.core.quorum.jumps import EPOCH_JUMP, OFFSET_JUMP, PRODUCER_ID_JUMP
from odradek.core.raft.ballot import ELECTION_FILE, decode_election
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import ReplicaKey, Voter, VoterSet, voter_set
from odradek.core.types import NodeId

OTHER_ONLY_VOTER = (
    "node {} is the only voter: if you recover the quorum here, never start that node with its old data, because it"
    " would elect itself and serve as a second cluster"
)
UNCOMMITTED_DECISIONS_MAX: Final = 8
"""How many decisions about one tiered partition are assumed to be uncommitted at most. A broker sends a proposal only
when its last request has been committed or has failed, and a controller that cannot commit soon resigns."""


class QuorumRecovery:
    """The plan for the recovery of the quorum from one data directory. Raises `Unusable` or OSError.

    `config` is needed if the voters are static, because the log does not name them then.
    """

    def __init__(self, survey: Survey, config: BrokerConfig | None) -> None:
        self._survey = survey
        self._known = known = survey.metadata()
        if not known.last.end:
            raise Unusable(f"{survey.node.path} has no metadata: choose the controller that has the most")
        self._me, voters = self._voters(config)
        voter_ids = list(voters.ids)
        if not known.history.current.ids and config is not None and not config.controller_quorum_voters:
            # The static voters were already removed from the settings: any registered node may have been one.
            voter_ids = sorted({survey.node.node_id, *known.image.brokers, *known.image.controllers})
        self.needed = voter_ids != [survey.node.node_id] or not voters.has(self._me.key) or not known.complete
        self.rows: list[Row] = [
            {
                "kind": "metadata",
                "node": survey.node.node_id,
                "epoch": known.last.epoch,
                "end_offset": known.last.end,
                "topics": len(known.image.topics),
                "voters": voter_ids,
            }
        ]
        """The plan as the user sees it: the metadata on this disk, what is lost, and the partitions at risk."""
        if not known.complete:
            self.rows.append({"kind": "lost", "first_offset": known.last.end, "why": "the metadata log is damaged"})
        lost = self._lost = frozenset(voter_ids) - {survey.node.node_id}
        if len(voter_ids) == len(lost) == 1:
            self.rows.append({"kind": "note", "text": OTHER_ONLY_VOTER.format(*lost)})
        for topic, number, partition in known.image.partitions():
            whole = (*partition.isr, *partition.elr)
            if lost.issuperset(whole or partition.last_known_elr or partition.replicas):
                row: Row = {"kind": "at_risk", "topic": topic.name, "partition": number, "in_sync": list(whole)}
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
        return me, voters if voters.ids else first_voters(config, me).current

    def _fenced(self) -> Image:
        """The metadata with every broker fenced, and no leaders."""
        image = self._known.image.copy()
        image.brokers = {node: broker._replace(fenced=True) for node, broker in image.brokers.items()}
        for topic in image.topics.values():
            topic.partitions = [self._without_leader(partition) for partition in topic.partitions]
        return image

    def _without_leader(self, old: PartitionImage) -> PartitionImage:
        """Return the partition without a leader, and with its in-sync replicas turned into eligible leader replicas
        (KIP-966). If this node may have lost unsynced data, as in a power cut, it will not count as eligible when it
        registers, and the partition would wait for the lost voters. So in that case these are removed from the eligible
        replicas, and this node, if it was eligible, is recorded as the last known leader."""
        me, directory = NodeId(self._survey.node.node_id), self._survey.store.directory
        eligible = tuple([node for node in old.replicas if node in (*old.isr, *old.elr)])
        last = old.last_known_elr if old.leader == NO_LEADER else (old.leader,)
        if me in eligible and directory is not None and not directory.whole:
            eligible = tuple([node for node in eligible if node not in self._lost])
            last = (me,)
        return old._replace(leader=NO_LEADER, isr=(), elr=eligible, last_known_elr=last)

    def apply(self, files: WritableDisk) -> str:
        """Write the snapshot.  Returns the folder with the old snapshots and the old vote."""
        survey, last = self._survey, self._known.last
        # The new epoch must be beyond the stored one. So a damaged vote file is an error here, whereas
        # `survey.stored_election` reads it as epoch 0.
        try:
            epoch = max(last.epoch, decode_election(files.read(ELECTION_FILE, 0, 1024)).epoch)
        except Refused as refused:
            raise Unusable(f"{refused.message}; remove it from {survey.node.path}, and run this again") from None
        new = SnapshotId(last.end + OFFSET_JUMP, epoch + EPOCH_JUMP)
        image = self._fenced()
        image.features[level.FEATURE] = max(level.current(image), level.ERAS)
        image.era = image.era.child(new_topic_id(survey.node.rng, ()), Origin.RECOVERY, (last.epoch, last.end))
        _reopen_last_uploads(image)
        data = snapshots.encode(new, voter_set(self._me), DYNAMIC_VOTERS, _jumped(image))
        old = [file for file in survey.files.files if snapshots.snapshot_in(file)]
        folder = files.set_aside((*old, ELECTION_FILE, *survey.segments(METADATA_LOG)), (), survey.node.now)

        files.replace(snapshots.file_of(new), (data,))

        for file in old:
            files.remove(file)
        return folder


def _reopen_last_uploads(image: Image) -> None:
    """Lower `Tier.number`, the count of the controller's decisions, for each tiered partition in `image`.

    The end of this node's metadata log may never have been committed, and the lost voters may have accepted another
    upload under the same number. An object counts as garbage once its partition has reached the number in its name
    without including it, so that upload would be deleted, although it may be the only copy of its records. With the
    lower number it stays, and the leader finds it like any other upload that the metadata lacks.

    Earlier uploads are not in doubt, because a leader begins an upload only when the one before is committed. But a
    deletion of all uploaded records takes a number too, and does not wait for the upload before it. So a partition
    without a manifest may have several numbers that are in doubt.
    """
    for partition, tier in image.tiers.items():
        in_doubt = 1 if tier.manifest else UNCOMMITTED_DECISIONS_MAX
        image.tiers[partition] = tier._replace(number=max(0, tier.number - in_doubt))


def _jumped(image: Image) -> Iterator[r.Metadata]:
    """Raise the leader epochs, the partition epochs and the next producer id in `image` far beyond any that the lost
    quorum can have used, and return the image's records. The new leader epoch is marked as an unclean election, because
    the lost nodes may have committed records that the eligible replicas lack. A node that returns then sets such
    records aside."""
    for topic in image.topics.values():
        topic.partitions = [
            partition._replace(
                leader_epoch=partition.leader_epoch + EPOCH_JUMP,
                partition_epoch=partition.partition_epoch + EPOCH_JUMP,
                unclean_epoch=partition.leader_epoch + EPOCH_JUMP,
            )
            for partition in topic.partitions
        ]
    node_id, epoch, next_id = image.producer_ids or (-1, -1, 0)
    image.apply(r.ProducerIdsRecord(broker_id=node_id, broker_epoch=epoch, next_producer_id=next_id + PRODUCER_ID_JUMP))
    return image.records()
