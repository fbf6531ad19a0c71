"""A sweep is a run that injects several faults, one at a time. Each has its own slice of the inputs, and is aimed at
one *moment* of the service's work, such as a send to a certain topic.

Before the next fault, the service must have caught up and recovered (`recovery.py`). Otherwise that fault could hide a
loss, as a kill does that makes the service read a skipped record again. If an effect stays missing, no further fault
strikes, so the last one in `Sweep.struck` is the likely cause. The comparison at the end of the run (`trial.py`)
decides whether anything was lost. A doubt about the recovery is settled in a run that has only that one fault.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from odradek.sim.testing.command.faults.call_faults import Backlog, RunContext
from odradek.sim.testing.command.faults.injection import RESTART_S_MAX, Injector, Strike
from odradek.sim.testing.command.faults.recovery import PROBING, Prober, Recovery, is_unusual, probes_among
from odradek.sim.testing.command.profile.aiming import (
    BAD_INPUT,
    BAD_INPUT_AND_KILL,
    DOWN_MS,
    ENDINGS,
    describe,
    inputs_needed,
    needs_rush,
)
from odradek.sim.testing.command.profile.error_paths import revealed_by
from odradek.sim.testing.command.profile.pacing import POLL_S, Pacer
from odradek.sim.testing.command.profile.profile import ErrorPath, Profile, kind_of, moment_of
from odradek.sim.testing.command.profile.progress import Progress
from odradek.sim.testing.command.verdict.survival import FEW_INPUTS, NO_RECOVERY_SEEN, STILL_RETRYING, tolerated_rules
from odradek.sim.testing.judging.judge import Judge, is_missing
from odradek.sim.testing.judging.model import Assessment, Judged, ServiceTest
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import FAULT, SEND, Event, Partition, located
from odradek.sim.testing.real.relayed_stage import RelayedStage
from odradek.sim.testing.scenarios.world import Controls, PromiseBroken, World
from odradek.sim.testing.services.faults import Fault

UNPARSABLE: Final = b"\xff\xfe{unparsable"
"""This is no UTF-8, JSON or number, and does not begin like a record with a schema."""
INPUTS_BEFORE_BAD_INPUT: Final = 3
"""The number of inputs that arrive just before a bad input with a kill, so that they may still be in a buffer."""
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
        self.assessment = Assessment([], {}, {}, set())
        """The assessment after the latest fault from which the service has recovered."""
        self.unrecovered: PromiseBroken | None = None
        """The failure of a service that has not recovered from a fault."""
        self.waited_s = 0.0
        """How long the sweep has waited in vain for the effects whose absence has stopped it."""
        self._judge = judge
        self._test = test
        self._profile = profile
        self._world = world
        self._stage = controls.stage
        self._events = controls.stage.observed.events
        self._faults = sorted(controls.faults)
        self._pacer = pacer
        self._compare_now = compare
        self._comparing = asyncio.Lock()
        backlog = None if isinstance(controls.stage, RelayedStage) else self._backlog
        self._run = RunContext(test, profile, world, controls.stage.observed, pacer.requests, backlog)
        self._unsent: deque[int] = deque()
        self._first_event = 0
        """The index of the first event since the first input."""
        self._first_events: list[tuple[Fault, int]] = []
        """Each cell that has begun, with the index of its first event."""
        self._may_go_on = True
        """Whether the latest comparison allows a further fault."""
        self._warm_lives: list[str] = []
        """The processes that have handled an input, and so have opened their connections."""

    async def play(self, indexes: range) -> None:
        """Write these inputs, and strike the faults."""
        injector = Injector(self._run, self._stage, self._pacer)
        total = len(self._test.inputs)
        starts = [min(total - 1, int(fault.at_ms * total / (self._test.seconds * 1000))) for fault in self._faults]
        self._first_event = len(self._events)
        self._unsent.extend(indexes)
        if starts[0]:
            await self._pacer.play(self._take_up_to(starts[0]), ())
            self.assessment = await self._catch_up(self._faults[0]) or self.assessment
            self._warm_lives = self._lives()
        for fault, end in zip(self._faults, [*starts[1:], total], strict=True):
            share = self._take_up_to(end)
            if not share:
                continue
            if self._lives() != self._warm_lives and len(share) > 1 and len(self._faults) > 1:
                # After a restart one input goes first, so that the fault meets open connections.
                await self._pacer.play(share[:1], ())
                await self._catch_up(fault)
                share = share[1:]
            self._warm_lives = self._lives()
            self._first_events.append((fault, len(self._events)))
            if fault.kind in (BAD_INPUT, BAD_INPUT_AND_KILL):
                first = len(self._events)
                await self._strike_with_bad_input(fault, share)
                if fault.kind == BAD_INPUT or self._has_killed_since(first):
                    self.struck[fault.trigger, fault.kind] = set()
            elif not await self._strike(injector, fault, share):
                break
        if self._unsent and not self.stall:
            await self._pacer.play(list(self._unsent), ())

    async def play_random_faults(self, indexes: range) -> None:
        """Write the inputs of a random seed, but keep the last ones to check the recovery after all its faults."""
        split = len(indexes) - probes_among(len(indexes))
        self._unsent.extend(indexes[split:])
        await self._pacer.play(indexes[:split], [fault for fault in self._faults if fault != PROBING])
        if await self._settle(PROBING, set()):
            prober = Prober(self._run, self._judge, self._unsent, partial(self._play_probe, PROBING, set()))
            if await prober.probe("", has_given_up=True, is_patient=True) is Recovery.NOT_RECOVERED:
                self.unrecovered = self._failure_to_recover("the last fault", prober)
        await self._pacer.play(list(self._unsent), ())

    def error_paths(self) -> list[ErrorPath]:
        """Return what the faults have revealed. What a service does at its start is no handling of an error."""
        names_service = len(self._test.services) > 1
        known = {
            *self._profile.sites,
            *(moment_of(event, names_service) for event in self._events[: self._first_event]),
        }
        servers = self._stage.observed.clients.servers
        paths: list[ErrorPath] = []
        ends = [*(first for _, first in self._first_events[1:]), len(self._events)]
        for (fault, first), end in zip(self._first_events, ends, strict=False):
            began = next((at for at in range(first, end) if self._events[at].kind == FAULT), end)
            if fault.trigger and fault.trigger not in self._profile.error_paths:
                paths += revealed_by(fault, self._events[began:end], known, servers, self._test)
        return paths

    def _take_up_to(self, end: int) -> list[int]:
        return [self._unsent.popleft() for _ in range(sum(index < end for index in self._unsent))]

    def _lives(self) -> list[str]:
        return [service.life for service in self._world.services]

    async def _strike(self, injector: Injector, fault: Fault, share: list[int]) -> bool:
        """Play one cell with its inputs, check the recovery, and return whether the next cell may follow."""
        path = self._profile.error_paths.get(fault.trigger)
        first_fault = path.cause if path else fault
        split = len(share) - self._probes_of(first_fault, len(share))
        met = share[:split]
        strike = await self._inject(injector, fault, met)
        if not strike.has_struck and share[split:]:  # The moment may need more inputs, as a full batch does.
            met, split = share[split:], len(share)
            strike = await self._inject(injector, fault, met)
        self._unsent.extendleft(reversed(share[split:]))
        rules = {STILL_RETRYING} if strike.is_still_retrying else set()
        if len(met) < inputs_needed(first_fault):
            rules.add(FEW_INPUTS)
        if strike.has_struck:
            self.struck[fault.trigger, fault.kind] = rules
        if len(self._faults) == 1 and not self._unsent:
            return True  # The comparison at the end of the run follows at once.
        # Some clients, such as kafkajs, repeat a refused commit only with their next record.
        refuses_commit = fault.kind in observed.REFUSALS and kind_of(fault.trigger) == observed.COMMIT_SENT
        if not (refuses_commit and strike.has_struck and self._unsent) and not await self._settle(fault, rules):
            return False
        if not strike.has_struck:
            return True
        has_given_up = any(is_unusual(self.assessment.outcomes.get(index)) for index in share[:split])
        prober = Prober(self._run, self._judge, self._unsent, partial(self._play_probe, fault, rules))
        recovery = await prober.probe(first_fault.trigger, has_given_up, is_patient=len(self._faults) == 1)
        if recovery is Recovery.UNDECIDED and self._may_go_on:
            rules.add(NO_RECOVERY_SEEN)
        if recovery is Recovery.NOT_RECOVERED:
            self.unrecovered = self._failure_to_recover(describe(fault), prober)
        return recovery is Recovery.RECOVERED

    def _probes_of(self, fault: Fault, inputs: int) -> int:
        """Return how many of the inputs of a cell are kept for the check of its recovery."""
        if len(self._faults) > 1:
            return int(inputs > inputs_needed(fault))
        return 0 if needs_rush(fault, self._profile) else probes_among(inputs)

    async def _inject(self, injector: Injector, fault: Fault, share: list[int]) -> Strike:
        path = self._profile.error_paths.get(fault.trigger)
        if path:
            return await injector.inject_on_error_path(fault, path, share, partial(self._catch_up, path.cause))
        return await injector.inject(fault, share)

    async def _play_probe(self, fault: Fault, rules: set[str], index: int) -> Judged | None:
        self._warm_lives = self._lives()
        await self._pacer.play([index], ())
        return self.assessment.outcomes.get(index) if await self._settle(fault, rules) else None

    async def _settle(self, fault: Fault, rules: set[str]) -> bool:
        """Let the service catch up, add the tolerated differences to `rules`, and return whether it may get more."""
        began = time.monotonic()
        assessment = await self._catch_up(fault)
        self._may_go_on = assessment is not None
        if assessment is not None:
            rules |= tolerated_rules(set(assessment.differences) - set(self.assessment.differences))
            self.assessment = assessment
            # With several sources, an effect may rightly wait for an input that is still to come, as in a join.
            may_wait = len({record.topic for record in self._test.inputs}) > 1
            failures = filter(self._judge.fails, assessment.differences)
            self._may_go_on = all(may_wait and is_missing(failure) for failure in failures)
            self.waited_s = 0 if self._may_go_on else time.monotonic() - began
        return self._may_go_on

    def _failure_to_recover(self, fault: str, prober: Prober) -> PromiseBroken:
        assert prober.failed_probe is not None
        index, judged, seconds = prober.failed_probe
        subject = self._test.inputs[index]
        partition, offset = (self._pacer.written | self._pacer.unconfirmed)[index]
        offsets = {partition: range(offset, offset + 1)}
        when = f"{seconds:.0f} s after {fault}"
        response = self._pacer.requests.responses.get(index)
        if response is not None and not response.shows_service:
            return PromiseBroken(f"{observed.NO_OUTAGE}: {when}, {subject.topic} gives {response}", offsets)
        name = f"{observed.noun_of(subject.topic)} {self._pacer.requests.text_of(subject)}"
        text = f"the new {name} ({located(partition, offset)}) still has the unusual outcome '{judged.outcome}'"
        return PromiseBroken(f"{observed.RECOVERY}: {when}, {text}", offsets)

    async def _compare(self) -> Assessment | None:
        async with self._comparing:  # The faults of a cell compare too, in tasks of their own.
            return await self._compare_now(self._judge)

    async def _backlog(self) -> Backlog:
        if (assessment := await self._compare()) is None:
            return Backlog.INPUTS
        new = set(self._judge.awaited(assessment.differences)) - set(self.assessment.differences)
        return Backlog.EFFECTS if any(map(is_missing, new)) else Backlog.NONE

    async def _catch_up(self, fault: Fault) -> Assessment | None:
        """Wait until no further effect is missing, or until progress has stopped for longer than this fault explains.
        Returns None if the service is still behind in its input then."""
        wait_s = max(self._profile.quiet_s + RESTART_S_MAX, 0 if fault.kind in ENDINGS else self._test.quiet_s)
        wait_s += self._profile.transaction_ms / 1000  # An open transaction hides the records behind it.
        wait_s += self._judge.late_s
        known = set(self.assessment.differences)
        progress = Progress()
        while True:
            assessment = await self._compare()
            missing = None if assessment is None else len(set(self._judge.awaited(assessment.differences)) - known)
            idle_s = progress.idle_s(missing)
            if missing == 0 or idle_s >= (self._profile.patience_s if missing is None else wait_s):
                return assessment
            await asyncio.sleep(min(5, POLL_S + idle_s / 4))

    async def _strike_with_bad_input(self, fault: Fault, share: Sequence[int]) -> None:
        """Give the first service an input that cannot be parsed. If that does no harm, the topics between the services
        get such a record too, in front of the second half of these inputs."""
        read = {partition for partitions in self._profile.groups.values() for partition in partitions}
        written = [partition for event in self._events if event.kind == SEND for partition in event.batches]
        between = {
            topic: index for topic, index in written if (topic, index) in read and topic not in self._test.topics
        }
        half = (len(share) + 1) // 2 if between else len(share)
        kills = fault.kind == BAD_INPUT_AND_KILL
        await self._write_unparsable(share[:half], kills)
        if self.stall or not share[half:]:
            return
        assessment = await self._catch_up(fault)
        if assessment is None or any(map(self._judge.fails, assessment.differences)):
            await self._pacer.play(share[half:], ())
            return
        self.assessment = assessment
        rest = share[half:]
        if kills:  # They need this time to get as far as the topics between the services.
            await self._pacer.play(rest[:INPUTS_BEFORE_BAD_INPUT], ())
            rest = rest[INPUTS_BEFORE_BAD_INPUT:]
        await self._play_behind_unparsable(list(between.items()), b"unjudged", rest, kills)

    async def _write_unparsable(self, share: Sequence[int], kills: bool) -> None:
        """Write an input that cannot be parsed in front of these inputs, and note if the service gets stuck at it. If a
        kill follows, the first few inputs go before it."""
        inputs = self._test.inputs
        neighbour = next(own for own in (inputs[share[0]], *inputs) if own.topic not in self._test.tables)
        if kills:
            await self._pacer.write_at_once(share[:INPUTS_BEFORE_BAD_INPUT])
            share = share[INPUTS_BEFORE_BAD_INPUT:]
        if neighbour.url:
            await self._play_behind_unparsable_request(neighbour.topic, share, kills)
            return
        key = None if neighbour.key is None else b"unjudged"
        await self._play_behind_unparsable([(neighbour.topic, neighbour.partition)], key, share, kills)

    def _has_killed_since(self, first: int) -> bool:
        return any((event.kind, event.detail) == (FAULT, "kill") for event in self._events[first:])

    async def _kill_all(self) -> None:
        """Kill each instance once it has had time for the bad input. This is for those that commit no offsets."""
        await asyncio.sleep(POLL_S)
        for service in self._world.services:
            service.kill(DOWN_MS / 1000)

    async def _note_stall(self, first: int, locations: list[Location], is_written: Callable[[], bool]) -> None:
        """Wait until the service is past these records, or is stuck at one since the event with the index `first`."""
        wait_s = self._test.seconds + max(self._test.quiet_s, 2 * self._profile.quiet_s)
        deadline = time.monotonic() + wait_s + self._profile.session_ms / 1000
        while locations and not (is_written() and await self._compare() is not None):
            is_late = time.monotonic() >= deadline + self._profile.patience_s * self._has_killed_since(first)
            if is_late or any(_is_stuck(self._events[first:], at) for at in locations):
                self.stall = _stall_warning(self._events[first:], locations)
                return
            await asyncio.sleep(POLL_S)

    async def _play_behind_unparsable_request(self, route: str, share: Sequence[int], kills: bool) -> None:
        """A service may pass such a request on as a record, at which its consumer then gets stuck."""
        spare = next(spare for spare in reversed(self._test.spare_requests) if spare.topic == route)
        first = len(self._events)
        self._stage.observed.add(observed.SOURCE, FAULT, "sent a request that cannot be parsed", detail=BAD_INPUT)
        self._pacer.has_unjudged_record = True
        await self._pacer.requests.send_unjudged(spare, UNPARSABLE)
        if kills:
            await self._kill_all()
        await asyncio.sleep(self._profile.quiet_s)  # Whatever is written until then stems from that request.
        acks = [event for event in self._events[first:] if event.kind == observed.ACK]
        locations = [(partition, offsets.start) for ack in acks for partition, offsets in ack.offsets.items()]
        await self._pacer.play(share, ())
        await self._note_stall(first, locations, lambda: True)

    async def _play_behind_unparsable(
        self, partitions: list[Partition], key: bytes | None, share: Sequence[int], kills: bool
    ) -> None:
        first = len(self._events)
        locations = []
        for partition in partitions:
            location = await self._pacer.write_unjudged(partition, key, UNPARSABLE)
            locations.append(location)
            if kills:
                self._pacer.kill_at_commit_past(location, DOWN_MS)
            text = f"wrote a record that cannot be parsed, as {located(*location)}"
            self._stage.observed.add(observed.SOURCE, FAULT, text, detail=BAD_INPUT)
        if kills and not self._profile.groups:
            await self._kill_all()
        playing = asyncio.create_task(self._pacer.play(share, ()))
        await self._note_stall(first, locations, playing.done)
        if self.stall:
            playing.cancel()
        else:
            await playing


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
