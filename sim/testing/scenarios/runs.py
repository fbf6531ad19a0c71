"""This module defines the input and the result of one run of a scenario."""

import asyncio
import os
import threading
import traceback
from collections.abc import Callable, Coroutine
from typing import Any, Final, NamedTuple

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.sim.testing.network.escapes import OWN_CODE
from odradek.sim.testing.observing.observed import Event, LogRead, Partition
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.services.faults import Fault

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
    private_files: bool = False
    """Whether every traced service changes only its own copies of the user's files."""
    runs_commands_of_user: bool = False
    """Whether the services come from `sim service`, and not from a scenario. A traced service then starts the program
    that the user's shell would start."""
    real_s_per_fault: int = 0
    """How much each fault of a run extends the real time after which that run is ended."""
    emulates_kafka: bool = False
    """The default of `emulate.kafka`."""

    def settings(self, run: Run | None = None) -> dict[str, str]:
        """Return the settings of the nodes. A kept run has its own default of `emulate.kafka`."""
        emulates = self.emulates_kafka if run is None or run.emulates_kafka is None else run.emulates_kafka
        return CONFIG | {EMULATE_KAFKA.name: str(emulates).lower()} | self.config

    def emulates(self, run: Run | None = None) -> bool:
        """Return whether `emulate.kafka` is in force."""
        return self.settings(run)[EMULATE_KAFKA.name].strip().lower() == "true"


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
    traced_on: str = ""
    """The name of the processor if the run has traced a program, whose steps may differ on another one; else empty."""
    secrets: frozenset[str] = frozenset()
    """See `Observed.secrets`."""
    emulates_kafka: bool | None = None
    """For a kept run, whether its cluster emulated Kafka when it failed."""
    hazards: dict[str, str] = {}  # noqa: RUF012 - it is never changed
    """The warnings that `emulate.kafka` has let a group get the wrong records. Those that differ only in their
    partition and offsets, as they do from seed to seed, have the same key."""
    arguments: dict[str, Any] = {}  # noqa: RUF012 - it is never changed
    """Further arguments of the scenario, which only this execution gets."""
    decoded: dict[bytes, bytes] = {}  # noqa: RUF012 - it is never changed
    """See `Observed.decoded`."""

    def planned(self) -> Run:
        """Return the input of this run, without its result."""
        return Run(
            self.seed,
            self.faults,
            records_max=self.records_max,
            start_s=self.start_s,
            emulates_kafka=self.emulates_kafka,
        )


def failed(run: Run, error: BaseException) -> Run:
    """The run with this exception of its scenario as its failure."""
    if isinstance(error, PromiseBroken):
        return run._replace(failure=str(error), rule=error.rule, offsets=error.offsets, target=error.target)
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if not frame.filename.startswith(_HIDDEN)] or frames
    message = "".join(traceback.format_exception_only(error))[:FAILURE_CHARS_MAX]
    where = f"{own[-1].filename}:{own[-1].lineno}" if own else ""
    failure = "".join([*traceback.format_list(own[-4:]), message])
    return run._replace(failure=failure, rule=f"{type(error)} {where}", message=message)


_HIDDEN: Final = (OWN_CODE, os.path.dirname(asyncio.__file__), threading.__file__)
