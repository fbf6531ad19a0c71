"""This module inserts those inputs of a test that are rows of a table, as an application writes to its outbox table.

Invariant: a row is inserted at most once. So it must have its effects if its insert has succeeded, and otherwise all of
them or none.
"""

import asyncio
import json
from typing import Final

from odradek.core.records.build import build
from odradek.core.records.read import Record
from odradek.sim.testing.judging.model import SETUP, Input, InputTable, ServiceTest
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import DELIVERY, SOURCE, Observed, located
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.stores.database import QueryError, Store, server_name
from odradek.sim.testing.stores.description import Product
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.postgres import SUPERUSER, Postgres
from odradek.sim.testing.stores.server import Server

NAME_QUOTES: Final = {Product.POSTGRES: '"', Product.MYSQL: "`"}
"""The products into which rows can be inserted, each with the character that quotes a name."""


def server_of(world: World, table: InputTable) -> Store:
    """Return the server that holds a table in this run."""
    return next(server for server in world.databases if server.name == server_name(table.url))


class Rows:
    """This class inserts the rows of one run, one after the other, each in a transaction of its own."""

    def __init__(self, test: ServiceTest, world: World, observed: Observed) -> None:
        self.inserted: dict[int, Location] = {}
        """The position by which reports name each committed row, by the index of its input."""
        self.unconfirmed: dict[int, Location] = {}
        """The rows whose insert has met a fault, and may have been committed all the same."""
        self._test = test
        self._world = world
        self._observed = observed
        self._inserting = asyncio.Lock()

    async def insert(self, index: int) -> None:
        """Insert a row after all earlier ones. Raises `PromiseBroken` if the store refuses it without any fault."""
        row = self._test.inputs[index]
        table = self._test.tables[row.topic]
        partition, number = location = (row.topic, 0), row.number
        async with self._inserting:
            # No event shows which rows a query returns. So the row is recorded as if it were a delivered record, whose
            # offset is its number, and reports follow it from here.
            batch = number.to_bytes(8) + bytes(build([Record(0, 0, None, row.value, ())]))[8:]
            offsets = {partition: range(number, number + 1)}
            self._observed.add(SOURCE, DELIVERY, f"inserted {located(*location)}", offsets, batches={partition: batch})
            try:
                await self._execute(table, statement_for(row, table))
            except (QueryError, ServerError, OSError) as error:
                if not self._observed.faults:
                    text = f"{row.topic} refuses the row {row.text}: {str(error).rstrip('.')}"
                    raise PromiseBroken(f"{SETUP}: {text}. Check the samples and the schema") from None
                self.unconfirmed[index] = location
            else:
                self.inserted[index] = location

    async def _execute(self, table: InputTable, sql: str) -> None:
        server = server_of(self._world, table)
        if isinstance(server, Postgres):
            await server.query(sql, table.url.database or table.url.user or SUPERUSER)
        else:
            assert isinstance(server, Server)
            await server.execute(table.url, sql)


def statement_for(row: Input, table: InputTable) -> str:
    """Return the INSERT for an input, whose value is a JSON object with a member for each column."""
    product = table.url.product
    quote = NAME_QUOTES[product]

    def quoted(name: str) -> str:
        return quote + name.replace(quote, 2 * quote) + quote

    def literal(value: object) -> str:
        if value is None or isinstance(value, bool):
            return json.dumps(value)
        # The server converts a text to the type of its column, be that a number, a time or JSON.
        text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        text = text.replace("\\", "\\\\") if product is Product.MYSQL else text
        return "'" + text.replace("'", "''") + "'"

    columns = json.loads(row.value or b"")
    name = ".".join(map(quoted, table.name.split(".")))
    return (
        f"insert into {name} ({', '.join(map(quoted, columns))}) values ({', '.join(map(literal, columns.values()))})"
    )
