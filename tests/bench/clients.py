"""Runs one client as a process of its own and reads the figures it prints.

A client module prints one line of JSON.  Invariant: a client that hangs is ended, by its own id.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable

from tests.bench import gauge
from tests.bench.sides import CHECKOUT, Broker

CLIENT_S_MAX = 180


def client_parser(description: str) -> argparse.ArgumentParser:
    """The options that every client takes."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--pid", type=int, required=True, help="the broker's process, whose processor time is read")
    parser.add_argument("--topic", required=True)
    return parser


def timed(name: str, options: argparse.Namespace, size: int, move: Callable[[], object]) -> dict[str, float]:
    """Move `size` bytes: the rate, the highest rate that the client's own work allows, and the broker's cost."""
    cpu, own = gauge.cpu_s(options.pid), gauge.threads_s(os.getpid())
    began = time.perf_counter()
    move()
    return {
        f"{name}_mb_s": size / (time.perf_counter() - began) / gauge.MB,
        f"{name}_most_mb_s": size / gauge.own_least_s(own) / gauge.MB,
        f"{name}_cpu_s_gb": (gauge.cpu_s(options.pid) - cpu) / (max(size, 1) / 1e9),
    }


def run(module: str, broker: Broker, *words: object) -> dict[str, float]:
    """Run `tests.bench.<module>` against the broker, return its figures."""
    called = [sys.executable, "-m", f"tests.bench.{module}", "--bootstrap", broker.bootstrap, "--pid", str(broker.pid)]
    called += map(str, words)
    try:
        process = subprocess.run(
            called, cwd=CHECKOUT, capture_output=True, text=True, timeout=CLIENT_S_MAX, check=False
        )
    except subprocess.TimeoutExpired:
        raise SystemExit(f"client {module} {words} was not done after {CLIENT_S_MAX} s") from None
    if process.returncode:
        raise SystemExit(f"client {module} {words} failed ({process.returncode}):\n{process.stderr[-3000:]}")
    figures = json.loads(process.stdout.splitlines()[-1])
    return {name: float(value) for name, value in figures.items()}
