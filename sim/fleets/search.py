"""`sim fleet --search` runs variants of the plans that have reached rare notes or states (see `corpus`).

Invariant: the variants depend on the corpus, and not on the number of processes or on their speed.
"""

from typing import Final

from odradek.sim.fleets.corpus import Corpus
from odradek.sim.fleets.fleet import exit_code, quickly, workers
from odradek.sim.report.box import box
from odradek.sim.run import OK
from odradek.sim.world.randomness import stream

GENERATION: Final = 8
"""The number of variants that are drawn together. Their results decide on the next ones."""


def search(corpus: Corpus, count: int, jobs: int, accepts_known_limits: bool = False) -> int:
    """Run `count` variants, add them to the corpus, and print what they have found. Returns their worst exit code."""
    if not corpus.signals:
        print("\nsearch: no seed has passed, so there is no plan to vary")
        return OK
    rng = stream(str(sum(signal.runs for signal in corpus.signals.values())), "search")
    new_signals: list[str] = []
    failures: list[int] = []
    with workers(jobs) as pool:
        for done in range(0, count, GENERATION):
            plans = [corpus.variant(rng) for _ in range(min(GENERATION, count - done))]
            for plan, outcome in zip(plans, pool.map(quickly, plans), strict=True):
                if outcome.code == OK:
                    new_signals += corpus.add(plan, outcome)
                else:
                    failures.append(exit_code(outcome, accepts_known_limits))
                    print(box(outcome, plan.seed, f"sim replay {corpus.write('failed', plan)}"), flush=True)
    print(f"\nsearch: {count} variants, {len(failures)} failed; {len(corpus.plans)} plans are kept in {corpus.folder}")
    print(f"{len(new_signals)} of {len(corpus.signals)} notes and states were first reached by these variants")
    for name in sorted(new_signals):
        print(f"  {name}")
    return max(failures, default=OK)
