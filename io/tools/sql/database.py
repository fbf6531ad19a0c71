"""Opens DuckDB in memory, so that it downloads nothing and sees no variable of Python."""

from collections.abc import Iterator
from contextlib import contextmanager

import duckdb

from odradek.io.base.errors import Failed


class QueryError(Failed):
    """A statement is invalid or has failed; the text is for the user."""


class Outage(Failed):
    """A registry, a catalog or a storage has failed in a way that may pass."""


def connect(**settings: str | int | bool) -> duckdb.DuckDBPyConnection:
    """Open an in-memory DuckDB database with these settings. Times are shown in UTC. Nothing is spilled to disk unless
    `temp_directory` is set."""
    off = ("autoinstall_known_extensions", "autoload_known_extensions", "python_enable_replacements")
    database = duckdb.connect(config={"temp_directory": "", **dict.fromkeys(off, False), **settings})
    database.execute("set TimeZone = 'UTC'; set enable_progress_bar = false")
    return database


@contextmanager
def interruptible() -> Iterator[None]:
    """Turn DuckDB's "Query interrupted" error into a KeyboardInterrupt. In the main thread, DuckDB replaces the
    exception of a signal handler with that RuntimeError."""
    try:
        yield
    except RuntimeError as error:
        if str(error) != "Query interrupted":
            raise
        raise KeyboardInterrupt from None
