"""This module plans a new replication factor for one topic. It considers racks, machines, and how many replicas each
broker has, but not sizes or traffic.

Invariant: the preferred leader of a partition stays, and no new replica shares a machine with another replica.
"""

from collections import Counter
from collections.abc import Sequence

from odradek.io.tools.balance.model import Change, Impossible, Load, Site


def with_factor(sites: Sequence[Site], loads: Sequence[Load], topic: str, factor: int) -> list[Change]:
    """The changes after which each partition of the topic has `factor` replicas.  Raises `Impossible`.

    A new replica goes to a rack that the partition lacks, and there to the broker with the fewest replicas of the
    topic.  Replicas on brokers that are down are removed first, then those that share a rack.
    """
    by_id = {site.id: site for site in sites}
    own = [partition for partition in loads if partition.topic == topic]
    of_topic = Counter(node for partition in own for node in partition.replicas)
    of_all = Counter(node for partition in loads for node in partition.replicas)
    changes = []
    for load in own:
        replicas = list(load.replicas)
        while len(replicas) != factor:
            live = [by_id[node] for node in replicas if node in by_id]
            racks = Counter(site.rack for site in live)
            if len(replicas) > factor:
                shared = {site.id: racks[site.rack] for site in live}
                node = max(replicas[1:], key=lambda broker: (shared.get(broker, len(replicas) + 1), of_topic[broker]))
                replicas.remove(node)
                of_topic[node] -= 1
                continue
            machines = {site.machine for site in live} - {None}
            free = [site for site in sites if site.id not in replicas and site.machine not in machines]
            if not free:
                raise Impossible(
                    f"{topic}-{load.partition} cannot have {factor} replicas: only {len(replicas)} brokers on "
                    "different machines can hold one; start more brokers"
                )
            node = min(free, key=lambda site: (racks[site.rack], of_topic[site.id], of_all[site.id])).id
            replicas.append(node)
            of_topic[node] += 1
        if len(load.replicas) != factor:
            changes.append(Change(load, tuple(replicas), (f"{factor} replicas",)))
    return changes
