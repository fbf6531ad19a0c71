"""A broker that runs already, such as Apache Kafka, as a side: checking the options, and warming it.

Invariant: the bench never signals its process, and deletes only the topics that it created there.
"""

import argparse
import os
import time

from tests.bench import gauge, sides, small, throughput, wire
from tests.bench.plan import Plan, progress
from tests.bench.table import Tally

MEASURES = ("produce", "consume", "native", "raw", "small", "latency", "cores")
"""Those that need no restart of the broker."""


def address(text: str) -> tuple[str, int]:
    """An argument type."""
    host, _, port = text.rpartition(":")
    if not (host and ":" not in host and port.isascii() and port.isdigit() and 0 < int(port[:6]) < 65_536):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT, with a name or an IPv4 address")
    return host, int(port)


def reached(where: tuple[str, int], pid: int) -> sides.Broker:
    """The broker, after it has answered a request.  `pid` 0: its process is not known."""
    if pid and not os.path.exists(f"/proc/{pid}"):
        raise SystemExit(f"--pid: there is no process {pid}")
    try:
        with wire.connect(where, timeout_s=5) as sock:
            wire.ask(sock, wire.api_versions_frame())
    except OSError as error:
        raise SystemExit(f"--against: no PLAINTEXT listener of a broker at {where[0]}:{where[1]}: {error}") from None
    return sides.Broker(where, pid, 0.0, routed=True)


def warm(plan: Plan, seconds: float) -> None:
    """Run the loads of the measures against it for at least so long: a JVM compiles only the code that ran."""
    short = plan._replace(
        place=plan.place._replace(warm_mb=0), sides=(sides.OTHER,), trials=1, shapes=("default",), partitions=(1,)
    )
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        progress("warming the other broker")
        small.measure(short, Tally())
        throughput.measure(short, Tally(), True, True)
        throughput.lean(short, Tally(), "raw")


def memory(other: sides.Broker) -> str:
    """A line about its memory after the run."""
    total = sum(gauge.memory_mb(pid) for pid in gauge.family(other.pid))
    return f"resident memory of the other broker: {total:,.0f} MB"
