"""This module summarises what led to a failure: the faults, and what they did to the group and its offsets.

It recognises the usual patterns by which services lose or repeat records, whatever the scenario asserted.

Invariant: each line states something that was seen on the wire, and what follows from it for any service.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from odradek.sim.testing.observed import (
    ASSIGNED,
    COMMIT,
    COMMIT_SENT,
    CRASH,
    DEFECT,
    DELIVERY,
    FAULT,
    REFUSED,
    TRANSACTION,
    WITHOUT_OFFSETS,
    Event,
    Partition,
    named,
    spans,
)

LINES_OF_A_KIND: Final = 3
FAULT_LINES: Final = 12
SOON_MS: Final = 1000


class Line(NamedTuple):
    """This is one line of the summary. Lines that report the same pattern have the same `kind`."""

    ms: int
    kind: str
    text: str


def story(events: Sequence[Event]) -> list[str]:
    """Return the lines of the summary in time order, with only the first few of each pattern."""
    lines = [*_plain(events), *_committed_before_death(events), *_repeats(events), *_returns(events)]
    shown: list[Line] = []
    left_out = 0
    for line in sorted(dict.fromkeys(lines), key=lambda line: line.ms):
        if sum(earlier.kind == line.kind for earlier in shown) < (
            FAULT_LINES if line.kind == FAULT else LINES_OF_A_KIND
        ):
            shown.append(line)
        else:
            left_out += 1
    more = [f"and {left_out} more of these kinds"] if left_out else []
    return [*(f"{line.ms / 1000:7.2f} s  {line.text}" for line in shown), *more]


def _plain(events: Sequence[Event]) -> Iterator[Line]:
    for event in events:
        if event.kind in (FAULT, CRASH, REFUSED):
            yield Line(event.ms, event.kind, f"{event.who} {event.text}")
        elif event.kind == DEFECT:
            yield Line(event.ms, DEFECT, f"{event.who} {event.text}. This is a defect of the library, not of your code")


def _committed_before_death(events: Sequence[Event]) -> Iterator[Line]:
    """A life that ends just after it committed all that it had received has lost what it had not finished."""
    received: dict[str, dict[Partition, range]] = {}
    last: dict[str, Event] = {}
    paused_ms: dict[str, int] = {}
    for event in events:
        if event.kind == DELIVERY:
            received.setdefault(event.who, {}).update(event.offsets)
        elif event.kind == COMMIT_SENT:
            last[event.who] = event
        elif event.kind == FAULT and event.detail == "pause":
            paused_ms[event.who] = event.ms
        elif event.kind == CRASH or (event.kind == FAULT and event.detail in ("kill", "stop")):
            commit, spans_received = last.get(event.who), received.get(event.who, {})
            if commit is None:
                continue
            if event.ms - commit.ms > SOON_MS and not 0 <= paused_ms.get(event.who, -1) - commit.ms <= SOON_MS:
                continue
            passed = {at: spans_received[at] for at in commit.offsets if at in spans_received}
            if passed := {at: span for at, span in passed.items() if span.start < commit.offsets[at].start}:
                text = (
                    f"  {event.ms - commit.ms} ms earlier it had sent a commit past {spans(passed)}. What it had not "
                    "processed of these is lost: commit after processing"
                )
                yield Line(event.ms, "early commit", text)


def _repeats(events: Sequence[Event]) -> Iterator[Line]:
    """Records that reach a second life of the group, with the reason why the first had not committed them."""
    received: dict[tuple[str, Partition], Event] = {}
    reasons: dict[str, str] = {}
    for event in events:
        if event.kind == COMMIT:
            reasons.pop(event.who, None)
        elif event.kind == TRANSACTION and event.tag == WITHOUT_OFFSETS:
            reasons[event.who] = (
                "had committed a transaction without its offsets, so the output stays and the input is read again: "
                "send the offsets to the transaction"
            )
        elif event.kind == FAULT and event.detail in ("kill", "stop", "pause", "cut"):
            reasons.setdefault(event.who, f"{event.text} before it committed them")
        elif event.kind == REFUSED:
            reasons.setdefault(event.who, "could not commit them")
        elif event.kind == DELIVERY:
            for partition, span in event.offsets.items():
                before = received.get((event.detail, partition))
                received[event.detail, partition] = event
                if before is not None and before.who != event.who and span.start < before.offsets[partition].stop:
                    again = {partition: range(span.start, min(span.stop, before.offsets[partition].stop))}
                    why = reasons.get(before.who, "had not committed them")
                    yield Line(
                        event.ms, f"repeat {why[:20]}", f"{event.who} received {spans(again)} again: {before.who} {why}"
                    )


def _returns(events: Sequence[Event]) -> Iterator[Line]:
    """A partition that comes back to a life after another has worked on it."""
    readers: dict[tuple[str, Partition], list[str]] = {}
    for event in events:
        for partition in event.offsets:
            before = readers.setdefault((event.detail, partition), [])
            if event.kind == DELIVERY and before[-1:] != [event.who]:
                before.append(event.who)
            elif event.kind == ASSIGNED and event.who in before[:-1] and before[-1] != event.who:
                text = (
                    f"{event.who} got {named(partition)} back after {before[-1]} had read it. State that it kept "
                    "across the revocation is stale"
                )
                yield Line(event.ms, "return", text)
