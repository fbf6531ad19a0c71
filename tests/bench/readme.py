"""Measures the tables of docs/reference/benchmarks.md, beside Odradek's last release and its peers, and writes them
there with the commit and the machine. README.md gets the medians of the first two.

    python -m tests.bench.readme --loads suite,full    only the README's figures
    python -m tests.bench.readme                       all tables

It needs a plain `pip install .`, as in the README, whose Python modules are interpreted. For the other tables, it runs
`odradek compile` into a directory of its own, and measures the broker with and without that build. It makes three
separate runs. It needs Java, Maven, Go, a C compiler, and a machine on which nothing else runs. At its end, it names
the figures that have become worse than those of that release.

Invariant: the page names the commit that was measured. So the checkout must have no changes, and the installed sources
of core/ and io/ must equal those of the checkout.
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
from collections.abc import Iterable
from pathlib import Path

from odradek.core.records.fields import COMPILED as KERNEL_IS_COMPILED
from odradek.io.broker.compiled import MANIFEST, ROOT, chosen_build
from tests.bench import figures, terms
from tests.bench.command_line import listed, progress
from tests.bench.sides import CHECKOUT, scratch
from tests.bench.versus import builds, published
from tests.docs.markdown import wrapped
from tests.support import peers
from tests.support.jvm import jars
from tests.support.releases import GIT_TIMEOUT_S

README = "README.md"
BENCHMARKS = "docs/reference/benchmarks.md"
RUNS = 3

TABLE_PATTERN = r"^\|.*?\n(?!\|)"
PARAGRAPH_PATTERN = r"^[^#\n].*?\n(?=\n)"
README_PARAGRAPH = """\
The table compares Odradek's defaults with Apache Kafka {kafka} and with kfake, franz-go's mock broker. The tests are \
ordinary ones, with the clients' default settings. The three nodes have TLS, ACLs and a consumer group, and Odradek \
syncs each record there, whereas Kafka does not. **Lower is better, except for the rate.** All brokers and clients \
shared {cores} cores.
"""
HEADLINE_HEADING = "The figures of the README"
MEASUREMENT_HEADING = "The other measurements"
MEASUREMENT = """\
`python -m tests.bench.readme` measured the following tables at commit {commit}, \
beside Apache Kafka {kafka}. A cell shows the median of {runs} separate runs, with their range in brackets. \
**All nodes and clients shared {cores} cores** of the type {processor}, with {file_system} and CPython {python}. \
The record kernel was {kernel}. \
The request path was interpreted, as after `pip install .`, \
except in any column *compiled*, which shows what `odradek compile` or a release wheel gives.
"""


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


def compile_request_path(directory: Path, quick: bool) -> None:
    """Run `odradek compile`, unless the directory has a build already."""
    if not (directory / MANIFEST).exists():
        progress("compiling the request path")
        directory.parent.mkdir(parents=True, exist_ok=True)
        python = builds.present("MYPYC_OPT_LEVEL=0") if quick else builds.present()
        peers.run([*python, *builds.MAIN, "compile", directory], builds.BUILD_TIMEOUT_S)


def measured_run(loads: list[str], quick: bool, folder: Path, compiled: Path) -> figures.Run:
    """Measure those of the loads that have no result in the folder yet, and return all results in it."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {load: folder / f"{load}.pickle" for load in published.ALL_LOADS}
    for load, result in published.measure([load for load in loads if not files[load].exists()], quick, compiled):
        print(result.tables, end="\n\n", flush=True)
        unfinished = files[load].with_suffix(".tmp")
        unfinished.write_bytes(pickle.dumps(result))
        unfinished.replace(files[load])
    return {load: pickle.loads(file.read_bytes()) for load, file in files.items() if file.exists()}


def measurement(runs: list[figures.Run], commit: str, kafka_version: str) -> str:
    """Return the paragraph that names the commit and the machine."""
    text = MEASUREMENT.format(
        commit=commit,
        kafka=kafka_version,
        runs=len(runs),
        cores=os.cpu_count(),
        processor=terms.processor(),
        file_system=terms.file_system(tempfile.gettempdir()),
        python=platform.python_version(),
        kernel="compiled" if KERNEL_IS_COMPILED else "interpreted",
    )
    return wrapped(text)


