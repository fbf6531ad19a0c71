"""This module counts the records that a command could not read, write or show exactly, and words its warnings.

Invariant: the memory is bounded, however many records and reasons there are. The counts are never cut.
"""

from collections.abc import Callable, Iterable, Sequence

from odradek.io.base.errors import Failed
from odradek.io.tools.values.model import Loss

EXAMPLES_MAX = 5
REASONS_MAX = 20
OTHER_REASONS = "other reasons"
NOT_DECODED, NOT_EXACT = "did not decode", "lost information"


class Losses:
    """The count of inexact records, by reason. With `strict`, the first one raises `error` instead.

    A *location* tells the user where a record is: `TOPIC:PARTITION@OFFSET`, or `line 7` of an input.
    """

    def __init__(self, strict: bool = False, error: Callable[[str], Failed] = Failed) -> None:
        self._strict = strict
        self._error = error
        self._counts: dict[tuple[str, str], tuple[int, list[str]]] = {}
        """The key is an outcome (`NOT_DECODED` or `NOT_EXACT`) and the text of a reason. The value is the number of
        such records, and the locations of the first `EXAMPLES_MAX` of them."""

    def add_undecoded(self, reason: str, locations: Sequence[str], count: int = 1) -> None:
        """Count `count` records that could not be decoded at all. `locations` name the first few of these records, as
        examples."""
        if self._strict:
            raise self._error(f"the record {locations[0]} does not decode: {reason}")
        self._count(NOT_DECODED, reason, locations, count)

    def add_inexact(self, reason: str, locations: Sequence[str], count: int = 1) -> None:
        """Count records of which a part was rounded, replaced by NULL, or not read."""
        if self._strict:
            raise self._error(f"the record at {locations[0]} is not exact: {reason}")
        self._count(NOT_EXACT, reason, locations, count)

    def add(self, part: str, losses: Iterable[Loss], location: str) -> None:
        """Count the losses in the "key" or the "value" of one record, each reason once."""
        for loss in dict.fromkeys(losses):
            self.add_inexact(f"the {part}: {loss}", [location])

    def sentences(self, only: str | None = None) -> list[str]:
        """Return one warning for each reason, with the number of records and the locations of the first few. If `only`
        is `NOT_DECODED` or `NOT_EXACT`, return only the warnings of that kind."""
        sentences = []
        for (outcome, reason), (count, locations) in self._counts.items():
            examples = ", ".join(locations) + ", …" * (count > len(locations))
            if only in (None, outcome):
                sentences.append(f"{count} record{'s' * (count > 1)} {outcome} ({examples}): {reason}")
        return sentences

    def _count(self, outcome: str, reason: str, locations: Sequence[str], count: int) -> None:
        if (outcome, reason) not in self._counts and len(self._counts) >= REASONS_MAX:
            reason = OTHER_REASONS
        counted, examples = self._counts.get((outcome, reason), (0, []))
        self._counts[outcome, reason] = counted + count, [*examples, *locations][:EXAMPLES_MAX]


def location(topic: str, partition: int, offset: int) -> str:
    """The location of a record in a warning."""
    return f"{topic}:{partition}@{offset}"
