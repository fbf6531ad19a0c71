"""`sim mutate` measures the simulator: which mutations of the core it detects, and which lines no seed reaches.

It cannot decide whether a surviving mutant is a bug.

Invariant: a mutant is run only with seeds in which its change matters, and which pass without it.
"""

import gc
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from itertools import groupby, zip_longest
from pathlib import Path
from typing import Final, NamedTuple

from odradek.sim.canaries.edits import source_of
from odradek.sim.canaries.mutants import Mutant, mutants, statement_at, statements
from odradek.sim.canaries.probes import probing
from odradek.sim.checkers.refinement.backlog import BrokenEarlier
from odradek.sim.fleets.fleet import workers
from odradek.sim.fleets.processor_limit import processor_limit
from odradek.sim.fleets.saved_results import SavedResults
from odradek.sim.plans.plan import Plan
from odradek.sim.run import OK, Outcome, perform
from odradek.sim.workloads.walkthroughs import names_in, walkthrough_plan, without_walkthroughs
from odradek.sim.world import Violation
from odradek.sim.world.randomness import stream

CORE: Final = "odradek.core"
LINES_GROWN: Final = 20
"""A run with a mutant is ended when it has executed this many times as many statements of the mutated module as the
baseline run did, plus `LINES_SPARE`."""
LINES_SPARE: Final = 1_000_000
SECONDS_GROWN, SECONDS_SPARE = 6, 20
"""The same limit for the processor time of a run, which ends a loop outside the mutated module."""
WALKTHROUGHS_PER_TRY: Final = 10

FOUND, CHANGED, SAME, NO_CASE, UNREACHED = FATES = ("found", "lives", "same steps", "no case", "not reached")
RANDOM, SCRIPTED = "random runs", "scripted tests"
"""The two ways of finding a mutant. Each is tried for itself, and has its own score."""
ROW: Final = "{:<24} {:>8} {:>6} {:>6} {:>11} {:>8} {:>12}  {}"


class MutationSite(NamedTuple):
    """The code to mutate: some modules of the core, or one `line` of a single module."""

    name: str
    modules: list[str]
    line: int | None

    def mutants(self) -> list[Mutant]:
        every = [mutant for module in self.modules for mutant in mutants(module, source_of(module))]
        return [mutant for mutant in every if self.has(mutant)]

    def has(self, mutant: Mutant) -> bool:
        return mutant.module in self.modules and self.line in (None, mutant.line)


class Baseline(NamedTuple):
    """A baseline is a run of the unmutated code. It holds how often each line was executed, by module, and how often
    each mutant would have behaved differently from the original code."""

    plan: Plan
    outcome: Outcome
    lines: dict[str, Counter[int]]
    cases: Counter[Mutant]
    seconds: float
    """The processor time of the run."""


def target_of(text: str) -> MutationSite:
    """Parse a folder, file or line of the core, named as `log`, `log/store.py` or `log/store.py:40`. `core` is all of
    it. Raises ValueError if there is none."""
    path, colon, line = text.partition(":")
    name = ".".join([CORE, *path.removeprefix("core/").removesuffix(".py").strip("/").split("/")])
    if path.rstrip("/") == "core":
        name = CORE
    try:
        module = import_module(name)
    except ImportError:
        raise ValueError(f"core/ has no folder or module {path!r}") from None
    if colon:
        if not line.isdecimal() or not (target := MutationSite(text, [name], int(line))).mutants():
            raise ValueError(f"no condition, comparison or call begins at {text!r}")
        return target
    if not hasattr(module, "__path__"):
        return MutationSite(text, [name], None)
    folder = Path(module.__path__[0])
    files = [file.relative_to(folder).with_suffix("") for file in folder.rglob("*.py") if file.stem != "__init__"]
    return MutationSite(text, sorted(".".join([name, *file.parts]) for file in files), None)


def sampled(targets: Sequence[MutationSite], size: int, seed: str) -> list[Mutant]:
    """Draw `size` mutants, taking one from each target in turn."""
    pools = [target.mutants() for target in targets]
    for site, pool in zip(targets, pools, strict=True):
        stream(seed, "mutants", site.name).shuffle(pool)
    in_turn = dict.fromkeys(mutant for row in zip_longest(*pools) for mutant in row if mutant is not None)
    return sorted(list(in_turn)[:size])


