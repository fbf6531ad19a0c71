"""This module carries two kinds of warnings from a node to the program that has started it for a user.

One kind is about the node's settings. The other is a *hazard*: `emulate.kafka` has let a group skip records, or get
aborted ones. The node's log has both, but that of a test is removed unread, and its level and format are the user's.
So the node also appends them to a file that its starter names in a variable, which earlier releases ignore.

Invariant: a node without such warnings creates no file. A warning that was appended survives a kill of the node.
"""

import os
import weakref
from collections.abc import Iterable
from contextlib import suppress

from odradek.io.base.private_files import private_opener

FILE_VARIABLE = "ODRADEK_STARTER_FILE"
SETTING, HAZARD = "setting", "hazard"
"""The kinds of warnings. Each line of the file has the kind, a blank, and a sentence."""

KEPT_MAX = 1000
"""How many warnings of one kind a process writes or remembers."""
SHOWN_MAX = 20

_hazards_of_process: dict[str, None] = {}
_readers: weakref.WeakSet[WarningReader] = weakref.WeakSet()


class WarningWriter:
    """The node's end of the file."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._written: dict[str, set[str]] = {SETTING: set(), HAZARD: set()}

    def write(self, kind: str, sentence: str) -> None:
        """Append a sentence of printable characters, unless it is a repeat."""
        written = self._written[kind]
        if sentence not in written and len(written) < KEPT_MAX:
            written.add(sentence)
            with suppress(OSError), open(self._path, "ab", opener=private_opener) as file:
                file.write(f"{kind} {sentence}\n".encode())


class WarningReader:
    """The starter's end of the file. It remembers the warnings of all starts of one node, without repeats."""

    def __init__(self) -> None:
        self.path = ""
        self._position = 0
        self._sentences: dict[str, dict[str, None]] = {SETTING: {}, HAZARD: {}}
        _readers.add(self)

    def follow(self, path: str) -> None:
        """Begin to read this file before a start. If a killed starter has left it behind, it is removed."""
        if path != self.path:
            self.path = path
            self._remove_file()

    def read(self, kind: str) -> list[str]:
        """Return all warnings of this kind so far."""
        with suppress(OSError), open(self.path, "rb") as file:
            file.seek(self._position)
            while (line := file.readline()).endswith(b"\n"):
                self._position += len(line)
                its_kind, _, sentence = line[:-1].decode(errors="replace").partition(" ")
                _remember(self._sentences.get(its_kind, {}), [sentence])
            remember_hazards(self._sentences[HAZARD])
        return list(self._sentences[kind])

    def close(self) -> None:
        """Read the rest of the file, and remove it."""
        self.read(HAZARD)
        self._remove_file()
        self.path = ""

    def _remove_file(self) -> None:
        self._position = 0
        with suppress(OSError):
            os.remove(self.path)


def remember_hazards(hazards: Iterable[str]) -> None:
    """Add to what `hazards_of_process` returns."""
    _remember(_hazards_of_process, hazards)


def hazards_of_process() -> list[str]:
    """Return the hazards of all brokers and simulations that this process has started, for pytest's summary."""
    for reader in list(_readers):
        reader.read(HAZARD)
    return list(_hazards_of_process)


def abridged(hazards: Iterable[str]) -> list[str]:
    """Return the lines that show these hazards to a user: no repeats, and at most `SHOWN_MAX` of them."""
    lines = list(dict.fromkeys(hazards))
    if len(lines) > SHOWN_MAX:
        return [*lines[:SHOWN_MAX], "Further warnings of this kind are not shown."]
    return lines


def _remember(known: dict[str, None], sentences: Iterable[str]) -> None:
    for sentence in sentences:
        if len(known) < KEPT_MAX:
            known[sentence] = None
