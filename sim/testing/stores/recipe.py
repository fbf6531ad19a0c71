"""A recipe says how one product is initialized, started, prepared and dumped."""

import json
from collections.abc import Iterator
from typing import ClassVar, NamedTuple

from odradek.sim.testing.stores.description import StoreDescription, StoreUrl
from odradek.sim.testing.stores.exchanges import Dialect
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.tools import Tools


class Row(NamedTuple):
    """A row is one line of a dump."""

    database: str
    table: str
    """Empty if the store has no tables."""
    text: str
    """The row as JSON."""


class Recipe:
    """This is the recipe of an unknown product, for which the user gives every command. In a subclass, a command of the
    user replaces the method of its step. The methods raise ServerError."""

    DIALECT: ClassVar[type[Dialect]] = Dialect
    NOUN: ClassVar[str] = "table"
    """What the product calls a set of rows."""
    CAN_DUMP: ClassVar[bool] = False
    flush_s = 0.0
    """The longest time for which the server keeps an acknowledged write only in its memory."""

    def __init__(self, descriptions: list[StoreDescription]) -> None:
        self._descriptions = descriptions
        """The stores that the server holds."""
        self._urls = [description.url for description in descriptions if description.url is not None]

    def check_installation(self) -> None:
        """Look for the programs that the steps need."""

    async def initialize(self, tools: Tools) -> None:
        """Fill the empty data directory, before the first start."""

    def command(self, tools: Tools) -> list[str]:
        """Return the command that starts the server. Without one, the store consists only of files."""
        return []

    async def is_ready(self, tools: Tools) -> bool:
        """Return whether a server that listens also serves."""
        return True

    async def prepare(self, tools: Tools) -> None:
        """Create the databases and the users of the URLs in the running server, and apply the schemas."""

    async def execute(self, tools: Tools, url: StoreUrl, sql: str) -> None:
        """Run a statement in the database of a URL."""
        raise ServerError("it takes no SQL")

    async def advance_sequences(self, tools: Tools) -> None:
        """Let the server generate other serial numbers than it would have."""

    async def dump(self, tools: Tools) -> list[Row]:
        """Return the committed rows of all databases."""
        raise ServerError("no command prints its state: give it a `dump`")


def rows_in(output: bytes, database: str = "") -> Iterator[Row]:
    """Parse the output of a dump. A line is `{"table": NAME, "row": VALUE}`, perhaps with a member "database", or it is
    any other JSON value, which is a row by itself."""
    for number, line in enumerate(output.split(b"\n"), 1):
        if not line.strip():
            continue
        try:
            value = json.loads(line.decode(errors="replace"), strict=False)
        except ValueError, RecursionError:
            shown = line[:80].decode(errors="replace")
            raise ServerError(
                f"a dump prints one JSON value on each line, but its line {number} is {shown!r}"
            ) from None
        if isinstance(value, dict) and isinstance(value.get("table"), str) and "row" in value:
            yield Row(str(value.get("database", database)), value["table"], json.dumps(value["row"]))
        else:
            yield Row(database, "", json.dumps(value))
