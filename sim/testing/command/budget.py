"""The budget of `--budget` ends a campaign as Ctrl-C does, whatever it is doing. The verdict then rests on the findings
that the campaign has published so far."""

import math
import time
from typing import Final

from odradek.io.base.quantities import BadValue, duration_ms

RESERVE_S: Final = 2.0
REAL_RESERVE_S: Final = 10.0
"""The campaign ends this much earlier, so that its processes can be stopped and the verdict written in time."""


class BudgetSpent(KeyboardInterrupt):
    """An event loop lets a `KeyboardInterrupt` through, and no run takes one for a failure of its scenario."""


class Budget:
    """A budget is real time, which counts from the creation of this object. Without a text, it never ends."""

    def __init__(self, text: str | None, is_real: bool) -> None:
        """Raises ValueError."""
        try:
            seconds = math.inf if text is None else duration_ms(text) / 1000
        except BadValue as error:
            raise ValueError(f"--budget: {error}") from None
        if not seconds:
            raise ValueError(f"--budget {text} leaves no time for a run: give a duration such as 2m")
        self._end_s = time.monotonic() + seconds - min(seconds / 2, REAL_RESERVE_S if is_real else RESERVE_S)

    @property
    def left_s(self) -> float:
        return self._end_s - time.monotonic()

    def check(self) -> None:
        """Raise `BudgetSpent` if no time is left."""
        if self.left_s <= 0:
            raise BudgetSpent
