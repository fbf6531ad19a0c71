"""The processor time of the planner at 100 brokers and 20,000 partitions: `python -m tests.bench.balance`.

Sizes and rates are log-normal by topic; each partition has three replicas.  No broker runs.
"""

import time
from random import Random

from odradek.io.tools.balance.model import Load, Site, Wishes
from odradek.io.tools.balance.planner import plan

BROKERS, RACKS, TOPICS, PARTITIONS = 100, 4, 400, 50
CASES = {
    "uneven by chance": (100, True, Wishes()),
    "10 brokers added": (90, True, Wishes(add=tuple(range(90, 100)))),
    "half of the brokers empty": (50, True, Wishes()),
    "10 brokers removed": (100, True, Wishes(remove=tuple(range(10)))),
    "placed without regard to racks": (100, False, Wishes()),
}


def partitions(used: int, by_rack: bool) -> list[Load]:
    rng, found = Random(1), []
    for topic in range(TOPICS):
        size, rate = int(rng.lognormvariate(19, 1.5)), int(rng.lognormvariate(10, 1.5))
        for number in range(PARTITIONS):
            apart = [rng.randrange(rack, used, RACKS) for rack in rng.sample(range(RACKS), 3)]
            replicas = apart if by_rack else rng.sample(range(used), 3)
            found.append(Load(f"t{topic}", number, tuple(replicas), size, rate, rate * (topic % 3)))
    return found


def main() -> None:
    sites = [Site(node, f"r{node % RACKS}", 10**12, 10**12) for node in range(BROKERS)]
    for name, (used, by_rack, wishes) in CASES.items():
        loads = partitions(used, by_rack)
        began = time.process_time()
        made = plan(sites, loads, wishes)
        spent = time.process_time() - began
        share = sum(change.copied for change in made.changes) / sum(3 * load.size for load in loads)
        before, after = made.before.misses, made.after.misses
        missed = ", ".join(f"{goal} {before[goal]:.2g} -> {miss:.2g}" for goal, miss in after.items() if miss) or "none"
        print(f"{name}: {spent:.1f} s, {share:.1%} of all bytes copied, goals missed: {missed}", flush=True)


if __name__ == "__main__":
    main()
