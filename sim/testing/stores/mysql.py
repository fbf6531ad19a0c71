"""This module is the recipe of MariaDB and MySQL. Their own command-line client prepares and dumps them."""

import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from odradek.sim.testing.stores.description import StoreUrl
from odradek.sim.testing.stores.exchanges import Dialect, Guess, printable
from odradek.sim.testing.stores.installation import ServerError, find_program
from odradek.sim.testing.stores.recipe import Recipe, Row, rows_in
from odradek.sim.testing.stores.recorder import Recorder
from odradek.sim.testing.stores.tools import Tools

SERVER_DIRECTORIES: Final = ["/usr/sbin", "/usr/libexec", "/usr/local/mysql/bin"]
SETTINGS: Final = (
    "--skip-name-resolve",
    "--skip-log-bin",
    "--performance-schema=OFF",
    "--character-set-server=utf8mb4",
    "--default-time-zone=+00:00",
    "--innodb-buffer-pool-size=32M",
    "--innodb-buffer-pool-load-at-startup=OFF",
    "--innodb-use-native-aio=OFF",
    "--innodb-flush-method=fsync",
    "--innodb-read-io-threads=2",
    "--innodb-write-io-threads=2",
    "--innodb-purge-threads=1",
)
"""The server needs little memory, few threads and small files. It runs without TLS, so that reports can show SQL."""
MARIADB_SETTINGS: Final = ("--innodb-log-file-size=4M", "--innodb-log-buffer-size=2M", "--skip-ssl")
MYSQL_SETTINGS: Final = (
    "--innodb-redo-log-capacity=8M",
    "--innodb-log-writer-threads=OFF",
    "--innodb-doublewrite=OFF",
    "--mysqlx=OFF",
    "--tls-version=",
    "--auto-generate-certs=OFF",
)
DUMP: Final = """
    set session group_concat_max_len = 16777216;
    select coalesce(group_concat(query order by query separator ' union all '), 'do 0') into @dump from (
        select concat(
            'select convert(json_object(''database'', ', quote(table_schema), ', ''table'', ', quote(table_name),
            ', ''row'', json_object(', group_concat(quote(column_name), ', ', replace(case
                when data_type = 'bit' then '? + 0'
                when column_type = 'binary(16)' then 'lower(
                    insert(insert(insert(insert(hex(?), 21, 0, ''-''), 17, 0, ''-''), 13, 0, ''-''), 9, 0, ''-''))'
                when data_type like '%blob' or data_type like '%binary' then
                    'if(hex(convert(? using utf8mb4)) <=> hex(?), convert(? using utf8mb4), hex(?))'
                when data_type regexp 'geom|point|linestring|polygon|vector' then 'hex(?)'
                when character_set_name <> 'utf8mb4' then 'convert(? using utf8mb4)'
                else '?' end, '?', concat('`', replace(column_name, '`', '``'), '`'))
                order by ordinal_position separator ', '),
            ')) using utf8mb4) from `', replace(table_schema, '`', '``'), '`.`', replace(table_name, '`', '``'), '`'
        ) as query
        from information_schema.columns
        where table_schema not in ('mysql', 'sys', 'information_schema', 'performance_schema') and {scope}
        and (table_schema, table_name) in (
            select table_schema, table_name from information_schema.tables
            where table_schema not in ('mysql', 'sys', 'information_schema', 'performance_schema')
            and table_type in ('BASE TABLE', 'SYSTEM VERSIONED'))
        group by table_schema, table_name) as queries;
    prepare dump from @dump;
    execute dump;"""
"""This script builds one statement that reads all tables, so the dump is a snapshot. Sixteen bytes become a UUID."""
ADVANCE: Final = """
    select concat('set session lock_wait_timeout = 1; alter table `', replace(table_schema, '`', '``'), '`.`',
        replace(table_name, '`', '``'), '` auto_increment = ',
        coalesce(auto_increment, 1) + 10000 * (1 + crc32(concat(table_schema, table_name)) % 800), ';')
    from information_schema.tables join information_schema.columns using (table_schema, table_name)
    where table_schema not in ('mysql', 'sys', 'information_schema', 'performance_schema')
    and extra like '%auto_increment%' and data_type in ('mediumint', 'int', 'bigint')"""
