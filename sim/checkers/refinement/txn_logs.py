"""This module keeps every batch that any leader has appended to a partition, as a tree. The uncommitted batches of a
replaced leader form a side branch.

Invariant: the committed batches form one path from the root. Neither retention nor compaction removes anything from the
tree.
"""

from collections.abc import Iterator
from functools import cached_property
from typing import Any

from odradek.core import effects as ef
from odradek.core.log.files.tokens import Appended
from odradek.core.log.partition.log import Log
from odradek.core.records.batch import Header, parse
from odradek.core.records.build import Record, records
from odradek.sim.checkers.unpacked import ABORT_KEY
from odradek.sim.world import Violation


class Link:
    """A link is one batch in the tree. The root stands for the start of the log, and has no `data`."""

    def __init__(self, before: Link | None = None, data: bytes = b"") -> None:
        self.before = before or self
        self.data = data
        self.end = self.header.next_offset if data else 0
        self.notes: dict[str, Any] = {}
        """For each specification, the state that it has derived from the log up to this batch."""

    @cached_property
    def header(self) -> Header:
        return parse(self.data)

    @cached_property
    def records(self) -> list[Record]:
        return list(records(self.data))

    @property
    def kind(self) -> str:
        """The kind of the batch as the specifications name it."""
        if self.header.is_control:
            return "abort" if self.records[0].key == ABORT_KEY else "commit"
        return "data" if self.header.is_transactional else "plain"

    def at(self, end: int) -> Link:
        """Return the last batch, among this one and its ancestors, that ends at or before offset `end`."""
        later = self.since(end)
        return later[0].before if later else self

    def since(self, end: int) -> list[Link]:
        """Returns the batches that end after the offset `end`, in order, up to and including this batch."""
        links, link = [], self
        while link.end > end:
            links.append(link)
            link = link.before
        return links[::-1]


class Tree:
    """A tree holds the batches of one partition."""

    def __init__(self) -> None:
        self.committed = Link()
        self.links: dict[tuple[int, int], Link] = {}
        """Every batch of the tree, by its end offset and leader epoch."""

    def add(self, before: Link, data: bytes) -> Link:
        link = Link(before, data)
        self.links[link.end, link.header.leader_epoch] = link
        return link

    def head(self, log: Log, end: int) -> Link:
        """The batch of a replica that ends at `end`."""
        if end <= log.start:
            return self.committed.at(end)
        epoch = max(epoch for epoch, first in log.epochs.entries if first < end)
        if (end, epoch) not in self.links:
            raise Violation("LogMatching", f"{log.name}: no leader appended a batch up to {end} in epoch {epoch}")
        return self.links[end, epoch]

    def commit(self, link: Link) -> list[Link]:
        """Record that a high watermark has reached this batch. Returns the batches that were not yet known to be
        committed."""
        fresh = link.since(self.committed.end)
        if fresh and fresh[0].before is not self.committed:
            raise Violation("CommittedStable", f"two different batches are committed up to {self.committed.end}")
        if fresh:
            self.committed = link
        return fresh


def appended(effects: list[ef.Effect], name: str, epoch: int) -> Iterator[bytes]:
    """The batches that the leader of this epoch appends to a log, each in a chunk of its own."""
    for effect in effects:
        if type(effect) is ef.Append and type(effect.then) is Appended and effect.then.name == name:
            yield from (bytes(chunk) for chunk in effect.chunks if parse(chunk).leader_epoch == epoch)
