"""This module writes the properties files that the container image derives from variables."""

from collections.abc import Mapping
from pathlib import Path

from odradek.io.broker.startup.process import escaped


def write_settings(path: Path, settings: Mapping[str, str]) -> None:
    """Write a properties file.  Only its owner can read it, because it may contain passwords."""
    path.touch(0o600)
    path.write_text("".join(f"{escaped(name)}={escaped(value)}\n" for name, value in settings.items()), "utf-8")