"""This query returns the statements that advance each AUTO_INCREMENT, nearly always to a range of its own."""
NEEDS_ACCOUNTS: Final = re.compile(
    r"\b(grant|revoke|privileges|set\s+password|(create|replace|alter|drop|rename)\s+(user|role))\b", re.IGNORECASE
)
"""MariaDB accepts any login, except while it is prepared with a schema that has such statements."""
CREATION: Final = re.compile(r"^[ \t]*create\s+(user|database|schema)\s++(?!if\s)", re.IGNORECASE | re.MULTILINE)
"""A script may create the user and the database of its URL, which exist already."""

HEADER_BYTES: Final = 4
"""A packet begins with three bytes for its length, and one for its number."""
USE_DATABASE: Final = b"\x02"
PREPARE: Final = b"\x16"
EXECUTE: Final = (b"\x17", b"\xfa")
PREPARED_MAX: Final = 1000


class MySqlDialect(Dialect):
    """A prepared statement is executed by its number, so this dialect remembers the text of each."""

    def __init__(self, recorder: Recorder) -> None:
        super().__init__(recorder)
        self._prepared: dict[bytes, list[str]] = {}
        self._preparing: list[str] | None = None
        """The text of the statement whose number the next response has."""
        self._has_logged_in = False

    def guess(self, request: bytes) -> Guess:
        runs: list[str] = []
        for number, packet in _packets(request):
            if number:  # It belongs to the login, or continues a packet.
                if not self._has_logged_in:
                    self._recorder.find_database(packet[32:].partition(b"\0")[2])
                self._has_logged_in = True
            elif packet.startswith(USE_DATABASE):
                self._recorder.database = packet[1:].decode(errors="replace")
            elif packet.startswith(PREPARE):
                self._preparing = printable(packet)
            elif packet.startswith(EXECUTE):
                runs += [*self._prepared.get(packet[1:5], self._preparing or ()), *printable(packet[5:])]
            else:
                runs += printable(packet)
        guess = self._guess_sql(runs) or self._guess_query(runs)
        if guess.write is not None and "." in guess.write.table:
            database, _, table = guess.write.table.partition(".")
            return guess._replace(write=guess.write._replace(database=database, table=table))
        return guess

    def is_complete(self, response: bytes) -> bool:
        if len(response) < HEADER_BYTES + int.from_bytes(response[:3], "little"):
            return False
        if self._preparing is not None:
            if len(self._prepared) >= PREPARED_MAX:
                del self._prepared[next(iter(self._prepared))]
            self._prepared[response[5:9]] = self._preparing
            self._preparing = None
        return True

    def is_refusal(self, response: bytes) -> bool:
        return response[HEADER_BYTES:].startswith(b"\xff")

    def has_changed_nothing(self, response: bytes) -> bool:
        return response[HEADER_BYTES:].startswith(b"\0\0")


def _packets(data: bytes) -> Iterator[tuple[int, bytes]]:
    position = 0
    while position + HEADER_BYTES < len(data):
        end = position + HEADER_BYTES + int.from_bytes(data[position : position + 3], "little")
        yield data[position + 3], data[position + HEADER_BYTES : end]
        position = end


