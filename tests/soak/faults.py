"""This module defines the faults of one broker. They are injected while clients work, at times drawn from the seed.

Invariant: when `run` returns, every broker runs and responds; a fault ends only processes that the run started.
"""

import contextlib
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

from odradek.io.testing import Broker, BrokerFailed
from tests.soak.power import ENDLESS, PoweredBroker
from tests.soak.scribe import Scribe

STARTS_MAX = 5


def kill(broker: Broker, chance: Random) -> None:
    """SIGKILL, a while of nothing, and a start on the same data."""
    broker.kill()
    time.sleep(chance.choice([0.0, chance.uniform(0, 1.5)]))
    started(broker)


def kill_in_recovery(broker: Broker, chance: Random) -> None:
    """SIGKILL, and again while it is starting, once or twice."""
    broker.kill()
    for _ in range(chance.randint(1, 2)):
        again = threading.Timer(chance.uniform(0.05, 0.6), kill_process, (broker,))
        again.start()
        with contextlib.suppress(BrokerFailed):
            broker.start()
        again.join()
        broker.kill()
    started(broker)


def pause(broker: Broker, chance: Random) -> None:
    """SIGSTOP for a while: connections stay, nothing answers, clocks run on."""
    pid = broker.pid
    assert pid is not None
    os.kill(pid, signal.SIGSTOP)
    try:
        time.sleep(chance.uniform(0.2, 4.0))
    finally:
        os.kill(pid, signal.SIGCONT)


def restart(broker: Broker, chance: Random) -> None:
    """SIGTERM, an orderly end, and a start."""
    broker.stop()
    time.sleep(chance.uniform(0, 0.5))
    started(broker)


def power(broker: Broker, chance: Random) -> None:
    """The whole machine dies: the page cache is lost too.  Only `sync` promises anything then."""
    assert isinstance(broker, PoweredBroker)
    broker.cut(chance.choice(MOODS))
    time.sleep(chance.choice([0.0, chance.uniform(0, 1.5)]))
    started(broker)


def full(broker: Broker, chance: Random) -> None:
    """Its disk is full for a while."""
    assert isinstance(broker, PoweredBroker)
    broker.fill(chance.choice([0, 1000, 100_000]))
    time.sleep(chance.uniform(0.5, 8.0))
    broker.fill(ENDLESS)


Fault = Callable[[Broker, Random], None]
FAULTS: dict[str, Fault] = {
    "kill": kill,
    "kill-in-recovery": kill_in_recovery,
    "pause": pause,
    "restart": restart,
    "power": power,
    "full": full,
}
KILLS = ("kill", "kill-in-recovery", "power")
MACHINES = ("power", "power-all", "full")
"""Faults of a broker's machine: its data lies on a file system of ours."""

MOODS = (0, 1, 1, 2, 2, 2)
"""Of power cuts: all that was not synced is kept, nothing of it, some of it; the last are the most telling."""


def kill_process(broker: Broker) -> None:
    pid = broker.pid
    if pid is not None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def started(*brokers: Broker) -> None:
    """Start those that do not run, together.  A machine too busy for the ready line in time gets another chance, a
    broker that cannot start does not get many.  Raises BrokerFailed."""
    for attempt in range(STARTS_MAX):
        idle = [broker for broker in brokers if broker.pid is None]
        for broker in idle:
            broker.launch()
        for broker in idle:
            try:
                broker.wait_until_ready()
            except BrokerFailed:
                if attempt == STARTS_MAX - 1:
                    raise


class Struck:
    """One fault: what, when it began and when the broker was back (nanoseconds of the run)."""

    def __init__(self, name: str, began: int) -> None:
        self.name, self.began, self.healed = name, began, began


class Nemesis:
    """Strikes every few seconds, until told to stop.  `wide` are faults that choose for themselves what they strike,
    and tell of it; the others strike one broker, drawn anew each time."""

    def __init__(
        self,
        brokers: Sequence[Broker],
        wide: Mapping[str, Callable[[Random], Any]],
        scribe: Scribe,
        chance: Random,
        names: Sequence[str],
        gap_s: float,
    ) -> None:
        self.brokers, self.wide, self.scribe, self.chance = list(brokers), wide, scribe, chance
        self.names, self.gap_s = list(names), gap_s
        self.struck: list[Struck] = []
        self.striking = False
        self.broken: Exception | None = None

    @property
    def rounds(self) -> int:
        """How often every fault was struck and healed."""
        healed = Counter(fault.name for fault in self.struck if fault.healed > fault.began)
        return min((healed[name] for name in self.names), default=0)

    def run(self, stop: threading.Event) -> None:
        """Wait, draw, strike: every fault once, in drawn order, and again.  A broker that does not come back ends it;
        `broken` says why."""
        deck: list[str] = []
        try:
            while self.names and not stop.wait(min(self.chance.expovariate(1 / self.gap_s), 4 * self.gap_s)):
                deck = deck or self.chance.sample(self.names, len(self.names))
                self._strike(deck.pop())
        except Exception as error:
            self.broken = error

    def _strike(self, name: str) -> None:
        one = Struck(name, self.scribe.now())
        self.struck.append(one)
        self.striking = True
        which = None if name in self.wide else self.chance.randrange(len(self.brokers))
        self.scribe.fault(name, which)
        if which is None:
            which = self.wide[name](self.chance)
        else:
            FAULTS[name](self.brokers[which], self.chance)
        one.healed = self.scribe.now()
        self.striking = False
        self.scribe.fault("healed", which)
