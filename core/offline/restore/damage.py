"""The damage that a restore has found in a backup or a bucket, and the records that it costs.

A bad object and a lost range are different things.  A damaged index costs no record, because the batches can be read
without it; a damaged segment costs only the batches whose checksums are wrong.

A restore may read an object several times, and from several threads.  So every method of `DamageReport` is one
assignment to a dictionary, and may be repeated.
"""

from typing import NamedTuple


class BadObject(NamedTuple):
    """An object of a bucket, or a file of a backup, that is proven absent or damaged."""

    name: str
    problem: str
    """What is wrong with the object, as the end of a sentence that begins with its name: "is missing" or "is damaged:
    ..."."""
    topic: str | None = None
    partition: int | None = None
    first_offset: int | None = None
    """With `last_offset`, the offsets that the object holds or describes.  Not all of them need be lost."""
    last_offset: int | None = None


class OffsetRange(NamedTuple):
    """The offsets of one partition from `first_offset` to `last_offset`, both included."""

    topic: str
    partition: int
    first_offset: int
    last_offset: int


class DamageReport:
    """All damage that one run of a restore has found."""

    def __init__(self) -> None:
        self.bad_objects: dict[str, BadObject] = {}
        self.lost: dict[OffsetRange, None] = {}
        """Offsets whose records cannot be read."""
        self.skipped_earlier: dict[OffsetRange, None] = {}
        """The offsets that an earlier, interrupted restore skipped as unreadable. Their records can be read now, but
        the restored partition lacks them."""
        self.in_doubt: dict[OffsetRange, None] = {}
        """The transactions whose commit or abort marker may be lost, each as the offsets from its first to its last
        intact record. The restore aborts them."""
        self.committed_in_doubt: dict[OffsetRange, None] = {}
        """The transactions whose marker may be lost, but for which the lost offsets have no space for a new one. The
        next marker of their producer commits them."""

    def __bool__(self) -> bool:
        return bool(self.bad_objects or self.lost or self.skipped_earlier or self.in_doubt)

    def lost_ranges(self) -> list[OffsetRange]:
        """All offsets whose records the restored topics lack because of damage."""
        return merged_ranges(self.lost | self.skipped_earlier)

    def fields(self) -> dict[str, list[dict[str, object]]]:
        """Return the damage report as fields for JSON output; empty if there is no damage."""
        if not self:
            return {}
        return {
            "bad_objects": [self.bad_objects[name]._asdict() for name in sorted(self.bad_objects)],
            "lost": [span._asdict() for span in self.lost_ranges()],
            "aborted_in_doubt": [span._asdict() for span in sorted(self.in_doubt)],
            "committed_in_doubt": [span._asdict() for span in sorted(self.committed_in_doubt)],
        }


class PartitionDamage(NamedTuple):
    """A `PartitionDamage` adds the damage of one partition to a `DamageReport`. Its methods take ranges of offsets from
    `first` up to, but not including, `end`."""

    report: DamageReport
    topic: str
    partition: int

    def add_bad_object(self, name: str, problem: str, first: int = 0, end: int = 0) -> None:
        """Report a missing or damaged object that held the offsets from `first` to before `end`. An empty range, the
        default, means that its offsets are not known."""
        offsets = (first, end - 1) if first < end else (None, None)
        self.report.bad_objects[name] = BadObject(name, problem, self.topic, self.partition, *offsets)

    def add_lost(self, first: int, end: int) -> None:
        self._add(self.report.lost, first, end)

    def add_skipped_earlier(self, first: int, end: int) -> None:
        self._add(self.report.skipped_earlier, first, end)

    def add_in_doubt(self, first: int, end: int) -> None:
        self._add(self.report.in_doubt, first, end)

    def add_committed_in_doubt(self, first: int, end: int) -> None:
        self._add(self.report.committed_in_doubt, first, end)

    def _add(self, ranges: dict[OffsetRange, None], first: int, end: int) -> None:
        if first < end:
            ranges[OffsetRange(self.topic, self.partition, first, end - 1)] = None


def merged_ranges(ranges: dict[OffsetRange, None]) -> list[OffsetRange]:
    """The ranges in order.  Those that overlap or touch become one."""
    merged: list[OffsetRange] = []
    for span in sorted(ranges):
        last = merged[-1] if merged else None
        is_same_partition = last is not None and (last.topic, last.partition) == (
            span.topic,
            span.partition,
        )
        if last is not None and is_same_partition and span.first_offset <= last.last_offset + 1:
            merged[-1] = last._replace(last_offset=max(last.last_offset, span.last_offset))
        else:
            merged.append(span)
    return merged
