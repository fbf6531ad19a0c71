"""Flink SQL with its exactly-once sink: a count over a window stays exact when Flink and a node are killed.

Not part of the suite:  pytest tests/jvm/flink/by_command.py
"""

from tests.jvm.flink.test_flink import count_through_kills


def test_a_count_in_sql_is_exact_through_kills(tmp_path):
    count_through_kills("sql", tmp_path)
