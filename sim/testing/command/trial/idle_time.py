"""This module makes the wait for missing effects cheap where the services have no copy of the missing records.

Nearly all processor time of that wait goes into the empty polls of idle services. Suppose that every process that
received a record has ended, that its offset is committed, and that the services have nowhere to store it. Then only a
scheduled job that reads the input topic again can bring its effects. Such a job needs the clock to advance, but not the
polls. So the services are suspended for some seconds at a time, which is too short for their sessions to expire.

Invariant: a service is never suspended within `QUIET_S` of a new connection, or of any event except those in `ROUTINE`.
"""

import asyncio
import math
from collections.abc import Collection, Sequence
from typing import Final

from odradek.sim.testing.command.profile.progress import Progress
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import Event, Observed
from odradek.sim.testing.services.service import Service

QUIET_S: Final = 20.0
SUSPENDED_S_MAX: Final = 10.0
SUSPENSIONS_PER_SESSION: Final = 4
RUNNING_S: Final = 0.1
"""How long the services run between two suspensions. All timers that have become due fire at its beginning."""
ROUTINE: Final = (observed.COMMIT_SENT, observed.COMMIT, observed.OUTPUT)
"""The kinds of events that an idle service causes too."""
HANDOVERS: Final = (observed.STATEMENT, observed.DATABASE_COMMIT, observed.SERVICE_CALL)
"""The kinds of events in which a record may have been passed to a store or to another service."""


def may_have_copy(events: Sequence[Event], lives: Collection[str], records: Collection[Location]) -> bool:
    """Return whether a store or one of the running processes `lives` may have a copy of one of these input records."""
    written = {topic for event in events if event.kind == observed.SEND for topic, _ in event.batches}
    for event in events:
        if event.kind in HANDOVERS:
            return True
        if event.kind == observed.DELIVERY:
            if any(topic in written for topic, _ in event.offsets):  # An example is a topic for retries.
                return True
            if event.who in lives and any(offset in event.offsets.get(partition, ()) for partition, offset in records):
                return True
    return False


class IdleTime:
    """This class lets time pass in a run that lacks only the effects of the committed input `records`. `activity`
    outlasts it, and measures since when the services have done only what idle ones do."""

    def __init__(
        self, run: Observed, instances: Sequence[Service], records: Collection[Location], activity: Progress
    ) -> None:
        self._run = run
        self._instances = instances
        self._records = records
        self._activity = activity

    async def sleep(self, seconds: float) -> None:
        """Wait this long. Meanwhile the instances are suspended whenever that is safe."""
        session_s = self._run.clients.session_ms / 1000
        suspended_s = min(SUSPENDED_S_MAX, session_s / SUSPENSIONS_PER_SESSION) if session_s else SUSPENDED_S_MAX
        steps = math.ceil(seconds / suspended_s)
        for _ in range(steps):
            if self._can_suspend():
                for instance in self._instances:
                    instance.suspend(seconds / steps - RUNNING_S)
            await asyncio.sleep(seconds / steps)

    def _can_suspend(self) -> bool:
        events = [event for event in self._run.events if event.kind not in ROUTINE]
        if self._activity.idle_s((len(events), self._run.clients.connections)) < QUIET_S:
            return False
        return not may_have_copy(events, [instance.life for instance in self._instances], self._records)
