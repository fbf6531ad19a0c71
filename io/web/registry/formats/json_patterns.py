"""The regular expressions of a JSON Schema.

Invariant: a client's pattern runs in RE2, whose time is linear, or else with a time limit.
"""

import math
import re
from collections.abc import Callable
from typing import Any

import re2  # type: ignore[import-untyped]

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief

PROGRAM_BYTES_MAX = 1 << 20
CHARS_MAX = 10_000
FLAWS = ("missing ]", "missing )", "unexpected )", "no argument for repetition operator", "trailing \\")
"""The errors of RE2 that are errors in Java too.  Others may only mean that RE2 lacks a feature."""
BACKTRACKING_S = 0.005
"""A backtracking search gets this much time at first, and ten times more whenever it has paid for it."""
REPETITIONS_MAX = 100_000
"""The library `regex` unrolls a repetition with a count, so nested ones can take any amount of memory."""


def matcher(pattern: str) -> Callable[[str], bool]:
    """Return the function that says whether a pattern occurs in a text. Raises `InvalidSchema` if it cannot be run."""
    if (program := compiled(pattern)) is not None:
        return lambda text: program.search(text) is not None
    backtracking = _backtracking(pattern)

    def occurs_in(text: str) -> bool:
        for timeout_s in (BACKTRACKING_S, 10 * BACKTRACKING_S, 100 * BACKTRACKING_S):
            try:
                spend(50)
                return backtracking.search(text, timeout=timeout_s) is not None
            except TimeoutError:
                spend(round(timeout_s * 1e6))
        raise InvalidSchema(f"the pattern '{brief(pattern)}' takes too long")

    return occurs_in


def _backtracking(pattern: str) -> Any:
    """Compile a pattern that RE2 cannot run. As in ECMAScript, `\\d` and `\\w` are ASCII, and `$` is the very end."""
    import regex  # type: ignore[import-untyped]  # noqa: PLC0415 - rarely used

    spend(500 + 20 * len(pattern))
    counts = [(group, int(digits[:9])) for group, digits in re.findall(r"([)}]?)\{0*([1-9][0-9]*)", pattern)]
    repetitions = math.prod(count for group, count in counts if group) * (
        1 + sum(n for group, n in counts if not group)
    )
    try:
        if len(pattern) > CHARS_MAX or repetitions > REPETITIONS_MAX:
            raise ValueError("it is too large")
        strict = re.sub(r"\\.|\[(?:[^]\\]|\\.)*+]|\$", lambda token: r"\Z" if token[0] == "$" else token[0], pattern)
        return regex.compile(strict, 0 if re.search(r"\\[pP]", pattern) else regex.ASCII, cache_pattern=False)
    except (regex.error, ValueError) as error:
        raise InvalidSchema(f"the pattern '{brief(pattern)}' cannot be checked: {error}") from None


def compiled(pattern: str) -> Any:
    """Compile a pattern with RE2. Returns None if RE2 cannot run it, for example because it has a look-ahead."""
    try:
        return _compile(pattern, PROGRAM_BYTES_MAX)
    except re2.error:
        return None


def flaw_of(pattern: str) -> str:
    """Return the reason why the pattern is not a valid regular expression, or "" if it may be valid."""
    try:
        _compile(pattern, 1000)  # Too little for a program: it is only parsed.
    except re2.error as error:
        why = error.args[0].decode(errors="replace")
        if why.startswith("invalid character class range") and "\\" not in why:
            return "a range ends before it begins"
        return next((flaw for flaw in FLAWS if why.startswith(flaw)), "")
    return ""


def _compile(pattern: str, bytes_max: int) -> Any:
    if len(pattern) > CHARS_MAX:
        raise re2.error(b"pattern too large")
    classes = pattern.count("\\p") + pattern.count("\\P")  # Each has hundreds of ranges.
    spend(20 + len(pattern) // 4 + 100 * classes + bytes_max // 2000)
    options = re2.Options()
    options.log_errors, options.max_mem = False, bytes_max
    return re2.compile(pattern, options)
