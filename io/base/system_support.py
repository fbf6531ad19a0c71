"""This module says whether the operating system is Unix, and how to refuse what is not ported to Windows."""

import io
import os
from typing import TextIO

UNIX = hasattr(os, "pread")
"""False on Windows."""


def not_ported(feature: str) -> str:
    """Return the message for a command or a feature that does not work on Windows."""
    return f"{feature} needs Linux or macOS: on Windows, use it in WSL (wsl --install)"


def write_as_on_unix(stream: TextIO | None) -> None:
    """Let a standard stream write UTF-8, and end lines with LF. Windows would use its code page, and CR LF."""
    if not UNIX and isinstance(stream, io.TextIOWrapper):
        stream.reconfigure(encoding="utf-8", errors="replace", newline="\n")
