"""The rows for `odradek export`."""

import json

from odradek.sim.testing.traced.commands import HOME_ALIAS
from tests.sim.commands.facts import Facts
from tests.sim.commands.processes import WORK
from tests.sim.commands.row import Row, create_topic, produce


class Parquet(Row):
    """The files may be cut at other offsets, so the result is what a query gets. After the first export a field changes
    its type, so the second also rewrites the earlier files."""

    line = "export orders lake"
    changes = (
        "file lake/?-*-*.parquet",
        "file lake/_topic.json",
        "file lake/_positions.json",
        "file lake/_unfinished.tmp",
    )
    expected = {"rows": [[number // 2, str(number)] for number in range(6)]}
    is_incremental = True
    reader = "print_parquet"

    def prepare(self) -> None:
        create_topic(self.client, "orders")
        produce(self.client, "orders", range(6))
        for name in ("notes.parquet", "_other.tmp", "shop/orders/data/other.parquet", "shop/orders/metadata/a.avro"):
            self.write_file(f"lake/{name}", "a file of another program")

    def move_on(self) -> None:
        produce(self.client, "orders", range(6, 10), template=b'{"n": "%d!"}')

    def result(self, facts: Facts) -> Facts:
        return {"rows": json.loads(self.workstation.run("", f"tests.sim.commands.rows.lake_readers:{self.reader}"))}


class Iceberg(Parquet):
    """The catalog is a file of SQLite, so the kills also strike within its commits."""

    line = "export orders --iceberg shop.orders"
    changes = ("file catalog.db*", "file lake/shop/orders/*/*-*")
    reader = "print_iceberg"
    variables = {
        "PYICEBERG_CATALOG__DEFAULT__URI": "sqlite:///catalog.db",
        "PYICEBERG_CATALOG__DEFAULT__WAREHOUSE": f"file://{HOME_ALIAS}/{WORK}/lake",
    }

    def move_on(self) -> None:
        produce(self.client, "orders", range(6, 10), template=b'{"n": %d, "added": true}')
