"""This module confirms a suspected failure, an *accusation*, before it is reported. After a confirmed failure it goes
on testing the other outputs.

The judge infers from three runs without faults which fields are determined by the input. A value that varies by itself,
such as the duration of a migration, can be equal in those runs by chance. So a seed that shows a loss or a wrong state
is repeated without its faults, and for as long as it has lasted. What differs there too is no longer compared, and the
seed is judged again.

On simulated time, the seed also runs once more with its faults, on another core. That shows whether it repeats. If
effects are missing, this run goes on for an hour. An effect that comes by then is *late*: from then on every run waits
that long, and the seed is judged again.

Invariant: the judge changes only here, in the process that forks the runs, and a run that was forked before a change is
discarded. Every change removes a comparison or lengthens the wait, so a seed is judged again
only a bounded number of times.
"""

from collections.abc import Callable, Generator, Sequence
from contextlib import closing

from odradek.sim.testing.command.faults.recovery import PROBING
from odradek.sim.testing.command.profile.profile import EVERY_INSTANCE
from odradek.sim.testing.command.setup.options import LATE_VARIABLE
from odradek.sim.testing.judging.judge import Judge, is_provisional, may_be_chance
from odradek.sim.testing.judging.model import Difference, TrialResult
from odradek.sim.testing.observing.observed import NEW_OUTCOME
from odradek.sim.testing.reporting.report import headline
from odradek.sim.testing.running.search import Runner
from odradek.sim.testing.scenarios.runs import Run, Scenario