def _run(plan: Plan, quick: bool) -> Outcome:
    """Run a plan. A failure is not run again to find its step, unless only the exact run can confirm it. With `quick`
    the steps are not hashed, and the digest is made of the run's counters."""
    outcome = perform(plan, hashed=not quick, exact=False)
    if outcome.rule == BrokenEarlier.__name__:
        outcome = perform(plan, hashed=not quick)
    if quick:
        outcome.digest = f"{outcome.steps} {outcome.happenings} {outcome.simulated_ms} {sum(outcome.notes.values())}"
    outcome.history.clear()
    gc.collect(1)
    return outcome


def baselines_of(plan: Plan, modules: Sequence[str], sample: Sequence[Mutant], quick: bool = False) -> list[Baseline]:
    """Run a plan with the unmutated code, and count the executed lines of `modules` and how often each mutant in
    `sample` would have behaved differently. Each walkthrough of the plan is a run of its own, because it costs a small
    part of the rest and does not depend on it."""
    selected = {name: [mutant for mutant in sample if mutant.module == name] for name in modules}
    runs = []
    with ExitStack() as stack:
        probes = {
            name: stack.enter_context(probing(name, source_of(name), selected[name], lines=not quick))
            for name in modules
        }
        for part in (without_walkthroughs(plan), *(walkthrough_plan(name, plan.seed) for name in names_in(plan))):
            for probe in probes.values():
                probe.lines = Counter()
                probe.cases = Counter()
            began = time.process_time()
            outcome = _run(part, quick)
            cases = {selected[name][n]: count for name, probe in probes.items() for n, count in probe.cases.items()}
            lines = {name: probe.lines for name, probe in probes.items()}
            runs.append(Baseline(part, outcome, lines, Counter(cases), time.process_time() - began))
    return runs


def chosen(mutant: Mutant, baselines: Sequence[Baseline], tries: int) -> list[Baseline]:
    """Return the runs with which to try a mutant, the shortest first: `tries` seeds, and `WALKTHROUGHS_PER_TRY` times
    as many walkthroughs, in which it would have behaved differently most often. Seeds within the fault budget are
    preferred, because more checks apply to them, and so are walkthroughs of different names."""
    by_walkthrough: dict[tuple[str, ...], list[Baseline]] = {}
    for run in sorted(baselines, key=lambda run: (run.plan.beyond, -run.cases[mutant])):
        if run.cases[mutant]:
            by_walkthrough.setdefault(tuple(names_in(run.plan)), []).append(run)
    seeds = by_walkthrough.pop((), [])[:tries]
    in_turn = [run for row in zip_longest(*by_walkthrough.values()) for run in row if run is not None]
    return sorted([*in_turn[: WALKTHROUGHS_PER_TRY * tries], *seeds], key=lambda run: run.outcome.steps)


def result_of(mutant: Mutant, baselines: Sequence[Baseline], quick: bool = False) -> tuple[str, str]:
    """Run a mutant with the plans of these unmutated runs. Returns `FOUND` if a run fails, `CHANGED` if only its steps
    differ, or else `SAME`, and a text that names the seeds."""
    changed = []
    source = mutant.source(source_of(mutant.module))
    for run in baselines:
        most = LINES_GROWN * run.lines[mutant.module].total() + LINES_SPARE
        seconds_max = SECONDS_GROWN * run.seconds + SECONDS_SPARE
        where = "".join(f"the walkthrough {name} with " for name in names_in(run.plan)) + f"seed {run.plan.seed}"
        try:
            with probing(mutant.module, source, most=most, lines=not quick), processor_limit(seconds_max):
                outcome = _run(run.plan, quick)
        except (AssertionError, Violation) as error:  # The mutant has broken the set-up of the run, or its end.
            return FOUND, f"{error!r:.60} in {where}"
        if outcome.code != OK:
            return FOUND, f"{outcome.rule} in {where}"
        if outcome.digest != run.outcome.digest:
            changed.append(run)
    seeds = dict.fromkeys(compared.plan.seed for compared in changed or baselines)
    return CHANGED if changed else SAME, "in seeds " + " ".join(seeds)


