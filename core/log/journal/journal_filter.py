"""This module removes all entries of some topics from a commit journal that is no longer in use, and may be damaged.

An intact frame is written again without these entries. In a damaged part of the file no length can be trusted, so the
entries there are found by the pattern of their headers. The entries of other logs keep their bytes, and everything else
in that part becomes zeros: nothing shows that those bytes are not records of an erased topic.

Invariant: the result has every intact entry of every other log, and a journal that names none of the topics is not
changed.
"""

import re
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.log.journal import journal
from odradek.core.types import Buffer, FileName, TopicId

ENTRY_WORK: Final = 3
"""The units of work for one entry (see `base.work`)."""
BYTES_PER_WORK: Final = 100

SEARCH_BYTES: Final = 64 * 1024
"""How much of a damaged part is searched in one slice."""

_NAME: Final = rb"[0-9a-f]{32}-\d"
_NAME_BYTES: Final = 34
"""The length of a match of `_NAME`, which is the beginning of the name of a partition's log."""


class FilteredJournal(NamedTuple):
    """The result of `without_topics`."""

    data: bytes | None
    """The new content of the file; None if the journal names none of the topics."""
    topics: frozenset[TopicId]
    """The other topics that the journal names."""


class _Filter:
    """The state of one pass over a journal."""

    def __init__(self, data: Buffer, erased: frozenset[TopicId]) -> None:
        self.view = memoryview(data)
        self.erased = {topic_id.hex() for topic_id in sorted(erased)}
        self.named: set[str] = set()
        """The ids, in hexadecimal, that the names of the entries so far begin with."""
        self.chunks: list[Buffer] = []
        self._erased_by_half = {half: topic for topic in sorted(self.erased) for half in (topic[:16], topic[16:])}

    def keeps(self, log_name: str) -> bool:
        """Note the topic of an entry, and return whether the entry stays."""
        topic = log_name.partition("-")[0]
        self.named.add(topic)
        return topic not in self.erased

    def add_frame(self, stored: journal.StoredFrame, salt: int) -> Sliced[None]:
        """Add an intact frame."""
        entries = list(stored.entries(self.view))
        kept = [entry for entry in entries if self.keeps(entry.name)]
        if len(kept) == len(entries):
            self.chunks.append(self.view[stored.position : stored.end])
        else:
            self.chunks.append(b"".join(journal.frame_with_sequence(salt, stored.sequence, kept).chunks))
        yield ENTRY_WORK * (1 + len(entries)) + (stored.end - stored.position) // BYTES_PER_WORK

    def add_damaged(self, start: int, end: int) -> Sliced[None]:
        """Add the bytes between two intact frames. An entry there ends where its header says, or at the next header."""
        headers = yield from self._headers(start, end)
        position = start
        for header, limit in zip(headers, [*headers[1:], end], strict=False):
            name_at = header + journal.ENTRY_HEADER.size
            _, name_size, _, _, size = journal.ENTRY_HEADER.unpack_from(self.view, header)
            topic = bytes(self.view[name_at : name_at + 32]).decode()
            # The damage may have changed a digit of the id.
            if self.keeps(self._erased_by_half.get(topic[:16]) or self._erased_by_half.get(topic[16:]) or topic):
                entry_end = min(name_at + name_size + size, limit)
                self.chunks += (bytes(header - position), self.view[header:entry_end])
                position = entry_end
            yield ENTRY_WORK
        self.chunks.append(bytes(end - position))

    def _headers(self, start: int, end: int) -> Sliced[list[int]]:
        """Return the positions of what looks like the header of an entry, followed by the name of a log."""
        pattern, headers = re.compile(_NAME), []
        for position in range(start + journal.ENTRY_HEADER.size, end, SEARCH_BYTES):
            for match in pattern.finditer(self.view, position, min(end, position + SEARCH_BYTES + _NAME_BYTES - 1)):
                header = match.start() - journal.ENTRY_HEADER.size
                kind, name_size, *_ = journal.ENTRY_HEADER.unpack_from(self.view, header)
                if journal.RANGE <= kind <= journal.SWAP and _NAME_BYTES <= name_size < 2 * _NAME_BYTES:
                    headers.append(header)
            yield SEARCH_BYTES // BYTES_PER_WORK
        return headers


def salt_of(file: FileName) -> int | None:
    """Return the salt of a commit journal, in whatever folder it lies; None if the file is no journal."""
    match = journal.JOURNAL_NAME.fullmatch(f"journal/{file.rpartition('/')[2]}")
    return None if match is None or int(match[2], 16) >= 2**63 else int(match[2], 16)


def without_topics(data: Buffer, salt: int, erased: frozenset[TopicId]) -> Sliced[FilteredJournal]:
    """Return the content of a journal without the entries of the `erased` topics."""
    result = _Filter(data, erased)
    position = 0
    for stored in journal.intact_frames(data, salt):
        if position < stored.position:
            yield from result.add_damaged(position, stored.position)
        yield from result.add_frame(stored, salt)
        position = stored.end
    yield from result.add_damaged(position, len(data))
    others = (topic for topic in sorted(result.named - result.erased) if re.fullmatch("[0-9a-f]{32}", topic))
    is_changed = not result.named.isdisjoint(result.erased)
    return FilteredJournal(b"".join(result.chunks) if is_changed else None, frozenset(map(bytes.fromhex, others)))
