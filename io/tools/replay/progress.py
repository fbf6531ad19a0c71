"""The offsets of the dead letters that a replay has sent, in the form in which `--group` commits them.

The committed offset alone says where the next replay begins. The letters before it may also have been skipped, so the
metadata of the commit lists those that were sent, as in `replayed 0-4,7-7`. The console marks them in its lists.

While a replay sends, the metadata ends like `sending up to 19`. If the next replay finds that, the earlier one was
interrupted, and may have sent letters that it has not committed.
"""

import re

PREFIX = "replayed "
RANGES_MAX = 100
"""Older ranges are forgotten, so that the text fits into `offset.metadata.max.bytes` (4,096 by default)."""
RANGE = re.compile(r"([0-9]{1,19})-([0-9]{1,19})")
SENDING = re.compile(r"sending up to ([0-9]{1,19})$")


class SentOffsets:
    """The newest offsets of one partition whose letters were sent. Metadata of another form is taken as empty."""

    def __init__(self, metadata: str = "") -> None:
        pairs = RANGE.findall(metadata) if metadata.startswith(PREFIX) else []
        self._ranges = [range(int(first), int(last) + 1) for first, last in pairs[-RANGES_MAX:]]
        sending = SENDING.search(metadata)
        self.sending_up_to = int(sending[1]) if sending else None
        """The last offset that a replay is going to send; None if that replay has finished."""

    def __contains__(self, offset: int) -> bool:
        return any(offset in offsets for offsets in self._ranges)

    def add(self, offset: int) -> None:
        """Add an offset. Letters with only transaction markers between them count as separate ranges."""
        if self._ranges and self._ranges[-1].stop == offset:
            self._ranges[-1] = range(self._ranges[-1].start, offset + 1)
        else:
            self._ranges = [*self._ranges, range(offset, offset + 1)][-RANGES_MAX:]

    def metadata(self) -> str:
        ranges = ",".join(f"{offsets.start}-{offsets.stop - 1}" for offsets in self._ranges)
        sending = "" if self.sending_up_to is None else f" sending up to {self.sending_up_to}"
        return ((PREFIX + ranges if ranges else "") + sending).strip()
