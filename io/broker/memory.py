"""This module finds the target for a node's memory, returns freed memory to the system, and measures what is in use.

Only anonymous memory counts. The kernel takes back the pages of code and of the page cache when it needs them.
"""

import gc
import mmap
import time
from collections.abc import Mapping
from typing import Final

import trio

from odradek.core.config.memory import MEMORY_TARGET
from odradek.core.config.setting import read
from odradek.core.config.values import BrokerConfig
from odradek.core.events import MemoryMeasured
from odradek.core.limits import MIB
from odradek.io.base import container, heap
from odradek.io.broker.driver import Hub

CHECK_S: Final = 5.0
QUIET_CPU_S: Final = 0.25
"""A node is quiet if it has used less processor time than this since the last check."""
GROWTH_BYTES: Final = 4 * MIB
"""A quiet node that has not grown by this much since it last returned memory has nothing to return."""
TIGHT_PERCENT: Final = 75
"""Beyond this part of its target, a node returns memory even while it is busy."""

SPARE_PERCENT: Final = 70
"""Up to this part of its target, a node lets requests on slow lines take more memory. The rest is for work that may
begin before they end, such as compaction."""

AMPLE_BYTES: Final = 1024 * MIB
"""From this target on, a busy node can afford to keep freed memory, which it then reuses sooner."""

SUPERVISOR_BYTES: Final = 32 * MIB
"""The memory of the process of `odradek cluster serve` itself."""


def with_target(properties: Mapping[str, str]) -> dict[str, str]:
    """Return a node's settings, with the limit of its container as the default of `memory.target.bytes`."""
    limit = None if MEMORY_TARGET.name in properties else container.memory_limit()
    return {**properties} if limit is None else {**properties, MEMORY_TARGET.name: str(limit)}


def with_divided_target(properties: Mapping[str, str], nodes: int) -> dict[str, str]:
    """Return the settings for each node of a machine, whose target they share equally. Raises `ConfigError`."""
    settings = with_target(properties)
    target = read(MEMORY_TARGET, settings.get(MEMORY_TARGET.name, "-1"))
    assert isinstance(target, int)
    if target > 0:
        settings[MEMORY_TARGET.name] = str(max(1, (target - SUPERVISOR_BYTES) // nodes))
    return settings


def tune_heap(config: BrokerConfig) -> None:
    """Let the C library keep little freed memory if the node has a small target. With tiered storage it does so too,
    because each thread that transfers objects would keep memory of its own."""
    if config.remote_storage_url or 0 < config.memory_target_bytes < AMPLE_BYTES:
        heap.keep_little()


def anonymous_bytes(process: int | str = "self") -> int:
    """Return the resident anonymous memory of a process; 0 if it has ended, or if the system does not report it."""
    try:
        with open(f"/proc/{process}/statm", "rb") as file:
            _, resident, shared, *_ = file.read().split()
    except OSError, ValueError:
        return 0
    return (int(resident) - int(shared)) * mmap.PAGESIZE


class MemoryWatch:
    """The task that returns a node's freed memory, and reports its use to the node while that is near the target."""

    def __init__(self, hub: Hub, target_bytes: int) -> None:
        self._hub = hub
        self._target_bytes = target_bytes
        self._cpu_s = time.process_time()
        self._lowest_bytes = anonymous_bytes()
        """The least memory that the node has had since it last returned memory while it was quiet."""

    async def run(self) -> None:
        """Check the memory regularly, until the task is cancelled."""
        while True:
            await trio.sleep(CHECK_S)
            self.check()

    def spare_bytes(self) -> int:
        """Return how much the node may still grow for requests on slow lines. It is negative if the node has too much,
        and 0 if it has no target, or the system does not report its memory."""
        own_bytes = anonymous_bytes() if self._target_bytes > 0 else 0
        return SPARE_PERCENT * self._target_bytes // 100 - own_bytes - self._worker_bytes() if own_bytes else 0

    def _worker_bytes(self) -> int:
        worker = None if self._hub.cleaning is None else self._hub.cleaning.process
        return 0 if worker is None else anonymous_bytes(worker.pid)

    def check(self) -> None:
        """Return memory if the node has become quiet or is near its target. Otherwise keep it, because a busy node
        would need it again at once."""
        cpu_s = time.process_time()
        is_quiet = cpu_s - self._cpu_s < QUIET_CPU_S
        self._cpu_s = cpu_s
        own_bytes = anonymous_bytes()
        self._lowest_bytes = min(self._lowest_bytes, own_bytes)
        worker_bytes = self._worker_bytes()
        is_tight = 0 < TIGHT_PERCENT * self._target_bytes <= 100 * (own_bytes + worker_bytes)

        if is_tight:
            gc.collect(1)  # A node collects seldom. The oldest generation is left out, because that would pause it.
        if is_tight or (is_quiet and own_bytes >= self._lowest_bytes + GROWTH_BYTES):
            heap.trim()
            own_bytes = anonymous_bytes()
            if is_quiet:
                self._lowest_bytes = own_bytes
        if is_tight and self._hub.why is None:  # The node is not stopping.
            self._hub.net.events.append(MemoryMeasured(own_bytes + worker_bytes))
            self._hub.ring()
