"""This module adapts `sqlite3`, whose locks, clock and randomness are in C, to the simulation.

A connection waits for a lock on simulated time, so that the holder of the lock can go on. It is closed when its
process ends, which rolls its transaction back. SQL gets the simulated time and randomness.
"""

import os
import sqlite3
import time
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache, cached_property, partial
from typing import Any, Final

from odradek.sim.testing.in_process.files import check_written
from odradek.sim.testing.network.scheduler import SECOND, WALL_NS, calling_thread, scheduler

BUSY_RETRY_S: Final = 0.005
TIME_FUNCTIONS: Final = {"date": 0, "time": 0, "datetime": 0, "julianday": 0, "unixepoch": 0, "strftime": 1}
"""For each of SQLite's functions of dates and times: the position of its time value."""
KEYWORDS: Final = {"current_date": "date", "current_time": "time", "current_timestamp": "datetime"}
PARAMETERS: Final = ("timeout", "detect_types", "isolation_level", "check_same_thread", "factory", "cached_statements")
"""The positional parameters of `connect` after the first, without the last, which is `uri`."""

_real_connect: Final[Callable[..., Any]] = sqlite3.connect


def install() -> None:
    """Replace `sqlite3.connect`."""
    for module in (sqlite3, sqlite3.dbapi2):
        vars(module).update(connect=_connect)


class _Cursor(sqlite3.Cursor):
    connection: _Connection

    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        self.connection.when_unlocked(partial(super().execute, sql, parameters))
        if "busy_timeout" in sql.lower():
            self.connection.adopt_busy_timeout()
        return self

    def executemany(self, sql: str, parameters: Iterable[Any], /) -> Any:
        return self.connection.when_unlocked(partial(super().executemany, sql, list(parameters)))

    def executescript(self, script: str, /) -> Any:
        """Run the statements one by one, because only the one that meets a lock may be repeated."""
        self.connection.commit()
        isolation_level = self.connection.isolation_level
        self.connection.isolation_level = None
        try:
            statement = ""
            for piece in script.split(";"):
                statement += f"{piece};"
                if sqlite3.complete_statement(statement):
                    self.execute(statement).fetchall()
                    statement = ""
            return self.execute(statement.removesuffix(";"))
        finally:
            if isolation_level is not None:
                self.connection.isolation_level = isolation_level


class _Connection(sqlite3.Connection):
    busy_timeout_s = 5.0
    owner: object = None
    """The only thread that may use the connection, if `check_same_thread` is set. SQLite's own check is not used,
    because it would forbid closing the connection from the thread that kills its process."""

    def when_unlocked[T](self, operation: Callable[[], T]) -> T:
        """Repeat an operation while the database is locked, up to the connection's timeout."""
        if self.owner is not None and self.owner is not calling_thread():
            raise sqlite3.ProgrammingError("SQLite objects created in a thread can only be used in that same thread")
        deadline = time.monotonic() + self.busy_timeout_s
        while True:
            try:
                return operation()
            except sqlite3.OperationalError as error:
                if getattr(error, "sqlite_errorcode", 0) != sqlite3.SQLITE_BUSY or time.monotonic() >= deadline:
                    raise
            time.sleep(BUSY_RETRY_S)

    def adopt_busy_timeout(self) -> None:
        """Move a timeout that the application set with `PRAGMA busy_timeout` to `busy_timeout_s`, and reset SQLite's
        own to 0. Otherwise SQLite would wait for a lock in real time."""
        cursor = sqlite3.Cursor(self)
        (timeout_ms,) = cursor.execute("PRAGMA busy_timeout").fetchone()
        if timeout_ms:
            self.busy_timeout_s = timeout_ms / 1000
            cursor.execute("PRAGMA busy_timeout = 0").fetchall()

    def cursor(self, factory: Any = sqlite3.Cursor) -> Any:
        cursor = super().cursor(_combined(factory, _Cursor))
        self.cursors.add(cursor)
        return cursor

    @cached_property
    def cursors(self) -> weakref.WeakSet[sqlite3.Cursor]:
        return weakref.WeakSet()

    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Iterable[Any], /) -> Any:
        return self.cursor().executemany(sql, parameters)

    def executescript(self, script: str, /) -> Any:
        return self.cursor().executescript(script)

    def commit(self) -> None:
        self.when_unlocked(super().commit)

    def __exit__(self, kind: Any, error: Any, traceback: Any) -> Any:
        try:
            if kind is None:
                self.commit()
        finally:
            self.rollback()
        return False


@cache
def _combined(requested: type, simulated: type) -> type:
    """Return a class with the behaviour of the application's own subclass, on top of ours."""
    return simulated if issubclass(simulated, requested) else type(requested.__name__, (requested, simulated), {})


def _connect(database: Any, *arguments: Any, **options: Any) -> sqlite3.Connection:
    thread = calling_thread()
    if thread is None:
        return _real_connect(database, *arguments, **options)  # type: ignore[no-any-return]
    options |= zip((*PARAMETERS, "uri"), arguments, strict=False)
    factory = _combined(options.get("factory", sqlite3.Connection), _Connection)
    connection: _Connection = _real_connect(
        database, **options | {"timeout": 0, "check_same_thread": False, "factory": factory}
    )
    connection.busy_timeout_s = options.get("timeout", 5.0)
    connection.owner = thread if options.get("check_same_thread", True) else None
    if database not in ("", ":memory:") and not options.get("uri"):
        check_written(database)
    for name in TIME_FUNCTIONS:
        connection.create_function(name, -1, partial(_at_simulated_time, name), deterministic=True)
    for keyword, name in KEYWORDS.items():
        connection.create_function(keyword, 0, partial(_at_simulated_time, name))
    connection.create_function("random", 0, lambda: int.from_bytes(os.urandom(8), signed=True))
    connection.create_function("randomblob", 1, lambda size: os.urandom(max(1, size)))
    thread.process.at_exit(partial(_close, weakref.ref(connection)))
    return connection


def _close(reference: weakref.ref[_Connection]) -> None:
    """Close a connection, if it still exists, and first all its cursors. SQLite keeps the locks of a closed connection
    for as long as one of its cursors has rows left."""
    if (connection := reference()) is not None:
        for cursor in list(connection.cursors):
            with suppress(sqlite3.ProgrammingError):  # The application has closed the connection.
                sqlite3.Cursor.close(cursor)
        sqlite3.Connection.close(connection)


@cache
def _calculator() -> sqlite3.Connection:
    """Return an in-memory connection whose date and time functions are not replaced. The replacements use it to compute
    their results."""
    connection: sqlite3.Connection = _real_connect(":memory:", check_same_thread=False)
    return connection


def _at_simulated_time(name: str, *arguments: Any) -> Any:
    values = list(arguments)
    position = TIME_FUNCTIONS[name]
    if len(values) == position or str(values[position]).lower() == "now":
        now = datetime.fromtimestamp((WALL_NS + scheduler().world.now) / SECOND, UTC)  # A clock could switch threads.
        values[position : position + 1] = [now.replace(tzinfo=None).isoformat(" ", "milliseconds")]
    return _calculator().execute(f"SELECT {name}({', '.join('?' * len(values))})", values).fetchone()[0]
