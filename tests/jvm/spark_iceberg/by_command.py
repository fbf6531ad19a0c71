"""The whole journey from PostgreSQL to Spark, which reads the table, maintains it and rolls it back between exports.

Not part of the suite, which ends the journey before Spark:  pytest tests/jvm/spark_iceberg/by_command.py
"""

import json
import os
import select
import subprocess
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

from tests.docs.markdown import ROOT
from tests.jvm.debezium import shop
from tests.jvm.debezium.journey import TABLE, Journey
from tests.jvm.debezium.postgresql import postgresql
from tests.jvm.debezium.worker import debezium
from tests.jvm.pipeline import pipeline
from tests.jvm.spark.by_command import FLAGS
from tests.support.jvm import compiled, java

TIMEOUT_S = 400
PAGE = (ROOT / "docs" / "using" / "iceberg.md").read_text("utf-8")
CURRENT_ROWS = " ".join(PAGE[PAGE.index("select after.* from (") :].partition("```")[0].split())


@contextmanager
def spark_sql(folder):
    """A function that runs a statement in Spark, and returns its rows."""
    class_path = compiled(Path(__file__).with_name("SparkSql.java"), using="spark_iceberg")
    flags = (*FLAGS, "-Dfile.encoding=UTF-8", f"-Djava.io.tmpdir={folder}")
    command = java(class_path, "SparkSql", folder / "catalog.db", folder / "warehouse", flags=flags)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with subprocess.Popen(command, cwd=folder, env=os.environ | {"SPARK_LOCAL_IP": "127.0.0.1"}, **pipes) as process:

        def run(statement):
            print(statement, file=process.stdin, flush=True)
            assert select.select([process.stdout], [], [], TIMEOUT_S)[0], statement
            return json.loads(process.stdout.readline(), parse_float=Decimal)

        try:
            yield run
        finally:
            process.kill()


def test_the_latest_row_of_each_key_in_spark_is_the_row_in_postgresql(tmp_path):
    records = shop.RECORDS[-1]
    with postgresql() as (port, execute), pipeline(tmp_path) as run:
        journey = Journey(run, execute)
        with debezium(run, port):
            journey.travel()
            with spark_sql(tmp_path) as spark:
                assert len(spark(f"select * from lake.{TABLE}")) == records
                journey.assert_equal(spark(CURRENT_ROWS))

                spark(f"call lake.system.rewrite_data_files(table => '{TABLE}', options => map('rewrite-all', 'true'))")
                (expired,) = spark(f"call lake.system.expire_snapshots('{TABLE}', timestamp '2999-01-01', 1)")
                assert expired["deleted_data_files_count"] == len(shop.RECORDS)
                (compacted,) = spark(f"select snapshot_id from lake.{TABLE}.snapshots")
                spark(f"alter table lake.{TABLE} rename column _kafka_partition to part")
                journey.change_and_export(["UPDATE orders SET note = 'later' WHERE id = 1"], records + 1)
                spark(f"call lake.system.rollback_to_snapshot('{TABLE}', {compacted['snapshot_id']})")
                journey.change_and_export(["DELETE FROM orders WHERE id = 2"], records + 3)

                assert spark(f"select count(distinct part, _offset) as n from lake.{TABLE}") == [{"n": records + 3}]
                journey.assert_equal(spark(CURRENT_ROWS))
