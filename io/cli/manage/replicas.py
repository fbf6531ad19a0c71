"""`odradek topic alter --replicas` changes a topic's replication factor, and waits until the replicas are in sync."""

import sys
from collections.abc import Mapping

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.partitions import await_replicas
from odradek.io.tools.balance.execution import Execution
from odradek.io.tools.balance.factor import with_factors
from odradek.io.tools.balance.model import Impossible
from odradek.io.tools.balance.survey import survey
from odradek.io.tools.destructive.steps import DestructiveStep

COPIES_PER_BROKER = 50


def set_replicas(connected: Client, factors: Mapping[str, int], throttle: int | None) -> None:
    """Give topics these replication factors. If it is interrupted, the same command continues. Raises `Failed`."""
    with StatusLine(results=sys.stderr) as status:
        execution = Execution(connected, throttle, status)
        execution.finish_running()
        sites, loads = survey(connected, 0)
        if missing := sorted(factors.keys() - {load.topic for load in loads}):
            raise Failed(f"topic {shown(missing[0])} does not exist")
        try:
            changes = with_factors(sites, loads, factors)
        except Impossible as error:
            raise Failed(str(error)) from None
        shrinking = [change.load.topic for change in changes if len(change.replicas) < len(change.load.replicas)]
        for topic in dict.fromkeys(shrinking):
            what = f"This removes copies of topic {shown(topic)}, down to {factors[topic]} of each partition."
            weaker = "Until then, the topic survives the loss of fewer brokers."
            announce(connected, DestructiveStep(what, "A higher number of replicas copies them again.", (weaker,)))
        if vanished := execution.run(changes, COPIES_PER_BROKER, elections=False):
            raise Failed(f"{shown(vanished[0].subject)} {vanished[0].fate}")
        await_replicas(connected, {TopicPartition(*change.load[:2]): change.replicas for change in changes})
