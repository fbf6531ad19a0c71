"""Spans of simulated time, and the arithmetic that the excuses need."""

from collections.abc import Iterable
from typing import NamedTuple

from odradek.core.types import Instant


class Span(NamedTuple):
    """The time for which one fault has lasted, or will last. A fault of one instant has a span without length."""

    began: Instant
    until: Instant
    fault: str


def merged(spans: Iterable[Span], tail_ns: int = 0) -> list[Span]:
    """Lengthen each span by `tail_ns`, and join those that touch. A joined span is named after its first fault."""
    result: list[Span] = []
    for span in sorted(spans):
        if result and span.began <= result[-1].until:
            result[-1] = result[-1]._replace(until=max(result[-1].until, span.until + tail_ns))
        else:
            result.append(span._replace(until=span.until + tail_ns))
    return result


def covered_ns(spans: Iterable[Span], since: Instant, until: Instant, tail_ns: int = 0) -> int:
    """Return how much of the time from `since` to `until` the spans cover, each lengthened by `tail_ns`."""
    return sum(max(0, min(until, span.until) - max(since, span.began)) for span in merged(spans, tail_ns))


def overlaps(groups: Iterable[Iterable[Span]], count: int, fault: str, tail_ns: int = 0) -> list[Span]:
    """Return the times that at least `count` of the groups cover at once, under the name `fault`. Each span of a group
    is first lengthened by `tail_ns`."""
    spans = [span for group in groups for span in merged(group, tail_ns)]
    edges = sorted([(span.began, False) for span in spans] + [(span.until, True) for span in spans])
    result = []
    depth = 0
    began = 0
    for time, is_end in edges:
        if is_end and depth == count:
            result.append(Span(began, time, fault))
        depth += -1 if is_end else 1
        if not is_end and depth == count:
            began = time
    return result
