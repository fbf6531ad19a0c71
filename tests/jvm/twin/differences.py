"""The accepted differences from Kafka, read from `differences.toml`."""

import re
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple


class Difference(NamedTuple):
    """An entry of the table.  The head of the file explains the fields."""

    what: str
    kafka: str
    here: str
    why: str
    emulated: str | bool
    minor: bool = False
    lines: Sequence[str] = ()
    sometimes: Sequence[str] = ()


TABLE = {
    subject: [Difference(**entry) for entry in entries]
    for subject, entries in tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8")).items()
}
"""The entries by their subject."""


def remaining(emulates):
    """The differences of a broker with `emulate.kafka`, or of one without it."""
    return [entry for entries in TABLE.values() for entry in entries if not (emulates and entry.emulated)]


def expected_patterns(emulates):
    """The patterns that every run of the pinned seeds must match."""
    return [pattern for entry in remaining(emulates) for pattern in entry.lines]


def accepted_by(line, emulates=False):
    """The patterns that match this line of a comparison from its start."""
    patterns = [pattern for entry in remaining(emulates) for pattern in (*entry.lines, *entry.sometimes)]
    return [pattern for pattern in patterns if re.match(pattern, line)]
