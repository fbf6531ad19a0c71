"""This module runs other modules with probes. The probes count the executed statements, and the moments in which a
mutant would behave differently. `mutants.probed` inserts the calls.

Invariant: a probe returns the value that it was given, so a probed module takes the same steps as the original.
"""

import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from importlib import import_module

from odradek.sim.canaries.edits import edited
from odradek.sim.canaries.mutants import PROBE, Mutant, probed
from odradek.sim.world import Violation


class Probe:
    """This object receives the calls of one probed module, and counts them."""

    def __init__(self, statements_max: int) -> None:
        self.lines: Counter[int] = Counter()
        """How often the statements of each line have run."""
        self.cases: Counter[int] = Counter()
        """For the number of each mutant, how often its change could have mattered."""
        self._budget = statements_max
        self._sides: dict[int, object] = {}

    def ran(self, line: int) -> None:
        self.lines[line] += 1
        self._budget -= 1
        if self._budget < 0:
            raise Violation("LoopsProgress", f"{sys._getframe(1).f_code.co_qualname} does not end")

    def always[T](self, number: int, value: T) -> T:
        self.cases[number] += 1
        return value

    def if_true[T](self, number: int, value: T) -> T:
        return self.always(number, value) if value else value

    def if_false[T](self, number: int, value: T) -> T:
        return value if value else self.always(number, value)

    def left[T](self, number: int, value: T) -> T:
        self._sides[number] = value
        return value

    def if_equal[T](self, number: int, value: T) -> T:
        return self.always(number, value) if self._sides[number] == value else value


_probed = lru_cache(maxsize=1024)(probed)


@contextmanager
def probing(
    module: str, source: str, selected: Sequence[Mutant] = (), most: int = sys.maxsize, *, lines: bool = True
) -> Iterator[Probe]:
    """Let a module run this source, with probes for the selected mutants. More than `most` statements count
    as an endless loop, and raise Violation. Without `lines`, few statements are counted (see `mutants.probed`)."""
    # The name stays in the module: a generator that began in the block may be closed after it.
    probe = vars(import_module(module))[PROBE] = Probe(most)
    with edited(module, _probed(module, source, tuple(selected), lines)):
        yield probe
