"""Flink with its exactly-once sink: a count stays exact when Flink and a node are killed."""

from pathlib import Path

from tests.jvm.pipeline import pipeline
from tests.support.jvm import compiled

LONG_TRANSACTIONS = {"transaction.max.timeout.ms": "3600000"}
"""The sink asks for an hour by default."""


def test_a_count_is_exact_through_kills(tmp_path):
    """`by_command.py` does the same with Flink SQL, which has the same sink."""
    count_through_kills("datastream", tmp_path)


def count_through_kills(api, tmp_path):
    class_path = compiled(Path(__file__).with_name("FlinkCount.java"), using="flink")
    with pipeline(tmp_path, config=LONG_TRANSACTIONS) as run:
        quiet = ("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",)
        run.start(class_path, "FlinkCount", api, run.servers, tmp_path / "checkpoints", flags=quiet)

        run.run_through_kills(run.produce)

    run.assert_counted_once()
