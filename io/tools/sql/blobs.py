"""This module holds many byte strings as positions in one buffer, and as an Arrow array, without a Python object for
each. It uses Arrow's C data interface, because arro3 makes binary arrays only from lists.

Invariant: no array that leaves this file points into Python's memory.
"""

import ctypes
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ctypes import POINTER, PYFUNCTYPE, c_char_p, c_int, c_int64, c_ssize_t, c_void_p, py_object, pythonapi
from functools import cache

import numpy as np
from arro3.core import Array, DataType
from numpy.typing import NDArray

Numbers = NDArray[np.int64]
Flags = NDArray[np.bool_]

BYTES = DataType.large_binary()


class Blobs:
    """A column of byte strings in one buffer. `starts` and `ends` are in order. Where `present` is false, the string is
    None and has no bytes."""

    def __init__(self, data: bytes, starts: Numbers, ends: Numbers, present: Flags) -> None:
        self.present = present
        self._data = data
        self._starts = starts
        self._ends = ends

    @classmethod
    def of(cls, strings: Sequence[bytes | None]) -> Blobs:
        filled = [string or b"" for string in strings]
        sizes = np.fromiter(map(len, filled), np.int64, len(filled))
        present, ends = sizes > 0, np.cumsum(sizes)
        if not present.all():
            present = np.array([string is not None for string in strings], np.bool_)
        return cls(b"".join(filled), ends - sizes, ends, present)

    def __getitem__(self, chosen: slice) -> Blobs:
        return Blobs(self._data, self._starts[chosen], self._ends[chosen], self.present[chosen])

    def first_bytes(self) -> NDArray[np.uint8]:
        """The first byte of each string that is not empty."""
        return np.frombuffer(self._data, np.uint8)[self._starts[self._starts < self._ends]]

    def as_list(self) -> list[bytes | None]:
        if not self.present.any():
            return [None] * len(self.present)
        data, spans = self._data, zip(self._starts.tolist(), self._ends.tolist(), strict=True)
        strings: list[bytes | None] = [data[start:end] for start, end in spans]
        for number in np.flatnonzero(~self.present).tolist():
            strings[number] = None
        return strings

    def as_arrow(self) -> Array:
        if not self.present.any():
            return nulls(len(self.present), BYTES)
        return _gathered(self._data, self._starts, self._ends, self.present)


def nulls(count: int, kind: DataType) -> Array:
    return _nothing(count.bit_length()).slice(0, count).cast(kind)


@cache
def _nothing(bits: int) -> Array:
    return Array([None] * (1 << bits), BYTES)


@contextmanager
def content(strings: Array) -> Iterator[tuple[Numbers, NDArray[np.uint8]]]:
    """Expose the buffers of an array that `as_arrow` returned: the positions at which each string begins and the last
    one ends, and the bytes of all strings. Both are the array's own memory, so do not keep them after the block."""
    _, capsule = strings.__arrow_c_array__()
    exported = _opened(capsule, _CAPSULE_NAME).contents
    assert (strings.type, exported.offset) == (BYTES, 0)
    bounds = _memory(exported.buffers[1], 8 * (exported.length + 1)).view(np.int64)
    yield bounds, _memory(exported.buffers[2], int(bounds[-1]))


def _memory(address: int | None, size: int) -> NDArray[np.uint8]:
    return np.frombuffer(_view(address, size, _WRITABLE) if size else b"", np.uint8)


class _ArrowArray(ctypes.Structure):
    _fields_ = (
        *((name, c_int64) for name in ("length", "null_count", "offset", "n_buffers", "n_children")),
        ("buffers", POINTER(c_void_p)),
        *((name, c_void_p) for name in ("children", "dictionary", "release", "private_data")),
    )


_CAPSULE_NAME = b"arrow_array"
_capsule = PYFUNCTYPE(py_object, c_void_p, c_char_p, c_void_p)(("PyCapsule_New", pythonapi))
_opened = PYFUNCTYPE(POINTER(_ArrowArray), py_object, c_char_p)(("PyCapsule_GetPointer", pythonapi))
_view = PYFUNCTYPE(py_object, c_void_p, c_ssize_t, c_int)(("PyMemoryView_FromMemory", pythonapi))
_WRITABLE = 0x200
_NO_RELEASE = ctypes.cast(pythonapi.Py_IsInitialized, c_void_p)
"""The release callback for Arrow: a C function that has no effect, because Python owns the buffers. A callback written
in Python could swallow a KeyboardInterrupt."""


def _gathered(data: bytes, starts: Numbers, ends: Numbers, present: Flags) -> Array:
    """Build an Arrow array of the slices of `data` from `starts` to `ends`. Arrow allows no gaps between strings, so
    the gaps first become strings too, and `take` then copies every second string."""
    count = len(starts)
    cuts = np.empty(2 * count + 1, np.int64)
    cuts[:-1:2], cuts[1::2], cuts[-1] = starts, ends, len(data)
    assert cuts[0] >= 0
    assert (cuts[:-1] <= cuts[1:]).all(), "Arrow does not check its offsets"
    missing = 2 * (count - int(np.count_nonzero(present)))
    valid = np.packbits(present.repeat(2), bitorder="little") if missing else None
    addresses = None if valid is None else valid.ctypes.data, cuts.ctypes.data, ctypes.cast(c_char_p(data), c_void_p)
    buffers = (c_void_p * 3)(*addresses)
    borrowed = _ArrowArray(length=2 * count, null_count=missing, n_buffers=3, buffers=buffers, release=_NO_RELEASE)
    capsule = _capsule(ctypes.addressof(borrowed), _CAPSULE_NAME, None)
    with_gaps = Array.from_arrow_pycapsule(BYTES.__arrow_c_schema__(), capsule)
    return with_gaps.take(Array(np.arange(0, 2 * count, 2)))
