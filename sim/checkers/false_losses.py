"""This checker verifies that no node takes the cluster's own deletions in the bucket for lost records.

The janitor deletes the objects that the metadata no longer names. A node that has hung still has older metadata, and
looks for them. An operator who reads that they are missing would search for another program that has deleted them.

Invariant (NoFalseLoss): a node never logs an object as missing that a node has deleted, while another running node has
newer metadata of that partition's uploaded records.
"""

from collections.abc import Iterable

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.tiering.evidence.evidence import BAD_OBJECT, LOST
from odradek.core.features.tiering.layout import names
from odradek.core.types import TopicPartition
from odradek.sim.world import Violation
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.host import Host


class FalseLosses:
    """This `Watcher` compares the warnings of nodes with the deletions that the bucket has seen."""

    def __init__(self, bucket: SimulatedBucket, hosts: Iterable[Host]) -> None:
        self._bucket = bucket
        self._hosts = list(hosts)

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.Note and effect.text in (LOST, BAD_OBJECT) and effect.fields["why"] == ev.MISSING:
                self._check(host, str(effect.fields["name"]))

    def _check(self, host: Host, missing: str) -> None:
        name = names.parse_name(missing)
        if name is None or missing not in self._bucket.deleted:
            return
        newest = max(_tier_number(other, name.partition) for other in self._hosts)
        if _tier_number(host, name.partition) < newest:
            what = f"{host.name} has outdated metadata, and reports {missing} as missing, which a node has deleted"
            raise Violation("NoFalseLoss", what)


def _tier_number(host: Host, partition: TopicPartition) -> int:
    """Return the number of the last decision about a partition's uploaded records that a node knows; -1 for none."""
    tier = None if host.node is None else host.node.broker.metadata.image.tiers.get(partition)
    return -1 if tier is None else tier.number
