"""This module reads the SQLite files of the services.

It reads a copy, in which SQLite may roll back or replay a journal. So it takes no lock that a service could notice.
"""

import json
import os
import shutil
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

from odradek.sim.testing.observing.observed import Observed
from odradek.sim.testing.observing.watching import Probe
from odradek.sim.testing.stores.front import Front
from odradek.sim.testing.stores.recorder import DELETE, INSERT, UPDATE, Recorder, Write, shortened

MAGIC: Final = b"SQLite format 3\0"
JOURNALS: Final = ("-journal", "-wal")
COMPANIONS: Final = (*JOURNALS, "-shm")
"""The endings of the files that SQLite keeps beside a database."""
HEADER_BYTES: Final = 48
"""A commit changes this part of the database, of its journal, or of the index of its write-ahead log."""
WATCHED_BYTES_MAX: Final = 4 << 20
"""A larger file is read only for the verdict, and not after each commit."""
TABLES: Final = r"""select name from sqlite_master
    where type = 'table' and name not like 'sqlite\_%' escape '\' and sql not like 'create virtual%' order by name"""

Tables = dict[str, Counter[str]]
"""The rows of each table, as JSON."""

_open: Final = os.open
"""The real `os.open`, since this module also runs during the turns of a service."""


def is_sqlite(path: str) -> bool:
    return _beginning(path).startswith(MAGIC)


def read_tables(path: str, scratch: str) -> Tables:
    """Return the committed rows of a file. `scratch` is a directory for its copy. Raises sqlite3.Error."""
    directory = f"{scratch}/.sqlite"  # A random name would take randomness from a service inside this process.
    os.mkdir(directory)
    try:
        for ending in ("", *JOURNALS):
            with suppress(FileNotFoundError):
                shutil.copyfile(path + ending, f"{directory}/copy{ending}")
        with closing(sqlite3.Connection(f"{directory}/copy")) as database:
            database.text_factory = _text
            database.execute("pragma synchronous = off")
            return {name: Counter(_rows(database, name)) for (name,) in database.execute(TABLES).fetchall()}
    finally:
        shutil.rmtree(directory)


def _rows(database: sqlite3.Connection, table: str) -> Iterator[str]:
    cursor = database.execute('select * from "' + table.replace('"', '""') + '"')
    names = [column[0] for column in cursor.description]
    for values in cursor:
        yield json.dumps(dict(zip(names, values, strict=True)), default=_text)


def _text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def _beginning(path: str) -> bytes:
    try:
        descriptor = _open(path, os.O_RDONLY | os.O_NONBLOCK)
    except OSError:
        return b""
    try:
        return os.read(descriptor, HEADER_BYTES)
    except OSError:
        return b""
    finally:
        os.close(descriptor)


class CommitWatch(Probe):
    """This probe turns the changes of one file into commits of the process that is running."""

    def __init__(self, path: str, prefix: str, observed: Observed, scratch: str) -> None:
        self._path = path
        self._scratch = scratch
        self._front = Front(os.path.basename(path), observed)
        self._front.prefixes[""] = prefix
        self._headers = self._read_headers()
        self._tables = read_tables(path, scratch)

    def record_changes(self, life: str) -> None:
        headers = self._read_headers()
        if headers == self._headers:
            return
        self._headers = headers
        try:
            if os.stat(self._path).st_size > WATCHED_BYTES_MAX:
                return
            tables = read_tables(self._path, self._scratch)
        except OSError, sqlite3.Error:  # The service is replacing the file. The next change shows the result.
            return
        writes = [write for name, rows in tables.items() for write in _writes(name, self._tables.get(name), rows)]
        self._tables = tables
        if writes:
            Recorder(self._front, life).commit(writes)

    def _read_headers(self) -> list[bytes]:
        return [_beginning(self._path + ending) for ending in ("", "-journal", "-shm")]


def _writes(table: str, before: Counter[str] | None, after: Counter[str]) -> Iterator[Write]:
    added = after - (before or Counter())
    removed = (before or Counter()) - after
    verb = UPDATE if added and removed else INSERT if added else DELETE
    for row in (added or removed).elements():
        text = shortened(f"{verb} {table} {row}")
        yield Write(verb, table, row, text, is_request=False, adds_row=verb == INSERT, removes=verb == DELETE)
