"""This module derives from the world's record whether faults have kept a broker from renewing its session.

A *silence* is a time in which the heartbeats of a broker cannot reach the active controller, or get no response. It has
one of three causes: a fault of the broker's own process or disk, a fault of its link with that controller, or a *lost
quorum*. The quorum is lost while the active controller is held up or lacks a majority of the voters, and after an
election until the broker can have found the winner. No other fault of another node is a silence.

Invariant: silences excuse a fencing only if together they fill half of the session that has expired.
"""

from collections.abc import Mapping
from typing import Final

from odradek.core.types import MS, Instant
from odradek.sim.world.disturbances import NEVER_DISTURBED, UNTIL_ENDED, Part
from odradek.sim.world.host import Host
from odradek.sim.world.spans import Span, covered_ns, overlaps

LOST_QUORUM: Final = "lost quorum"
LATENCY: Final = "latency"

HOLDING_UP: Final = (Part.PROCESS, Part.DISK_SPEED, Part.DISK_SPACE)
"""The parts whose faults hold a node up. It needs its disk to store the metadata, and who the quorum's leader is."""
RETRY_MS: Final = 100
"""The pause of a broker before it repeats a heartbeat that has failed."""
EXCHANGE_MESSAGES: Final = 8
"""The messages that a heartbeat may wait for: those that open a connection and log in, or that commit a decision."""


def held_up(host: Host, since: Instant) -> list[Span]:
    """Return the faults of a node's own process and disk that have lasted until `since` or longer."""
    return host.world.disturbances.spans(host.name, HOLDING_UP, since)


def without_majority(host: Host, hosts: Mapping[int, Host], since: Instant, tail_ns: int) -> list[Span]:
    """Return the times at which faults have kept a majority of the voters from working with a running node. `hosts`
    has all nodes by id, and a voter needs `tail_ns` to work again."""
    assert host.node is not None
    raft = host.node.broker.metadata.raft
    assert raft is not None
    absences = []
    for voter in raft.voters.voters:
        other = hosts.get(voter.key.id)
        if other is None or (raft.history.kraft_version > 0 and voter.key.directory != other.identity.directory_id):
            absences.append([Span(NEVER_DISTURBED, UNTIL_ENDED, "lost disk")])
        else:
            link = host.world.disturbances.link_spans(host.name, other.name, since - tail_ns)
            absences.append(held_up(other, since - tail_ns) + link)
    return overlaps(absences, (len(absences) + 1) // 2, LOST_QUORUM, tail_ns)


def silencing_fault(broker: Host, controller: Host, hosts: Mapping[int, Host], elected_at: Instant) -> str:
    """Return the fault that explains why a running broker has let a session expire that ends now, or "" if there is
    none. `controller` has been the active controller since `elected_at`."""
    assert broker.node is not None
    assert controller.node is not None
    now = broker.world.now
    session_ns = controller.node.broker.config.broker_session_timeout_ms * MS
    began = now - session_ns
    exchange_ns = EXCHANGE_MESSAGES * broker.net.delay_us[1] * 1000 + 2 * controller.timed_disk.slowest_without_faults
    retry_ns = (RETRY_MS + broker.node.limits.link_retry_ms_max * 6 // 5) * MS + exchange_ns
    since = began - retry_ns

    # The former controller may go on for one and a half fetch timeouts, and only voters are notified of an election.
    search_ns = broker.node.broker.config.controller_quorum_fetch_timeout_ms * MS * 3 // 2
    silences = [
        *held_up(broker, since),
        *broker.world.disturbances.link_spans(broker.name, controller.name, since),
        *(span._replace(fault=LOST_QUORUM) for span in held_up(controller, since)),
        *without_majority(controller, hosts, since, exchange_ns),
        Span(elected_at, elected_at + search_ns, LOST_QUORUM),
    ]
    if 2 * covered_ns(silences, began, now, retry_ns) >= session_ns:
        return max(silences, key=lambda span: covered_ns([span], began, now, retry_ns)).fault
    interval_ns = broker.node.broker.config.broker_heartbeat_interval_ms * MS
    return LATENCY if interval_ns + exchange_ns >= session_ns else ""
