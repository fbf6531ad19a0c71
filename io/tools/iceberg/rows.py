"""This module finds the last row of each Kafka partition in an Iceberg table. It reads one data file at a time."""

import pyarrow as pa  # type: ignore[import-untyped]
import pyarrow.compute as pc  # type: ignore[import-untyped]
from pyiceberg.expressions import AlwaysTrue
from pyiceberg.io.pyarrow import ArrowScan
from pyiceberg.table import Table

from odradek.io.tools.iceberg.columns import Columns
from odradek.io.tools.sql.last_records import LastRecord


def last_rows(table: Table) -> dict[int, LastRecord] | None:
    """By partition. None if the rows do not show their positions, because a user has dropped such a column."""
    columns = Columns(table.metadata)
    roles = [[column.name for column in columns.with_role(role)] for role in ("_partition", "_offset", "_timestamp")]
    if not all(roles):
        return None
    scan = table.scan(selected_fields=tuple(name for names in roles for name in names))
    reader = ArrowScan(table.metadata, table.io, scan.projection(), AlwaysTrue())
    last: dict[int, LastRecord] = {}
    for task in scan.plan_files():
        for batch in reader.to_record_batches([task]):
            partitions, offsets, times = (pc.coalesce(*map(batch.column, names)) for names in roles)
            rows = pa.table({"partition": partitions, "offset": offsets, "time": times.cast(pa.int64()).fill_null(-1)})
            groups = rows.filter(offsets.is_valid()).sort_by("offset").group_by("partition", use_threads=False)
            for row in groups.aggregate([("offset", "last"), ("time", "last")]).to_pylist():
                if row["partition"] is None:
                    return None
                found = LastRecord(row["offset_last"], row["time_last"] // 1000)
                last[row["partition"]] = max(last.get(row["partition"], found), found)
    return last
