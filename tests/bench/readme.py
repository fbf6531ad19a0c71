"""Measures the ratios to Apache Kafka, and writes them into docs/reference/benchmarks.md, with the commit and the
machine. The section "Figures" of README.md gets a few of them.

It takes about 25 minutes, and needs Java, Maven, Go and a machine on which nothing else runs. After each load it prints
the other tables of that page, and the comparison with the last release.

Invariant: the section names the commit that was measured. So the checkout must have no changes, and the files of the
installed package must equal those of the checkout.
"""

import argparse
import filecmp
import os
import pickle
import platform
import re
import signal
import subprocess
import tempfile
from pathlib import Path
from statistics import median
from typing import NamedTuple

from odradek.core.records.fields import COMPILED
from odradek.io.broker.compiled import ROOT, chosen_build
from tests.bench import terms
from tests.bench.command_line import listed
from tests.bench.sides import CHECKOUT, scratch
from tests.bench.table import markdown, ratio_with_range
from tests.bench.versus import builds, idle, published, windows
from tests.docs.markdown import wrapped
from tests.support.jvm import jars
from tests.support.releases import GIT_TIMEOUT_S

COLUMNS = {
    "`replicated` / Kafka": ("replicated", "kafka"),
    "`sync` / Kafka that syncs": ("sync", "kafka-flush"),
    "`sync` / Kafka": ("sync", "kafka"),
}


class Row(NamedTuple):
    """The source of a row of the table: a key of `published.Result.trials`, and the field of these trials."""

    key: str
    field: str

    @property
    def load(self) -> str:
        return self.key.split()[-1]


ROWS = {
    "production: records that reach the consumers": Row("full", "records_per_s"),
    "producing records of 100 bytes": Row("produce 100b", "per_s"),
    "producing records of 1 kB": Row("produce 1k", "per_s"),
    "the same with `batch.size=500000` and `linger.ms=10`": Row("produce large-batches", "per_s"),
    "consuming records of 1 kB": Row("consume 1k", "per_s"),
    "producing, and waiting for each acknowledgement": Row("produce one-by-one", "per_s"),
    "50 producers, twelve small batches in a request: processor time (lower is better)": Row("batches", "cpu_us"),
    "50 readers, 100 records a second: median delay (lower is better)": Row("readers", "p50_ms"),
    "1,000 partitions, 3,000 records a second: median delay (lower is better)": Row("partitions", "p50_ms"),
}

HEADLINE_COLUMNS = {
    "without waiting for the disk, as Kafka does": "`replicated` / Kafka",
    "with Odradek's default, which survives a power cut": "`sync` / Kafka",
}
HEADLINE_ROWS = {
    "three nodes with TLS, ACLs and a consumer group": "production: records that reach the consumers",
    "one node, producing records of 1 kB": "producing records of 1 kB",
    "one node, consuming records of 1 kB": "consuming records of 1 kB",
}
"""The columns and rows that the README shows: their titles there, and those in `COLUMNS` and `ROWS`."""

README = "README.md"
BENCHMARKS = "docs/reference/benchmarks.md"

HEADLINES = """## Figures

A node starts in {start_s:.1f} s, and takes {memory_mb:.0f} MB of memory. The table divides Odradek's throughput by \
that of Apache Kafka {kafka} with its defaults, so **below 1, Kafka wins**.

{headlines}

All nodes and clients shared {cores} cores; more cores would favour Kafka. \
[Benchmarks](docs/reference/benchmarks.md#ratios-to-apache-kafka) has the whole table, with its ranges and method.

"""
RATIOS = """## Ratios to Apache Kafka

A node starts in {start_s:.1f} s, and takes {memory_mb:.0f} MB of memory. The table divides Odradek's figures by \
those of Apache Kafka {kafka}. *Production* means three nodes with three replicas, TLS, SASL, ACLs, record keys and \
lz4, and a group that commits while the producers write as fast as they can. The other rows are of one node. The first \
six rows compare the throughput of Java clients. In the last three, one program imitates many clients, which fetch as \
librdkafka does. A cell has the median and the range of the ratios within pairs of measurements.

With the [`durability`](../operating/durability.md) `replicated`, a node acknowledges a write without waiting for \
the disk, as Kafka does by default. With Odradek's default, `sync`, every acknowledged record survives a power cut. \
The Kafka that syncs has `flush.messages=1`, and the last column compares the two defaults.

{table}

`python -m tests.bench.readme` measured this section at commit {commit}. **All nodes and clients shared {cores} \
cores** of the type {processor}, with {file_system} and CPython {python}. The \
[record kernel](../operating/compiled.md) was {kernel}, and the request path {request_path}. In production and \
with many clients, Kafka's JIT compilers still took up to {jit_percent:.0f} % of its processor time, which is not \
counted.

"""


class Measured(NamedTuple):
    starts: list[idle.Start]
    results: dict[str, published.Result]
    """The result of each load."""

    def column(self, row: Row, side: str) -> list[float]:
        return windows.column(self.results[row.load].trials[row.key][side], row.field)


