"""The harness that runs an `odradek` command on a simulated cluster, disturbs it, and checks the result.

A *row* (`Row`) is one test case: a command line, and the cluster state that it works on. It first runs undisturbed,
which gives the expected results and the command's *steps*: its requests, and its changes of files. Each seed then
injects *disturbances* at some steps, such as SIGKILL or a lost response, and must reach the same results.

Between two runs of the command the cluster *moves on*: the row does what applications and operators would do next, such
as committing offsets. *Facts* are here the state of the cluster and of the command's files, as a flat dict.
*Bystanders* are the facts that the command must not change. README.md lists the disturbances.
"""

import time
from collections.abc import Iterable, Sequence
from functools import cache, partial
from pathlib import Path
from random import Random
from threading import Thread
from typing import NamedTuple

from odradek.core.security.acl import PatternType
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.sim.testing import World, simulate
from tests.sim.commands.disturbances import AT_REQUESTS, KINDS, Disturbances
from tests.sim.commands.facts import Facts, cluster_facts, file_facts, require_equal, without
from tests.sim.commands.processes import POLL_S, Action, Command, Step, Workstation
from tests.sim.commands.row import SETTINGS, Row, commit, create_topic, may_read, produce

SEEDS = range(30)
SILENCE_S_MAX = 120
"""A seed fails if its command prints nothing for this long, because a command must say what it waits for."""
RUN_S_MAX = 400
OUTAGE_S_MIN = 20
"""A node that a disturbance keeps down returns once it has been down this long, and a command then prints "broker"."""
DISTURBED_ATTEMPTS_MAX = 3


class Outcome(NamedTuple):
    """The outcome of one seed. The outcome of the undisturbed run is the reference for all seeds."""

    seed: int
    problem: str
    """The broken rule; empty if the seed has passed."""
    log: list[str]
    struck: list[str]
    """The kinds of the disturbances that have struck."""
    results: list[Facts]
    """Of the undisturbed run: the result before and after the cluster has moved on."""
    steps: list[list[Step]]
    """Of the undisturbed run: the steps of the command before and after the cluster has moved on."""
    modules: str
    """The Python modules that the commands have imported. The seeds import those of the reference in advance."""

    def __str__(self) -> str:
        return "\n".join([f"seed {self.seed}: {self.problem or 'passed'}", *self.log])


def run_seeds(row: type[Row], seeds: Iterable[int], *preparations: str) -> list[Outcome]:
    """Return the outcome of each seed, or only that of the undisturbed run if even that fails. `preparations` name
    functions that change the product's code before the commands of the seeds run."""
    reference = _undisturbed(row)
    return [reference] if reference.problem else _simulate(row, seeds, reference, preparations)


def possible_kinds(row: type[Row]) -> set[str]:
    """The kinds of disturbance that can strike the command of a row, which may work only on files."""
    has_requests = any(step.is_request for steps in _undisturbed(row).steps for step in steps)
    return {kind for kind in KINDS if has_requests or kind not in AT_REQUESTS}


@cache
def _undisturbed(row: type[Row]) -> Outcome:
    return _simulate(row, [-1], None, ())[0]


def _simulate(
    row: type[Row], seeds: Iterable[int], reference: Outcome | None, preparations: Sequence[str]
) -> list[Outcome]:
    scenario = partial(_scenario, row, reference, preparations)
    return [run.result for run in simulate(scenario, seeds, faults="none", config=SETTINGS)]


async def _scenario(row: type[Row], reference: Outcome | None, preparations: Sequence[str], world: World) -> None:
    world.result = _Trial(world, row, reference, preparations).play()


