"""A sweep is a run that injects several faults, one at a time. Each has its own slice of the inputs, and is aimed at
one *moment* of the service's work, such as a send to a certain topic.

Before the next fault, the service must have caught up. Otherwise that fault could hide a loss, as a kill does that
makes the service read a skipped record again. If an effect stays missing, no further fault strikes, so the last one in
`Sweep.struck` is the likely cause. A sweep only decides when to stop injecting. The comparison at the end of the run
(`trial.py`) decides whether the run fails.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from odradek.sim.testing.command.aiming import BAD_INPUT, ENDINGS
from odradek.sim.testing.command.call_faults import CallFault
from odradek.sim.testing.command.pacing import POLL_S, Pacer
from odradek.sim.testing.command.profile import DELAYED_SENDS, Profile, kind_of
from odradek.sim.testing.command.progress import Progress
from odradek.sim.testing.command.survival import tolerated_rules
from odradek.sim.testing.judging.judge import Judge, is_missing
from odradek.sim.testing.judging.model import Assessment, ServiceTest
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import FAULT, SEND, Event, Partition, located
from odradek.sim.testing.scenarios.world import Controls, World
from odradek.sim.testing.services.faults import Fault
from odradek.sim.testing.services.service import GRACE_S

RECOVERY_S: Final = 20.0
"""The time that a process gets for its start before a missing effect counts against the last fault."""
UNPARSABLE: Final = b"\xff\xfe{unparsable"
"""This is no UTF-8, JSON or number, and does not begin like a record with a schema."""
CRASHES_MAX: Final = 2
DELIVERIES_MAX: Final = 30
EVENTS_MAX: Final = 5000
"""A service is stuck at an input after so many crashes, deliveries of that input, or events of any kind."""


class Sweep:
    """A sweep plays the inputs and the faults of one run. `compare` returns how the effects of the inputs so far differ
    from the runs without faults, or None while the service is behind in its input."""

    def __init__(
        self,
        test: ServiceTest,
        profile: Profile,
        world: World,
        controls: Controls,
        pacer: Pacer,
        judge: Judge,
        compare: Callable[[Judge], Awaitable[Assessment | None]],
    ) -> None:
        self.struck: dict[tuple[str, str], set[str]] = {}
        """The moment and the kind of each fault that has struck, with the rules of the differences that it added."""
        self.stall = ""
        """The warning for a service that is stuck at the input which cannot be parsed; empty if it is not."""
        self.assessment = Assessment([], {}, {})
        """The assessment after the latest fault from which the service has recovered."""
        self._judge = judge
        self._test = test
        self._profile = profile
        self._world = world
        self._stage = controls.stage
        self._events = controls.stage.observed.events
        self._faults = sorted(controls.faults)
        self._pacer = pacer
        self._compare = compare
        self._warm_lives: list[str] = []
        """The processes that have handled an input, and so have opened their connections."""

    async def play(self, indexes: range) -> None:
        """Write these inputs, and strike the faults."""
        total = len(self._test.inputs)
        starts = [min(total - 1, int(fault.at_ms * total / (self._test.seconds * 1000))) for fault in self._faults]
        if starts[0]:
            await self._pacer.play(indexes[: starts[0]], ())
            self.assessment = await self._catch_up(self._faults[0]) or self.assessment
            self._warm_lives = self._lives()
        for fault, start, end in zip(self._faults, starts, [*starts[1:], total], strict=True):
            share = indexes[start:end]
            if not share:
                continue
            if self._lives() != self._warm_lives and len(share) > 1 and len(self._faults) > 1:
                # After a restart one input goes first, so that the fault meets open connections.
                await self._pacer.play(share[:1], ())
                await self._catch_up(fault)
                share = share[1:]
            self._warm_lives = self._lives()
            if not await self._strike(fault, share):
                await self._pacer.play(indexes[end:], ())
                return

    def _lives(self) -> list[str]:
        return [service.life for service in self._world.services]

    async def _strike(self, fault: Fault, share: range) -> bool:
        """Play one fault with its inputs, and return whether the next one may follow."""
        if fault.kind == BAD_INPUT:
            self.struck[fault.trigger, fault.kind] = set()
            await self._strike_with_bad_input(fault, share)
            return True
        if fault.kind in ENDINGS:
            has_struck = await self._end_processes(fault, share)
        else:
            call_fault = CallFault(fault, self._test, self._profile, self._world, self._stage, self._pacer.requests)
            # Some clients, such as kafkajs, repeat a refused commit only with their next record.
            refuses_commit = (fault.kind, kind_of(fault.trigger)) == (observed.CALL_REFUSED, observed.COMMIT_SENT)
            keeps_last = refuses_commit and len(share) > 1 and len(self._faults) > 1
            await self._pacer.play(share[:-1] if keeps_last else share, ())
            await call_fault.finish()
            if keeps_last:
                await self._pacer.play(share[-1:], ())
            has_struck = call_fault.has_struck
        if has_struck:
            self.struck[fault.trigger, fault.kind] = set()
        if len(self._faults) == 1:
            return True  # The comparison at the end of the run follows at once.
        assessment = await self._catch_up(fault)
        if assessment is None:
            return False
        differences = assessment.differences
        if has_struck:
            self.struck[fault.trigger, fault.kind] = tolerated_rules(
                set(differences) - set(self.assessment.differences)
            )
        self.assessment = assessment
        # With several sources, an effect may rightly wait for an input that is still to come, as in a join.
        may_wait = len({record.topic for record in self._test.inputs}) > 1
        return all(may_wait and is_missing(failure) for failure in filter(self._judge.fails, differences))

    async def _end_processes(self, fault: Fault, share: range) -> bool:
        """Kill or terminate the instances at a moment, wait for their next start, and return whether one was struck."""
        first = len(self._events)
        await self._pacer.play(share, [fault._replace(at_ms=0)])
        ended = {event.who for event in self._events[first:] if (event.kind, event.detail) == (FAULT, fault.kind)}
        deadline = time.monotonic() + GRACE_S + RECOVERY_S
        while ended.intersection(self._lives()) and time.monotonic() < deadline:
            await asyncio.sleep(POLL_S)
        if fault.trigger == DELAYED_SENDS:  # It counts only for a process that sent before and during this slice.
            ended &= _senders(self._events[:first]) & _senders(self._events[first:])
        return bool(ended)

    async def _catch_up(self, fault: Fault) -> Assessment | None:
        """Wait until no further effect is missing, or until progress has stopped for longer than this fault explains.
        Returns None if the service is still behind in its input then."""
        wait_s = max(self._profile.quiet_s + RECOVERY_S, 0 if fault.kind in ENDINGS else self._test.quiet_s)
        wait_s += self._profile.transaction_ms / 1000  # An open transaction hides the records behind it.
        wait_s += self._judge.late_s
        known = set(self.assessment.differences)
        progress = Progress()
        while True:
            assessment = await self._compare(self._judge)
            missing = None if assessment is None else len(set(self._judge.awaited(assessment.differences)) - known)
            idle_s = progress.idle_s(missing)
            if missing == 0 or idle_s >= (self._profile.patience_s if missing is None else wait_s):
                return assessment
            await asyncio.sleep(min(5, POLL_S + idle_s / 4))

    async def _strike_with_bad_input(self, fault: Fault, share: range) -> None:
        """Give the first service an input that cannot be parsed. If that does no harm, the topics between the services
        get such a record too, in front of the second half of these inputs."""
        read = {partition for partitions in self._profile.groups.values() for partition in partitions}
        written = [partition for event in self._events if event.kind == SEND for partition in event.batches]
        between = {
            topic: index for topic, index in written if (topic, index) in read and topic not in self._test.topics
        }
        half = (len(share) + 1) // 2 if between else len(share)
        await self._write_unparsable(share[:half])
        if self.stall or not share[half:]:
            return
        assessment = await self._catch_up(fault)
        if assessment is None or any(map(self._judge.fails, assessment.differences)):
            await self._pacer.play(share[half:], ())
            return
        self.assessment = assessment
        await self._play_behind_unparsable(list(between.items()), b"unjudged", share[half:])

    async def _write_unparsable(self, share: range) -> None:
        """Write an input that cannot be parsed in front of these inputs, and note if the service gets stuck at it."""
        following = self._test.inputs[share[0]]
        if following.url:
            await self._play_behind_unparsable_request(following.topic, share)
            return
        key = None if following.key is None else b"unjudged"
        await self._play_behind_unparsable([(following.topic, following.partition)], key, share)

    def _stall_deadline(self) -> float:
        """Return the time by which the service should be past an input that cannot be parsed."""
        wait_s = self._test.seconds + max(self._test.quiet_s, 2 * self._profile.quiet_s)
        return time.monotonic() + wait_s + self._profile.session_ms / 1000

    async def _play_behind_unparsable_request(self, route: str, share: range) -> None:
        """A service may pass such a request on as a record, at which its consumer then gets stuck."""
        spare = next(spare for spare in reversed(self._test.spare_requests) if spare.topic == route)
        first = len(self._events)
        self._stage.observed.add(observed.SOURCE, FAULT, "sent a request that cannot be parsed", detail=BAD_INPUT)
        self._pacer.has_unjudged_record = True
        await self._pacer.requests.send_unjudged(spare, UNPARSABLE)
        await asyncio.sleep(self._profile.quiet_s)  # Whatever is written until then stems from that request.
        acks = [event for event in self._events[first:] if event.kind == observed.ACK]
        locations = [(partition, offsets.start) for ack in acks for partition, offsets in ack.offsets.items()]
        await self._pacer.play(share, ())
        deadline = self._stall_deadline()
        while locations and await self._compare(self._judge) is None:
            if time.monotonic() >= deadline or any(_is_stuck(self._events[first:], at) for at in locations):
                self.stall = _stall_warning(self._events[first:], locations)
                return
            await asyncio.sleep(POLL_S)

    async def _play_behind_unparsable(self, partitions: list[Partition], key: bytes | None, share: range) -> None:
        first = len(self._events)
        locations = [await self._pacer.write_unjudged(partition, key, UNPARSABLE) for partition in partitions]
        for location in locations:
            text = f"wrote a record that cannot be parsed, as {located(*location)}"
            self._stage.observed.add(observed.SOURCE, FAULT, text, detail=BAD_INPUT)
        playing = asyncio.create_task(self._pacer.play(share, ()))
        deadline = self._stall_deadline()
        while not (playing.done() and await self._compare(self._judge) is not None):
            if time.monotonic() >= deadline or any(_is_stuck(self._events[first:], at) for at in locations):
                playing.cancel()
                self.stall = _stall_warning(self._events[first:], locations)
                return
            await asyncio.sleep(POLL_S)
        await playing


def _senders(events: list[Event]) -> set[str]:
    return {event.who for event in events if event.kind == SEND}


def _is_stuck(events: list[Event], location: Location) -> bool:
    partition, offset = location
    crashes = sum(event.kind == observed.CRASH for event in events)
    deliveries = sum(event.kind == observed.DELIVERY and offset in event.offsets.get(partition, ()) for event in events)
    return crashes >= CRASHES_MAX or deliveries >= DELIVERIES_MAX or len(events) >= EVENTS_MAX


def _stall_warning(events: list[Event], locations: list[Location]) -> str:
    where = " or ".join(located(*location) for location in locations)
    crash = next((event for event in events if event.kind == observed.CRASH), None)
    cause = f": {crash.who} {crash.text.splitlines()[0]}" if crash else ""
    advice = "Catch that error, and skip the record or make it a dead letter"
    return f"the service does not get past a record that cannot be parsed ({where}){cause}. {advice}"
