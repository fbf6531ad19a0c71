"""This module formats the disks of the initial voters, as `odradek format --initial-controllers` does.

The snapshot also contains the feature levels, which the command wrote up to release 0.3.0.

Invariant: every initial voter starts with the same snapshot, which names these voters and ends where the log begins.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.limits import Limits
from odradek.core.metadata.snapshots import encode, file_of
from odradek.core.quorum import features
from odradek.core.quorum.image import Image
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import DYNAMIC_VOTERS, Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.world.host import Host

BEGINNING: Final = SnapshotId(0, 0)


def format_disks(hosts: Sequence[Host]) -> None:
    """Format the disks of the initial voters, if there are any."""
    if not hosts:
        return
    voters = voter_set(
        *(
            Voter(
                ReplicaKey(NodeId(int(host.plan.lives[0].config["node.id"])), host.identity.directory_id),
                (Endpoint("CONTROLLER", host.name, QUORUM_PORT),),
            )
            for host in hosts
        )
    )
    levels = features.bootstrap(Image(hosts[0].identity.cluster_id), Limits())
    for host in hosts:
        host.disk.replace(file_of(BEGINNING), encode(BEGINNING, voters, DYNAMIC_VOTERS, levels))
