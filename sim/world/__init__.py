"""The simulated world is a queue of scheduled actions, a clock, and a rolling hash of all steps.

Invariant: actions run in the order of their times, and at equal times in the order of scheduling. Only `pop` and
`run_before` move the clock.
"""

from bisect import bisect_left
from collections.abc import Callable
from hashlib import blake2b
from itertools import repeat
from random import Random
from typing import Any, Final, NamedTuple

from odradek.core.types import MS, Instant
from odradek.sim.world.canon import canonical_text
from odradek.sim.world.disturbances import Disturbances
from odradek.sim.world.known_limits import KnownLimit
from odradek.sim.world.plan_clock import PlanClock
from odradek.sim.world.randomness import stream

TOOK_EFFECT: Final = "fault took effect: "


class Violation(Exception):
    """A rule does not hold.  `rule` is its name, which is that in `specs/` if a specification states it."""

    def __init__(self, rule: str, what: str, known_limit: KnownLimit | None = None) -> None:
        super().__init__(f"{rule}: {what}")
        self.rule = rule
        self.what = what
        self.known_limit = known_limit
        """The limit of the broker that the run has met, if the check has recognised one."""


class Step(NamedTuple):
    """A step is one transition of a node, or another occurrence that is part of the hash, such as a fault."""

    number: int
    time: Instant
    subject: str
    """The name of the node or client that the step concerns."""
    text: str
    """The canonical text of the step."""
    event: Any
    """The event that the node handled; None if this is not a step of a node."""
    effects: Any


class World:
    """The world is the scheduler and the clock of one run. Times are true nanoseconds since the run began."""

    def __init__(self, seed: str, hashed: bool = True) -> None:
        self.seed = seed
        """The seed from which every random stream is derived."""
        self.hashed = hashed
        """Whether a digest is computed. If not, steps are turned into text only when there is a listener."""
        self.now: Instant = 0
        self.disturbances = Disturbances(lambda: self.now)
        """What the world has done to its machines and links. It is the only source of excuses for the checkers."""
        self.steps = 0
        self.plan_clock = PlanClock(self)
        self.happenings = 0
        """The number of scheduled actions that have run."""
        self._interrupted = False
        self._actions: list[Callable[[], None]] = []
        """The scheduled actions, the next one last. Most are due soon, so inserting costs less than with a heap."""
        self._times: list[int] = []
        """The time of each action in `_actions`, negated so that the list ascends."""
        self._hash = blake2b(digest_size=8)
        self.listener: Callable[[Step], None] | None = None
        self.tallies: dict[str, int] = {}
        """All counters, by name."""
        self._without_effect: dict[str, bool] = {}
        """The kinds of faults that have struck and have had no observable effect yet."""
        self.failed_step: tuple[str, Any] = ("", None)
        """The node in whose step an exception was raised, and the event."""

    def stream(self, *names: str) -> Random:
        """The random generator of one part of the world."""
        return stream(self.seed, *names)

    def at(self, time: Instant, what: str, act: Callable[[], None]) -> None:
        """Schedule an action at an instant. An instant in the past is treated as now."""
        key = -time if time > self.now else -self.now
        times = self._times
        if times and times[-1] >= key:
            index = bisect_left(times, key)
            times.insert(index, key)
            self._actions.insert(index, act)
        else:
            times.append(key)
            self._actions.append(act)

    def soon(self, act: Callable[[], None]) -> None:
        """Schedule an action for this instant."""
        key = -self.now
        if self._times and self._times[-1] >= key:
            self.at(self.now, "", act)
        else:
            self._times.append(key)
            self._actions.append(act)

    def is_last(self) -> bool:
        """Whether no other action is due at this instant."""
        return not self._times or self._times[-1] != -self.now

    def after(self, ns: int, what: str, act: Callable[[], None]) -> None:
        """Schedule an action `ns` from now."""
        self.at(self.now + ns, what, act)

    @property
    def next(self) -> Instant | None:
        """The time of the next scheduled action, or None if there is none."""
        return -self._times[-1] if self._times else None

    def pop(self) -> None:
        """Run the next action."""
        self.now = -self._times.pop()
        self.happenings += 1
        self._actions.pop()()

    def run_before(self, time: Instant, happenings_max: int) -> None:
        """Run all actions that are due before an instant, until one interrupts or `happenings` reaches its bound."""
        times, acts, key = self._times, self._actions, -time
        self._interrupted = False
        for _ in repeat(None, happenings_max - self.happenings):
            if not times or times[-1] <= key or self._interrupted:
                return
            self.now = -times.pop()
            self.happenings += 1
            acts.pop()()

    def interrupt(self) -> None:
        """Let `run_before` return after this action: a phase of the run may be over."""
        self._interrupted = True

    def count(self, what: str, by: int = 1) -> None:
        """Increase a counter."""
        self.tallies[what] = self.tallies.get(what, 0) + by

    def struck(self, fault: str) -> None:
        """Record that a fault of this kind has begun. It is added to the run's counters only when `took_effect` is
        called for that kind."""
        self._without_effect[fault] = True

    def took_effect(self, fault: str) -> None:
        """Record that a fault of this kind had an observable effect. Each fault is counted once."""
        if self._without_effect.pop(fault, False):
            self.count(TOOK_EFFECT + fault)

    def stepped(self, subject: str, event: Any, effects: Any) -> None:
        """Record a step of a node, with the event that it handled and the effects that it returned."""
        if self.hashed or self.listener is not None:
            self.step(subject, f"{canonical_text(event)} -> {canonical_text(effects)}", event, effects)
        else:
            self.steps += 1

    def step(self, subject: str, text: str, event: Any = None, effects: Any = None) -> None:
        """Count a step, add its text to the hash, and pass it to the listener."""
        self.steps += 1
        self._hash.update(f"{self.steps} {self.now} {subject} {text}\n".encode())
        if self.listener is not None:
            self.listener(Step(self.steps, self.now, subject, text, event, effects))

    @property
    def digest(self) -> str:
        """The rolling hash of all steps so far, or an empty string if the run is not hashed."""
        return self._hash.hexdigest() if self.hashed else ""

    @property
    def clock(self) -> str:
        """The time as text."""
        return f"{self.now / 1000 / MS:.3f} s"
