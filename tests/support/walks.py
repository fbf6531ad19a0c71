"""This module has what the small seeded simulations of the tests share: a queue of timed events, named invariants, and
bugs to plant."""

import heapq
from collections.abc import Callable
from random import Random
from typing import Any, Protocol

import attrs
import pytest

from odradek.core.types import MS, Now


class InvariantBroken(AssertionError):
    """An invariant was broken."""

    def __init__(self, name: str, **facts: Any) -> None:
        super().__init__(f"{name}: " + ", ".join(f"{key}={value}" for key, value in facts.items()))
        self.name = name


@attrs.frozen
class Bug:
    """A safeguard to remove, the invariant that must notice it, and the faults that it needs."""

    id: str
    plant: Callable[[pytest.MonkeyPatch], None]
    names: tuple[str, ...]
    plan: dict[str, Any] = attrs.field(factory=dict)
    seeds: int = 24


def named(bug: Bug) -> str:
    return bug.id


def always(result: bool) -> Callable[..., bool]:
    return lambda *args, **kwargs: result


class Restartable(Protocol):
    """This is the interface of a simulated process, whose `life` counts its starts."""

    life: int

    @property
    def up(self) -> bool: ...


class Agenda:
    """An agenda holds future events in order. Time jumps from one event to the next."""

    def __init__(self, rng: Random) -> None:
        self.mono = 1_000_000_000
        self.steps = 0
        self._rng = rng
        self._count = 0
        self._heap: list[tuple[int, int, Callable[..., Any], tuple[Any, ...], Restartable | None, int]] = []

    def at(self, when: int, node: Restartable | None, what: Callable[..., Any], *args: Any, life: bool = True) -> None:
        """Schedule a call at an instant. It is skipped if the process of `node` has ended by then, unless `life` is
        False."""
        self._count += 1
        heapq.heappush(self._heap, (when, self._count, what, args, node, node.life if node and life else -1))

    def later(
        self, ms: float, node: Restartable | None, what: Callable[..., Any], *args: Any, life: bool = True
    ) -> None:
        """Schedule a call as `at` does, `ms` milliseconds from now."""
        self.at(self.mono + int(ms * MS) + 1, node, what, *args, life=life)

    def repeat(self, rate: float, act: Callable[[], None], end: int) -> None:
        """Call `act` at random times, on average `rate` times a second, until the instant `end`."""

        def again() -> None:
            act()
            if self.mono < end:
                self.later(self._rng.expovariate(rate) * 1000, None, again)

        self.later(self._rng.expovariate(rate) * 1000, None, again)

    def go(self, done: Callable[[], bool]) -> None:
        """Perform the events."""
        while self._heap and not done():
            when, _, what, args, node, life = heapq.heappop(self._heap)
            if node is not None and life >= 0 and (node.life != life or not node.up):
                continue
            assert when >= self.mono
            self.mono = when
            self.steps += 1
            what(*args)


class Timed:
    """This is the base class of a seeded simulation, whose events are all on one agenda."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.agenda = Agenda(self.rng)
        self.at, self.later = self.agenda.at, self.agenda.later

    @property
    def mono(self) -> int:
        return self.agenda.mono

    @property
    def now(self) -> Now:
        return Now(self.mono, 1_700_000_000_000 + self.mono // MS)
