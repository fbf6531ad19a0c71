"""This module finds the durations of the core, and shortens them for the time of one run.

A *duration* is a constant of a module in `core/` that is an integer with `MS` or `NS` in its name, or a `BACKOFF`,
whose longest pause counts. Its name is its path below `core`, such as "watchdog.disk.HUNG_MS", without a `LAYER`. So a
new constant needs no entry anywhere, and a production node pays nothing. A plan lists the shortened ones in
`Plan.durations`.

`shortened` assigns the constant, in its own module and in each module that imports it. So code must read a duration
when it needs it, and not while its module is imported. A checker may do the same. If it has a number of its own from
the manual, so that it notices a wrong constant, it passes that number through `scaled_like`.

Invariant: outside of `shortened`, every duration has its production value.
"""

import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Final, NamedTuple

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.types import MS

ROOT: Final = Path(__file__).parents[2]
CORE: Final = "odradek.core."
CHECK: Final = "watchdog.watchdog.CHECK_MS_MIN"
"""The interval of the watchdog's checks."""
NAME: Final = re.compile(r"\b(?:[A-Z0-9_]+(?<!_PER)_(?:MS|NS)(?:_[A-Z0-9_]+)?|[A-Z0-9_]*BACKOFF)\b")
DEFINITION: Final = re.compile(rf"\n({NAME.pattern})(?::[^=\n]+)? = ")
IMPORT: Final = re.compile(r"\nfrom odradek\.core\.([\w.]+) import (\([^)]*\)|.*)")
LAYER: Final = re.compile(r"^(controller|log|features\.groups|features\.tiering)\.(?!classic\.)\w+(?=\.)")
"""The folders into which four large packages are divided. They are no part of a duration's name, so a module can move
between them, and stored plans and the draws of seeds stay the same."""


class Duration(NamedTuple):
    """One constant of the core."""

    production: int | ExponentialBackoff
    units_per_ms: int
    holders: list[str]
    """The modules that have the constant: its own, and those that import it."""

    @property
    def production_ms(self) -> int:
        value = self.production
        return value.max_ms if isinstance(value, ExponentialBackoff) else value // self.units_per_ms

    def value_for(self, ms: int) -> int | ExponentialBackoff:
        """Return what the constant must be to last `ms`."""
        if isinstance(self.production, ExponentialBackoff):
            return ExponentialBackoff(min(self.production.first_ms, ms), ms)
        return ms * self.units_per_ms


_in_force: dict[str, int] = {}


def read_sources() -> Iterator[tuple[str, str]]:
    """Yield the name and the source of each module that may define or import a duration."""
    for package in ("core", "io", "sim"):
        for file in (ROOT / package).rglob("*.py"):
            module = ".".join(("odradek", *file.relative_to(ROOT).with_suffix("").parts))
            yield module.removesuffix(".__init__"), file.read_text(encoding="utf-8")


def duration_name(module: str, constant: str) -> str:
    """Return the name that plans use for a constant of a module of the core."""
    return LAYER.sub(r"\1", module.removeprefix(CORE)) + "." + constant


@cache
def all_durations() -> dict[str, Duration]:
    """Return the durations by name, in alphabetical order. This imports each module that defines one."""
    sources = dict(read_sources())
    found: dict[str, Duration] = {}
    for module, source in sources.items():
        for constant in DEFINITION.findall(source) if module.startswith(CORE) else ():
            value = getattr(import_module(module), constant)
            if isinstance(value, int | ExponentialBackoff):
                units_per_ms = MS if "NS" in constant.split("_") else 1
                name = duration_name(module, constant)
                assert name not in found, f"two layers have the duration {name}"
                found[name] = Duration(value, units_per_ms, [module])
    for module, source in sources.items():
        for origin, imported in IMPORT.findall(source):
            for constant in NAME.findall(imported):
                if (name := duration_name(origin, constant)) in found:
                    found[name].holders.append(module)
    return dict(sorted(found.items()))


def check_durations(durations: Mapping[str, int]) -> None:
    """Raise ValueError unless each entry gives a duration of the core a positive number of milliseconds."""
    for name, ms in durations.items():
        if name not in all_durations():
            raise ValueError(f"the core has no duration {name!r}")
        if type(ms) is not int or ms < 1:
            raise ValueError(f"the duration {name} is {ms!r}: give milliseconds, 1 at least")


@contextmanager
def shortened(durations: Mapping[str, int]) -> Iterator[None]:
    """Within the block, give these durations these milliseconds, and all others their production values. Blocks may be
    nested. Raises ValueError as `check_durations` does."""
    check_durations(durations)
    outer = in_force()
    try:
        _switch_to(durations)
        yield
    finally:
        _switch_to(outer)


def _switch_to(durations: Mapping[str, int]) -> None:
    changed = {**_in_force, **durations}
    _in_force.update(durations)  # If this function is interrupted, the next call must undo its work too.
    for name in changed:
        duration = all_durations()[name]
        value = duration.value_for(durations[name]) if name in durations else duration.production
        for holder in duration.holders:
            if holder in sys.modules:  # A module that is imported later copies the value of that time.
                setattr(sys.modules[holder], name.rpartition(".")[2], value)
    for name in changed.keys() - durations.keys():
        del _in_force[name]


def in_force() -> dict[str, int]:
    """Return the milliseconds of the durations that are shortened now, by name."""
    return dict(_in_force)


def scaled_like(name: str, ms: int) -> int:
    """Return `ms`, shortened in the same proportion as the duration `name` is now."""
    if not _in_force:
        return ms
    production_ms = all_durations()[name].production_ms
    return ms * _in_force.get(name, production_ms) // production_ms


def at_watchdog_pace(ms: int) -> int:
    """Return `ms`, shortened as the times of the watchdog are now. Plans shorten all those by one factor."""
    return scaled_like(CHECK, ms)
