"""The change data capture of `docs/using/iceberg.md`: PostgreSQL, Debezium and Odradek, then the console, SQL and
Iceberg.

At each station, the latest row of each key must equal the row in PostgreSQL.
"""

import json
import re
from base64 import b64decode
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial

from odradek.io.client import Client
from odradek.io.tools.sql.engine import bounded_query
from odradek.io.tools.sql.scan import chunks, spans_of
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.floats import as_float32
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.compat.transactors import create_topics
from tests.io.web.console.console_scene import ask
from tests.jvm.debezium import shop
from tests.support.lake import catalog_properties

TOPIC = "shop.public.orders"
TABLE = "shop.orders"
IN_POSTGRESQL = """SELECT jsonb_agg(to_jsonb(orders) || jsonb_build_object(
    'fee', fee::numeric, 'extra', extra::text, 'photo', encode(photo, 'base64'),
    'wait', extract(epoch FROM wait) * 1000000)) FROM orders"""
FROM_TEXT = {
    **dict.fromkeys(("day", "days", "due"), date.fromisoformat),
    **dict.fromkeys(("clock", "clock_ms"), time.fromisoformat),
    **dict.fromkeys(("created", "created_ms", "shipped"), datetime.fromisoformat),
    "photo": b64decode,
}
"""How the JSON of a value becomes comparable. Numbers are not listed: they must not be text."""
FLOATS = {"ratio": as_float32, "weight": float}


class Journey:
    """Create it before the connector starts. `run` is the `Pipeline` of the Connect worker."""

    def __init__(self, run, execute):
        self.catalog_properties = catalog_properties(run.folder)
        self._run = run
        self._execute = execute
        create_topics(run.servers, [TOPIC], 2)
        for statement in shop.BEFORE_THE_SNAPSHOT:
            execute(statement)

    def travel(self):
        """Change the table in stages, and compare each station with it."""
        warnings = []
        for statements, records in zip([(), *shop.STAGES], shop.RECORDS, strict=True):
            warnings += self.change_and_export(statements, records)
        named = sorted(re.findall(r"column (\w+\.\w+)|$", warning)[0] for warning in warnings)
        assert named == ["after.obsolete", "after.rating", "before.obsolete", "before.rating"], warnings

        changes = f"latest('{TOPIC}', key := 'connect', value := 'connect')"
        rows = self._sql(f"select after, base64(after.photo) from {changes}")
        self.assert_equal([row | {"photo": photo} for row, photo in rows])

        with console(partial(Client, self._run.servers), Site(bound("127.0.0.1:0")), Options()) as server:
            page = ask(f"{server.url}/messages?topic={TOPIC}&columns=after.price,after.day&q=$.after.id=1")
        assert '{"id": 1} 9.50 2026-02-28 snapshot {"id": 1, "small": -32768' in page.text

    def change_and_export(self, statements, records):
        """Run statements, after which the topic has this many records. Return the warnings of the export."""
        from pyiceberg.catalog.sql import SqlCatalog  # noqa: PLC0415 - not while tests are collected

        from odradek.io.tools.iceberg.export import IcebergExport  # noqa: PLC0415

        for statement in statements:
            self._execute(statement)
        with Client(self._run.servers) as client, SqlCatalog("lake", **self.catalog_properties) as catalog:
            job = IcebergExport(client, TOPIC, catalog, TABLE, decoders=Decoders("connect", "connect"))
            self._run.wait_for(lambda: self._count(client) >= records, f"{records} records of {TOPIC}")
            warnings = [warning for commit in job.run() for warning in commit.warnings]
            rows = catalog.load_table(TABLE).scan().to_arrow().sort_by("_offset").to_pylist()
        assert len(rows) == records
        self.assert_equal([row for row in {row["_key"]: row["after"] for row in rows}.values() if row])
        return warnings

    def assert_equal(self, rows):
        """Compare rows with those of PostgreSQL. They may have further columns, such as one that was dropped."""
        expected = json.loads(self._execute(IN_POSTGRESQL), parse_float=Decimal)
        rows = [row | {"rating": row.get("rating_decimal") or row["rating"]} for row in rows]
        found, wanted = (
            [
                {name: _comparable(name, row[name]) for name in expected[0]}
                for row in sorted(side, key=lambda row: row["id"])
            ]
            for side in (rows, expected)
        )
        assert found == wanted, [
            (name, left[name], right[name])
            for left, right in zip(found, wanted, strict=False)
            for name in left
            if left[name] != right[name]
        ]

    def _count(self, client):
        return sum(records.size for _, records in chunks(client, spans_of(client, TOPIC)[0], print))

    def _sql(self, query):
        with Client(self._run.servers) as client:
            result = bounded_query(client, query, seconds=120)
        assert result.warnings == []
        return result.rows


def _comparable(name, value):
    if isinstance(value, list):
        return [_comparable(name, item) for item in value]
    if isinstance(value, str):
        return FROM_TEXT.get(name, str)(value)
    if value is not None and name in FLOATS:
        return FLOATS[name](float(value))
    return Decimal(repr(value)) if isinstance(value, float) else value
