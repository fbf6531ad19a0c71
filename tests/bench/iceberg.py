"""This bench measures `odradek export --iceberg` with an SQL catalog on a directory.

`python -m tests.bench.iceberg --records N...` compares its rate and memory with those of the export into a directory.
Each side is a whole process, from its start. `--commits 1000` shows how the table's metadata grows.
"""

import argparse
import json
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import process_time

from odradek.io.client import Client
from odradek.io.testing import Broker
from tests.bench.sql import LAUNCHER, as_json, fill
from tests.io.web.console.console_scene import record, topic, write
from tests.support.lake import catalog_properties, configured, directory_of


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, nargs="+", default=[10_000_000], help="the sizes of the topic")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--commits", type=int, help="measure the metadata over this many commits instead")
    args = parser.parse_args()

    with Broker() as broker, Client(broker.bootstrap_servers) as client:
        topic(client, "orders")
        if args.commits:
            show_growth(client, args.commits)
            return
        for before, records in pairwise([0, *sorted(args.records)]):
            fill(broker.bootstrap_servers, "orders", records - before, as_json)
            compare(broker.bootstrap_servers, records, args.trials)


def compare(servers: str, records: int, trials: int) -> None:
    """Let the two exports take turns, and print the medians. A ratio is Iceberg's rate over the directory's."""
    targets = {"directory": ["files"], "iceberg": ["--iceberg", "shop.orders", "--catalog", "lake"]}
    runs = [{side: measure(servers, target, records) for side, target in targets.items()} for _ in range(trials)]
    line: dict[str, object] = {"records": records}
    for side in targets:
        line[side] = {name: round(median(run[side][name] for run in runs), 2) for name in runs[0][side]}
    for ratio, name in (("ratio", "seconds"), ("ratio_by_cpu", "cpu_s")):
        line[ratio] = round(median(run["directory"][name] / run["iceberg"][name] for run in runs), 2)
    print(json.dumps(line), flush=True)


def measure(servers: str, target: list[str], records: int) -> dict[str, float]:
    """Export the whole topic into a new directory or catalog."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", "export", "orders", *target, "-b", servers, "-o", "json"]
    with TemporaryDirectory() as home:
        variables = configured(Path(home), catalog_properties(Path(home)))
        launcher = [sys.executable, "-c", LAUNCHER, shlex.join(command)]
        *results, usage = subprocess.check_output(launcher, cwd=home, env=variables).splitlines()
    assert sum(json.loads(result)["records"] for result in results) == records
    seconds, cpu_s, peak_kb = map(float, usage.split())
    return {"records_s": round(records / seconds), "seconds": seconds, "cpu_s": cpu_s, "peak_mb": peak_kb // 1024}


def show_growth(client: Client, commits: int) -> None:
    from pyiceberg.catalog.sql import SqlCatalog  # noqa: PLC0415 - tests import this module while they are collected

    checkpoints = sorted({max(1, commits * tenths // 10) for tenths in (1, 2, 5, 10)})
    with TemporaryDirectory() as home, SqlCatalog("lake", **catalog_properties(Path(home))) as catalog:
        lines = []
        for line in metadata_growth(client, "orders", catalog, checkpoints):
            print(json.dumps(line), flush=True)
            lines.append(line)
    per_file = [line["metadata_bytes"] / line["data_files"] for line in lines]
    assert per_file[-1] <= per_file[0] or commits < 400, "the metadata grows faster than the number of files"


def metadata_growth(
    client: Client, name: str, catalog, checkpoints: Sequence[int], snapshots: int = 288
) -> Iterator[dict[str, int]]:
    """Commit one record at a time, and yield the size of the table after each of these numbers of commits. The table
    keeps this many `snapshots`; the default is a day of commits at the default interval."""
    from odradek.io.tools.iceberg.export import IcebergExport  # noqa: PLC0415 - as above

    with closing(IcebergExport(client, name, catalog, "bench.growth").run(0.001)) as following:
        retention = {"history.expire.max-snapshot-age-ms": "1", "history.expire.min-snapshots-to-keep": str(snapshots)}
        catalog.load_table("bench.growth").transaction().set_properties(retention).commit_transaction()
        for before, commits in pairwise([0, *checkpoints]):
            began = process_time()
            for n in range(before, commits):
                write(client, name, [record(as_json({"id": n, "customer": f"c{n}", "total": n + 0.5}))])
                assert next(following).records == 1
            cpu_s = process_time() - began
            table = catalog.load_table("bench.growth")
            assert sum(task.file.record_count for task in table.scan().plan_files()) == commits
            sizes = [path.stat().st_size for path in directory_of(table).glob("metadata/*")]
            yield {
                "data_files": len(list(directory_of(table).glob("data/*"))),
                "metadata_files": len(sizes),
                "metadata_bytes": sum(sizes),
                "cpu_ms_per_commit": round(1000 * cpu_s / (commits - before)),
            }


if __name__ == "__main__":
    main()