def replaced(page: str, heading: str, pattern: str, text: str) -> str:
    """Return the page with this text in place of the pattern's first match in the section with this heading."""
    section = re.search(rf"(?ms)^#+ {re.escape(heading)}\n.*?(?=^#|\Z)", page)
    found = section and re.compile(pattern, re.MULTILINE | re.DOTALL).search(page, section.start(), section.end())
    if not found:
        raise SystemExit(f'the page must have a section "{heading}" with the figures that this command replaces')
    return f"{page[: found.start()]}{text.rstrip()}\n{page[found.end() :]}"


def absent_loads(runs: list[figures.Run], loads: Iterable[str]) -> list[str]:
    return [load for load in loads if any(load not in run for run in runs)]


def pages(runs: list[figures.Run], commit: str, kafka_version: str) -> dict[str, str]:
    """Return the new text of both pages, by their names. The figures of the README change if the runs have all their
    loads, and so do the other tables.

    Only the tables and the paragraphs of `MEASUREMENT` and `README_PARAGRAPH` change. The other paragraphs stay, so
    compare what they say with the new tables.
    """
    benchmarks, readme = ((CHECKOUT / name).read_text("utf-8") for name in (BENCHMARKS, README))
    parts = {}
    if not absent_loads(runs, published.HEADLINE_LOADS):
        parts[HEADLINE_HEADING] = figures.headline_tables(runs)
        readme = replaced(readme, "Figures", TABLE_PATTERN, figures.readme_table(*parts[HEADLINE_HEADING].values()))
        text = README_PARAGRAPH.format(kafka=kafka_version, cores=os.cpu_count())
        readme = replaced(readme, "Figures", PARAGRAPH_PATTERN, wrapped(text))
    if not absent_loads(runs, published.LOADS.keys() - published.HEADLINE_LOADS):
        parts[MEASUREMENT_HEADING] = figures.tables(runs)
    for part, tables in parts.items():
        benchmarks = replaced(benchmarks, part, PARAGRAPH_PATTERN, measurement(runs, commit, kafka_version))
        for heading, table in tables.items():
            progress(f"{heading}\n\n{table}\n")
            if heading not in figures.UNPUBLISHED:
                benchmarks = replaced(benchmarks, heading, TABLE_PATTERN, table)
    return {README: readme, BENCHMARKS: benchmarks}


def kafka_version() -> str:
    (jar,) = Path(jars()).parent.glob("kafka-clients-*.jar")
    return jar.stem.removeprefix("kafka-clients-")


def chosen_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.readme", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, and writes nothing")
    parser.add_argument("--runs", type=int, default=RUNS, help=f"separate runs, each with new brokers ({RUNS})")
    loads = published.ALL_LOADS
    only_these = f"measure only these of {', '.join(loads)}; the README needs {','.join(published.HEADLINE_LOADS)}"
    parser.add_argument("--loads", type=listed(loads), default=loads, help=only_these)
    parser.add_argument(
        "--keep", metavar="DIR", type=Path, help="keep each result there, so that a later call for this commit uses it"
    )
    options = parser.parse_args()
    if options.quick:
        options.runs = 1
    elif options.runs < 2:
        parser.error(f"--runs {options.runs} gives no range: choose 2 or more")
    return options


def main() -> None:
    options = chosen_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if chosen_build() is not None:
        raise SystemExit("this installation is compiled, but the tables need an interpreted one: use `pip install .`")
    commit = measured_commit(CHECKOUT, ROOT)
    version = kafka_version()
    with scratch() as temporary:
        folder = (options.keep or temporary) / (f"{commit}-quick" if options.quick else commit)
        compiled = folder / "compiled"
        if any(published.COMPILED in published.LOADS.get(load, "") for load in options.loads):
            compile_request_path(compiled, options.quick)
        folders = [folder / str(number) for number in range(options.runs)]
        runs = [measured_run(options.loads, options.quick, of_run, compiled) for of_run in folders]
    if absent := absent_loads(runs, published.ALL_LOADS):
        print(f"not all tables change, because these loads are missing: {','.join(absent)}")
    texts = pages(runs, commit, version)
    print("worse than the last release:", *list(figures.regressions(runs)) or ["nothing"], sep="\n  ", flush=True)
    if measured_commit(CHECKOUT, ROOT) != commit:
        raise SystemExit(f"the checkout has left commit {commit} during the measurement: no page is changed")
    if not options.quick:
        for name, text in texts.items():
            (CHECKOUT / name).write_text(text, "utf-8")


if __name__ == "__main__":
    # Each node starts as a new program. A node that is forked from a preloaded process would start sooner than a
    # user's node, and share its memory.
    os.environ["ODRADEK_PLAIN_START"] = "1"
    main()
