"""The result of one simulated run, and the exit codes of `sim`."""

from enum import StrEnum
from typing import NamedTuple

import attrs

from odradek.sim.clients.history import Entry
from odradek.sim.world.known_limits import KnownLimit

OK, CRASH, WRONG, STUCK = 0, 1, 2, 3
UNFINISHED = "unfinished beyond the budget"
"""The name of the counter of phases that ended before their clients had finished."""
WITHOUT_TOPICS = "runs without topics until the faults ended"
GIVEN_UP = "runs given up beyond the budget"
BEYOND_FROM = "ms within the budget, in runs that exceed it"
"""The name of the counter that has the time of the first fault beyond the budget."""


class Phase(StrEnum):
    """What a run is doing, in words for its user."""

    CREATING_TOPICS = "creating the topics"
    FAULTS = "injecting faults"
    CALM_STRETCH = "judging innocent clients in a calm stretch"
    ONE_MACHINE_BROKEN = "serving while one machine is broken"
    RECOVERING = "recovering from the faults"
    READING_BACK = "reading the records back"


class Spent(NamedTuple):
    """The steps and the faults of a phase."""

    steps: int = 0
    faults: int = 0


@attrs.define(kw_only=True)
class Outcome:
    """The result of one run, with its counters and the history that the clients saw."""

    code: int
    """The exit code: OK, CRASH, WRONG or STUCK."""
    rule: str
    """The name of the violated rule, or of the exception that crashed the run."""
    what: str
    """The description of the failure."""
    digest: str
    steps: int
    happenings: int
    """The number of scheduled actions that ran."""
    simulated_ms: int
    tallies: dict[str, int]
    """The counters of the run, by name."""
    notes: dict[str, int]
    """How often the nodes emitted each `Note` (an effect that marks a notable occurrence in the core), by its text."""
    history: list[Entry]
    where: str
    """The simulated time at which the run ended, as text."""
    traceback_text: str
    """The traceback of a crash."""
    phases: dict[Phase, Spent] = attrs.field(factory=dict)
    tied_ns: int = 0
    """Processor time that the comparison with the specifications took."""
    losses: dict[str, int] = attrs.field(factory=dict)
    """The number of acknowledged records that were lost, by a text that names their partition and the faults."""
    known_limit: KnownLimit | None = None
    """The limit of the broker that explains the failure, if a check has recognised one."""
