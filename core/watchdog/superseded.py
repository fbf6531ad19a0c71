"""These functions send clients on from a broker that cannot follow the metadata, and so cannot name the new leaders.

Invariant: a broker ends its roles only if committed metadata, which a peer has and it lacks, shows it as fenced.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.types import Instant, Now
from odradek.core.watchdog.ports import WatchdogServices
from odradek.core.wire.keys import ApiKey

SUPERSEDED: Final = "this broker is fenced and cannot follow the metadata: it sends its clients to other brokers"


def end_roles(broker: WatchdogServices, now: Now, out: Out) -> None:
    """Stop leading and coordinating. The fencing has ended every leader epoch that this broker knows as its own."""
    out.note(SUPERSEDED, level="warning")
    for replica in list(broker.replicas.by_partition.values()):
        if isinstance(replica, Leader) and replica.failure is None:
            replica.fail(ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
    for coordinator in broker.coordinators.values():
        for index in list(coordinator.hosts):
            coordinator.leaderless(index, now, out)


def disconnect_waiting_producers(broker: WatchdogServices, received_before: Instant, out: Out) -> None:
    """Close the connections on which an old Produce waits, so that their clients request metadata from other brokers.

    This is for a broker that hears from no other node. It cannot know whether it was replaced, or the others are down.
    """
    for session in broker.sessions.values():
        if session.calls and session.calls[0].api_key == ApiKey.PRODUCE and session.calls[0].received < received_before:
            out.note("no other node responds, connection of a waiting producer closed", conn=session.conn)
            session.close(out)
