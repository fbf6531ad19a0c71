"""A state machine that looks for a reading whose result is wrong and does not say so. `rule.py` has the rule.

python -m tests.io.partial.machine --minutes 20    # with fresh seeds; --seed N repeats one
"""

import argparse
import random
import time

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule, run_state_machine_as_test

from odradek.io.client import TopicPartition
from tests.io.partial.rule import problem_of
from tests.io.partial.table import READINGS, Reading
from tests.io.partial.truth import View
from tests.io.partial.world import (
    ALICE,
    CLUSTER,
    FENCING_S,
    GROUPS,
    NODES,
    SLOW_ROUND_TRIP_MS,
    TOPICS,
    TXNS,
    Fault,
    furnished,
)
from tests.support.tool_lab import ADMIN, ROUND_TRIP_MS

STEPS = 12
READINGS_PER_STEP = 4
FAULTS_MAX = 2
EXAMPLES_PER_SEED = 20

REPLICAS = st.permutations(NODES)
ASSIGNMENTS = st.builds(
    lambda orders, factor: [order[:factor] for order in orders],
    st.lists(REPLICAS, min_size=1, max_size=3),
    st.sampled_from([1, 2, 3]),
)
DENIALS = st.sampled_from(
    [
        *((operation, f"TOPIC {name}") for operation in ("ALL", "READ", "DESCRIBE_CONFIGS") for name in TOPICS),
        *((operation, f"GROUP {name}") for operation in ("ALL", "READ") for name in GROUPS),
        *(("ALL", f"TRANSACTIONAL_ID {name}") for name in TXNS),
        *((operation, CLUSTER) for operation in ("ALL", "DESCRIBE_CONFIGS")),
    ]
)
NUMBERS = st.integers(0, 59)
"""A number chooses one of the items that exist, whichever these are."""


def chosen[T](items, number: int) -> T:
    return sorted(items)[number % len(items)]


class ResultsAreRightOrMarked(RuleBasedStateMachine):
    """Each step changes the world or adds an obstacle. Several readings follow it, as `ALICE` or as `ADMIN`."""

    readings: tuple[Reading, ...] = tuple(READINGS)

    @initialize(coordinator_replicas=st.sampled_from([1, 3]), randomness=st.randoms(use_true_random=True))
    def begin(self, coordinator_replicas, randomness):
        self.monkeypatch = pytest.MonkeyPatch()
        self.world = furnished(self.monkeypatch, coordinator_replicas)
        self.randomness = randomness
        """It chooses the readings. Hypothesis would prefer the first rows of the table."""

    def teardown(self):
        if hasattr(self, "monkeypatch"):
            self.monkeypatch.undo()

    def read(self, topic: str | None = None) -> None:
        """Check some readings. Those that take a topic get the one that has just changed."""
        world, choice = self.world, self.randomness.choice
        for _ in range(READINGS_PER_STEP):
            user = choice([ALICE, ALICE, ADMIN])
            view = View(world, user, topic or choice(world.topics), choice(list(world.offsets)), choice(TXNS))
            problem = problem_of(choice(self.readings), view)
            assert not problem, f"as {user}, with {view[2:]}: {problem}"

    def partition(self, number: int) -> TopicPartition:
        """Choose a partition for a change, and end the faults, so that the change is certain."""
        if self.world.faults:
            self.world.heal()
        return chosen(self.world.logs, number)

    # -- changes

    @rule(name=st.sampled_from(TOPICS), assignment=ASSIGNMENTS)
    def create_or_delete_topic(self, name, assignment):
        self.partition(0)
        if name not in self.world.topics:
            self.world.create_topic(name, assignment)
        elif any(at.topic != name for offsets in self.world.offsets.values() for at in offsets):
            self.world.delete_topic(name)  # A topic and a group remain, which readings can name.
        self.read()

    @rule(number=NUMBERS, count=st.integers(1, 3))
    def produce(self, number, count):
        self.world.produce(partition := self.partition(number), count)
        self.read(partition.topic)

    @rule(number=NUMBERS, offset=NUMBERS)
    def delete_records(self, number, offset):
        log = self.world.logs[partition := self.partition(number)]
        self.world.delete_records(partition, chosen(range(log.start, log.stable_end + 1), offset))
        self.read(partition.topic)

    @rule(group=st.sampled_from(GROUPS), number=NUMBERS, offset=NUMBERS)
    def commit(self, group, number, offset):
        log = self.world.logs[partition := self.partition(number)]
        self.world.commit(group, partition, chosen(range(log.start, log.end + 1), offset))
        self.read(partition.topic)

    @rule(name=st.sampled_from(TXNS), number=NUMBERS, commits=st.booleans(), later_records=st.integers(0, 1))
    def begin_or_end_transaction(self, name, number, commits, later_records):
        partition = self.partition(number)
        if self.world.txns[name].written:
            self.world.end_transaction(name, commits=commits)
        else:
            self.world.begin_transaction(name, partition)
            self.world.produce(partition, later_records)
        self.read(partition.topic)

    # -- obstacles

    @rule(denial=DENIALS)
    def deny(self, denial):
        self.partition(0)
        self.world.deny(*denial)
        self.read()

    @precondition(lambda self: len(self.world.faults) < FAULTS_MAX)
    @rule(number=NUMBERS, fault=st.sampled_from(Fault), seconds=st.sampled_from([FENCING_S, 0]))
    def strike(self, number, fault, seconds):
        self.world.strike(chosen(set(NODES) - self.world.faults.keys(), number), fault)
        self.world.lab.sleep(seconds)
        self.read()

    @precondition(lambda self: self.world.faults)
    @rule()
    def read_again(self):
        self.read()

    @rule(round_trip_ms=st.sampled_from([SLOW_ROUND_TRIP_MS, ROUND_TRIP_MS]))
    def change_line(self, round_trip_ms):
        self.world.lab.line.round_trip_ms = round_trip_ms
        self.read()


def search(number: int, examples: int, only: str = "", *, shrinks: bool = False) -> None:
    """Run the examples of one seed, with the readings whose name begins with `only`."""

    @seed(number)
    class Machine(ResultsAreRightOrMarked):
        readings = tuple(reading for reading in READINGS if reading.name.startswith(only))

    phases = [Phase.generate, Phase.shrink] if shrinks else [Phase.generate]
    options = {"deadline": None, "database": None, "derandomize": False, "suppress_health_check": list(HealthCheck)}
    run_state_machine_as_test(
        Machine, settings=settings(max_examples=examples, stateful_step_count=STEPS, phases=phases, **options)
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=0, help="begin seeds for this much CPU time (one seed)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first seed (a fresh one)")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the readings whose name begins with this")
    parser.add_argument("--shrink", action="store_true", help="make a failing example smaller")
    args = parser.parse_args()
    for number in range(args.seed, args.seed + 10**6):
        print(f"seed {number}, after {time.process_time() / 60:.1f} CPU minutes", flush=True)
        search(number, EXAMPLES_PER_SEED, args.only, shrinks=args.shrink)
        if time.process_time() >= args.minutes * 60:
            break
    print("No failure.")


if __name__ == "__main__":
    main()
