"""This module simulates a lag monitor, which repeatedly fetches the committed offsets of a group without joining it.

Invariant: the monitor changes nothing.
"""

from odradek.core.types import NO_OFFSET
from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import messages
from odradek.sim.clients.client import COORDINATOR_MOVED, Client, Program
from odradek.sim.clients.options import options_of


def monitor_lag(client: Client, owners: Owners) -> Program:
    """Send as many OffsetFetch requests as the client's plan says (`ops`), and let the checker `owners` verify the
    returned offsets. A monitor that `combines` sometimes names no partition, which stands for all of the group."""
    group = str(client.plan.options["group"])
    partitions = options_of(client.plan).partitions
    while client.more():
        client.activity = f"{client.left} questions left of {client.plan.ops}"
        node = yield from client.coordinator(group)
        known = owners.known(group, partitions)
        request = messages.fetch_offsets(group, partitions, grouped=client.combines())
        wants_all = client.combines()
        if wants_all:
            request.groups[0].topics = None
        response = yield from client.request(request, version=9, at=node)
        client.world.count("client operations")
        if response is not None:
            code, offsets = messages.offsets_fetched(response)
            if wants_all:  # Such a response leaves out the partitions without an offset.
                offsets = dict.fromkeys(partitions, (0, NO_OFFSET)) | offsets
            if code in COORDINATOR_MOVED:
                client.coordinators.pop(group, None)
            for partition, (error, offset) in offsets.items():
                if code == 0 and error == 0:
                    owners.fetched(group, partition, offset, known)
        yield client.gap()
