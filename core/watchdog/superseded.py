"""This module sends clients on from a broker that cannot follow the metadata, and so cannot name the new leaders.

Invariant: a broker ends its roles only if committed metadata, which a peer has and it lacks, shows it as fenced.
A broker that hears from no node cannot know that it was replaced, so its requests wait for their timeouts.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.types import Now
from odradek.core.watchdog.ports import WatchdogServices

SUPERSEDED: Final = "this broker is fenced and cannot follow the metadata: it sends its clients to other brokers"


def end_roles(broker: WatchdogServices, now: Now, out: Out) -> None:
    """Stop leading and coordinating. The fencing has ended every leader epoch that this broker knows as its own."""
    out.note(SUPERSEDED, level="warning")
    for replica in list(broker.replicas.by_partition.values()):
        if isinstance(replica, Leader) and replica.failure is None:
            replica.fail(ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
    for coordinator in broker.coordinators.values():
        for index in list(coordinator.hosts):
            coordinator.on_resignation(index, now, out)
