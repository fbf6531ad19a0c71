"""Two promises that hold for all time-outs of a node: a timer that is set fires, and a wait for another party has a
timer. `timeouts.py` says which further obligation each time-out has, and `table.py` has the deadlines.

Invariant: it reads the entries of a `Timers` directly, because `Timers.first` would change their order.
"""

from collections.abc import Hashable, Iterator
from typing import Final

from odradek.core.base.timers import Timers
from odradek.core.connections.rate import AddressDelay
from odradek.core.connections.reserve import UNTIL_ADMITTED
from odradek.core.connections.throttling import Muted
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.context import shard_context
from odradek.core.features.groups.context.shard_context import Timer
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.epoch_group import EpochGroup
from odradek.core.node import Node
from odradek.core.types import MS, Instant
from odradek.sim.checkers.obligations.deadlines import Pending
from odradek.sim.checkers.obligations.subject import Subject

SOON_MS: Final = 500
"""A timer is pending from this long before its instant."""
WITH_A_TIMER_MS: Final = 1 << 40
"""The time that a wait with a timer may take, as far as `waits` is concerned."""


def due_timers(subject: Subject) -> Iterator[Pending]:
    """Every timer fires at its instant: those of the node, of its links, and of its coordinators."""
    broker, soon = subject.node.broker, subject.host.mono + SOON_MS * MS
    tables = [broker.timers, broker.links._timers]
    for coordinator in broker.coordinators.values():
        shards = [shard_host.shard for shard_host in coordinator.hosts.values() if not shard_host.loading]
        tables += [shard.timers for shard in shards if hasattr(shard, "timers")]
    for table in tables:
        for key, when in _entries(table):
            if 0 < when <= soon:  # A timer for the instant 0 means "at once", and may be set again and again.
                yield Pending((key, when), f"has not fired the timer of {_name_of(key)}", SOON_MS)


def waits(subject: Subject) -> Iterator[Pending]:
    """A wait for another party has a timer, which ends it if that party does nothing."""
    for key, table, what in _waits(subject.node):
        has_timer = key in table
        yield Pending((what, has_timer), f"has no timer for {what}", WITH_A_TIMER_MS if has_timer else 0)


def _waits(node: Node) -> Iterator[tuple[Hashable, Timers, str]]:
    """Yield each wait of a node: the key of its timer, the table that must have that key, and a description."""
    broker = node.broker
    for link in broker.links.links.values():
        for request in (*link.queued, *link.sent):
            yield request, broker.links._timers, f"a request to {link.address.host}"
    for session in broker.sessions.values():
        if session.closing:
            continue
        yield node._acceptor, broker.timers, "idle connections"
        if session.muted_until == UNTIL_ADMITTED:
            rate = node._acceptor._reserve._rate
            key = AddressDelay(rate, session) if session in rate._delayed else rate
            yield key, broker.timers, "a connection that waits for the rate of new connections"
        elif session.muted_until:
            yield Muted(broker.throttler, session), broker.timers, "a throttled connection"
        login, authenticator = session.login, broker.authenticator
        if login is not None and authenticator is not None and not (login._logins or session in authenticator.overdue):
            yield login, broker.timers, "an unfinished login"
    for topic, coordinator in broker.coordinators.items():
        for shard_host in coordinator.hosts.values():
            if shard_host.held:
                yield shard_host, broker.timers, f"the responses that wait for {shard_host.name}"
            if topic != OFFSETS_TOPIC or shard_host.loading:
                continue
            shard = shard_host.shard
            yield Timer(shard_context.EXPIRY, ""), shard.timers, f"the expiry of offsets in {shard_host.name}"
            for group in shard.groups.values():
                for timer in _waits_of_group(group):
                    yield timer, shard.timers, f"{_name_of(timer)} in {group.id}"


def _waits_of_group(group: object) -> list[Timer]:
    """Return the timers for member ids that were handed out, and for members that must revoke partitions."""
    if isinstance(group, Group):
        return [Timer(shard_context.PENDING, group.id, member_id) for member_id in group.pending_members]
    if isinstance(group, EpochGroup):
        # A member of the classic protocol, which has a session timeout of its own, revokes when it joins again.
        members = [member for member in group.members.values() if member.session_timeout_ms is None]
        return [Timer(epochs.REVOKE, group.id, member.id) for member in members if member.revoking]
    return []


def _entries(table: Timers) -> list[tuple[Hashable, Instant]]:
    return [*table._pending.items(), *[(key, entry[0]) for key, entry in table._live.items()]]


def _name_of(key: Hashable) -> str:
    return repr(key) if isinstance(key, Timer | str) else type(key).__name__
