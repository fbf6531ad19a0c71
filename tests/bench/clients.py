"""Runs one client as a process of its own and reads the figures it prints.

Knows: a client module prints one line of JSON.  Invariant: a client that hangs is ended, by its own id.
"""

import argparse
import json
import subprocess
import sys
from itertools import pairwise

from tests.bench.sides import CHECKOUT, Broker

CLIENT_S_MAX = 180


def client_parser(description: str) -> argparse.ArgumentParser:
    """The options that every client takes."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--pid", type=int, required=True, help="the broker's process, whose processor time is read")
    parser.add_argument("--routed", action="store_true", help="the broker may have several nodes")
    parser.add_argument("--topic", required=True)
    return parser


def run(module: str, broker: Broker, *words: object) -> dict[str, float]:
    """Run `tests.bench.<module>` against the broker, return its figures."""
    called = [sys.executable, "-m", f"tests.bench.{module}", "--bootstrap", broker.bootstrap, "--pid", str(broker.pid)]
    called += ["--routed"] if broker.routed else []
    called += [f"{broker.prefix if before == '--topic' else ''}{word}" for before, word in pairwise(("", *words))]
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
