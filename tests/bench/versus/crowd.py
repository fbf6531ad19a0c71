"""Loads of many clients with small batches, on one node.

Hundreds of real clients would take the cores from the broker, so the program in `tests/go/crowd` imitates them.
`librdkafka_crowd.py` runs a load with real clients, to confirm the imitation. Both programs get the address, the topic
and the `Load` as JSON. They read these commands, and respond to each with one line:

    connect      connect all clients, and let each producer write to each partition
    start SEED   begin to produce
    mark         end a measured interval, and print the numbers that `windows.measure` describes
    stop         stop producing, and wait until each record is acknowledged, and each group has it

For each load, a broker gets one topic and one such program. A *side* is a broker with one durability, such as `sync`.
The sides of a broker share the topic, whose settings are changed before each trial.

Invariant: only one broker and its clients run at a time, and trials with the same number have the same seed.
"""

import json
import os
import signal
import subprocess
import sys
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from tests.bench.sides import CHECKOUT
from tests.bench.versus import windows
from tests.bench.versus.brokers import SIDES, USUAL_CLEANER, Running, give_turn, started
from tests.support import go

LEAD_IN_S = 0.5
WARM_TRIAL_S = 4


class Load(NamedTuple):
    partitions: int
    producers: int
    records_per_s: int = 0
    """The rate of all producers together. Each record has a random instant, producer and partition. With 0, each
    producer sends its next request as soon as it has the response to the last."""
    linger_ms: int = 0
    batches_per_request: int = 1
    """In a load without a rate, each request has so many batches of one record."""
    groups: int = 0
    """Each group reads every record. Its members are assigned their partitions, and neither join nor commit."""
    members: int = 1
    value_bytes: int = 200
    uses_librdkafka: bool = False


READERS = Load(partitions=12, producers=4, records_per_s=100, groups=50)
ROWS = {
    "requests": Load(partitions=48, producers=200),
    "batches": Load(partitions=48, producers=50, batches_per_request=12),
    "readers": READERS,
    "real-readers": READERS._replace(uses_librdkafka=True),
    "partitions": Load(partitions=1000, producers=20, records_per_s=3000, linger_ms=5, groups=1, members=10),
}


class Crowd(NamedTuple):
    """The clients of one load on one broker. Their process is frozen between trials."""

    process: subprocess.Popen[str]
    broker: Running
    topic: str

    def run(self, command: str) -> list[float]:
        print(command, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit(f"the clients of {self.broker.servers} failed in the command {command}")
        return list(map(float, line.split()))

    def trial(self, seconds: float, seed: int) -> windows.Trial:
        self.process.send_signal(signal.SIGCONT)
        self.run(f"start {seed}")
        time.sleep(min(LEAD_IN_S, seconds))
        trial = windows.measure(self.broker, self.process.pid, lambda: self.run("mark"), seconds)
        self.run("stop")
        self.process.send_signal(signal.SIGSTOP)
        return trial


@contextmanager
def connected(brokers: Mapping[str, Running], name: str, load: Load) -> Iterator[Crowd]:
    """Create a topic and its clients on the broker with this name."""
    broker = give_turn(brokers, name)
    real_clients = [sys.executable, "-m", "tests.bench.versus.librdkafka_crowd"]
    program = real_clients if load.uses_librdkafka else [go.built("crowd")]
    with broker.topic(load.partitions, {}) as topic:
        command = [*program, broker.servers, topic, json.dumps(load._asdict())]
        pipe = subprocess.PIPE
        process = subprocess.Popen(command, cwd=CHECKOUT, stdin=pipe, stdout=pipe, text=True, start_new_session=True)
        try:
            crowd = Crowd(process, broker, topic)
            crowd.run("connect")
            process.send_signal(signal.SIGSTOP)
            yield crowd
        finally:
            process.kill()
            process.communicate()
        give_turn(brokers, name)


def measure_row(brokers: Mapping[str, Running], row: str, options: Namespace) -> windows.Trials:
    load = ROWS[row]
    if options.quick:
        load = load._replace(partitions=min(load.partitions, 20), producers=2, groups=min(load.groups, 2))
    trials_begun: Counter[str] = Counter()

    def turn(side: str) -> Crowd:
        crowd = crowds[SIDES[side].broker]
        give_turn(brokers, SIDES[side].broker).configure(crowd.topic, side)
        crowd.broker.rest()
        return crowd

    def run_trial(side: str, seconds: float) -> windows.Trial:
        crowd = turn(side)
        if not options.quick:
            os.sync()  # Otherwise the syncs of this side would wait for the dirty pages of the previous one.
        trials_begun[side] += 1
        return crowd.trial(seconds, seed=trials_begun[side])

    def warm_on(side: str, seconds: float) -> None:
        crowd = turn(side)
        windows.warm(crowd.broker.pids, lambda: crowd.trial(min(WARM_TRIAL_S, seconds), seed=0), seconds)

    with ExitStack() as stack:
        names = dict.fromkeys(SIDES[side].broker for side in options.sides)
        crowds = {name: stack.enter_context(connected(brokers, name, load)) for name in names}
        return windows.alternate(row, run_trial, warm_on, options)


def measure(options: Namespace) -> Iterator[str]:
    """Yield the tables of each load as soon as it is measured."""
    with started(options.sides, quick=options.quick, compiled=options.compiled, settings=USUAL_CLEANER) as brokers:
        for row in options.rows:
            yield windows.tables(row, measure_row(brokers, row, options))
