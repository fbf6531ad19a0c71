"""This module formats the disks of a dynamic quorum: those of the initial voters as `odradek format
--initial-controllers` does, and all others as `--no-initial-controllers` does.

Nodes with hand-written settings get the command's own snapshot. That of other nodes also contains the feature levels,
which the command wrote up to release 0.3.0.

Invariant: every initial voter starts with the same snapshot, which names these voters and ends where the log begins.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from odradek.core.controller.brokers import features
from odradek.core.controller.state.image import Image
from odradek.core.limits import Limits
from odradek.core.metadata.first_snapshot import FIRST_SNAPSHOT_ID, first_snapshot
from odradek.core.metadata.snapshots import encode, file_of
from odradek.core.raft.voters import DYNAMIC_VOTERS, Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.world.host import Host

BOOTSTRAP_SERVERS: Final = "controller.quorum.bootstrap.servers"


def format_for_joining(host: Host) -> None:
    """Format an empty disk for a cluster that exists already."""
    host.identity = host.identity.without_initial_controllers()


def format_disks(all_hosts: Mapping[str, Host], initial_voters: Sequence[str]) -> None:
    """Format the disks of a new cluster, if it has initial voters."""
    if not initial_voters:
        return
    for name, host in all_hosts.items():
        if name not in initial_voters:
            format_for_joining(host)
    hosts = [all_hosts[name] for name in initial_voters]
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
    with_levels = (file_of(FIRST_SNAPSHOT_ID), encode(FIRST_SNAPSHOT_ID, voters, DYNAMIC_VOTERS, levels))
    for host in hosts:
        # A node that is the whole cluster does not copy the levels to its log. Real old data gets its level there when
        # that is raised, but this snapshot has the newest one already, so a node that joins would see none.
        is_alone = len(hosts) == 1 and "," not in host.plan.lives[0].config.get(BOOTSTRAP_SERVERS, "")
        host.disk.replace(*(first_snapshot(voters) if host.plan.host_name or is_alone else with_levels))
