"""This module sends clients on from a broker that cannot follow the metadata, and so cannot name the new leaders.

Invariant: a broker ends its roles only if it has lost the quorum's leader, and a peer either has committed metadata
that shows it as fenced, or knows another process as this node. A broker that hears from no node cannot know that it was
replaced, so its requests wait for their timeouts.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.types import Now
from odradek.core.watchdog.ports import WatchdogServices

SUPERSEDED: Final = "this broker is fenced or replaced, and cannot follow the metadata: it sends its clients on"
RESUMED: Final = "this broker follows the metadata again, and resumes the roles that it still has"


def end_roles(broker: WatchdogServices, now: Now, out: Out) -> None:
    """Stop leading and coordinating."""
    out.note(SUPERSEDED, level="warning")
    for replica in list(broker.replicas.by_partition.values()):
        if isinstance(replica, Leader) and replica.failure is None:
            replica.fail(ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
    for coordinator in broker.coordinators.values():
        for index in list(coordinator.hosts):
            coordinator.on_resignation(index, now, out)


def resume_roles(broker: WatchdogServices, now: Now, out: Out) -> None:
    """Undo `end_roles` where the metadata still names this broker as the leader, in the same epoch.

    That happens if the other process has left before this one was fenced. No election would bring these roles back.
    """
    out.note(RESUMED, level="warning")
    for replica in list(broker.replicas.by_partition.values()):
        if isinstance(replica, Leader) and replica.failure is ErrorCode.NOT_LEADER_OR_FOLLOWER:
            replica.resume(now, out)
            if replica.name in broker.coordinators:
                broker.coordinators[replica.name].on_election(replica, now, out)
