"""This module checks that a service works as usual again after a fault, by giving it fresh inputs one at a time.

Such an input is a *probe*. A service that has given up on an input may have opened a circuit breaker, so after a probe
with an unusual outcome the next one waits, for longer each time.

An aimed run always keeps some inputs as probes. A random seed uses all of its inputs up. If its last ones have unusual
outcomes, it is repeated with probes.

Invariant: a service is accused only if a probe has an unusual outcome after the longest of these pauses.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from enum import Enum, auto
from typing import Final

from odradek.sim.testing.command.faults.call_faults import QUIET_TIMES_MAX, RETRY_GAP_S, RunContext
from odradek.sim.testing.command.profile.profile import DELAYED_SENDS, moment_of
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Assessment, Judged, Kind
from odradek.sim.testing.observing.observed import FAILED
from odradek.sim.testing.services.faults import Fault

PROBING: Final = Fault(0, "probing", 0, 0, 0)
"""This is no fault. Among the faults of a random seed, it asks for probes."""
PROBES_MAX: Final = 8
USUAL_PROBES_MAX: Final = 6
"""The check ends after so many usual outcomes in a row, even if none of these inputs has needed the call that had
failed. If an earlier probe had an unusual outcome, they prove no recovery of that call."""


class Recovery(Enum):
    """This is what the probes have shown."""

    RECOVERED = auto()
    NOT_RECOVERED = auto()
    UNDECIDED = auto()
    """A probe has failed, but the run has no inputs or no time left to show more."""


def is_unusual(judged: Judged | None) -> bool:
    """Return whether the service has given up on an input. A loss that is not approved fails the run anyway."""
    if judged is None or judged.only_values_differ:
        return False
    is_accepted_loss = judged.kind is Kind.LOSS and judged.is_approved
    return is_accepted_loss or judged.kind in (Kind.DEAD_LETTER, Kind.NEW, Kind.UNCONFIRMED)


def probes_among(inputs: int) -> int:
    """Return how many of its inputs a run with a single aimed fault keeps as probes."""
    return min(PROBES_MAX, inputs // 3)


def ends_unusually(assessment: Assessment, indexes: range) -> bool:
    """Return whether the service has given up on several of the last inputs of a run."""
    return sum(is_unusual(assessment.outcomes.get(index)) for index in indexes[-PROBES_MAX:]) > 1


class Prober:
    """A prober takes its probes from the front of `unsent`. `play` sends one and returns its outcome, or None if the
    service has stalled or lost something, so that the run fails anyway."""

    def __init__(
        self, run: RunContext, judge: Judge, unsent: deque[int], play: Callable[[int], Awaitable[Judged | None]]
    ) -> None:
        self.failed_probe: tuple[int, Judged, float] | None = None
        """The latest probe with an unusual outcome, and the seconds from the end of the fault to that probe."""
        self._run = run
        self._judge = judge
        self._unsent = unsent
        self._play = play

    async def probe(self, moment: str, has_given_up: bool, is_patient: bool) -> Recovery:
        """Check the recovery from a fault at a moment, which is empty for random faults. `has_given_up` says whether an
        input that met the fault has an unusual outcome. Unless the check `is_patient`, it makes only the shortest
        pause, and never accuses the service."""
        began = time.monotonic()
        pauses_s = self._pauses_s()[: None if is_patient else 1]
        usual_probes = 0
        result = Recovery.UNDECIDED if has_given_up else Recovery.RECOVERED
        while self._unsent:
            first_event = len(self._run.observed.events)
            index = self._unsent.popleft()
            sent_s = time.monotonic() - began
            if (judged := await self._play(index)) is None:
                return Recovery.UNDECIDED
            has_made_call = self._has_reached(moment, first_event)
            # If the outcome depends on earlier inputs, as on the stock, it may be one that another input usually has.
            is_usual_for_others = (has_made_call or not moment) and judged.outcome in self._judge.usual_counts
            if not is_unusual(judged) or is_usual_for_others:
                usual_probes += 1
                if not has_given_up or (has_made_call and judged.outcome.effects):
                    return Recovery.RECOVERED
                if usual_probes >= USUAL_PROBES_MAX:
                    is_call_in_doubt = bool(moment) and self.failed_probe is not None and not has_made_call
                    return Recovery.UNDECIDED if is_call_in_doubt else Recovery.RECOVERED
                if self.failed_probe is None:
                    result = Recovery.RECOVERED
                continue
            has_given_up = True
            usual_probes = 0
            self.failed_probe = index, judged, sent_s
            result = Recovery.NOT_RECOVERED if is_patient and not pauses_s else Recovery.UNDECIDED
            if pauses_s and self._unsent:
                # If too few probes are left for one after each pause, the remaining pauses become one.
                count = 1 if len(self._unsent) > len(pauses_s) + 1 else len(pauses_s)
                await asyncio.sleep(sum(pauses_s[:count]))
                del pauses_s[:count]
                self._run.requests.logins.renew_if_in_doubt()
            elif not is_patient:
                break
        return result

    def _pauses_s(self) -> list[float]:
        quiet_s = max(RETRY_GAP_S, self._run.test.quiet_s)
        if self._run.backlog is None:  # The run is in real time (`--real`), where minutes would be too long.
            return [quiet_s, 2 * quiet_s]
        return [quiet_s, max(self._run.profile.patience_s, QUIET_TIMES_MAX * self._run.test.quiet_s)]

    def _has_reached(self, moment: str, first_event: int) -> bool:
        """Return whether the service has passed a moment without an error since the event with this index."""
        names_service = len(self._run.test.services) > 1
        events = self._run.observed.events[first_event:]
        reached = {moment_of(event, names_service) for event in events if event.tag != FAILED}
        return moment == DELAYED_SENDS or moment in reached - {""}
