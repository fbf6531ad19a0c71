"""This module has the journal of a run, and the rules that judge it.

A run fails on a failed command, on a lost or doubled record, on a symptom without a cause, and if a drawn procedure has
not run or a ledger has not advanced during it.  Times are seconds since 1970, as in the logs of the nodes.
"""

import math
import re
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple, TextIO


class Entry(NamedTuple):
    """One record of a ledger.  Its value is unique in that ledger."""

    partition: int
    offset: int
    value: str


class Symptom(NamedTuple):
    """A warning of a node, a finding of health, a sentence about an application, or a refused command."""

    earliest: float
    latest: float
    """A health check or a command takes time, so the symptom was present at some moment between these two times."""
    text: str


class Cause(NamedTuple):
    """Something that the operator does, with the symptoms that it explains."""

    name: str
    patterns: tuple[str, ...]
    """Regular expressions for the beginnings of the symptoms' texts.  `{subject}` stands for the node, topic or group
    on which the operator works."""
    lingers_s: float = 0
    """For how long after its end the cause still explains these symptoms."""


@dataclass
class Episode:
    """The time during which a cause explains its symptoms."""

    cause: Cause
    subject: object
    began: float
    ended: float = math.inf

    def explains(self, symptom: Symptom) -> bool:
        if symptom.latest < self.began or symptom.earliest > self.ended + self.cause.lingers_s:
            return False
        return any(re.match(pattern.format(subject=self.subject), symptom.text) for pattern in self.cause.patterns)


@dataclass
class Journal:
    """All that a run has observed.  Several threads append to it."""

    file: TextIO
    """Gets the commands with their output, for the reader of a failure."""
    failures: list[str] = field(default_factory=list)
    """What nothing can explain, such as a failed request or a lost record."""
    symptoms: list[Symptom] = field(default_factory=list)
    episodes: list[Episode] = field(default_factory=list)
    progress: dict[str, dict[str, int]] = field(default_factory=dict)
    """For each finished procedure, the number of records that each ledger has gained during it."""

    def log(self, text: str) -> None:
        self.file.write(f"{_clock(time.time())} {text.rstrip()}\n")
        self.file.flush()

    @contextmanager
    def causing(self, cause: Cause, subject: object = "") -> Iterator[None]:
        """Declare that the steps in this block may cause these symptoms."""
        episode = Episode(cause, subject, time.time())
        self.episodes.append(episode)
        self.log(f"begins: {cause.name} {subject}")
        try:
            yield
        finally:
            episode.ended = time.time()
            self.log(f"ends: {cause.name} {subject}")

    def compare(self, reader: str, acknowledged: Iterable[Entry], read: Sequence[Entry]) -> None:
        """Note a failure unless the reader has got each acknowledged record once, at its partition and offset."""
        if lost := sorted(set(acknowledged) - set(read)):
            self.failures.append(f"{reader} lacks {len(lost)} acknowledged records, first {lost[0]}")
        if doubled := [value for value, count in Counter(entry.value for entry in read).items() if count > 1]:
            self.failures.append(f"{reader} has {len(doubled)} records more than once, first {doubled[0]!r}")

    def verdict(self, procedures: Iterable[str]) -> list[str]:
        """Return a sentence for each reason to fail a run for which these procedures were drawn."""
        unexplained = [
            f"without a cause at {_clock(symptom.latest)}: {symptom.text}"
            for symptom in sorted(self.symptoms)
            if not any(episode.explains(symptom) for episode in self.episodes)
        ]
        return [*self.failures, *unexplained, *_missing_progress(procedures, self.progress)]


def _missing_progress(procedures: Iterable[str], progress: Mapping[str, Mapping[str, int]]) -> Iterator[str]:
    for procedure in procedures:
        if procedure not in progress:
            yield f"{procedure} has not run to its end"
        for ledger, records in progress.get(procedure, {}).items():
            if not records:
                yield f"the ledger {ledger} has not advanced during {procedure}"


def _clock(moment: float) -> str:
    return datetime.fromtimestamp(moment, UTC).time().isoformat("milliseconds")
