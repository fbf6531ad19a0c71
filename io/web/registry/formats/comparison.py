"""This module is the framework of a compatibility check: its findings, its limit on work, and its handling of recursive
schemas. The rules are in the module of each format.

A pair of types is assumed to be compatible while it is being compared, so the check of a recursive schema ends. If that
assumption was used and the pair turns out to be incompatible, the positive results that were reached meanwhile are
discarded.

Invariant: a check takes a bounded number of steps, and no result rests on an assumption that turned out wrong.
"""

from collections.abc import Callable, Hashable, Iterable
from itertools import islice
from typing import NamedTuple

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema

STEPS_MAX = 500_000
FINDINGS_MAX = 50


class Sides(NamedTuple):
    """What messages call the two schemas, such as "the new schema" and "version 3"."""

    reader: str
    writer: str


class Finding(NamedTuple):
    """One reason why the reader cannot read all that the writer can write."""

    rule: str
    text: str
    path: str = ""

    def __str__(self) -> str:
        return f"{self.path}: {self.text} ({self.rule})"


class Steps:
    """A limit on the work of one check, which can grow faster than the size of a schema. The steps are also charged to
    the budget of the request."""

    def __init__(self) -> None:
        self._left = STEPS_MAX

    def take(self, count: int = 1) -> None:
        """Spend `count` steps of the check's limit on work. Raises `InvalidSchema` if the limit is exceeded."""
        spend(count)
        self._left -= count
        if self._left < 0:
            raise InvalidSchema(f"it is too complex to check in {STEPS_MAX} steps")


class Comparison[T: Hashable]:
    """A memoized comparison that applies `rules` to pairs (reader, writer). A pair counts as compatible while it is
    being compared."""

    def __init__(self, rules: Callable[[T, T], Iterable[Finding]]) -> None:
        self.steps = Steps()
        self._rules = rules
        self._broken: dict[tuple[T, T], list[Finding]] = {}
        """The findings of each pair that is incompatible."""
        self._relied_on: dict[tuple[T, T], bool] = {}
        """The (reader, writer) pairs of types that are compatible, or are assumed to be while they are being compared.
        The value is True if the comparison of another pair has used that result."""

    def at(self, path: str, reader: T, writer: T) -> list[Finding]:
        """Compare a pair and return its findings, with `path` before their own paths."""
        pair = reader, writer
        self.steps.take(1 + len(self._broken.get(pair, ())))
        if pair in self._relied_on:
            self._relied_on[pair] = True
        elif pair not in self._broken:
            before = len(self._relied_on)
            self._relied_on[pair] = False
            if findings := list(islice(self._rules(reader, writer), FINDINGS_MAX)):
                self._broken[pair] = findings
                if self._relied_on.pop(pair):
                    while len(self._relied_on) > before:
                        self._relied_on.popitem()
        return [Finding(rule, text, path + below) for rule, text, below in self._broken.get(pair, ())]