class CheckingRunner:
    """This `search.Runner` wraps another one, whose scenario uses `judge`. It yields every run, but a failure
    that may be chance only once it is confirmed. `on_accusation` gets such a run before the check."""

    def __init__(
        self,
        runner: Runner,
        judge: Judge,
        show: Callable[[str], object],
        on_accusation: Callable[[Run], object] = lambda run: None,
    ) -> None:
        self.can_repeat = runner.can_repeat
        self.revisions = 0
        """How often a check has changed the judge."""
        self.repeated_digest = ""
        """The digest of the latest failed run whose check has shown that it repeats."""
        self._runner = runner
        self._judge = judge
        self._show = show
        self._on_accusation = on_accusation
        self._confirmed_seeds: set[int] = set()
        """The seeds whose accusation stands. Their repetitions, as for shrinking, need no second check."""

    @property
    def scenario(self) -> Scenario:
        return self._runner.scenario

    @scenario.setter
    def scenario(self, scenario: Scenario) -> None:
        self._runner.scenario = scenario

    def results(self, runs: Sequence[Run]) -> Generator[Run]:
        """Yield the results in the order of `runs`."""
        done = 0
        while done < len(runs):
            with closing(self._runner.results(runs[done:])) as results:
                for run in results:
                    if self._needs_check(run) or _needs_probes(run):
                        break
                    done += 1
                    yield run
                else:
                    return
            if _needs_probes(run):
                self._show(f"seed {run.seed} ends with unusual outcomes; repeating it to see whether they ever stop")
                (probed,) = self.results([run.planned()._replace(faults=(*run.faults, PROBING))])
                done += 1
                yield probed if probed.failure else run
            elif self.confirms(run):
                done += 1
                yield run

    def confirms(self, run: Run) -> bool:
        """Repeat a failed run without its faults if necessary, and return whether its failure stands. If not, the judge
        has changed, and the run must be repeated."""
        if self._needs_check(run):
            self._on_accusation(run)
            if self._changes_judge(run):
                self.revisions += 1
                return False
        self._confirmed_seeds.add(run.seed)
        return True

    def _needs_check(self, run: Run) -> bool:
        return run.seed not in self._confirmed_seeds and any(map(may_be_chance, self._failures(run)))

    def judge_other_targets(self, failure: Run, remaining: Sequence[Run]) -> None:
        """Note in `Judge.failed` which targets `failure` concerns. As long as at least one output has not failed, go
        on with the `remaining` runs, and note their failures too."""
        judge = self._judge
        run = failure
        for planned in (*remaining, None):  # The last pass only notes the failures of the last run.
            for difference in self._failures(run):
                judge.failed.setdefault(difference.target, f"in seed {run.seed}: {judge.sentence(difference)}")
            undecided = [target.name for target in judge.checked_outputs if target not in judge.failed]
            if planned is None or not judge.failed or not undecided:
                return
            self._show(f"running seed {planned.seed} for a verdict on {', '.join(undecided)}")
            (run,) = self.results([planned])
            if run.failure and not self._failures(run):
                return  # Such a failure, as a stall is, concerns all targets, and would make each further run long.

    def _failures(self, run: Run) -> list[Difference]:
        """Return the differences for which a run has failed."""
        if not (run.failure and isinstance(run.result, TrialResult)):
            return []
        return list(filter(self._judge.fails, run.result.differences))

    def _changes_judge(self, run: Run) -> bool:
        """Perform the runs that check a failure side by side, and return whether one of them has changed the judge."""
        judge = self._judge
        longest_s = judge.demands.late_s_max
        missing = next(filter(is_provisional, self._failures(run)), None)
        waits_an_hour = self.can_repeat and missing is not None and judge.late_s < longest_s
        checks = []
        if run.faults:
            self._show(f"seed {run.seed} differs from the runs without faults; repeating it without its faults")
            checks.append(run.planned()._replace(faults=(), arguments={"control_s": run.result.seconds}))
        if waits_an_hour and missing is not None:
            self._show(f"so far, {judge.sentence(missing)}")
            self._show(
                f"seed {run.seed} waits {longest_s} simulated seconds for late effects; {LATE_VARIABLE}=0 skips that"
            )
        if self.can_repeat:
            checks.append(run.planned()._replace(arguments={"waits_an_hour": waits_an_hour}))
        with closing(self._runner.results(checks)) as results:
            if self._withdraw_accusation(run, next(results) if run.faults else run):
                return True
            if (repetition := next(results, None)) is None:
                return False
        if isinstance(repetition.result, TrialResult) and repetition.result.digest == run.result.digest:
            self.repeated_digest = run.digest
        return waits_an_hour and self._note_late_effects(repetition)

    def _withdraw_accusation(self, run: Run, control: Run) -> bool:
        """Compare a failed run with its repetition without faults. Returns whether that has changed the judge."""
        accused = {difference.target for difference in self._failures(run)}
        result = control.result if isinstance(control.result, TrialResult) else TrialResult(0, [])
        # An outcome that is not approved may be an approved one without its old rows.
        has_new_outcome = any(difference.rule == NEW_OUTCOME for difference in self._failures(run))
        cleaned = [target for target in result.cleaned if target not in self._judge.usual.cleaned]
        if cleaned and (has_new_outcome or accused.intersection(cleaned)):
            self._judge.note_cleaned(cleaned)
        elif not self._judge.withdraw([found for found in result.differences if found.target in accused]):
            return False
        self._show(f"seed {run.seed} differs without faults too; judging it again without what varies by itself")
        return True

    def _note_late_effects(self, longer: Run) -> bool:
        """Handle a repetition that has gone on for an hour. Returns whether that has changed the judge."""
        judge = self._judge
        waited_s = judge.late_s
        if not (isinstance(longer.result, TrialResult) and longer.result.outcomes):
            self._show(f"warning: that wait for late effects was not completed: {headline(longer)}")
            return False
        for target, seconds in longer.result.late_s.items():
            judge.late[target] = max((seconds, longer.seed), judge.late.get(target, (0, 0)))
        return judge.late_s > waited_s


def _needs_probes(run: Run) -> bool:
    """Return whether a random seed has passed, although the service may not have recovered from its faults. It is
    then repeated with fresh inputs, which the entry `PROBING` among its faults requests."""
    is_random = bool(run.faults) and all(fault.target != EVERY_INSTANCE and fault != PROBING for fault in run.faults)
    return is_random and not run.failure and run.result.ends_unusually
