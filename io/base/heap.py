"""This module returns free memory of the C heap to the system: glibc keeps what was freed between blocks that are in
use. Its functions do nothing with other C libraries, or in a Python without ctypes."""

from contextlib import suppress

M_TRIM_THRESHOLD = -1
M_MMAP_THRESHOLD = -3
M_ARENA_MAX = -8

LARGE_BYTES = 3 << 19
"""A block of this size is larger than the usual batch with its request, so the busiest paths reuse their memory."""
KEPT_BYTES = 4 << 20
"""So much free memory stays at the top of a heap."""
ARENAS = 2

NO_GLIBC = (ImportError, OSError, AttributeError, TypeError)
"""The errors of a Python without ctypes, and of other C libraries. The last one is that of Windows."""


def trim() -> None:
    """Call glibc's `malloc_trim`."""
    with suppress(*NO_GLIBC):
        import ctypes  # noqa: PLC0415 - a Python may lack it

        ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))


def keep_little() -> None:
    """Have large blocks returned as soon as they are freed, and let threads share their heaps.

    By default, glibc gives each thread a heap of its own, and keeps in each heap twice the largest block that was ever
    freed. A few dozen threads that transfer objects then hold hundreds of megabytes.
    """
    with suppress(*NO_GLIBC):
        import ctypes  # noqa: PLC0415 - a Python may lack it

        mallopt = ctypes.CDLL(None).mallopt
        mallopt(M_MMAP_THRESHOLD, LARGE_BYTES)
        mallopt(M_TRIM_THRESHOLD, KEPT_BYTES)
        mallopt(M_ARENA_MAX, ARENAS)