class MySql(Recipe):
    """`mariadb://` prefers MariaDB, and `mysql://` takes the first `mysqld`, which may be that of MariaDB too."""

    DIALECT = MySqlDialect
    CAN_DUMP = True

    @cached_property
    def _server(self) -> Path:
        names = ["mariadbd", "mysqld"] if self._urls[0].scheme == "mariadb" else ["mysqld", "mariadbd"]
        advice = "install it (`apt install mariadb-server-core`), or add the directory of `mysqld` to PATH"
        return find_program(names, "the server of MariaDB or MySQL", advice, SERVER_DIRECTORIES).resolve()

    def _client(self) -> Path:
        names = ["mariadb", "mysql"] if self._is_running or self._is_mariadb else ["mysql", "mariadb"]
        advice = "install it (`apt install mariadb-client-core`), or add the directory of `mysql` to PATH"
        return find_program(names, "the client of MariaDB or MySQL", advice, [])

    @property
    def _is_mariadb(self) -> bool:
        return self._server.name.startswith("mariadb")

    @property
    def _is_running(self) -> bool:
        """Whether the server is the user's own, to which the client logs in as the URL says."""
        return self._descriptions[0].server is not None

    def check_installation(self) -> None:
        if not self._is_running or any(store.schema or not store.dump for store in self._descriptions):
            self._client()

    async def initialize(self, tools: Tools) -> None:
        if not self._is_mariadb:
            await tools.run([str(self._server), *self._options(tools), "--initialize-insecure"])
            return
        base = self._server.parent.parent
        advice = "install the server of MariaDB completely"
        script = find_program(["mariadb-install-db"], "mariadb-install-db", advice, [f"{base}/bin", f"{base}/scripts"])
        options = [option for option in self._options(tools) if option != "--user=root"]
        await tools.run([str(script), *options, f"--basedir={base}", "--skip-test-db"])

    def command(self, tools: Tools) -> list[str]:
        words = [str(self._server), *self._options(tools), "--bind-address=127.0.0.1", f"--port={tools.server.port}"]
        (tools.directory / "socket").unlink(missing_ok=True)  # The server would try to connect to one that is left.
        words += [f"--socket={tools.directory}/socket", f"--pid-file={tools.directory}/pid"]
        needs_accounts = any(NEEDS_ACCOUNTS.search(store.schema) for store in self._descriptions)
        if self._is_mariadb and (tools.has_prepared_data or not needs_accounts):
            return [*words, "--skip-grant-tables"]
        logins = {"root": ""} | {url.user or "root": url.password for url in self._urls}
        statements = [
            f"create user if not exists {_text(user)}@'%' identified by {_text(password)};\n"
            f"grant all on *.* to {_text(user)}@'%' with grant option;\n"
            for user, password in logins.items()
        ]
        if not self._is_mariadb:
            statements.insert(0, "drop user if exists root@localhost;\n")
        (tools.directory / "users.sql").write_text("".join(statements), "utf-8")
        return [*words, f"--init-file={tools.directory}/users.sql"]

    def _options(self, tools: Tools) -> list[str]:
        own = MARIADB_SETTINGS if self._is_mariadb else MYSQL_SETTINGS
        user = ["--user=root"] if tools.runs_as_root else []
        return ["--no-defaults", *user, f"--datadir={tools.data}", f"--tmpdir={tools.directory}", *SETTINGS, *own]

    async def is_ready(self, tools: Tools) -> bool:
        """Without TLS, most drivers can log in to MySQL only after some client has done so as the same user."""
        try:
            for url in self._urls if not (self._is_running or self._is_mariadb) else ():
                await self._execute(tools, url, "do 0")
        except ServerError:
            return False
        return True

    async def prepare(self, tools: Tools) -> None:
        for description, url in zip(self._descriptions, self._urls, strict=True):
            name = _name(url.database)
            use = f"create database if not exists {name}; use {name}; " if url.database else ""
            if description.schema or (use and not self._is_running):
                await self._execute(tools, url, use + CREATION.sub(r"\g<0>if not exists ", description.schema))

    async def execute(self, tools: Tools, url: StoreUrl, sql: str) -> None:
        await self._execute(tools, url, f"use {_name(url.database)}; {sql}" if url.database else sql)

    async def advance_sequences(self, tools: Tools) -> None:
        if not self._is_running and (statements := await self._execute(tools, self._urls[0], ADVANCE)):
            with suppress(ServerError):  # A service keeps a transaction open, and so a lock on the table.
                await self._execute(tools, self._urls[0], statements.decode())

    async def dump(self, tools: Tools) -> list[Row]:
        named = ", ".join(_text(url.database) for url in self._urls if url.database)
        scope = f"table_schema in ({named})" if self._is_running and named else "true"
        return list(rows_in(await self._execute(tools, self._urls[0], DUMP.format(scope=scope))))

    async def _execute(self, tools: Tools, url: StoreUrl, sql: str) -> bytes:
        words = [str(self._client()), "--no-defaults", "--batch", "--raw", "--skip-column-names", "--protocol=tcp"]
        words += [f"--host={tools.server.host}", f"--port={tools.server.port}", "--default-character-set=utf8mb4"]
        words += [f"--user={url.user or 'root'}", "--loose-get-server-public-key"]
        return await tools.run(words, sql, {"MYSQL_PWD": url.password})


def _name(identifier: str) -> str:
    return "`" + identifier.replace("`", "``") + "`"


def _text(value: str) -> str:
    """Return a literal of SQL."""
    return "'" + value.replace("\\", "\\\\").replace("'", "''").replace("\n", "\\n") + "'"
