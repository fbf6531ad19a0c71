"""This module performs the runs without faults, from which a campaign learns the timing and the effects of a service.

Invariant: the references depend on the inputs, and not on the chosen seeds. So `--seed` repeats a run with the same
faults and checks. They are not kept between commands, because no digest can cover all files that a service reads, and
a stale reference would accuse a service that has just been corrected.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from odradek.sim.testing.command.profile.profile import Profile, groups_of, profile_of
from odradek.sim.testing.command.setup.sizes import Size
from odradek.sim.testing.command.trial.trial import Reference, scenario
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Recording, References
from odradek.sim.testing.observing.observed import COMMIT, Partition
from odradek.sim.testing.running.search import ClusterRunner
from odradek.sim.testing.scenarios.runs import Run

START_S: Final = {Reference.RETIMED: 950}
"""The retimed reference begins so much later that the clock passes a full half hour during its break. So times differ
even if they are rounded, and windows that follow the clock are split."""
LATEST: Final = (
    "auto.offset.reset is latest, so a consumer without a committed offset skips the records before its start."
)


class Learned(NamedTuple):
    """This is what the references for one list of inputs have shown."""

    profile: Profile
    judge: Judge


class Learner:
    """A learner performs the references of one campaign, with the nodes and the instances of the `small` size."""

    def __init__(
        self, runner: ClusterRunner, small: Size, show: Callable[[str], object], warn: Callable[[str], object]
    ) -> None:
        self.small = small
        self._runner = runner
        self._show = show
        self._warn = warn
        self.hazards: dict[str, str] = {}
        """The `Run.hazards` of all references so far."""
        self._groups: dict[str, list[Partition]] = {}

    def start(self, nodes_max: int) -> Run | None:
        """Start the service without input, to find its groups. Returns that run if it has failed. If the service
        creates a topic with more replicas than the small cluster has nodes, that cluster grows to `nodes_max`."""
        test = self.small.test
        self._show("starting the service")
        (start,) = self._perform(self.small, Profile(), Reference.START)
        if start.result and start.result.clients.replicas_max > self.small.nodes < nodes_max:
            self._show(f"the service creates replicated topics, so all runs get {nodes_max} nodes")
            self.small = self.small._replace(nodes=nodes_max)
            return self.start(nodes_max)
        self._groups = groups = groups_of(start.result, test) if start.result else {}
        if start.failure and not groups:  # With a group, it may only have lacked offsets.
            return start
        if test.group and test.group not in groups:
            found = f"the group {', '.join(groups)}" if groups else "no group"
            return start._replace(failure=f"the service uses {found}, not {test.group}. Leave out --group")
        if start.result.clients.starts_at_end:
            self._warn(LATEST + " The test gives the group offsets, as it has in production." * bool(groups))
        return None

    def with_inputs_of(self, size: Size) -> Size:
        """Return the small size with the inputs of another."""
        return self.small._replace(test=size.test._replace(services=self.small.test.services))

    def learn(self, size: Size) -> Learned | Run:
        """Perform the three references for the inputs of `size`. Returns what they show, or the first that failed."""
        size = self.with_inputs_of(size)
        test = size.test
        groups = self._groups
        self._show(f"running it without faults, with {len(test.inputs)} inputs")
        runs = self._perform(size, Profile(groups, quiet_s=test.quiet_s), Reference.PLAIN)
        if not runs[0].failure:
            committing = {event.detail for event in runs[0].result.events if event.kind == COMMIT}
            groups = {group: partitions for group, partitions in groups.items() if group in committing}
            self._show("running it with other timing, and with fewer inputs")
            profile = profile_of([runs[0].result], groups, test)
            for_journeys = [Reference.ABANDONED] * any(len(journey.steps) > 1 for journey in test.inputs)
            runs += self._perform(size, profile, Reference.RETIMED, Reference.THINNED, *for_journeys)
        for run in runs:
            if run.failure:
                return run
        for warning in runs[0].warnings:
            self._warn(warning)
        recordings: list[Recording] = [run.result for run in runs if run.seed != Reference.ABANDONED]
        profile = profile_of(recordings, groups, test)
        if not groups and test.topics:
            self._warn("the service commits no offsets to a fixed group, so a stall shows only in its fetches")
        elif profile.lag_max:
            self._warn("the service leaves its last records uncommitted until more arrive")
        observations = References(*(recording.observation for recording in recordings))
        abandoned = next((run.result.observation for run in runs if run.seed == Reference.ABANDONED), None)
        return Learned(profile, Judge(test.inputs, observations, test.demands, abandoned))

    def _perform(self, size: Size, profile: Profile, *references: Reference) -> list[Run]:
        self._runner.setup = self._runner.setup._replace(nodes=size.nodes)
        self._runner.scenario = partial(scenario, size.test, profile, None)
        planned = [Run(int(reference), (), start_s=START_S.get(reference, 0)) for reference in references]
        runs = list(self._runner.results(planned))
        for run in runs:
            self.hazards.update(run.hazards | self.hazards)
        return runs
