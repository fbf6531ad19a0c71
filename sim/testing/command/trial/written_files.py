"""This module looks at the files that the services of one run have written. It reads those of SQLite, and names the
others, so that a verdict does not take a service with a store in files for one that only reads.

Invariant: a file that holds the ids of inputs is named, whatever it is called.
"""

import os
import re
import sqlite3
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from odradek.sim.testing.command.trial.file_contents import Holds, InputFinder
from odradek.sim.testing.judging.fields import grouped
from odradek.sim.testing.judging.model import SETUP, Role, ServiceTest, Unseen
from odradek.sim.testing.judging.roles import matches
from odradek.sim.testing.observing.observed import START, program_of_life
from odradek.sim.testing.scenarios.kept import stem_of
from odradek.sim.testing.scenarios.runs import OUTPUT_FILE
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.services.stage import Stage, WrittenFile
from odradek.sim.testing.stores.sqlite_files import COMPANIONS, CommitWatch, Tables, is_sqlite, read_tables
from odradek.sim.testing.traced.commands import HOME_ALIAS

NO_STORE: Final = re.compile(
    r"\.(log|out|err|pid|lock|pyc|so|class|jsa)(\.[\d.-]+)?$|/(logs?|__pycache__|hsperfdata_\w*)/|health|heartbeat|liveness"
    r"|^\{home\}/\.",
    re.IGNORECASE,
)
"""A file with such a path is not named, unless it holds the ids of inputs."""
OWN_FOLDER: Final = re.compile(rf"{re.escape(HOME_ALIAS)}/\.[^/]*/")
"""The test keeps its own files, such as those of the stores, in the hidden folders of the run's directory."""
FILES_NAMED_MAX: Final = 3
UNREADABLE: Final = "the test cannot read it. Keep it in {home}, and describe a store with a `dump` that prints it"
ONLY_IDS: Final = "it holds the ids of inputs. If it is an output, describe a store with a `dump` that prints it"
WHOLE_INPUTS: Final = f"{UNREADABLE}. If it is only a log, accept it with --ignore"
IGNORED: Final = "it is ignored, as you have named it"


