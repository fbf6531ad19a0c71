"""The tests of the suite. Three kinds take turns, and each test has a topic, a group and clients of its own.

Invariant: a test fails unless its consumer gets exactly the offsets that it should.
"""

import time
from collections import Counter
from itertools import cycle, islice

from tests.bench.suite.clients import RunningClient

RECORDS = 10
"""The records of one write."""

STEPS = ("create", "produce", "join", "read", "commit", "offsets", "seek", "transaction", "close", "delete")
"""`join` and `seek` last until the consumer has the first record."""


class Case:
    """The steps of one test. Each adds its seconds to `spent_s`."""

    def __init__(self, client: RunningClient, topic: str, spent_s: Counter[str]) -> None:
        self.client = client
        self.topic = topic
        self.spent_s = spent_s

    def run(self, step: str, command: str = "", number: int = 0, expected: int = 0) -> None:
        """Run a command, by default the one with the step's name."""
        began = time.perf_counter()
        result = self.client.run(command or step, self.topic, number)
        self.spent_s[step] += time.perf_counter() - began
        if result != expected:
            raise SystemExit(f"the step {step} of {self.topic} gives {result}, but should give {expected}")

    def read(self, offsets: range, first_step: str = "read") -> None:
        for offset in offsets:
            self.run(first_step if offset == offsets.start else "read", "next", expected=offset)

    def write_and_join(self, first_offset: int = 0, reads_committed: bool = False) -> None:
        self.run("produce", number=RECORDS)
        self.run("join", "subscribe", int(reads_committed))
        self.read(range(first_offset, first_offset + RECORDS), "join")


def restart(case: Case) -> None:
    """A consumer that is restarted goes on at its committed offset."""
    for first_offset in (0, RECORDS):
        case.write_and_join(first_offset)
        case.run("commit")
        case.run("close")


def replay(case: Case) -> None:
    """A consumer that has reached the end reads everything again, and then the second half."""
    case.write_and_join()
    case.run("offsets", "end", expected=RECORDS)
    for command, offset in (("rewind", 0), ("seek", RECORDS // 2)):
        case.run("seek", command, offset)
        case.read(range(offset, RECORDS), "seek")
    case.run("close")


def transaction(case: Case) -> None:
    """A running consumer gets the records of a committed transaction."""
    case.write_and_join(reads_committed=True)
    case.run("transaction", "transact", RECORDS)
    case.read(range(RECORDS, 2 * RECORDS))
    case.run("commit")
    case.run("close")


def run_tests(client: RunningClient, count: int) -> Counter[str]:
    """Run so many tests, and return the seconds of each of `STEPS` in all of them together."""
    spent_s: Counter[str] = Counter()
    for number, test in enumerate(islice(cycle((restart, replay, transaction)), count)):
        case = Case(client, f"{test.__name__}-{number}", spent_s)
        case.run("create")
        test(case)
        case.run("delete")
    return spent_s
