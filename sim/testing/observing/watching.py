"""This module notices what a service prints, and what it adds to a ledger or to a container that it shares.

None of this passes the network. But only one thread runs at a time, so whatever is new after a turn was done by the
process of that turn. The watcher also looks before each other event, which keeps the order within a turn.

Invariant: it only reads, and runs no code of the application, so it cannot change the steps of a run.
"""

import os
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import islice
from operator import is_
from typing import Any, Final

from odradek.sim.testing.observing.ledger import Ledger
from odradek.sim.testing.observing.observed import EVENTS_MAX, OUTPUT, OVERWRITES, SCENARIO, STORED, Change, Observed

LINE_CHARS_MAX: Final = 300
OUTPUT_LINES_MAX: Final = 50_000
DICT_ITEMS_MAX: Final = 200
"""The size limit for a dict that is watched for changes. It is compared with a copy whenever a thread blocks, which
would be too slow for a larger one."""
ITEMS_SHOWN: Final = 12
NOISE: Final = re.compile(r"\x1b\[[0-9;]*m|Picked up JAVA_TOOL_OPTIONS: .*")
"""Reports leave out the colour codes of loggers, and the JVM's echo of the simulator's options."""
_open: Final = os.open
"""The real `os.open`. Files that are opened through its replacement are closed when the running simulated process
ends."""


class FileTail:
    """A tail returns the lines that were appended to a file since it last looked."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._position = 0

    def new_text(self) -> str:
        try:
            size = os.stat(self._path).st_size
        except FileNotFoundError:
            return ""
        if size <= self._position:
            return ""
        descriptor = _open(self._path, os.O_RDONLY)
        try:
            data = os.pread(descriptor, size - self._position, self._position)
        finally:
            os.close(descriptor)
        self._position = size
        return data.decode(errors="replace")


class Probe(ABC):
    """A probe notices changes that pass no network, such as the commits to a file of SQLite."""

    @abstractmethod
    def record_changes(self, life: str) -> None:
        """Record what is new since the last call as events of this process."""


class Watcher:
    """The watcher of a run turns output and stored values into events of the process that is running."""

    def __init__(self, observed: Observed, output_path: str) -> None:
        self._observed = observed
        self._output = FileTail(output_path)
        self._output_lines = 0
        self._unfinished_lines: dict[str, str] = {}
        """For each process, what it has printed after its last line break."""
        self._ledgers: dict[str, FileTail] = {}
        self._probes: list[Probe] = []
        self._containers: dict[int, tuple[str, Any]] = {}
        """The name and the object of each list, set and dict, by its address."""
        self._lengths: dict[int, int] = {}
        self._copies: dict[int, Any] = {}
        """Each set and dict as it was at the last look."""
        self._shrunk: set[int] = set()
        """The lists and sets from which something was removed. Their lengths do not show every addition."""
        self._process = ""
        """The name of the simulated process that is running; empty while the simulator itself runs."""
        observed.before_event = self._look

    def watch(self, values: Iterable[object]) -> None:
        """Watch the ledgers, probes, lists, sets and dicts among these values from now on."""
        for value in values:
            if isinstance(value, Ledger):
                self._ledgers.setdefault(os.path.basename(value.path).removesuffix(".jsonl"), FileTail(value.path))
            elif isinstance(value, Probe):
                self._probes.append(value)
            elif isinstance(value, list | set | dict) and id(value) not in self._containers:
                kind = "list" if isinstance(value, list) else "set" if isinstance(value, set) else "dict"
                number = 1 + sum(name.startswith(kind) for name, _ in self._containers.values())
                self._containers[id(value)] = f"{kind}-{number}", value
                self._lengths[id(value)] = len(value)
                self._copies[id(value)] = None if isinstance(value, list) else value.copy()

    def begin_turn(self, process: str) -> None:
        self._process = process

    def end_turn(self) -> None:
        self._look()
        self._process = ""

    def _look(self) -> None:
        if not (process := self._process):
            return
        self._process = ""  # The events that are added here must not cause another look.
        if text := self._output.new_text():
            self._printed(process, text)
        if process != SCENARIO:
            for probe in self._probes:
                probe.record_changes(process)
        for change, tag in self._changes():
            if process != SCENARIO and len(self._observed.events) < EVENTS_MAX // 2:
                self._observed.add(process, STORED, change.description, changes=(change,), tag=tag)
            elif process != SCENARIO:
                self._observed.is_complete = False
        self._process = process

    def _printed(self, process: str, text: str) -> None:
        *lines, rest = NOISE.sub("", self._unfinished_lines.pop(process, "") + text).split("\n")
        self._unfinished_lines[process] = rest[:LINE_CHARS_MAX]
        for line in filter(str.strip, lines):
            self._output_lines += 1
            if self._output_lines < OUTPUT_LINES_MAX:
                self._observed.add(process, OUTPUT, line[:LINE_CHARS_MAX])
            elif self._output_lines == OUTPUT_LINES_MAX:
                self._observed.add(process, OUTPUT, f"(the output after {OUTPUT_LINES_MAX:,} lines is left out)")

    def _changes(self) -> Iterator[tuple[Change, str]]:
        """Yield each value that was stored in a watched ledger, list, set or dict since the last call, with a tag.

        The tag is `OVERWRITES` where a value may vanish before it is seen: in a dict, or in a list or set that has ever
        shrunk. Otherwise it is empty.
        """
        for name, tail in self._ledgers.items():
            for line in tail.new_text().splitlines():
                yield Change(name, line[:LINE_CHARS_MAX], f"added {line[:LINE_CHARS_MAX]} to {name}"), ""
        for address, (name, container) in self._containers.items():
            if not isinstance(container, dict):
                for text in self._added(address, container):
                    yield Change(name, text, f"added {text} to {name}"), OVERWRITES if address in self._shrunk else ""
            elif len(container) <= DICT_ITEMS_MAX:
                for key, value in self._new_items(address, container):
                    description = f"set {name}[{_shown(key)}] to {_shown(value)}"
                    yield Change(name, f"{_shown(key)} {_shown(value)}", description), OVERWRITES

    def _added(self, address: int, container: list[object] | set[object]) -> list[str]:
        length_before = self._lengths[address]
        if len(container) == length_before:
            return []
        self._lengths[address] = len(container)
        if len(container) < length_before:
            self._shrunk.add(address)
        if isinstance(container, list):
            return list(map(_shown, container[length_before:]))
        added = container - self._copies[address]
        self._copies[address] |= added
        return sorted(map(_shown, added))

    def _new_items(self, address: int, container: dict[object, object]) -> list[tuple[object, object]]:
        before = self._copies[address]
        if len(before) == len(container) and all(map(is_, before.values(), container.values(), strict=True)):
            return []
        self._copies[address] = dict(container)
        return [(key, value) for key, value in container.items() if key not in before or before[key] is not value]


def _shown(value: object, depth: int = 0) -> str:
    """Return a value as text. `repr` would run code of the application for its own classes."""
    if value is None or type(value) in (bool, float, str, bytes) or (type(value) is int and value.bit_length() < 999):
        return repr(value)[:LINE_CHARS_MAX]
    if depth < 2 and isinstance(value, list | tuple):
        return "(" + ", ".join(_shown(item, depth + 1) for item in value[:ITEMS_SHOWN]) + ")"
    if depth < 2 and isinstance(value, dict):
        items = islice(value.items(), ITEMS_SHOWN)
        return "{" + ", ".join(f"{_shown(key, 2)}: {_shown(item, depth + 1)}" for key, item in items) + "}"
    return f"<{type(value).__name__}>"
