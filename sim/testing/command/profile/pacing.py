"""This module writes the inputs of one run, and applies its faults while the service works.

Inputs and faults follow one schedule, which stands still while the service does not fetch what was written. So if a
group waits out a session of 45 s after a kill, the remaining inputs and faults wait with it, whatever its timeouts are.
"""

import asyncio
import time
from collections import Counter, deque
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from odradek.sim.testing.command.journeys.requests import Requests
from odradek.sim.testing.command.journeys.rows import Rows
from odradek.sim.testing.command.profile.profile import (
    COMMIT_TIMER_MS_MIN,
    DELAYED_SENDS,
    EVERY_INSTANCE,
    Profile,
    kind_of,
    moment_of,
)
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import ACK, COMMIT, COMMIT_SENT, FAULT, SOURCE, Event, Partition, spans
from odradek.sim.testing.scenarios.world import Controls, World, batches_of
from odradek.sim.testing.services.faults import OF_SERVICES, Fault
from odradek.sim.testing.services.service import Service

BURST_S: Final = 0.75
"""Inputs are written in bursts at this interval, so that a fetch returns several records of a partition."""
POLL_S: Final = 0.5
RUSH_S: Final = 0.08
"""The time before such a commit in which inputs arrive without a break."""
DELAY_S_MAX: Final = 20.0
"""Sends are delayed for less than the clients' request timeout, after which they would open a new connection."""
LOGGED_OUT: Final = (
    'requests got the status 401 without any fault, and so tested nothing. If the login in "before" expires, '
    'move it to "steps"'
)


