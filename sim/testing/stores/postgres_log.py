"""This module follows the write-ahead log of one PostgreSQL database through logical decoding.

The log has exactly the rows that a transaction has committed, whether a statement, a trigger or a function wrote them.
A replication connection streams it through the plugin `test_decoding`. Its process runs right after the one that has
committed, so each transaction is known to belong to that process.

Invariant: no service can notice the reader. It takes none of the server's time, randomness or process ids.
"""

import _socket
import re
from contextlib import suppress
from typing import Final

from odradek.sim.testing.stores import postgres_wire
from odradek.sim.testing.stores.lockstep import Lockstep, ServerProcess
from odradek.sim.testing.stores.recorder import DELETE, INSERT, UPDATE, Write, shortened

READ_BYTES: Final = 1 << 16
DATA_HEADER_BYTES: Final = 24
"""An XLogData message has two positions and a time before its text."""
ROW: Final = re.compile(r"table (.+?): (INSERT|UPDATE|DELETE): (.*)", re.DOTALL)
COLUMN: Final = re.compile(r'("[^"]*"|[^\s\["]+)\[.*?\]:(\'(?:[^\']|\'\')*+\'|\S+)', re.DOTALL)
VERBS: Final = {"INSERT": INSERT, "UPDATE": UPDATE, "DELETE": DELETE}

Transactions = dict[ServerProcess, list[list[Write]]]
"""The rows of each committed transaction that no connection has claimed yet, by the process that has committed it."""


class LogReader:
    """A reader adds the transactions of one database to `transactions`, until the server stops. If the server cannot
    decode its log, for example because the plugin is not installed, it adds none."""

    def __init__(
        self, server: Lockstep, socket_path: str, user: str, database: str, transactions: Transactions
    ) -> None:
        self._transactions = transactions
        self._received = bytearray()
        self._rows: list[Write] = []
        self._socket = _socket.socket(_socket.AF_UNIX)
        self._socket.connect(socket_path)
        self._socket.settimeout(0)  # Non-blocking.
        slot = f"odradek_{len(server.followers)}"
        settings = {"user": user, "database": database, "replication": "database", "wal_sender_timeout": "0"}
        self._commands = [
            f"CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL test_decoding NOEXPORT_SNAPSHOT",
            f"START_REPLICATION SLOT {slot} LOGICAL 0/0",
        ]
        """What is yet to be sent, each when the server is ready for a query."""
        self._socket.sendall(postgres_wire.startup(settings))
        server.add_follower(self._read)

    def close(self) -> None:
        self._socket.close()

    def _read(self, writer: ServerProcess) -> bool:
        size_before = len(self._received)
        with suppress(BlockingIOError, ConnectionError):
            while data := self._socket.recv(READ_BYTES):
                self._received += data
        has_read = len(self._received) > size_before
        for kind, body in postgres_wire.take_messages(self._received):
            if kind == "Z" and self._commands:
                self._socket.sendall(postgres_wire.query(self._commands.pop(0)))
            elif kind == "d" and body.take(1) == b"w":
                body.take(DATA_HEADER_BYTES)
                self._decode(writer, body.rest().decode(errors="replace"))
        return has_read

    def _decode(self, writer: ServerProcess, line: str) -> None:
        if line.startswith("COMMIT"):
            self._transactions.setdefault(writer, []).append(self._rows)
            self._rows = []
        elif row := ROW.fullmatch(line):
            self._rows.append(_write_of(VERBS[row[2]], row[1], row[3]))


def _write_of(verb: str, qualified_table: str, columns: str) -> Write:
    table = qualified_table.replace('"', "").removeprefix("public.")
    content = ", ".join(f"{name} = {value}" for name, value in COLUMN.findall(columns))
    text = shortened(f"{verb} {table} ({content})")
    return Write(verb, table, content, text, is_request=False, adds_row=verb == INSERT, removes=verb == DELETE)


def committed_writes(rows: list[Write], statements: list[Write]) -> list[Write]:
    """Return the writes of a transaction, given its rows in the log and its statements that have changed something.

    The statements add what the log lacks: the values of deleted rows, which it has only by key, and all of a
    transaction without a logged row, such as a change of the schema.
    """
    named = {statement.table for statement in statements if statement.table}
    parents = sorted(named.difference(row.table for row in rows))
    upserted = {statement.table for statement in statements if statement.verb == INSERT and not statement.adds_row}
    deletions = [statement for statement in statements if statement.removes]
    emptied = {deletion.table for deletion in deletions}
    writes = []
    for row in rows:
        table = row.table
        if table not in named:  # The log names a partition, where the statement names its table.
            table = next((parent for parent in parents if table.startswith(f"{parent}_")), table)
        if table in upserted and not row.removes:
            writes.append(row._replace(table=table, verb=INSERT, adds_row=False))
        elif not (row.removes and table in emptied):
            writes.append(row._replace(table=table))
    return [*writes, *deletions] if rows else statements
