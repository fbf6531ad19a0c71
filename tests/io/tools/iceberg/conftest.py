"""A topic and a catalog for the tests of the Iceberg export. pyiceberg is imported only when such a test runs."""

import json

import pytest

from tests.io.web.console.console_scene import record, topic, write
from tests.support.lake import catalog_properties, clickhouse, directory_of


@pytest.fixture
def lake(client, name, tmp_path):
    """A new topic with one partition, and an empty catalog on a directory."""
    topic(client, name)
    made = Lake(client, name, tmp_path)
    yield made
    made.catalog.close()


class Lake:
    table_name = "shop.orders"

    def __init__(self, client, name, home):
        from pyiceberg.catalog.sql import SqlCatalog  # noqa: PLC0415

        self.client = client
        self.topic = name
        self.properties = catalog_properties(home)
        self.catalog = SqlCatalog("lake", **self.properties)
        self.warnings = []

    def write(self, *values, key=None, headers=(), partitions=1):
        """A value that is not bytes is written as JSON."""
        blobs = [value if isinstance(value, bytes | None) else json.dumps(value).encode() for value in values]
        write(self.client, self.topic, [record(blob, key, headers) for blob in blobs], partitions)

    def job(self, **options):
        from odradek.io.tools.iceberg.export import IcebergExport  # noqa: PLC0415

        return IcebergExport(
            self.client, self.topic, self.catalog, self.table_name, warn=self.warnings.append, **options
        )

    def export(self, **options):
        """Run an export to its end, and return the number of records of each commit."""
        commits = list(self.job(**options).run())
        self.warnings += [warning for commit in commits for warning in commit.warnings]
        return [commit.records for commit in commits]

    @property
    def table(self):
        return self.catalog.load_table(self.table_name)

    def column(self, name):
        """The values of a column in the order of the topic, as pyiceberg reads them."""
        rows = self.table.scan().to_arrow().sort_by([("_kafka_partition", "ascending"), ("_offset", "ascending")])
        return rows[name].to_pylist()

    def type_of(self, column):
        return str(self.table.schema().find_type(column))

    def clickhouse(self, query):
        return clickhouse(query, directory_of(self.table), self.table.metadata_location)

    def files(self, pattern):
        return sorted(directory_of(self.table).glob(pattern))
