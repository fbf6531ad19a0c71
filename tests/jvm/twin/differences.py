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
    minor: bool = False
    lines: Sequence[str] = ()
    sometimes: Sequence[str] = ()


TABLE = {
    subject: [Difference(**entry) for entry in entries]
    for subject, entries in tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8")).items()
}
"""The entries by their subject."""

PATTERNS = [pattern for entries in TABLE.values() for entry in entries for pattern in entry.lines]
"""Those that every run of the pinned seeds must match."""

_ACCEPTED = PATTERNS + [pattern for entries in TABLE.values() for entry in entries for pattern in entry.sometimes]


def accepted_by(line):
    """The patterns that match this line of a comparison from its start."""
    return [pattern for pattern in _ACCEPTED if re.match(pattern, line)]
