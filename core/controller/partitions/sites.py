"""A *site* says where a node runs. Nodes of one machine or rack share their faults, so they count as one witness."""

from collections.abc import Mapping
from typing import NamedTuple

from odradek.core.controller.partitions.placement import MACHINE
from odradek.core.controller.state.image import Image
from odradek.core.types import NodeId

NodeGroups = dict[NodeId, NodeId]
"""A division of nodes into groups. Each node is mapped to the lowest node id of its group."""


class Site(NamedTuple):
    """The settings `broker.machine` and `broker.rack` of a node. Without them, it has a machine or rack to itself."""

    machine: int | None = None
    rack: str | None = None


def broker_sites(image: Image) -> dict[NodeId, Site]:
    """Return the site of each registered broker."""
    return {
        node: Site(next((level for name, level, _ in broker.features if name == MACHINE), None), broker.rack)
        for node, broker in image.brokers.items()
    }


def machines_of(sites: Mapping[NodeId, Site]) -> NodeGroups:
    """Group the nodes by machine. If all share one machine, each node counts as a machine."""
    lowest: dict[int, NodeId] = {}
    machines = {
        node: node if site.machine is None else lowest.setdefault(site.machine, node)
        for node, site in sorted(sites.items())
    }
    return machines if len(set(machines.values())) > 1 else {node: node for node in machines}


def failure_domains(sites: Mapping[NodeId, Site]) -> NodeGroups:
    """Group the nodes by rack if there are at least three, and otherwise by machine: of two racks, neither can be a
    minority."""
    machines = machines_of(sites)
    lowest: dict[str, NodeId] = {}
    racks = {
        node: lowest.setdefault(rack, machine) if (rack := sites[machine].rack) else machine
        for node, machine in machines.items()
    }
    return racks if len(set(racks.values())) >= 3 else machines
