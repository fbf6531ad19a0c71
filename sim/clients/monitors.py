"""This module simulates a lag monitor, which repeatedly fetches the committed offsets of a group without joining it.

Invariant: the monitor changes nothing.
"""

from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import words
from odradek.sim.clients.client import ELSEWHERE, Client, Program


def monitor(client: Client, owners: Owners) -> Program:
    """Send `ops` OffsetFetch requests, and let `owners` check the offsets."""
    group = str(client.plan.options["group"])
    places = [(topic, index) for topic, count in client.plan.options["topics"] for index in range(count)]
    while client.more():
        client.doing = f"{client.left} questions left of {client.plan.ops}"
        node = yield from client.coordinator(group)
        known = owners.known(group, places)
        response = yield from client.one(words.fetch_offsets(group, places), version=9, at=node)
        client.world.count("client operations")
        if response is not None:
            code, offsets = words.offsets_fetched(response)
            if code in ELSEWHERE:
                client.coordinators.pop(group, None)
            for partition, (error, offset) in offsets.items():
                if code == 0 and error == 0:
                    owners.fetched(group, partition, offset, known)
        yield client.gap()
