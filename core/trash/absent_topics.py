"""This module remembers the topics that the cluster no longer serves, for as long as the node has records of them.

The files of the trash are named by topic id, and the metadata forgets a topic when it is erased or its quorum is
recovered. So the node keeps its own table of such *absent* topics, with their names and the deletions that it has seen.
The table is stored in `TOPICS_FILE`, so that an erasure that a crash has interrupted goes on after the start:

    CHECKSUM                          the CRC-32C of the other lines, in hexadecimal
    TOPIC-ID NAME ERA DELETED-AT      one line for each topic; the numbers are those of `Deletion`

Invariant: a damaged file costs names, and never causes an erasure.
"""

import re
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Remove, Replace
from odradek.core.log.files.trash_names import TOPICS_FILE
from odradek.core.trash.deletions import NOT_DELETED, Deletion
from odradek.core.trash.ports import TrashServices
from odradek.core.trash.tokens import EffectFailed, TopicsStored
from odradek.core.types import MS, Instant, Now, TopicId

RETRY_MS: Final = 5_000
TOPICS_PER_PAUSE_MS: Final = 20
"""After a write of the table, the next one waits a millisecond for each this many topics."""

DAMAGED: Final = "the names of the topics in the trash are damaged: some entries are listed only by their ids"

_LINE: Final = r"([0-9a-f]{32}) ([\w.-]{0,249}) (-1|\d{1,18}) (-1|\d{1,18})"


class AbsentTopic(NamedTuple):
    """What a node remembers of a deleted or forgotten topic. `name` is empty if it is not known."""

    name: str = ""
    deletion: Deletion = NOT_DELETED


def encode_line(topic_id: TopicId, topic: AbsentTopic) -> bytes:
    """Return the line of `TOPICS_FILE` for one topic."""
    return f"{topic_id.hex()} {topic.name} {topic.deletion.era} {topic.deletion.at}\n".encode()


def with_checksum(lines: bytes) -> bytes:
    """Return the content of a `TOPICS_FILE` that has these lines."""
    return f"{crc32c(lines):08x}\n".encode() + lines


def decode(data: bytes) -> dict[TopicId, AbsentTopic] | None:
    """Decode the content of `TOPICS_FILE`; None if it is damaged."""
    lines = data.partition(b"\n")[2]
    if data != with_checksum(lines):
        return None
    topics = {}
    for line in lines.decode(errors="replace").splitlines():
        match = re.fullmatch(_LINE, line, re.ASCII)
        if match is None:
            return None
        topics[bytes.fromhex(match[1])] = AbsentTopic(match[2], Deletion(int(match[3]), int(match[4])))
    return topics


class AbsentTopics:
    """The table of absent topics of one node. Changes are written in the background, one write at a time."""

    def __init__(self, broker: TrashServices) -> None:
        self.by_id: dict[TopicId, AbsentTopic] = {}
        self._broker = broker
        self._lines: dict[TopicId, bytes] = {}
        """The encoded line of each topic, so that a write does not encode the whole table."""
        self._is_changed = False
        """Whether the table has changed since its last write began."""
        self._is_writing = False
        self._next_write_at: Instant = 0

    def load(self, data: bytes | None, now: Now, out: Out) -> None:
        """Take the content of `TOPICS_FILE`, which is None if it cannot be read."""
        stored = None if data is None else decode(data)
        if stored is None:
            out.note(DAMAGED, level="warning", file=TOPICS_FILE)
            self._changed(now)
            return
        self.by_id = stored
        self._lines = {topic_id: encode_line(topic_id, topic) for topic_id, topic in stored.items()}

    def get(self, topic_id: TopicId) -> AbsentTopic:
        """Return what is known of a topic, which may be nothing."""
        return self.by_id.get(topic_id, AbsentTopic())

    def remember(self, topic_id: TopicId, name: str, deletion: Deletion, now: Now) -> None:
        """Add to what is known of a topic. An empty name and `NOT_DELETED` change nothing. Of two deletions in one era
        the earlier time counts, because a node applies the same metadata again after each start."""
        known = self.get(topic_id)
        if deletion.era == known.deletion.era:
            deletion = min(deletion, known.deletion)
        topic = AbsentTopic(name or known.name, known.deletion if deletion == NOT_DELETED else deletion)
        if topic != known:
            self.by_id[topic_id] = topic
            self._lines[topic_id] = encode_line(topic_id, topic)
            self._changed(now)

    def forget(self, topic_id: TopicId, now: Now) -> None:
        """Remove a topic from the table, if it is there."""
        if self.by_id.pop(topic_id, None) is not None:
            del self._lines[topic_id]
            self._changed(now)

    def _changed(self, now: Now) -> None:
        self._is_changed = True
        if not self._is_writing:
            self._broker.timers.set(self, max(now.mono, self._next_write_at))

    def expire(self, now: Now, out: Out) -> None:
        """Write the table. An empty table has no file."""
        if self._broker.store.committer.refusal:
            return
        self._is_changed = False
        self._is_writing = True
        if self._lines:
            out.do(Replace(TOPICS_FILE, with_checksum(b"".join(self._lines.values())), TopicsStored()))
        else:
            out.do(Remove(TOPICS_FILE, TopicsStored()))

    def stored(self, result: object, now: Now) -> None:
        """Handle the end of a write, which is repeated if the disk was full."""
        has_failed = isinstance(result, EffectFailed)
        self._is_writing = False
        self._next_write_at = now.mono + (RETRY_MS if has_failed else len(self.by_id) // TOPICS_PER_PAUSE_MS) * MS
        if self._is_changed or has_failed:
            self._changed(now)