class Pacer:
    """A pacer plays the schedule of one run."""

    def __init__(self, test: ServiceTest, profile: Profile, world: World, controls: Controls) -> None:
        self.records: dict[int, Location] = {}
        """The partition and the offset of each input record that the cluster has acknowledged."""
        self.has_unjudged_record = False
        """Whether a record was written that the references lack. Any total or final state may rightly include it."""
        self._test = test
        self._profile = profile
        self._world = world
        self._client = controls.client
        self._stage = controls.stage
        self._observed = controls.stage.observed
        self._faults = deque(sorted(controls.faults))
        self._producer_id = -1
        self._released: Counter[Partition] = Counter()
        """How many inputs of each partition have become due."""
        self._sequences: Counter[Partition] = Counter()
        self._unsent: dict[Partition, list[int]] = {}
        """The due inputs of each partition that has a task which writes them."""
        self._tasks: list[asyncio.Task[None]] = []
        self._armed: list[tuple[Fault, Sequence[Service]]] = []
        """The faults that are due, and strike at the next event of the sort that their `trigger` names, such as a
        delivery. Each comes with the instances of the service whose events count."""
        self._standing: list[tuple[Fault, Sequence[Service]]] = []
        """Like `_armed`, but this outlasts `play`."""
        self._has_standing_fault = False
        self._kills_at_commit: list[tuple[Fault, Location]] = []
        """The kills that wait for a commit past a certain record."""
        self.requests = Requests(controls.stage, test.inputs, profile.patience_s)
        self._rows = Rows(test, world, self._observed)
        self._is_stalled = False
        self._loop = asyncio.get_running_loop()
        self._observed.after_event = self._strike_if_armed

    @property
    def written(self) -> dict[int, Location]:
        """The inputs that must have their effects: the records, the rows, and the requests with a 2xx response."""
        return self.records | self._rows.inserted | self._requests_by_success(is_success=True)

    @property
    def unconfirmed(self) -> dict[int, Location]:
        """The requests that were sent, and got no 2xx response, and the rows whose insert has failed."""
        return self._rows.unconfirmed | self._requests_by_success(is_success=False)

    def _requests_by_success(self, is_success: bool) -> dict[int, Location]:
        indexes = (index for index, response in self.requests.responses.items() if response.is_success == is_success)
        return {index: self.requests.location(index) for index in indexes}

    async def play(self, indexes: Sequence[int], faults: Sequence[Fault] | None = None, together: int = 1) -> None:
        """Write these inputs, spread over the test's seconds, and return when they and all faults are done. `faults`
        replace those of the run, so that a run can be played in parts. The first `together` inputs share one burst."""
        if self._producer_id < 0:
            self._producer_id = await self._client.producer_id()
        if faults is not None:
            self._faults = deque(faults)
        total = len(self._test.inputs)
        bursts = max(1, int(self._test.seconds / BURST_S))
        pending = deque(indexes)

        def burst_of(index: int) -> int:
            # The last input has a burst of its own, so that a kill can hit a write that no later input overwrites.
            return bursts if index == total - 1 else index * bursts // total

        while pending:
            burst = burst_of(pending[0])
            due = []
            while pending and (burst_of(pending[0]) == burst or len(indexes) - len(pending) < together):
                due.append(pending.popleft())
            following = burst_of(pending[0]) if pending else burst + 1
            rushes = False  # If a timed commit is near, half of the remaining inputs are written around it.
            while self._faults and (not pending or self._faults[0].at_ms < following * BURST_S * 1000):
                rushes |= await self._wait_for_commit_timer(self._faults[0])
                self._begin(self._faults.popleft())
            if rushes:
                due += [pending.popleft() for _ in range(len(pending) // 2)]
            for index in due:
                self._release(index)
                if rushes:
                    await asyncio.sleep(RUSH_S / len(due))
            await asyncio.sleep((following - burst) * BURST_S)
            await self._wait_for_service()
        await self._finish()

    async def play_retimed(self) -> None:
        """Write the inputs as faults may deliver them: in large bursts, one partition after the other, and with a long
        break, which ends any window of processing time. Inputs with one event time stay together, for a join."""
        self._producer_id = await self._client.producer_id()
        times_ms = [record.timestamp_ms for record in self._test.inputs]
        before_break = times_ms.index(times_ms[2 * len(times_ms) // 5])
        await self._write_by_partition(range(before_break))
        await asyncio.sleep(self._test.quiet_s)
        await self._write_by_partition(range(before_break, len(times_ms)))
        await self._finish()

    async def _write_by_partition(self, indexes: range) -> None:
        """The partition of the last input comes first, so that a state which depends on the order between partitions
        ends differently than after `play`. Likewise, the topics are reversed among the inputs of one event time."""
        inputs = self._test.inputs
        topics = list(dict.fromkeys(record.topic for record in inputs))
        for partition in dict.fromkeys(inputs[index].partition for index in reversed(indexes)):
            # With several topics, none may run ahead in event time, or a join would drop the others' records as late.
            steps: dict[int, list[int]] = {}
            for index in indexes:
                if inputs[index].partition == partition:
                    steps.setdefault(inputs[index].timestamp_ms if len(topics) > 1 else 0, []).append(index)
            for step in steps.values():
                for index in sorted(step, key=lambda index: -topics.index(inputs[index].topic)):
                    self._release(index)
                await asyncio.sleep(2 * BURST_S / len(steps))
            await self._wait_for_service()

    async def write_at_once(self, indexes: Sequence[int]) -> None:
        """Write these inputs, and return as soon as they are acknowledged, without waiting for the service."""
        await self.play((), ())
        for index in indexes:
            self._release(index)
        await self._finish()

    async def write_unjudged(self, partition: Partition, key: bytes | None, value: bytes) -> Location:
        """Write a record that is no input, while no input is being written."""
        await self.play((), ())
        offsets = await self._client.append(partition, [(key, value)], self._producer_id, self._sequences[partition])
        self._sequences[partition] += 1
        if partition[0] in self._test.topics:
            self._released[partition] += 1
        else:  # This event shows that the record is no effect of a service.
            self._observed.add(SOURCE, ACK, f"wrote {spans({partition: offsets})}", {partition: offsets})
        self.has_unjudged_record = True
        return partition, offsets.start

    def kill_at_commit_past(self, location: Location, down_ms: int) -> None:
        """Kill the first instance that commits an offset behind this record, before it can do anything else."""
        self._kills_at_commit.append((Fault(0, "kill", EVERY_INSTANCE, 0, down_ms), location))

    def arm_until_further_notice(self, fault: Fault) -> None:
        """Let a fault strike the first instance that reaches its moment before `disarm`."""
        self._standing.append((fault, self._world.services))
        self._has_standing_fault = True

    async def disarm(self) -> bool:
        """Withdraw the fault of `arm_until_further_notice` or wait for its end, and return whether it has struck."""
        has_struck = self._has_standing_fault and not self._standing
        self._standing.clear()
        self._has_standing_fault = False
        await asyncio.sleep(0)  # A fault that has just been triggered gets its task.
        await self._finish()
        return has_struck

    def unfetched(self) -> dict[Partition, range]:
        """Return the offsets of the due inputs that no instance has reached yet, or has not responded to."""
        reached = self._observed.clients.positions
        behind = {partition: range(reached.get(partition, 0), end) for partition, end in self._released.items()}
        return {partition: offsets for partition, offsets in behind.items() if offsets} | self.requests.waiting()

    async def _wait_for_service(self) -> None:
        """Wait until the service has fetched all due inputs. If that takes longer than its timeouts explain, the
        schedule goes on without waiting until the service has caught up, so that a stalled run ends."""
        deadline = time.monotonic() + self._profile.patience_s
        self._is_stalled = self._is_stalled and bool(self.unfetched())
        while self.unfetched() and not self._is_stalled:
            await asyncio.sleep(POLL_S)
            self._is_stalled = time.monotonic() >= deadline

    async def _finish(self) -> None:
        if self._armed:  # The event for which a fault waits may still come, such as the last commit.
            await asyncio.sleep(self._profile.quiet_s)
        self._armed.clear()
        while self._tasks:
            await self._tasks.pop()
        is_logged_out = any(response.status == HTTPStatus.UNAUTHORIZED for response in self.requests.responses.values())
        if (
            self._test.before
            and is_logged_out
            and not self.requests.logins.renews
            and LOGGED_OUT not in self._world.warnings
        ):
            self._world.warnings.append(LOGGED_OUT)

    def _release(self, index: int) -> None:
        record = self._test.inputs[index]
        if record.url:
            self._tasks += self.requests.release(index)
            return
        if record.topic in self._test.tables:
            self._tasks.append(asyncio.create_task(self._rows.insert(index)))
            return
        partition = record.topic, record.partition
        self._released[partition] += 1
        if partition not in self._unsent:
            self._tasks.append(asyncio.create_task(self._write(partition)))
        self._unsent.setdefault(partition, []).append(index)

    async def _write(self, partition: Partition) -> None:
        unsent = self._unsent[partition]
        while unsent:
            records = [self._test.inputs[index] for index in unsent]
            batch = next(batches_of([(record.key, record.value) for record in records]))
            headers = [record.headers for record in records]
            times_ms = [record.timestamp_ms for record in records]
            offsets = await self._client.append(
                partition, batch, self._producer_id, self._sequences[partition], headers, times_ms
            )
            self._observed.add(SOURCE, ACK, f"wrote {spans({partition: offsets})}", {partition: offsets})
            self._sequences[partition] += len(batch)
            self.records |= {index: (partition, offset) for index, offset in zip(unsent, offsets, strict=False)}
            del unsent[: len(batch)]
        del self._unsent[partition]

    async def _wait_for_commit_timer(self, fault: Fault) -> bool:
        """If the fault aims at a commit that comes on a timer, wait until just before that commit, and return True. An
        automatic commit is harmful only while the service works, so the inputs must arrive then."""
        interval_ms = self._profile.commit_interval_ms
        if (fault.target, kind_of(fault.trigger)) != (EVERY_INSTANCE, COMMIT_SENT) or interval_ms < COMMIT_TIMER_MS_MIN:
            return False
        with suppress(TimeoutError):
            await self._world.wait_for("commit-sent", timeout_s=2 * interval_ms / 1000)
            await asyncio.sleep(interval_ms / 1000 - 0.9 * RUSH_S)
        return True

    def _begin(self, fault: Fault) -> None:
        if fault.kind not in OF_SERVICES:
            self._strike(fault, None)
        elif fault.trigger == DELAYED_SENDS:
            self._tasks += [asyncio.create_task(self._delay_and_kill(fault, each)) for each in self._world.services]
        elif fault.target == EVERY_INSTANCE:
            self._armed += [(fault, [service]) for service in self._world.services]
        else:
            self._armed.append((fault, self._world.services))

    async def _delay_and_kill(self, fault: Fault, service: Service) -> None:
        """Hold back the records of an instance until it has had time to commit twice, and then kill it."""
        seconds = min(DELAY_S_MAX, 2 * (BURST_S + self._profile.commit_interval_ms / 1000))
        text = f"had its sends delayed for {seconds:.1f} s"
        self._observed.add(service.life, FAULT, text, detail="delay", seconds=seconds)
        self._stage.delay_writes(service.life, seconds + POLL_S)
        await asyncio.sleep(seconds)
        service.kill(fault.ms / 1000)
        await asyncio.sleep(fault.ms / 1000)

    def _strike_if_armed(self, event: Event) -> None:
        """This runs in the thread that has caused the event, so it leaves the fault itself to the scenario's loop."""
        for fault, (partition, offset) in self._kills_at_commit:
            if event.kind in (COMMIT_SENT, COMMIT) and event.offsets.get(partition, range(0)).start > offset:
                self._kills_at_commit.remove((fault, (partition, offset)))
                for service in (own for own in self._world.services if own.life == event.who):
                    self._loop.call_soon_threadsafe(self._strike, fault, service)
                break
        for armed in (self._armed, self._standing):
            for position, (fault, services) in enumerate(armed):
                for service in services:
                    if service.life == event.who and fault.trigger == moment_of(event, len(self._test.services) > 1):
                        del armed[position]
                        self._loop.call_soon_threadsafe(self._strike, fault, service)
                        return

    def _strike(self, fault: Fault, service: Service | None) -> None:
        async def strike() -> None:
            if service is not None and (fault.target, fault.kind) == (EVERY_INSTANCE, "kill"):
                # This kill aims at a request, such as a commit. That request must arrive, and nothing after it.
                await service.kill_after_sending(fault.ms / 1000)
                await asyncio.sleep(fault.ms / 1000)
            else:
                await asyncio.sleep(fault.lag_ms / 1000)
                await self._world.apply(fault, service)

        self._tasks.append(asyncio.create_task(strike()))
