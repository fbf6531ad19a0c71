"""The bench of the tools still runs."""

from tests.bench.test_versus import number, tables
from tests.bench.tools import table


def test_each_tool_and_its_peer_handle_all_records():
    (rows,) = tables(table(["PROTOBUF"], small=10, large=100, trials=1))

    assert len(rows) == 9
    assert all(number(row["large, s"]) > 0 and row["peer"] for row in rows)