class WrittenFiles:
    """With `has_other_tables`, the name of each table of SQLite begins with that of its file."""

    def __init__(self, world: World, stage: Stage, has_other_tables: bool) -> None:
        self._world = world
        self._stage = stage
        self._has_other_tables = has_other_tables
        self._ready_ms = 0
        """The time at which the services were ready for their input."""
        self._initial: dict[str, Tables] = {}
        """What each SQLite file held at that time, by its real path."""
        self._initial_status: dict[str, tuple[int, int]] = {}
        """The size and the real time of each file in the directory of the run at that time."""

    def note_initial_state(self) -> None:
        """Remember the rows of the SQLite files, and record their commits as events from now on."""
        self._ready_ms = self._stage.observed.clock()
        self._initial_status = {path: _status_of(path) for path in self._files_in_home()}
        for file in self._sqlite_files():
            self._initial[file.real_path] = self._read(file, file.real_path)
            watch = CommitWatch(file.real_path, self._prefix(file), self._stage.observed, self._world.home)
            self._stage.watch([watch])

    def sqlite_tables(self) -> Iterator[tuple[Tables, Tables]]:
        """Yield the initial and the present tables of each SQLite file. Each instance may have a copy of its own."""
        for file in self._sqlite_files():
            if file.real_path not in self._initial:
                is_copy = not file.path.startswith(HOME_ALIAS) and is_sqlite(file.path)
                self._initial[file.real_path] = self._read(file, file.path) if is_copy else {}
            yield self._initial[file.real_path], self._read(file, file.real_path)

    def unread(self, test: ServiceTest, is_home_read: bool) -> dict[str, Unseen]:
        """Return the other files that were written since the first input, by their names in the verdict.
        `is_home_read` says that the user's own command prints the files in the directory of the run."""
        databases = {file.real_path + ending for file in self._sqlite_files() for ending in ("", *COMPANIONS)}
        finder = InputFinder(test.inputs)
        found: dict[str, Unseen] = {}
        for file in self._written(self._ready_ms + 1):
            if file.real_path in databases or (is_home_read and file.path.startswith(HOME_ALIAS)):
                continue
            path = _shown(file.path)
            if unseen := _description(path, finder.search(file.real_path), test.demands.names(Role.IGNORED)):
                found[path] = unseen if path not in found or unseen.may_hold_results else found[path]
        named: dict[str, Unseen] = {}
        for unseen, paths in grouped((found[path], path) for path in sorted(found)).items():
            names = [f"{paths[0]} and {len(paths) - 1} more"] if len(paths) > FILES_NAMED_MAX else paths
            named |= {f"the file {name}": unseen for name in names}
        return named

    def _written(self, since_ms: int) -> list[WrittenFile]:
        """The stage sees only the writes of traced services. Those of others show in the directory of the run."""
        instances = {service.name for service in self._world.services}
        seen = self._stage.written_files(since_ms)
        files = {file.real_path: file for file in seen if file.instance in instances or not since_ms}
        known = {file.real_path for file in self._stage.written_files()}
        for path in self._files_in_home():
            if path not in known and (not since_ms or self._initial_status.get(path) != _status_of(path)):
                alias = f"{HOME_ALIAS}/{os.path.relpath(path, os.path.realpath(self._world.home))}"
                files[path] = WrittenFile("", alias, path)
        return [file for file in files.values() if not OWN_FOLDER.match(file.path)]

    def _files_in_home(self) -> Iterator[str]:
        home = os.path.realpath(self._world.home)
        lives = (event.who for event in self._stage.observed.events if event.kind == START)
        outputs = {OUTPUT_FILE, *(f"{OUTPUT_FILE}-{stem_of(life)}" for life in lives)}
        for folder, subfolders, names in os.walk(home):
            subfolders[:] = sorted(name for name in subfolders if not name.startswith("."))
            for name in sorted(names):
                if not (folder == home and name in outputs):
                    yield os.path.join(folder, name)

    def _sqlite_files(self) -> list[WrittenFile]:
        """The private copies of a migration are left out, because each instance has got its own."""
        instances = {"", *(service.name for service in self._world.services)}
        written = (file for file in self._written(0) if not file.path.startswith(f"{HOME_ALIAS}/."))
        owned = (file for file in written if file.instance in instances or file.path.startswith(HOME_ALIAS))
        return [file for file in owned if is_sqlite(file.real_path)]

    def _prefix(self, file: WrittenFile) -> str:
        services = {program_of_life(service.name) for service in self._world.services}
        stem = re.sub(r"\W", "_", os.path.splitext(os.path.basename(file.path))[0])
        return f"{stem}." if self._has_other_tables or len(services) > 1 else ""

    def _read(self, file: WrittenFile, path: str) -> Tables:
        try:
            tables = read_tables(path, self._world.home)
        except sqlite3.Error as error:
            raise PromiseBroken(f"{SETUP}: SQLite cannot read the file {_shown(file.path)}: {error}") from None
        return {f"the table {self._prefix(file)}{name}": rows for name, rows in tables.items()}


def _description(path: str, holds: Holds, ignored_names: list[str]) -> Unseen | None:
    """Return what the verdict says about a file; None if it does not name it."""
    if holds is Holds.NO_IDS and NO_STORE.search(path):
        return None
    for name in ignored_names:
        if matches(name, f"the file {path}") or matches(name, f"the file {os.path.basename(path)}"):
            return Unseen(IGNORED, may_hold_results=False, ignored_as=name)
    if holds is Holds.IDS:
        return Unseen(ONLY_IDS, may_hold_results=False)
    return Unseen(WHOLE_INPUTS if holds is Holds.WHOLE_INPUTS else UNREADABLE)


def _status_of(path: str) -> tuple[int, int]:
    with suppress(OSError):
        status = os.lstat(path)
        return status.st_size, status.st_mtime_ns
    return 0, 0


def _shown(path: str) -> str:
    """Return a path as the user would write it."""
    return path.replace(HOME_ALIAS, "{home}", 1).removeprefix(f"{os.getcwd()}/")
