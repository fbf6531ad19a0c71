"""What a seed of a user's scenario costs, and whether it repeats: `python -m tests.bench.scenarios [--seeds N]`.

Knows: three nodes, three aiokafka services and 1,000 records, with all faults; with `--postgres`, each record is a
transaction on a row for which the services contend.
Invariant: each seed runs twice, in searches of their own and in opposite orders.
"""

import argparse
import json
import os
import time
from functools import partial
from statistics import mean, median

from odradek.sim.testing import simulate
from tests.sim.testing.bugs import bill, with_orders
from tests.sim.testing.databases.payments import all_are_booked_once

RECORDS = 1000


async def billing(world):
    ledger = world.ledger()
    await with_orders(world, bill, ledger, True, orders=RECORDS)
    assert set(ledger) == set(range(RECORDS))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--postgres", action="store_true")
    options = parser.parse_args()
    seeds = range(options.seeds)
    scenario = partial(all_are_booked_once, True, RECORDS) if options.postgres else billing

    began = time.perf_counter()
    first = simulate(scenario, seeds)
    seconds = time.perf_counter() - began
    second = simulate(scenario, reversed(seeds))[::-1]

    costs = [run.processor_s for run in first]
    found = {
        "seeds": len(seeds),
        "different": len({run.digest for run in first}),
        "repeated": sum(one.digest == other.digest for one, other in zip(first, second, strict=True)),
        "processor_s": {"median": round(median(costs), 2), "mean": round(mean(costs), 2), "max": round(max(costs), 2)},
        "cores_used": round(sum(costs) / seconds, 2),
        "cores": os.cpu_count(),
    }
    print(json.dumps(found))


if __name__ == "__main__":
    main()
