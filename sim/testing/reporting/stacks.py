"""This module shortens the stacks that a stalled service has printed, for its report. The timeline has all lines.

Go and the JVM print every thread, and most of those belong to the runtime. A report leaves out the frames of the
runtime, and the threads that have no others. The patterns only select what is shown.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from odradek.sim.testing.observing.observed import STACK, Event

THREAD: Final = re.compile(r'(goroutine \d+) .*?(\[.*\]):$|(".*") ')
"""The line with which Go or the JVM begins a thread. Its groups are the name, and in Go the state."""
GO_FRAME: Final = re.compile(r"(\S+)\(.*\)\n\t(?:.*/)?(\S+:\d+)")
JAVA_FRAME: Final = re.compile(r"\tat ([^(\n]+)\((.*)\)")
OF_RUNTIME: Final = re.compile(r"(runtime|internal|sync|syscall|os/signal|java|jdk|sun)[./]")
THREADS_MAX: Final = 30
FRAMES_MAX: Final = 5
"""Of a deeper stack, a report shows the innermost frames and the outermost one."""
LINES_MAX: Final = 40
"""The most lines that a report shows of a dump in an unknown format."""


def stacks_of(events: Sequence[Event]) -> list[str]:
    """Return a section of the report for each process that has printed its stacks."""
    dumps: dict[str, list[str]] = {}
    for event in events:
        if event.kind == STACK:
            dumps.setdefault(event.who, []).append(event.text)
    lines = []
    for life, dump in dumps.items():
        shown = list(_shortened(dump)) or dump[:LINES_MAX]
        lines += [f"Where {life} stands:", *(f"  {line}" for line in shown), ""]
    return lines


def _shortened(dump: list[str]) -> Iterator[str]:
    """Yield the lines for the threads of a dump. Threads with the same frames are shown once."""
    starts = [(position, match) for position, line in enumerate(dump) if (match := THREAD.match(line))]
    ends = [*(position for position, _ in starts[1:]), len(dump)]
    threads: dict[tuple[str, ...], list[str]] = {}
    for (start, match), end in zip(starts, ends, strict=False):
        text = "\n".join(dump[start:end])
        calls = JAVA_FRAME.findall(text) or GO_FRAME.findall(text)
        if frames := tuple(f"{function} ({source})" for function, source in calls if not OF_RUNTIME.match(function)):
            threads.setdefault(frames, []).append(" ".join(filter(None, match.groups())))
    for frames, names in list(threads.items())[:THREADS_MAX]:
        yield names[0] + f", and {len(names) - 1} more" * (len(names) > 1)
        is_deep = len(frames) > FRAMES_MAX
        shown = (*frames[: FRAMES_MAX - 1], "…", frames[-1]) if is_deep else frames
        yield from (f"    {frame}" for frame in shown)
    if len(threads) > THREADS_MAX:
        yield f"and {len(threads) - THREADS_MAX} more, which the timeline has"
