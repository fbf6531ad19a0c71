"""The processor time and the memory of a process, read from /proc.

Knows: Linux's /proc.  Does not know: what the process runs.
"""

import contextlib
import math
import os

TICKS_PER_S = os.sysconf("SC_CLK_TCK")
MB = 1_000_000


def cpu_s(pid: int) -> float:
    """User and system seconds of all threads so far, in steps of one tick (10 ms)."""
    with open(f"/proc/{pid}/stat", encoding="utf-8") as stat:
        fields = stat.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_S


def family(pid: int) -> list[int]:
    """A process and its descendants."""
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/stat", "rb") as stat:
            children.setdefault(int(stat.read().rpartition(b")")[2].split()[1]), []).append(int(name))
    found = [pid]
    for one in found:
        found += children.get(one, [])
    return found


def broker_cpu_s(pid: int, routed: bool) -> float:
    """As `cpu_s`.  A broker that may have several nodes counts with its descendants; pid 0 gives NaN."""
    if not pid:
        return math.nan
    return sum(map(cpu_s, family(pid))) if routed else cpu_s(pid)


def cpu_fine_s(pid: int) -> float:
    """Seconds that the living threads ran, to the nanosecond; for a process at rest.  Falls back to ticks."""
    return sum(threads_s(pid).values()) or cpu_s(pid)


def threads_s(pid: int) -> dict[str, float]:
    """Seconds that each living thread ran, by its id.  Empty if the kernel keeps no such statistics."""
    found = {}
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/schedstat", encoding="utf-8") as schedstat:
            found[thread] = int(schedstat.read().split()[0]) / 1e9
    return found


def own_least_s(before: dict[str, float]) -> float:
    """How long the work of this process since `before` (`threads_s`) takes if it never waits: the time of its busiest
    thread, or of all threads spread over all cores."""
    spent = [seconds - before.get(thread, 0) for thread, seconds in threads_s(os.getpid()).items()]
    return max([*spent, sum(spent) / len(os.sched_getaffinity(0))]) or math.nan


def memory_mb(pid: int, field: str = "VmRSS") -> float:
    """Resident memory now (`VmRSS`) or at its highest (`VmHWM`), in MB of 10**6 bytes."""
    with open(f"/proc/{pid}/status", encoding="utf-8") as status:
        for line in status:
            if line.startswith(field + ":"):
                return int(line.split()[1]) * 1024 / MB
    raise RuntimeError(f"/proc/{pid}/status has no {field}")
