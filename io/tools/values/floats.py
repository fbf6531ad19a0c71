"""This module prints binary floating-point numbers with the digits that they have, and detects rounding."""

import math
from decimal import Decimal
from struct import Struct

NOT_FINITE = ("nan", "inf", "-inf", "NaN", "Infinity", "-Infinity")
"""JSON has no such numbers, so they are written as these strings."""

_FLOAT = Struct("<f")


def as_float32(number: float) -> float:
    """The nearest number that 32 bits can hold. Raises OverflowError."""
    return float(_FLOAT.unpack(_FLOAT.pack(number))[0])


def shortest_float32(number: float) -> float:
    """The shortest decimal that stands for a 32-bit float: 0.1, and not 0.10000000149011612."""
    if math.isfinite(number):
        for digits in (6, 7, 8, 9):
            shorter = float(f"{number:.{digits}g}")
            if abs(shorter) < 3.40282356e38 and as_float32(shorter) == number:
                return shorter
    return number


def is_rounded(written: Decimal, stored: float) -> bool:
    """Whether `stored` differs from the number that was written, in one of the digits that were written.

    No binary number is exactly 0.1, but 0.1 is not rounded in this sense, and neither is 0.10000000000000001."""
    if not math.isfinite(stored):
        return written.is_finite()
    digits = min(len(written.as_tuple().digits), 800)
    return written not in (Decimal(repr(stored)), Decimal(f"{stored:.{digits - 1}e}"))


def is_rounded_as(written: Decimal, bits: int) -> bool:
    """Whether a float of 32 or 64 bits rounds the number. Raises OverflowError if it is too large for 32 bits."""
    if bits == 64:
        return is_rounded(written, float(written))
    stored = as_float32(float(written))
    return is_rounded(written, stored) and is_rounded(written, shortest_float32(stored))
