"""This module orders the faults that are aimed at particular moments of a service, so that a failure shows early, and a
short budget is spent where bugs are likeliest."""

import re
from collections import Counter
from typing import Final

from odradek.sim.testing.command.profile.profile import DELAYED_SENDS, WRITES
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import CALL_ERROR, CALL_NO_REPLY, CALL_REFUSED, CALL_SLOW, SINGLE_FAILURES
from odradek.sim.testing.services.faults import Fault

ACKNOWLEDGEMENTS: Final = (observed.COMMIT_SENT, observed.RESPONSE, observed.SERVICE_REPLY)
"""After these moments, the input is not delivered to the service again."""
CALLS_WITH_EFFECT: Final = (*WRITES, observed.SERVICE_CALL)
ANY_MOMENT: Final = ("",)
LIKELIEST_FIRST: Final = (
    (("kill",), ACKNOWLEDGEMENTS),
    ((CALL_ERROR, CALL_REFUSED), CALLS_WITH_EFFECT),
    (("kill",), (*CALLS_WITH_EFFECT, observed.TRANSACTION, DELAYED_SENDS)),
    (("stop",), (*ACKNOWLEDGEMENTS, *CALLS_WITH_EFFECT)),
    ((CALL_NO_REPLY, CALL_SLOW), CALLS_WITH_EFFECT),
    (("kill", "stop", CALL_ERROR, CALL_REFUSED), ANY_MOMENT),
    ((CALL_NO_REPLY, CALL_SLOW, *SINGLE_FAILURES), ANY_MOMENT),
)
"""Pairs of kinds of faults and kinds of moments, roughly ordered by how many of the bugs in
`tests/sim/testing/verdict/table.py` they find. Bad input and outages come last."""
SERVICE: Final = re.compile(r" in ([\w.-]+)(?:,|$)")
"""How the name of a moment ends if there are several services."""


def likeliest_first(cells: dict[int, Fault]) -> list[int]:
    """Return the seeds of these cells, the likeliest to find a bug first. A cell is one aimed fault. Among equally
    likely cells, the services take turns."""
    turns: Counter[tuple[int, str]] = Counter()
    positions = {}
    for seed, cell in sorted(cells.items()):
        rank = _rank(cell)
        service = match[1] if (match := SERVICE.search(cell.trigger)) else ""
        turns[rank, service] += 1
        positions[seed] = rank, turns[rank, service]
    return sorted(positions, key=positions.__getitem__)


def _rank(cell: Fault) -> int:
    for rank, (kinds, moments) in enumerate(LIKELIEST_FIRST):
        if cell.kind in kinds and cell.trigger.startswith(moments):
            return rank
    return len(LIKELIEST_FIRST)
