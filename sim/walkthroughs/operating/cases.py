"""This module reads the tables in which walkthroughs list settings, each with the outcome that is promised.

A line has the form `NAME=VALUE & NAME=VALUE => OUTCOME WORDS`. A line `with NAME=VALUE & ...` gives settings that the
following lines share, until the next empty line. The words must occur in the message or the value that results.
"""

from collections.abc import Iterator
from typing import NamedTuple


class Case(NamedTuple):
    """One line of a table, with the settings that it shares with others."""

    settings: dict[str, str]
    outcome: str
    words: str


def settings_in(text: str) -> dict[str, str]:
    """Parse `NAME=VALUE & NAME=VALUE`."""
    return dict(entry.split("=", 1) for entry in text.split(" & ") if entry)


def cases_in(table: str) -> Iterator[Case]:
    shared: dict[str, str] = {}
    for line in table.splitlines():
        if not line:
            shared = {}
        elif line.startswith("with "):
            shared |= settings_in(line.removeprefix("with "))
        else:
            settings, result = line.split("=> ")
            outcome, _, words = result.partition(" ")
            yield Case(shared | settings_in(settings.removesuffix(" ")), outcome, words)
