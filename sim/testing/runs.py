"""This module defines the input and the result of one run of a scenario, and performs a run on simulated time.

Invariant: `simulated` is called once in a process, which exits afterwards, because the threads of the run never end.
"""

import asyncio
import gc
import os
import threading
import time
import traceback
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.sim.testing.faults import OF_DATABASES, Fault
from odradek.sim.testing.observed import Event, LogRead, Partition
from odradek.sim.testing.virtual import patches
from odradek.sim.testing.virtual.cluster import VirtualStage
from odradek.sim.testing.virtual.escapes import Escaped, Escapes
from odradek.sim.testing.virtual.lives import Lives
from odradek.sim.testing.virtual.threads import scheduler
from odradek.sim.testing.world import PromiseBroken, World

Scenario = Callable[[World], Coroutine[Any, Any, object]]

CONFIG: Final = {
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
}
"""Broker settings for every scenario. The default of fifty partitions for each internal topic would only cost time."""

LIMIT_S: Final = 1800.0
"""A scenario that has not ended this long after its period of faults never will."""
FAILURE_CHARS_MAX: Final = 3000
OUTPUT_FILE: Final = "output"
"""The file in the directory of a run that gets all standard output and standard error."""


class Setup(NamedTuple):
    """The setup holds what all runs of a scenario share."""

    kinds: tuple[str, ...]
    """The kinds of faults that may be drawn."""
    seconds: float
    """The length of the period in which faults strike."""
    nodes: int
    config: dict[str, str]
    limit_s: float = LIMIT_S
    stretches_short_waits: bool = False
    """See `Scheduler.stretches_short_waits`. It is off for scenarios, so that their kept runs take the same steps."""


class Run(NamedTuple):
    """A run holds the seed and the faults of one execution of a scenario, and afterwards its result."""

    seed: int
    faults: tuple[Fault, ...]
    failure: str = ""
    """The description of the failure; empty if the run passed."""
    rule: str = ""
    """The kind of failure, by which failures of different runs are compared."""
    offsets: dict[Partition, range] = {}  # noqa: RUF012 - it is never changed
    """The records that the failure concerns, if they are known."""
    events: tuple[Event, ...] = ()
    digest: str = ""
    """A hash that identifies the steps of the run; empty in real time."""
    warnings: tuple[str, ...] = ()
    output: str = ""
    processor_s: float = 0.0
    records_max: int | None = None
    """If set, each call of `World.produce` writes only its first so many records. Shrinking sets it."""
    records_produced: int = 0
    """The most records that one call of `World.produce` had to write."""
    message: str = ""
    """The message of the scenario's own exception, without its traceback. It may name the records concerned."""
    logs: dict[Partition, LogRead] = {}  # noqa: RUF012 - it is never changed
    """The partitions that the scenario has read."""
    is_complete: bool = True
    """False if records or changes are missing from `events`, because a size limit was reached."""
    target: str = ""
    """The topic, table or route that the failure concerns, if it is known."""
    start_s: int = 0
    """How much later than usual the simulated clocks begin."""
    result: Any = None
    """The value of `World.result` at the end."""

    def planned(self) -> "Run":
        """Return the input of this run, without its result."""
        return Run(self.seed, self.faults, records_max=self.records_max, start_s=self.start_s)


def failed(run: Run, error: BaseException) -> Run:
    """The run with this exception of its scenario as its failure."""
    if isinstance(error, PromiseBroken):
        rule = str(error).partition(":")[0]
        return run._replace(failure=str(error), rule=rule, offsets=error.offsets, target=error.target)
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if not frame.filename.startswith(_HIDDEN)] or frames
    message = "".join(traceback.format_exception_only(error))[:FAILURE_CHARS_MAX]
    where = f"{own[-1].filename}:{own[-1].lineno}" if own else ""
    failure = "".join([*traceback.format_list(own[-4:]), message])
    return run._replace(failure=failure, rule=f"{type(error)} {where}", message=message)


_HIDDEN: Final = (os.path.dirname(__file__), os.path.dirname(asyncio.__file__), threading.__file__)


def simulated(scenario: Scenario, setup: Setup, run: Run, home: str) -> Run:
    """Run the seed and the faults of `run` on simulated time."""
    gc.disable()  # A finalizer would run in whichever thread holds the baton.
    began, escapes = time.process_time(), Escapes()
    lives, output_path = Lives(scenario, home, escapes), os.path.join(home, OUTPUT_FILE)
    stage = VirtualStage(run.seed, setup.nodes, CONFIG | setup.config, escapes, lives, output_path, run.start_s)
    scheduler().stretches_short_waits = setup.stretches_short_waits
    patches.before_run(str(run.seed), home)
    world = World(stage, run.seed, run.faults, setup.seconds, home, run.records_max)
    process = stage.start_scenario(partial(world.play, scenario))
    try:
        if not stage.run_until(lambda: process.ending() is not None, setup.seconds + setup.limit_s):
            failure = f"the scenario did not end within {setup.limit_s:g} simulated seconds"
            run = run._replace(failure=f"{failure}: it waits at {world.waits_at()}", rule="end")
    except Escaped:
        assert escapes.found
    stage.kill_traced_lives()
    if escapes.found:
        run = run._replace(failure=f"the application left the simulation: {escapes.found}", rule="escape")
    elif process.error is not None:
        run = failed(run, process.error)
    if setup.kinds and set(setup.kinds) <= set(OF_DATABASES) and not world.databases:
        world.warnings.append("no fault struck: all chosen faults are of databases, and the scenario has no database")
    return run._replace(
        faults=tuple(fault for fault in run.faults if world.databases or fault.kind not in OF_DATABASES),
        events=tuple(stage.observed.events) if run.failure else (),
        logs=stage.observed.logs if run.failure else {},
        is_complete=stage.observed.is_complete,
        records_produced=world.records_produced,
        result=world.result,
        digest=stage.digest,
        warnings=(*escapes.warnings, *world.warnings),
        processor_s=time.process_time() - began + os.times().children_user + os.times().children_system,
    )
