"""This module is the recipe of a PostgreSQL server that runs already, or that the user's own command starts."""

from pathlib import Path
from typing import Final

from odradek.sim.testing.stores.description import StoreUrl
from odradek.sim.testing.stores.installation import ServerError, find_program
from odradek.sim.testing.stores.postgres import SUPERUSER, TABLES
from odradek.sim.testing.stores.recipe import Recipe, Row, rows_in
from odradek.sim.testing.stores.tools import Tools

DUMP: Final = f"""
    begin isolation level repeatable read;
    select format('select jsonb_build_object(''table'', %L, ''row'', r.*) from %s r', replace(name, '"', ''), name)
    from ({TABLES}) as tables (name, literal) \\gexec
    """


class Psql(Recipe):
    """The client `psql` prepares and dumps the server. The roles and the databases of the URLs must exist."""

    CAN_DUMP = True

    def check_installation(self) -> None:
        if any(description.schema or not description.dump for description in self._descriptions):
            _find_client()

    async def is_ready(self, tools: Tools) -> bool:
        try:
            if self._descriptions[0].server is None:
                await _execute(tools, self._urls[0]._replace(database=SUPERUSER), "select")
        except ServerError:
            return False
        return True

    async def prepare(self, tools: Tools) -> None:
        for description, url in zip(self._descriptions, self._urls, strict=True):
            if description.schema:
                await _execute(tools, url, description.schema)

    async def execute(self, tools: Tools, url: StoreUrl, sql: str) -> None:
        await _execute(tools, url, sql)

    async def dump(self, tools: Tools) -> list[Row]:
        return [row for url in self._urls for row in rows_in(await _execute(tools, url, DUMP), url.database)]


def _find_client() -> Path:
    return find_program(["psql"], "psql", "install it (`apt install postgresql-client`), or give a `dump` command", [])


async def _execute(tools: Tools, url: StoreUrl, sql: str) -> bytes:
    user = url.user or SUPERUSER
    login = {"PGUSER": user, "PGPASSWORD": url.password, "PGDATABASE": url.database or user, "PGCLIENTENCODING": "UTF8"}
    words = [
        str(_find_client()),
        "-XqAtw",
        "--set=ON_ERROR_STOP=1",
        "-h",
        tools.server.host,
        "-p",
        str(tools.server.port),
    ]
    return await tools.run(words, sql, login)
