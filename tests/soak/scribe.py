"""This module writes the history of a soak run: the operations of its clients and their results, one JSON line each, in
order of time.

odradek/sim/history/reader.py defines the entries.
Invariant: an invocation is written before its request is sent, a completion after its response, under one lock.
"""

import json
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple


class Key(NamedTuple):
    """What the checker calls a key is a partition here."""

    topic: str
    partition: int

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


OF_GROUPS = ("REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID", "CommitFailedError")
"""Errors that a commit has from the life of its group, however well the brokers are."""


class Scribe:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.file = path.open("w", encoding="utf-8")
        self.lock = threading.Lock()
        self.began = time.monotonic_ns()
        self.entries = self.processes = 0
        self.counts: Counter[str] = Counter()
        self.acks: list[int] = []  # when something was acked, a few a second
        self.failures: Counter[str] = Counter()  # operations, and commits of polls, that did not end well

    def now(self) -> int:
        """Nanoseconds since the run began."""
        return time.monotonic_ns() - self.began

    def process(self) -> int:
        """A process id that nobody had before."""
        with self.lock:
            self.processes += 1
            return self.processes

    def config(self, **terms: Any) -> None:
        self._write({"f": "config", "value": terms})

    def final(self) -> None:
        self._write({"f": "final", "time": self.now()})

    def invoke(self, process: int, f: str, value: Any = None, **more: Any) -> None:
        self._write({"type": "invoke", "process": process, "f": f, "value": value, **more, "time": self.now()})

    def complete(self, type_: str, process: int, f: str, value: Any = None, **more: Any) -> None:
        now = self.now()
        self._write({"type": type_, "process": process, "f": f, "value": value, **more, "time": now})
        with self.lock:
            self.counts[f"{f} {type_}"] += 1
            if type_ != "ok" and f != "crash":
                self.failures[f"{f}: {more.get('error')}"] += 1
            commit = more.get("offsets", {})
            if commit.get("error", "REBALANCE_IN_PROGRESS") not in OF_GROUPS:
                self.failures[f"commit: {commit['error']}"] += 1
            if f == "send" and type_ == "ok":
                self.counts["acked values"] += len(value)
                if not self.acks or now - self.acks[-1] > 10_000_000:
                    self.acks.append(now)

    def fault(self, name: str, value: Any) -> None:
        """What was done to a broker; the checker ignores it, the reader of the file does not."""
        self._write({"type": "info", "process": "nemesis", "f": name, "value": value, "time": self.now()})

    def close(self) -> None:
        with self.lock:
            self.file.close()

    def _write(self, entry: dict[str, Any]) -> None:
        line = json.dumps({name: value for name, value in entry.items() if value is not None})
        with self.lock:
            if self.file.closed:
                return  # a thread that outlived its run: its operation stays unfinished
            self.entries += 1
            self.file.write(line + "\n")
