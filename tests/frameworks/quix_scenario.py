"""Runs `apps/quix_once.py` on simulated time, and prints the digest of each seed. Arguments: the seeds."""

import json
import sys
from itertools import accumulate
from pathlib import Path

import quixstreams  # noqa: F401 - each seed would import it again

from odradek.sim.testing import simulate

NUMBERS = range(1, 40)
PROGRAM = Path(__file__).parent / "apps" / "quix_once.py"
NEVER_HANG = "-1"


async def scenario(world):
    await world.create_topic("numbers")
    await world.create_topic("results")
    world.produce("numbers", [("key", str(number)) for number in NUMBERS])
    service = world.spawn(["python", str(PROGRAM), "localhost:9092", NEVER_HANG], cwd=world.home)
    await world.settled("once", ["numbers"])

    assert service.lives > 1
    assert [json.loads(result.value)[1] for result in await world.read("results")] == list(accumulate(NUMBERS))


if __name__ == "__main__":
    for run in simulate(scenario, map(int, sys.argv[1:]), faults="kill", seconds=12, nodes=1):
        print(run.digest)
