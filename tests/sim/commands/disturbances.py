"""The disturbances that a seed aims at the steps of a command."""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from random import Random

from odradek.sim.testing.running.simulated_stage import VirtualStage
from odradek.sim.testing.services.calls import Call
from odradek.sim.testing.services.faults import OUTAGE
from odradek.sim.testing.traced.threads import Thread, Wait
from tests.sim.commands.processes import Action, Command, Step

KINDS = ("kill_after", "second_command", "lost_response", "node_fault", "kill_before", "node_down")
"""The names of the methods of `Disturbances`."""
AT_REQUESTS = ("lost_response", "node_fault", "node_down")
NODE_FAULTS = ("node-kill", "node-stop", "node-pause", "node-alone", "node-reset")
READING = re.compile("ApiVersions|Metadata|FindCoordinator|Describe|List|Fetch|print")
"""Found in the names of the steps that change nothing."""
CHANGING_WEIGHT = 5
"""A disturbance is so many times as likely at a kind of step that changes something."""


class Disturbances:
    """The disturbances of one seed. `log` gets a line for each that strikes."""

    def __init__(self, stage: VirtualStage, randomness: Random, log: Callable[[str], None]) -> None:
        self.struck: list[str] = []
        """The kinds that have struck."""
        self.wants_second_command = False
        """Whether the harness should now start the same command once more."""
        self.down_node: str | None = None
        """The node that the harness should keep down, until the command ends or reports what it waits for."""
        self.over_at_ms = 0
        """When the last fault of a node ends, on the clock of the run."""
        self._stage = stage
        self._randomness = randomness
        self._log = log

    def aim(self, kinds: Iterable[str], steps: Sequence[Step]) -> dict[Step, Action]:
        """Aim each kind at one of the `steps` of an undisturbed run. The name of the step is drawn first, so that one
        commit is not hidden among a hundred polls."""
        actions: dict[Step, Action] = {}
        has_requests = any(step.is_request for step in steps)  # A command may work only on files.
        for drawn in kinds:
            kind = drawn if has_requests or drawn not in AT_REQUESTS else "kill_after"
            candidates = [step for step in steps if step.is_request or kind not in AT_REQUESTS]
            names = sorted({step.name for step in candidates})
            weights = [1 if READING.search(name) else CHANGING_WEIGHT for name in names]
            (name,) = self._randomness.choices(names, weights)
            step = self._randomness.choice([step for step in candidates if step.name == name])
            actions.setdefault(step, partial(self._strike, kind, step))
        return actions

    def _strike(self, kind: str, step: Step, command: Command, thread: Thread) -> Iterable[Wait]:
        self.struck.append(kind)
        self._log(f"{kind} at {step.name} number {step.number}")
        return getattr(self, kind)(command, thread) or ()

    def kill_before(self, command: Command, thread: Thread) -> Iterable[Wait]:
        return command.kill(thread)

    def kill_after(self, command: Command, thread: Thread) -> None:
        """The step takes effect, but the command never learns that."""

        def kill(command: Command, thread: Thread) -> Iterable[Wait]:
            yield from command.pause(thread, 0.05)
            yield from command.kill(thread)

        command.at_next_call[thread] = kill

    def second_command(self, command: Command, thread: Thread) -> Iterable[Wait]:
        """The command pauses while a second one starts. They then run side by side, or the second overtakes it."""
        self.wants_second_command = True
        return command.pause(thread, self._randomness.choice((0.1, 0.15, 1, 20)))

    def lost_response(self, command: Command, thread: Thread) -> None:
        self._at_send(lambda call: call.connection.drop(False, self._randomness.choice((0.2, 2))))

    def node_fault(self, command: Command, thread: Thread) -> None:
        """The node that gets the request fails for some seconds."""

        def strike(call: Call) -> None:
            node = call.server if call.server in self._stage.nodes else self._randomness.choice(self._stage.nodes)
            fault = self._randomness.choice(NODE_FAULTS)
            self._log(f"{fault} of {node}")
            self._fail_node(fault, node, self._randomness.uniform(1, 12))

        self._at_send(strike)

    def node_down(self, command: Command, thread: Thread) -> None:
        """Any node fails, and does not return by itself."""
        self.down_node = self.down_node or self._randomness.choice(self._stage.nodes)
        self._log(f"{self.down_node} is down")
        self.prolong_outage()

    def prolong_outage(self) -> None:
        """Keep `down_node` down for another second."""
        if self.down_node is not None:
            self._fail_node(OUTAGE, self.down_node, 1)

    def _fail_node(self, fault: str, node: str, seconds: float) -> None:
        self.over_at_ms = max(self.over_at_ms, self._stage.observed.clock() + int(seconds * 1000))
        self._stage.strike(fault, node, seconds)

    def _at_send(self, act: Callable[[Call], None]) -> None:
        def once(call: Call) -> None:
            self._stage.calls.on_send = None
            act(call)

        self._stage.calls.on_send = once
