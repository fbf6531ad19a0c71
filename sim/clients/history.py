"""This module records what clients observed, as input for the history checker.

A history is a list of JSON entries. Each entry is the invocation or the completion of an operation of a logical
process, such as a send, a poll, an assignment or a crash.

Invariant: entries are in the order in which things happened. Every completion follows its invocation, under the same
process.
"""

from typing import Any

from odradek.core.types import MS
from odradek.sim.world import World

Entry = dict[str, Any]


class History:
    """This is the history of one run, to which all clients add entries."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.entries: list[Entry] = []
        self.keys: dict[tuple[str, int], int] = {}
        """The number of each (topic, partition) pair. Pairs are numbered in the order of their first use."""
        self._processes = 0

    def process(self) -> int:
        """Return the id of a new logical process."""
        self._processes += 1
        return self._processes

    def key(self, topic: str, partition: int) -> int:
        return self.keys.setdefault((topic, partition), len(self.keys))

    def add(self, kind: str, process: int, f: str, value: Any, **more: Any) -> None:
        """Append an entry. `kind` is invoke, ok, fail or info (the outcome is unknown), and `f` names the operation."""
        self.entries.append(
            {
                "index": len(self.entries),
                "time": self.world.now // MS,
                "type": kind,
                "process": process,
                "f": f,
                "value": value,
                **more,
            }
        )
