"""This module performs one run of a scenario on simulated time.

Invariant: `simulated` is called once in a process, which exits afterwards, because the threads of the run never end.
"""

import gc
import os
import time
from functools import partial
from typing import Final

from odradek.sim.testing.in_process import patches
from odradek.sim.testing.in_process.lives import Lives
from odradek.sim.testing.network.escapes import Escaped, Escapes
from odradek.sim.testing.network.scheduler import scheduler
from odradek.sim.testing.observing.observed import Observed
from odradek.sim.testing.running.simulated_stage import VirtualStage
from odradek.sim.testing.scenarios.runs import OUTPUT_FILE, Run, Scenario, Setup, failed
from odradek.sim.testing.scenarios.world import World
from odradek.sim.testing.services.faults import OF_DATABASES

STATUS_SUFFIX: Final = ".status"
"""The file that counts the faults of a run of `sim service` lies beside the run's directory, which services see."""
_open: Final = os.open
"""The real `os.open`, which is replaced for the application."""


class _Status:
    """This class writes how many of the `planned` faults of a run have struck."""

    def __init__(self, path: str, observed: Observed, planned: int) -> None:
        self._path = path
        self._observed = observed
        self._planned = planned
        self._written = 0

    def update(self) -> None:
        if (struck := min(self._planned, self._observed.faults)) > self._written:
            self._written = struck
            descriptor = _open(self._path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            os.write(descriptor, b"%d" % struck)
            os.close(descriptor)


def simulated(scenario: Scenario, setup: Setup, run: Run, home: str) -> Run:
    """Run the seed and the faults of `run` on simulated time."""
    gc.disable()  # A finalizer would run in whichever thread holds the baton.
    began, escapes = time.process_time(), Escapes()
    lives, output_path = Lives(scenario, home, escapes), os.path.join(home, OUTPUT_FILE)
    stage = VirtualStage(run.seed, setup.nodes, setup.settings(run), escapes, lives, output_path, run.start_s)
    scheduler().stretches_short_waits = setup.stretches_short_waits
    stage.private_files = setup.private_files
    stage.runs_commands_of_user = setup.runs_commands_of_user
    patches.before_run(str(run.seed), home)
    world = World(stage, run.seed, run.faults, setup.seconds, home, run.records_max)
    process = stage.start_scenario(partial(world.play, partial(scenario, **run.arguments)))
    status = _Status(home + STATUS_SUFFIX, stage.observed, len(run.faults))

    def has_ended() -> bool:
        if setup.runs_commands_of_user:
            status.update()
        return process.ending() is not None

    try:
        if not stage.run_until(has_ended, setup.seconds + setup.limit_s):
            failure = f"the run did not end within {setup.limit_s:g} simulated seconds"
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
        events=tuple(stage.observed.events) if run.failure or world.keeps_events else (),
        logs=stage.observed.logs if run.failure else {},
        decoded=stage.observed.decoded,
        is_complete=stage.observed.is_complete,
        secrets=frozenset(stage.observed.secrets),
        records_produced=world.records_produced,
        result=world.result,
        digest=stage.digest,
        hazards=stage.hazards,
        traced_on=stage.traced_on,
        warnings=(*escapes.warnings, *world.warnings),
        processor_s=time.process_time() - began + os.times().children_user + os.times().children_system,
    )