def measure(
    targets: Sequence[MutationSite],
    plans: Sequence[Plan],
    size: int,
    tries: int,
    jobs: int,
    *,
    quick: bool = False,
    folder: Path | None = None,
) -> int:
    """Try a sample of the mutants of these targets, and print the report. A plan that fails with the unchanged code is
    left out. Returns the worst exit code of such plans, or 0.

    With `quick`, only the mutated statements are probed. Results are stored in `folder`, and taken from there.
    """
    sample = sampled(targets, size, plans[0].seed)
    modules = list(dict.fromkeys(name for target in targets for name in target.modules))
    if quick:
        modules = sorted({mutant.module for mutant in sample})
    with workers(jobs) as pool:
        saved = SavedResults(pool, folder)
        arguments = [(plan, modules, sample, quick) for plan in plans]
        futures = [saved.submit(of_plan, partial(baselines_of, *of_plan)) for of_plan in arguments]
        runs = [run for future in futures for run in future.result()]
    for run in runs:
        if run.outcome.code != OK:
            print(f"seed {run.plan.seed} fails without any change: {run.outcome.rule}: {run.outcome.what}")
    baselines = [run for run in runs if run.outcome.code == OK]
    missed = {name: unreached(name, baselines) for name in modules}
    selected = {mutant: some for mutant in sample if (some := chosen(mutant, baselines, tries))}
    longest = sum(run.seconds for some in selected.values() for run in some)
    print(
        f"the seeds took {sum(run.seconds for run in runs):,.0f} CPU s; if all mutants live, they take {longest:,.0f}"
    )

    results = {}
    scores = dict.fromkeys(sorted(map(_way_of, baselines)), 0)
    with workers(jobs, fresh=True) as pool:  # A mutant may leave wrong values in the caches of its process.
        saved = SavedResults(pool, folder)
        trials = {
            (mutant, way): saved.submit(
                (mutant, [run.plan for run in part], quick), partial(result_of, mutant, part, quick)
            )
            for mutant, some in selected.items()
            for way in scores
            if (part := [run for run in some if _way_of(run) == way])
        }
        for mutant in sample:
            by_way = {way: trials[mutant, way].result() for way in scores if (mutant, way) in trials}
            for way, (fate, _) in by_way.items():
                scores[way] += fate == FOUND
            results[mutant] = min([untried(mutant, missed), *(fate for fate, _ in by_way.values())], key=FATES.index)
            evidence = "; ".join(text for fate, text in by_way.values() if fate == results[mutant])
            change = f"{mutant.old[:70]}  ->  {mutant.new[-70:]}"
            line = f"{results[mutant]:<11} {_file(mutant.module)}:{mutant.line}  {change}  {evidence}"
            print(line.rstrip(), flush=True)
    print()
    for way in (RANDOM, SCRIPTED):
        print(f"{way} found {scores[way]} of {len(sample)}" if way in scores else f"{way} were not tried")
    _print_summary(targets, results, None if quick else missed)
    return max(finished.outcome.code for finished in runs)


def _way_of(run: Baseline) -> str:
    return SCRIPTED if names_in(run.plan) else RANDOM


def _print_summary(
    targets: Sequence[MutationSite], results: dict[Mutant, str], missed: dict[str, set[int]] | None
) -> None:
    """Print a row for each target. `missed` has the lines that no seed reaches, or is None if they were not counted."""
    if missed is not None:
        print("\nlines that no seed reaches")
        print("\n".join(f"  {_file(name)}: {spans(lines, name)}" for name, lines in missed.items() if lines))
    print("\n" + ROW.format("place", "mutants", *FATES, "lines reached"))
    for site in targets:
        counts = Counter(result for mutant, result in results.items() if site.has(mutant))
        reached = "not counted"
        if missed is not None:
            lines = sum(len(statements(source_of(name))) for name in site.modules)
            reached = f"{lines - sum(len(missed[name]) for name in site.modules)} of {lines}"
        print(ROW.format(site.name, counts.total(), *[counts[result] for result in FATES], reached))


def untried(mutant: Mutant, missed: dict[str, set[int]]) -> str:
    """Return the result for a mutant that matters in no run: `UNREACHED` if its statement was never executed, and
    otherwise `NO_CASE`."""
    statement = statement_at(mutant.line, statements(source_of(mutant.module)))
    return UNREACHED if statement in missed[mutant.module] else NO_CASE


def unreached(module: str, baselines: Sequence[Baseline]) -> set[int]:
    """The statements of a module that no run executed."""
    return {line for line in statements(source_of(module)) if not any(run.lines[module][line] for run in baselines)}


def spans(lines: set[int], module: str) -> str:
    """Format the line numbers of these statements of a module, with consecutive statements joined into ranges: `3-9
    14`."""
    runs = [list(run) for inside, run in groupby(sorted(statements(source_of(module))), lines.__contains__) if inside]
    return " ".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def _file(module: str) -> str:
    return module.removeprefix("odradek.").replace(".", "/") + ".py"
