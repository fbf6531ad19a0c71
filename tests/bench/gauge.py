"""This module reads the processor time and the memory of a process from Linux's /proc."""

import contextlib
import math
import os
import time
from functools import cache
from pathlib import Path

MB = 1_000_000


def cpu_s(pid: int) -> float:
    """User and system seconds of all threads so far, from the clock of that process (`clock_getcpuclockid`)."""
    return time.clock_gettime(~pid << 3 | 2)


def system_s(pid: int) -> float:
    """The part of `cpu_s` that the process has spent in the operating system, in the resolution of a clock tick."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[12]) / os.sysconf("SC_CLK_TCK")


def ended_children_s(pid: int) -> float:
    """User and system seconds of the children for which the process has waited."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def family(pid: int) -> list[int]:
    """A process and its descendants."""
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/stat", "rb") as stat:
            children.setdefault(int(stat.read().rpartition(b")")[2].split()[1]), []).append(int(name))
    found = [pid]
    for parent in found:
        found += children.get(parent, [])
    return found


def threads_s(pid: int) -> dict[str, float]:
    """Seconds that each living thread ran, by its id.  Empty if the kernel keeps no such statistics."""
    found = {}
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/schedstat", encoding="utf-8") as schedstat:
            found[thread] = int(schedstat.read().split()[0]) / 1e9
    return found


def jit_s(pid: int) -> float:
    """Seconds that the compiler threads of a JVM ran, or 0 for another process.  The JVM must keep these threads."""
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in compiler_threads(pid)) / 1e9


@cache
def compiler_threads(pid: int) -> list[Path]:
    """The directories in /proc of a JVM's compiler threads, which are named after their ids."""
    found = []
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            if "CompilerThre" in (thread / "comm").read_text():  # Linux keeps 15 characters of a name.
                found.append(thread)
    return found


def idle_s() -> float:
    """Seconds for which the cores of the machine had nothing to run, summed over all cores."""
    idle, waiting_for_disk = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(waiting_for_disk)) / os.sysconf("SC_CLK_TCK")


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


def read_mb(pid: int) -> float:
    """The megabytes that a process has read from files so far, also from the page cache."""
    return int(Path(f"/proc/{pid}/io").read_text().split()[1]) / MB
