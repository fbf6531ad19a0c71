"""The regular expressions of a JSON Schema.

Invariant: a client's pattern runs only in RE2, whose time is linear.
"""

from typing import Any

import re2  # type: ignore[import-untyped]

from odradek.io.web.registry.budget import spend

PROGRAM_BYTES_MAX = 1 << 20
CHARS_MAX = 10_000
FLAWS = ("missing ]", "missing )", "unexpected )", "no argument for repetition operator", "trailing \\")
"""The errors of RE2 that are errors in Java too.  Others may only mean that RE2 lacks a feature."""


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
