"""The snapshot with which `odradek format` names the first voters of a dynamic quorum (KIP-853).

It ends where the log begins, and is the same on every node. It has no feature levels, because the command cannot know
whether the cluster is new: the disk may replace that of a voter in a cluster with lower levels. The first active
controller of a new cluster writes them to the log.
"""

from typing import Final

from odradek.core.metadata.snapshots import encode, file_of
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import DYNAMIC_VOTERS, VoterSet
from odradek.core.types import FileName

FIRST_SNAPSHOT_ID: Final = SnapshotId(0, 0)


def first_snapshot(voters: VoterSet) -> tuple[FileName, bytes]:
    """Return the name and the contents of the snapshot's file."""
    return file_of(FIRST_SNAPSHOT_ID), encode(FIRST_SNAPSHOT_ID, voters, DYNAMIC_VOTERS, ())
