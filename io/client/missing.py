"""This module collects the parts that a result lacks, so that a partial result never looks like a complete one.

A part is missing because a request has failed and the caller goes on without it (`Results.available`), because the
broker that has it is down and was never asked (`admin/fenced.py`), or because the broker hides it from the user. The
code that meets such a case notes it here. The command runner and the console's page frame are `collecting`, and report
all parts, so no command or page needs code of its own for that.

Invariant: noting a part fails nothing, and has no effect unless somebody collects. No part names a hidden item.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum, auto
from typing import NamedTuple

SUBJECTS_MAX = 1000
"""Parts with further subjects are counted under one subject."""


class Impact(Enum):
    """What a missing part means for the result."""

    ESSENTIAL = auto()
    """The main result is incomplete. A command exits with 1."""
    OPTIONAL = auto()
    """Only a column or a remark is affected. A command warns."""
    HIDDEN = auto()
    """The result is complete for this user, but the cluster has more. A command warns."""


class MissingPart(NamedTuple):
    """Something that a result lacks. `subject` is a plural, such as "the groups of broker 2"."""

    subject: str
    reason: str
    impact: Impact
    further_reasons: int = 0

    def __str__(self) -> str:
        if self.impact is Impact.HIDDEN:
            return f"this covers only the {self.subject} that this user may describe; the cluster has others"
        more = f" (and {self.further_reasons} more)" if self.further_reasons else ""
        return f"{self.subject} are not shown: {self.reason}{more}"


_PARTS: ContextVar[dict[tuple[str, Impact], MissingPart] | None] = ContextVar("missing parts", default=None)
"""The parts of the innermost `collecting` block. Tasks inherit it, and other threads do not."""
_IMPACT: ContextVar[Impact] = ContextVar("impact of missing parts", default=Impact.ESSENTIAL)


@contextmanager
def _setting[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


@contextmanager
def collecting() -> Iterator[None]:
    """Collect the parts that the block and its tasks note. Call `noted` inside the block to get them."""
    with _setting(_PARTS, {}), _setting(_IMPACT, Impact.ESSENTIAL):
        yield


@contextmanager
def optional() -> Iterator[None]:
    """Mark a block whose results are only a column or a remark: nothing that it lacks is essential."""
    with _setting(_IMPACT, Impact.OPTIONAL):
        yield


@contextmanager
def ignored() -> Iterator[None]:
    """Collect nothing in a block whose result has a list of its own of what it lacks, as a health report does."""
    with _setting(_PARTS, None):
        yield


def is_collecting() -> bool:
    """Whether it is worth a request to find out what is missing."""
    return _PARTS.get() is not None


def note(subject: str, reason: object) -> None:
    """Note that the result lacks `subject`, which is essential outside of an `optional` block."""
    _add(MissingPart(subject, str(reason), _IMPACT.get()))


def note_hidden(subject: str) -> None:
    """Note that the broker has hidden some items from this user. `subject` is their kind, such as "topics"."""
    _add(MissingPart(subject, "", Impact.HIDDEN))


def _add(part: MissingPart) -> None:
    parts = _PARTS.get()
    if parts is None:
        return
    if len(parts) >= SUBJECTS_MAX and (part.subject, part.impact) not in parts:
        part = part._replace(subject="further parts")
    first = parts.setdefault((part.subject, part.impact), part)
    if part.reason != first.reason:
        parts[part.subject, part.impact] = first._replace(further_reasons=first.further_reasons + 1)


def noted() -> list[MissingPart]:
    """The parts that were noted so far, one for each subject."""
    return list((_PARTS.get() or {}).values())


def has_essential(parts: Iterable[MissingPart]) -> bool:
    return any(part.impact is Impact.ESSENTIAL for part in parts)