class _Trial:
    """One seed of one row. Its methods block on simulated time."""

    def __init__(self, world: World, row: type[Row], reference: Outcome | None, preparations: Sequence[str]) -> None:
        stage = world.take_controls().stage
        self._seed = world.seed
        self._clock_ms = stage.observed.clock
        self._reference = reference
        self._randomness = Random(f"{row.__name__} {world.seed}")
        self._client = Client(world.bootstrap_servers, patience_s=SILENCE_S_MAX)
        modules = reference.modules if reference else ""
        self._workstation = Workstation(stage, Path(world.home), dict(row.variables), modules, preparations)
        self._row = row(stage, self._client, self._workstation)
        self._disturbances = Disturbances(stage, self._randomness, self._log)
        self._lines: list[str] = []
        self._results: list[Facts] = []
        self._steps: list[list[Step]] = []
        self._bystanders: Facts = {}
        self._phase = 0
        """0 before the cluster has moved on, and 1 afterwards."""

    def play(self) -> Outcome:
        problem = ""
        try:
            self._plant_bystanders()
            self._row.prepare()
            self._bystanders = without(self._facts(), *self._row.changes)
            if self._reference is None:
                self._play_undisturbed()
            else:
                self._play_disturbed()
        except (AssertionError, ClientError, Failed) as error:
            problem = f"{type(error).__name__}: {error}"
        modules = self._workstation.modules_file.read_text()
        return Outcome(self._seed, problem, self._lines, self._disturbances.struck, self._results, self._steps, modules)

    def _plant_bystanders(self) -> None:
        create_topic(self._client, "bystander", [(3, 1, 2)], retention_ms="123456789")
        produce(self._client, "bystander", range(3))
        commit(self._client, "bystander", "bystander", 2)
        self._client.create_acls([may_read("bystander", "bystander"), may_read("bystander", "s", PatternType.PREFIXED)])
        self._client.alter_quotas((("user", "bystander"),), {"producer_byte_rate": 1e6})
        self._row.write_file("bystander.tmp", "a file of another program")

    def _play_undisturbed(self) -> None:
        self._steps.append(self._finish().steps)
        result = self._result()
        found = {name: result.get(name) for name in self._row.expected}
        require_equal(self._row.expected, found, "the command has not done its work")
        self._move_on()
        before_second_run = None if self._row.is_incremental else self._result()
        self._steps.append(self._finish().steps)
        self._results = [result, before_second_run or self._result()]
        assert not self._row.is_incremental or self._results[1] != result, "the second run has not done its work"

    def _play_disturbed(self) -> None:
        self._disturb_and_finish(KINDS[self._seed % len(KINDS)])
        if self._phase == 0:
            self._move_on()
            self._disturb_and_finish(self._randomness.choice(KINDS))

    def _disturb_and_finish(self, kind: str) -> None:
        """Run the command until it claims success, at first with disturbances, and compare the result."""
        steps = self._reference.steps[self._phase]
        for _ in range(DISTURBED_ATTEMPTS_MAX):
            kinds = [kind, *self._randomness.sample(KINDS, self._randomness.randint(0, 1))]
            commands = self._attempt(self._disturbances.aim(kinds, steps))
            if all(command.code == 0 for command in commands):
                break
            if self._phase == 0 and self._randomness.random() < 0.3 and self._row.can_move_on(self._checked_facts()):
                self._move_on()
            kind = self._randomness.choice(KINDS)
        else:
            self._finish()
        require_equal(self._reference.results[self._phase], self._result(), "the result is not that of one run")

    def _finish(self) -> Command:
        """Run the command on a healthy cluster. If it fails, the row may do what the error message advises, and the
        command runs once more. It must end with success, or with the `final_error` of the row."""
        self._await_health()
        (command,) = self._attempt({})
        if command.code and self._row.follow_advice(command):
            (command,) = self._attempt({})
        is_final = self._row.final_error is not None and self._row.final_error in command.output
        assert command.code == 0 or is_final, "the command fails on a healthy cluster"
        return command

    def _move_on(self) -> None:
        self._log("the cluster moves on")
        self._phase = 1
        self._row.move_on()
        self._bystanders = without(self._facts(), *self._row.changes)

    def _attempt(self, actions: dict[Step, Action]) -> list[Command]:
        """Run the command to its end, and a second one beside it if a disturbance demands that."""
        disturbances = self._disturbances
        commands = [self._start(actions)]
        began = printed_at = all_up_at = time.monotonic()
        outputs: dict[Command, str] = {}
        try:
            while any(command.is_running for command in commands) or disturbances.wants_second_command:
                if disturbances.wants_second_command:
                    disturbances.wants_second_command = False
                    self._row.has_run_twice_at_once = True
                    commands.append(self._start({}))
                time.sleep(POLL_S)
                now = time.monotonic()
                if disturbances.down_node is None:
                    all_up_at = now
                for command in commands:
                    if new_output := command.output.removeprefix(outputs.get(command, "")):
                        outputs[command] = command.output
                        printed_at = now
                        if "broker" in new_output and now - all_up_at > OUTAGE_S_MIN:
                            disturbances.down_node = None
                disturbances.prolong_outage()
                assert now - printed_at < SILENCE_S_MAX, "the command waits without saying for what"
                assert now - began < RUN_S_MAX, "the command does not end, and does not name the cause"
        finally:
            disturbances.down_node = None
            for command in commands:
                self._log(str(command))
        for command in commands:
            assert "Traceback" not in command.output, "the command has crashed"
            assert not command.code or command.output, "the command fails without saying why"
        return commands

    def _start(self, actions: dict[Step, Action]) -> Command:
        command = self._workstation.start(self._row.words(), actions)
        Thread(target=self._row.accompany, args=(command,), daemon=True).start()
        return command

    def _result(self) -> Facts:
        return self._row.result(self._checked_facts())

    def _checked_facts(self) -> Facts:
        facts = self._facts()
        require_equal(self._bystanders, without(facts, *self._row.changes), "a bystander has changed")
        return facts

    def _facts(self) -> Facts:
        self._await_health()
        return cluster_facts(self._client) | file_facts(self._workstation.directory)

    def _await_health(self) -> None:
        """Wait until the faults are over, and the cluster has recovered. One broker's metadata cannot show that."""
        time.sleep(max(0, self._disturbances.over_at_ms - self._clock_ms()) / 1000)
        for _ in range(2 * SILENCE_S_MAX):
            time.sleep(0.5)
            if self._row.stage.has_recovered:
                return
        raise AssertionError("the cluster does not recover")

    def _log(self, text: str) -> None:
        self._lines.append(f"{self._clock_ms() / 1000:8.3f} {text.strip()}".replace("\n", "\n           | "))
