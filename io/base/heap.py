"""This module returns free memory of the C heap to the system: glibc keeps what was freed between blocks that are in
use."""

from contextlib import suppress


def trim() -> None:
    """Call glibc's `malloc_trim`. Does nothing with other C libraries, or in a Python without ctypes."""
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # noqa: PLC0415 - a Python may lack it

        ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))
