"""`sim mutate` measures the simulator: which mutations of the core it detects, and which lines no seed reaches.

It cannot decide whether a surviving mutant is a bug.

Invariant: a mutant is run only with seeds in which its change matters, and which pass without it.
"""

import pkgutil
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from itertools import groupby, zip_longest
from typing import Final, NamedTuple

from odradek.sim.canaries.edits import source_of
from odradek.sim.canaries.mutants import Mutant, mutants, statements
from odradek.sim.canaries.probes import probing
from odradek.sim.plans.plan import Plan
from odradek.sim.report.fleet import quickly, workers
from odradek.sim.run import OK, Outcome
from odradek.sim.world.randomness import stream

CORE: Final = "odradek.core"
LINES_GROWN: Final = 20
"""A run with a mutant is ended when it has executed this many times as many statements of the mutated module as the
baseline run did, plus `LINES_SPARE`."""
LINES_SPARE: Final = 1_000_000

FOUND, CHANGED, SAME, NO_CASE, UNREACHED = FATES = ("found", "lives", "same steps", "no case", "not reached")
ROW: Final = "{:<24} {:>8} {:>6} {:>6} {:>11} {:>8} {:>12}  {}"


class MutationSite(NamedTuple):
    """The code to mutate: some modules of the core, or one `line` of a single module."""

    name: str
    modules: list[str]
    line: int | None

    def mutants(self) -> list[Mutant]:
        every = [mutant for module in self.modules for mutant in mutants(module, source_of(module))]
        return [mutant for mutant in every if self.line in (None, mutant.line)]


class Baseline(NamedTuple):
    """A baseline is a run of the unmutated code. It holds how often each line was executed, by module, and how often
    each mutant would have behaved differently from the original code."""

    plan: Plan
    outcome: Outcome
    lines: dict[str, Counter[int]]
    cases: Counter[Mutant]


def target_of(text: str) -> MutationSite:
    """Parse a folder, file or line of the core, named as `log`, `log/retention.py` or `log/retention.py:40`. Raises
    ValueError if there is none."""
    path, colon, line = text.partition(":")
    name = ".".join([CORE, *path.removeprefix("core/").removesuffix(".py").strip("/").split("/")])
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
    inside = pkgutil.walk_packages(module.__path__, f"{name}.")
    return MutationSite(text, sorted(submodule.name for submodule in inside if not submodule.ispkg), None)


def sampled(targets: Sequence[MutationSite], size: int, seed: str) -> list[Mutant]:
    """Draw `size` mutants, taking one from each target in turn."""
    pools = [target.mutants() for target in targets]
    for site, pool in zip(targets, pools, strict=True):
        stream(seed, "mutants", site.name).shuffle(pool)
    in_turn = dict.fromkeys(mutant for row in zip_longest(*pools) for mutant in row if mutant is not None)
    return sorted(list(in_turn)[:size])


def baseline(plan: Plan, modules: Sequence[str], sample: Sequence[Mutant]) -> Baseline:
    """Run a plan with the unmutated code, and count the executed lines of `modules` and how often each mutant in
    `sample` would have behaved differently."""
    selected = {name: [mutant for mutant in sample if mutant.module == name] for name in modules}
    with ExitStack() as stack:
        probes = {name: stack.enter_context(probing(name, source_of(name), selected[name])) for name in modules}
        outcome = quickly(plan, hashed=True)
    cases = Counter({selected[name][n]: count for name, probe in probes.items() for n, count in probe.cases.items()})
    return Baseline(plan, outcome, {name: probe.lines for name, probe in probes.items()}, cases)


def chosen(mutant: Mutant, baselines: Sequence[Baseline], tries: int) -> list[Baseline]:
    """Return up to `tries` runs of the unmutated code in which the mutant would have behaved differently most often.
    Runs with faults that may lose data come last, because fewer checks apply to them."""
    selected = [run for run in baselines if run.cases[mutant]]
    return sorted(selected, key=lambda run: (run.plan.beyond, -run.cases[mutant]))[:tries]


def result_of(mutant: Mutant, baselines: Sequence[Baseline]) -> tuple[str, str]:
    """Run a mutant with the plans of these unmutated runs. Returns `FOUND` if a run fails, `CHANGED` if only its steps
    differ, or else `SAME`, and a text that names the seeds."""
    changed = []
    for run in baselines:
        most = LINES_GROWN * run.lines[mutant.module].total() + LINES_SPARE
        with probing(mutant.module, mutant.source(source_of(mutant.module)), most=most):
            outcome = quickly(run.plan, hashed=True)
        if outcome.code != OK:
            return FOUND, f"{outcome.rule} in seed {run.plan.seed}"
        if outcome.digest != run.outcome.digest:
            changed.append(run)
    return CHANGED if changed else SAME, "in seeds " + " ".join(compared.plan.seed for compared in changed or baselines)


def measure(targets: Sequence[MutationSite], plans: Sequence[Plan], size: int, tries: int, jobs: int) -> int:
    """Try a sample of the mutants of these targets, and print the report. A plan that fails with the unchanged code is
    left out. Returns the worst exit code of such plans, or 0."""
    modules = list(dict.fromkeys(name for target in targets for name in target.modules))
    sample = sampled(targets, size, plans[0].seed)
    results = {}
    with workers(jobs) as pool:
        runs = list(pool.map(partial(baseline, modules=modules, sample=sample), plans))
        for run in runs:
            if run.outcome.code != OK:
                print(f"seed {run.plan.seed} fails without any change: {run.outcome.rule}: {run.outcome.what}")
        baselines = [candidate for candidate in runs if candidate.outcome.code == OK]
        missed = {name: unreached(name, baselines) for name in modules}
        seeds = {mutant: chosen(mutant, baselines, tries) for mutant in sample}
        trials = {mutant: pool.submit(result_of, mutant, selected) for mutant, selected in seeds.items() if selected}
        for mutant in sample:
            results[mutant], evidence = trials[mutant].result() if mutant in trials else (untried(mutant, missed), "")
            change = f"{mutant.old[:70]}  ->  {mutant.new[-70:]}"
            line = f"{results[mutant]:<11} {_file(mutant.module)}:{mutant.line}  {change}  {evidence}"
            print(line.rstrip(), flush=True)
    print("\nlines that no seed reaches")
    print("\n".join(f"  {_file(name)}: {spans(lines, name)}" for name, lines in missed.items() if lines))
    print("\n" + ROW.format("place", "mutants", *FATES, "lines reached"))
    for site in targets:
        counts = Counter(results[mutant] for mutant in site.mutants() if mutant in results)
        lines = sum(len(statements(source_of(name))) for name in site.modules)
        reached = f"{lines - sum(len(missed[name]) for name in site.modules)} of {lines}"
        print(ROW.format(site.name, counts.total(), *[counts[result] for result in FATES], reached))
    return max(finished.outcome.code for finished in runs)


def untried(mutant: Mutant, missed: dict[str, set[int]]) -> str:
    """Return the result for a mutant that matters in no run: `UNREACHED` if its statement was never executed, and
    otherwise `NO_CASE`."""
    statement = max((line for line in statements(source_of(mutant.module)) if line <= mutant.line), default=0)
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
