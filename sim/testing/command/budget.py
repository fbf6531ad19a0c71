"""The budget of `--budget` ends a campaign as Ctrl-C does, whatever it is doing. The verdict then rests on the findings
that the campaign has published so far."""

import math
import time
from typing import Final

from odradek.io.base.quantities import BadValue, duration_ms

RESERVE_S_MIN: Final = 2.0
REAL_RESERVE_S_MIN: Final = 10.0
RESERVE_S_MAX: Final = 15.0
RESERVE_SHARE: Final = 0.05
"""The campaign ends earlier by this share of the budget, within these bounds. That leaves time for the start of Python,
for stopping the processes and for the verdict, which take several seconds on a busy machine."""


class BudgetSpent(KeyboardInterrupt):
    """The budget has run out. This is a `KeyboardInterrupt`, because an event loop lets that through, and no run
    mistakes it for a failure of its scenario."""


class Budget:
    """A limit on real time, which counts from the creation of this object. If `text` is None, there is no limit."""

    def __init__(self, text: str | None, is_real: bool) -> None:
        """Raises ValueError."""
        try:
            seconds = math.inf if text is None else duration_ms(text) / 1000
        except BadValue as error:
            raise ValueError(f"--budget: {error}") from None
        if not seconds:
            raise ValueError(f"--budget {text} leaves no time for a run: give a duration such as 2m")
        reserve_s = max(REAL_RESERVE_S_MIN if is_real else RESERVE_S_MIN, RESERVE_SHARE * seconds)
        self._end_s = time.monotonic() + seconds - min(reserve_s, RESERVE_S_MAX, seconds / 2)

    @property
    def left_s(self) -> float:
        return self._end_s - time.monotonic()

    def check(self) -> None:
        """Raise `BudgetSpent` if no time is left."""
        if self.left_s <= 0:
            raise BudgetSpent