def measured_commit(checkout: Path, package: Path) -> str:
    """Return the commit of the checkout. Exits if it has changes, or if the package has other sources."""

    def git(*arguments: str) -> str:
        command = ["git", "-C", checkout, *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=GIT_TIMEOUT_S).stdout

    if changes := git("status", "--porcelain"):
        raise SystemExit(f"the figures must belong to a commit: commit or remove these changes first\n{changes}")
    sources = git("ls-files", "core/*.py", "io/*.py").splitlines()
    _, different, absent = filecmp.cmpfiles(checkout, package, sources, shallow=False)
    if stale := different + absent:
        raise SystemExit(f"{package / stale[0]} is not the file of this checkout: run `pip install .` first")
    return git("rev-parse", "--short=8", "HEAD").strip()


def results(loads: list[str], quick: bool, folder: Path) -> dict[str, published.Result]:
    """Measure those of the loads that have no result in the folder yet, and return all results in it."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {load: folder / f"{load}.pickle" for load in published.LOADS}
    for load, result in published.measure([load for load in loads if not files[load].exists()], quick):
        print(result.tables, end="\n\n", flush=True)
        files[load].write_bytes(pickle.dumps(result))
    return {load: pickle.loads(file.read_bytes()) for load, file in files.items() if file.exists()}


def table(measured: Measured) -> str:
    rows = [["load: median (range)", *COLUMNS]]
    for title, row in ROWS.items():
        pairs = ((measured.column(row, own), measured.column(row, other)) for own, other in COLUMNS.values())
        rows.append([title, *(ratio_with_range(own, other) for own, other in pairs)])
    return markdown(rows)


def headline_table(whole_table: str) -> str:
    """Return the README's table, which has some medians of the whole table."""
    head, _, *rows = (line[2:-2].split(" | ") for line in whole_table.splitlines())
    cells = {row[0]: dict(zip(head, row, strict=True)) for row in rows}
    chosen = [["load", *HEADLINE_COLUMNS]]
    for title, row in HEADLINE_ROWS.items():
        chosen.append([title, *(cells[row][column].split()[0] for column in HEADLINE_COLUMNS.values())])
    return markdown(chosen)


def sections(measured: Measured, commit: str, kafka_version: str) -> dict[str, str]:
    """Return the text of each section, by the name of its page."""
    jit_shares = [Row(row.key, "jit_percent") for row in ROWS.values() if row.field in windows.COMPARED]
    whole_table = table(measured)
    values = {
        "start_s": median(start.took_ms for start in measured.starts) / 1000,
        "memory_mb": median(start.memory_mb for start in measured.starts),
        "kafka": kafka_version,
        "table": whole_table,
        "headlines": headline_table(whole_table),
        "commit": commit,
        "cores": os.cpu_count(),
        "processor": terms.processor(),
        "file_system": terms.file_system(tempfile.gettempdir()),
        "python": platform.python_version(),
        "kernel": "compiled" if COMPILED else "interpreted",
        "request_path": "compiled" if chosen_build() else "interpreted",
        "jit_percent": max(median(measured.column(row, "kafka")) for row in jit_shares),
    }
    return {README: wrapped(HEADLINES.format(**values)), BENCHMARKS: wrapped(RATIOS.format(**values))}


def write(page: Path, text: str) -> None:
    """Replace the section of the page that has the same heading as this text."""
    heading = text.partition("\n")[0]
    section = re.compile(rf"^{re.escape(heading)}\n.*?(?=^## |\Z)", re.MULTILINE | re.DOTALL)
    changed, count = section.subn(lambda _: text, page.read_text("utf-8"))
    if count != 1:
        raise SystemExit(f'{page} must have one section "{heading}", and has {count}')
    page.write_text(changed, "utf-8")


def kafka_version() -> str:
    (jar,) = Path(jars()).parent.glob("kafka-clients-*.jar")
    return jar.stem.removeprefix("kafka-clients-")


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.readme", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, and writes nothing")
    loads = tuple(published.LOADS)
    parser.add_argument("--loads", type=listed(loads), default=loads, help=f"measure only these: {', '.join(loads)}")
    parser.add_argument(
        "--keep", metavar="DIR", type=Path, help="keep each result there, so that a later run of this commit uses it"
    )
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    commit = measured_commit(CHECKOUT, ROOT)
    version = kafka_version()
    with scratch() as temporary:
        folder = (options.keep or temporary) / (f"{commit}-quick" if options.quick else commit)
        found = results(options.loads, options.quick, folder)
    if absent := sorted({row.load for row in ROWS.values()} - found.keys()):
        print(f"no page is changed: the table also needs the loads {','.join(absent)}")
        return
    starts = idle.starts({"present": builds.present()}, trials=1 if options.quick else 3)["present"]
    texts = sections(Measured(starts, found), commit, version)
    print(*texts.values(), sep="", end="", flush=True)
    if measured_commit(CHECKOUT, ROOT) != commit:
        raise SystemExit(f"the checkout has left commit {commit} during the measurement: no page is changed")
    if not options.quick:
        for name, text in texts.items():
            write(CHECKOUT / name, text)


if __name__ == "__main__":
    main()
