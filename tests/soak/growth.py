"""This module decides whether the memory, the descriptors or a queue of one process grow without an end.

It lists the metrics to watch, and distinguishes growth from warm-up and from bursts. The first third of a life is
warm-up. The rest is cut into windows, and only the lowest value of each counts. A quantity grows if that value rises by
more than an allowance, by at least a tenth of the whole rise from each window to the next, and at the end at least half
as fast as at the beginning.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

SCRAPES_MIN = 60
"""A life with fewer is not judged."""

WINDOWS = 4
MB = 1_000_000

ALLOWED = {
    "resident memory without indexes": 8 * MB,
    "descriptors without data files": 16,
    "odradek_memory_bytes": MB,
    "odradek_unsent_bytes": MB,
    "odradek_parked_requests": 32,
    "odradek_queued_node_requests": 32,
    "odradek_queue_length": 64,
    "kafka_network_requestchannel_requestqueuesize": 32,
}
"""The growth after warm-up that is accepted."""


def quantities(metrics: Mapping[str, float]) -> dict[str, float]:
    """What is watched of one scrape.  A soak deletes no records, so the caches of open files and of indexes grow up to
    their own bounds: they are subtracted.  Raises KeyError if a metric is missing."""
    found = {key: value for key, value in metrics.items() if _name(key) in ALLOWED}
    resident = metrics.get("process_resident_memory_bytes") or metrics["odradek_peak_memory_bytes"]
    found["resident memory without indexes"] = resident - found.pop("odradek_memory_bytes{table=indexes}")
    found["descriptors without data files"] = metrics["process_open_fds"] - metrics["odradek_open_files"]
    if missing := ALLOWED.keys() - map(_name, found):
        raise KeyError(*missing)
    return found


def growing(life: Sequence[Mapping[str, float]], allowed: Mapping[str, int] = ALLOWED) -> Iterator[str]:
    """A sentence for each quantity that grows, from the `quantities` of one process at regular intervals.
    `allowed` has the accepted growth of each quantity."""
    if len(life) < SCRAPES_MIN:
        return
    size = len(life) * 2 // 3 // WINDOWS
    windows = [life[at : at + size] for at in range(len(life) - WINDOWS * size, len(life), size)]
    for key in life[-1]:
        lowest = [min(scrape[key] for scrape in window) for window in windows]
        rises = [after - before for before, after in pairwise(lowest)]
        if allowed[_name(key)] < sum(rises) < 10 * min(rises) and rises[-1] >= rises[0] / 2:
            yield f"{key} keeps growing: {', '.join(f'{value:,.0f}' for value in lowest)}"


def _name(key: str) -> str:
    return key.partition("{")[0]
