"""This module injects the faults of one cell while its inputs are played, and returns when those faults are over."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from odradek.sim.testing.command.faults.call_faults import CallFault, RunContext
from odradek.sim.testing.command.profile.aiming import ENDINGS, OUTAGE_AND_KILL, inputs_needed
from odradek.sim.testing.command.profile.pacing import POLL_S, Pacer
from odradek.sim.testing.command.profile.profile import DELAYED_SENDS, ErrorPath
from odradek.sim.testing.observing.observed import FAULT, SEND, Event
from odradek.sim.testing.services.calls import Call
from odradek.sim.testing.services.faults import OUTAGE, Fault
from odradek.sim.testing.services.service import GRACE_S, shut_out
from odradek.sim.testing.services.stage import Stage

RESTART_S_MAX: Final = 20.0
"""The time that a process gets for its start."""


class Strike(NamedTuple):
    """This is what has become of the fault of a cell."""

    has_struck: bool
    is_still_retrying: bool = False
    """See `CallFault.is_still_retrying`."""


class Injector:
    """An injector passes the calls and the events of a run to the faults that are in force."""

    def __init__(self, run: RunContext, stage: Stage, pacer: Pacer) -> None:
        self._run = run
        self._stage = stage
        self._pacer = pacer
        self._events = run.observed.events
        self._call_faults: list[CallFault] = []
        self._after_cause: Callable[[], object] | None = None
        """Begins the second fault of a cell, until the first one has struck."""
        self._next_listener = run.observed.after_event
        run.observed.after_event = self._on_event
        stage.calls.on_send = self._on_send
        stage.calls.http_refusal_s = self._on_http_request

    async def inject(self, fault: Fault, share: Sequence[int]) -> Strike:
        """Play these inputs with one fault."""
        if fault.kind in (OUTAGE, OUTAGE_AND_KILL):
            outage = shut_out(self._stage, self._run.world.services, fault.ms / 1000, kills=fault.kind != OUTAGE)
            await asyncio.gather(outage, self._pacer.play(share, ()))
            return Strike(has_struck=True)
        if fault.kind in ENDINGS:
            first = len(self._events)
            await self._pacer.play(share, [fault._replace(at_ms=0)])
            return await self._wait_for_restarts(fault, first)
        call_fault = CallFault(fault, self._run.profile.sites[fault.trigger], self._run)
        self._call_faults.append(call_fault)
        await self._pacer.play(share, (), together=inputs_needed(fault))
        return await self._finish(call_fault)

    async def inject_on_error_path(
        self, fault: Fault, path: ErrorPath, share: Sequence[int], catch_up: Callable[[], Awaitable[object]]
    ) -> Strike:
        """Play these inputs with the cause of an error path, and with a second fault on that path."""
        second = fault._replace(trigger=path.moment)
        if fault.kind in ENDINGS:
            first = len(self._events)

            def arm() -> None:
                nonlocal first
                first = len(self._events)  # The cause may be an ending too, and must not count as this one.
                self._pacer.arm_until_further_notice(second)

            self._after_cause = arm
            await self.inject(path.cause, share)
            await catch_up()  # The service may reach the error path only now, as after a restart.
            self._after_cause = None
            was_triggered = await self._pacer.disarm()
            # A trigger alone ends nothing if the process is stopping already, or has exited meanwhile.
            return Strike((await self._wait_for_restarts(second, first)).has_struck and was_triggered)
        call_fault = CallFault(second, path.site, self._run)
        self._after_cause = lambda: self._call_faults.append(call_fault)
        await self.inject(path.cause, share)
        if not call_fault.has_struck:
            await catch_up()
        self._after_cause = None
        return await self._finish(call_fault)

    async def _finish(self, call_fault: CallFault) -> Strike:
        await call_fault.finish()
        self._call_faults = [other for other in self._call_faults if other is not call_fault]
        return Strike(call_fault.has_struck, call_fault.is_still_retrying)

    async def _wait_for_restarts(self, fault: Fault, first: int) -> Strike:
        """Wait for the next start of the instances that a fault has ended since the event with the index `first`."""
        ended = {event.who for event in self._events[first:] if (event.kind, event.detail) == (FAULT, fault.kind)}
        deadline = time.monotonic() + GRACE_S + RESTART_S_MAX
        while any(service.life in ended for service in self._run.world.services) and time.monotonic() < deadline:
            await asyncio.sleep(POLL_S)
        if fault.trigger == DELAYED_SENDS:  # It counts only for a process that sent before and during this slice.
            ended &= _senders(self._events[:first]) & _senders(self._events[first:])
        return Strike(bool(ended))

    # These hooks run in the thread that has made the call or caused the event ------------------------------------

    def _on_event(self, event: Event) -> None:
        self._next_listener(event)
        if event.kind == FAULT and self._after_cause is not None:
            self._after_cause()
            self._after_cause = None
        for call_fault in self._call_faults:
            call_fault.on_event(event)

    def _on_send(self, call: Call) -> None:
        for call_fault in list(self._call_faults):
            call_fault.on_send(call)

    def _on_http_request(self, life: str, route: str) -> float | None:
        delays_s = (call_fault.on_http_request(life, route) for call_fault in list(self._call_faults))
        return next((delay_s for delay_s in delays_s if delay_s is not None), None)


def _senders(events: list[Event]) -> set[str]:
    return {event.who for event in events if event.kind == SEND}
