"""This module reads the memory limit of the container or service in which this process runs, from its control group."""

from collections.abc import Iterator
from contextlib import suppress

UNLIMITED_BYTES = 1 << 60
"""Version 1 of control groups shows "no limit" as a number above this one."""


def memory_limit(root: str = "") -> int | None:
    """Return the lowest memory limit of this process's control group and its ancestors, in bytes. Returns None without
    a limit, and on other systems than Linux. `root` stands before all paths."""
    limits = []
    for path, prefix in _limit_files(root):
        with suppress(OSError, ValueError), open(path, "rb") as file:  # Version 2 shows "no limit" as "max".
            limits += [int(line.removeprefix(prefix)) for line in file if line.startswith(prefix)]
    return min([limit for limit in limits if 0 < limit < UNLIMITED_BYTES], default=None)


def _limit_files(root: str) -> Iterator[tuple[str, bytes]]:
    """Yield the files that may hold a limit, each with the text that precedes the limit on its line.

    A container often has its own group mounted as the top of the hierarchy, under another name than the one that it is
    told. That top is among the ancestors. The groups above it are hidden, and only version 1 shows their lowest limit.
    """
    try:
        with open(f"{root}/proc/self/cgroup", encoding="utf-8", errors="surrogateescape") as file:
            memberships = [line.rstrip("\n").split(":", 2) for line in file if line.count(":") >= 2]
    except OSError:
        return
    for _, controllers, group in memberships:
        names = group.rstrip("/").split("/")
        for ancestor in ["/".join(names[:depth]) for depth in range(1, len(names) + 1)]:
            if not controllers:
                yield f"{root}/sys/fs/cgroup{ancestor}/memory.max", b""
                yield f"{root}/sys/fs/cgroup{ancestor}/memory.high", b""
            elif "memory" in controllers.split(","):
                yield f"{root}/sys/fs/cgroup/memory{ancestor}/memory.limit_in_bytes", b""
                yield f"{root}/sys/fs/cgroup/memory{ancestor}/memory.stat", b"hierarchical_memory_limit "
