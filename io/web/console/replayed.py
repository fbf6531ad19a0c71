"""This module finds out which dead letters of a page were sent already, so that nobody sends them twice by mistake.

A replay changes neither the letter nor adds a header to its copy, so there are only two witnesses: the memory of this
console, and the commits of `odradek topic replay --group`. A letter without a mark may thus have been sent too.
"""

import threading
from collections.abc import Iterable
from typing import NamedTuple

from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.groups import read_commits
from odradek.io.client.tasks import together
from odradek.io.tools.replay.progress import SentOffsets

REMEMBERED_MAX = 100_000
GROUPS_MAX = 10
"""The commits of this many groups are read for one page, for at most `GROUPS_WAIT_S`."""
GROUPS_WAIT_S = 2.0

Position = tuple[int, int]
"""The partition and the offset of a letter."""


class Sending(NamedTuple):
    """How a letter was sent: by this console at the time `ms` to `target`, or by a command with `group`."""

    ms: int | None = None
    target: str = ""
    group: str = ""


class Replayed:
    """The letters that this console has sent since its start. Threads may share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._sendings: dict[tuple[bytes, str, Position], Sending] = {}
        """By the id and the name of the dead-letter topic. The id differs when the topic is created again."""

    def add(self, topic: Topic, position: Position, sending: Sending) -> None:
        with self._lock:
            self._sendings[bytes(topic.id), topic.name, position] = sending
            if len(self._sendings) > REMEMBERED_MAX:
                del self._sendings[next(iter(self._sendings))]

    def among(
        self, client: Client, topic: Topic, groups: list[str], positions: Iterable[Position]
    ) -> dict[Position, Sending]:
        """How the letters at these positions were sent. `groups` are those that may belong to a replay."""
        committed: list[tuple[str, TopicPartition, SentOffsets]] = []
        with client.deadline.within(GROUPS_WAIT_S):
            results = together(groups[:GROUPS_MAX], lambda group: read_commits(client, group))
        for group, commits in results.ignoring_errors(because="the page is useful without their marks").items():
            committed += [(group, at, SentOffsets(found.metadata)) for at, found in commits.items()]
        sendings = {}
        for partition, offset in positions:
            for group, at, sent in committed:
                if at == (topic.name, partition) and offset in sent:
                    sendings[partition, offset] = Sending(group=group)
            if remembered := self._sendings.get((bytes(topic.id), topic.name, (partition, offset))):
                sendings[partition, offset] = remembered
        return sendings
