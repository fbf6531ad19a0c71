"""`sim walkthroughs` plays walkthroughs without the rest of their seeds' plans, and prints a line for each."""

import time
from collections.abc import Sequence

from odradek.sim.fleets.fleet import quickly
from odradek.sim.report.box import box
from odradek.sim.run import OK
from odradek.sim.workloads.walkthroughs import walkthrough_command, walkthrough_plan


def play_seeds(names: Sequence[str], seeds: Sequence[str]) -> int:
    """Play each walkthrough with each seed, up to its first failure. Returns the worst exit code."""
    worst = OK
    for name in names:
        began = time.process_time()
        for seed in seeds:
            outcome = quickly(walkthrough_plan(name, seed))
            if outcome.code != OK:
                print(box(outcome, seed, walkthrough_command(name, seed)), flush=True)
                worst = max(worst, outcome.code)
                break
        else:
            print(
                f"{name:<30} passed {len(seeds)} of {len(seeds)} in {time.process_time() - began:.1f} CPU s", flush=True
            )
    return worst
