"""Measures every table of docs/reference/benchmarks.md, beside Odradek's last release and Apache Kafka, and writes
them there with the commit and the machine. README.md gets a few ratios.

It needs a plain `pip install .`, as in the README, whose Python modules are interpreted. It runs `odradek compile`
into a directory of its own, and measures the broker with and without that build. It makes three separate runs, each of
25 to 40 minutes. It needs Java, Maven, Go, a C compiler, and a machine on which nothing else runs. At its end, it names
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
from pathlib import Path
from statistics import median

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
A node starts in {start_s:.1f} s, and takes {memory_mb:.0f} MB of memory. The table divides Odradek's throughput by \
that of Apache Kafka {kafka} with its defaults, so **below 1, Kafka wins**. All nodes and clients shared {cores} cores.
"""
MEASUREMENT_HEADING = "The measurement"
MEASUREMENT = """\
`python -m tests.bench.readme` measured the tables at commit {commit}, \
beside Apache Kafka {kafka}. A cell shows the median of {runs} separate runs, with their range in brackets. \
**All nodes and clients shared {cores} cores** of the type {processor}, with {file_system} and CPython {python}. \
The record kernel was {kernel}. \
The request path was interpreted, as after `pip install .`, \
except in the columns *compiled*, which show what `odradek compile` or a release wheel gives. After the warm-up, \
Kafka's JIT compilers still took up to {jit_percent:.0f} % of its CPU time, which the tables leave out.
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
    """Run `odradek compile`, unless the directory has a build already. Exits if the installation has one of its own."""
    if chosen_build() is not None:
        raise SystemExit("this installation is compiled, but the tables need an interpreted one: use `pip install .`")
    if not (directory / MANIFEST).exists():
        progress("compiling the request path")
        directory.parent.mkdir(parents=True, exist_ok=True)
        python = builds.present("MYPYC_OPT_LEVEL=0") if quick else builds.present()
        peers.run([*python, *builds.MAIN, "compile", directory], builds.BUILD_TIMEOUT_S)


def measured_run(loads: list[str], quick: bool, folder: Path, compiled: Path) -> figures.Run:
    """Measure those of the loads that have no result in the folder yet, and return all results in it."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {load: folder / f"{load}.pickle" for load in published.LOADS}
    for load, result in published.measure([load for load in loads if not files[load].exists()], quick, compiled):
        print(result.tables, end="\n\n", flush=True)
        unfinished = files[load].with_suffix(".tmp")
        unfinished.write_bytes(pickle.dumps(result))
        unfinished.replace(files[load])
    return {load: pickle.loads(file.read_bytes()) for load, file in files.items() if file.exists()}


def measurement(runs: list[figures.Run], commit: str, kafka_version: str) -> str:
    """Return the paragraph that names the commit and the machine."""
    rows = [trials_by_side for run in runs for result in run.values() for trials_by_side in result.trials.values()]
    of_kafka = [trials_by_side["kafka"] for trials_by_side in rows if "kafka" in trials_by_side]
    jit_shares = [median(getattr(trial, "jit_percent", 0) for trial in trials) for trials in of_kafka]
    text = MEASUREMENT.format(
        commit=commit,
        kafka=kafka_version,
        runs=len(runs),
        cores=os.cpu_count(),
        processor=terms.processor(),
        file_system=terms.file_system(tempfile.gettempdir()),
        python=platform.python_version(),
        kernel="compiled" if KERNEL_IS_COMPILED else "interpreted",
        jit_percent=max(jit_shares),
    )
    return wrapped(text)


def replaced(page: str, heading: str, pattern: str, text: str) -> str:
    """Return the page with this text in place of the pattern's first match in the section with this heading."""
    section = re.search(rf"(?ms)^#+ {re.escape(heading)}\n.*?(?=^#|\Z)", page)
    found = section and re.compile(pattern, re.MULTILINE | re.DOTALL).search(page, section.start(), section.end())
    if not found:
        raise SystemExit(f'the page must have a section "{heading}" with the figures that this command replaces')
    return f"{page[: found.start()]}{text.rstrip()}\n{page[found.end() :]}"


def pages(runs: list[figures.Run], commit: str, kafka_version: str) -> dict[str, str]:
    """Return the new text of both pages, by their names.

    Only the tables and the paragraphs of `MEASUREMENT` and `README_PARAGRAPH` change. The other paragraphs stay, so
    compare what they say with the new tables.
    """
    tables = figures.tables(runs)
    benchmarks = (CHECKOUT / BENCHMARKS).read_text("utf-8")
    benchmarks = replaced(benchmarks, MEASUREMENT_HEADING, PARAGRAPH_PATTERN, measurement(runs, commit, kafka_version))
    for heading, table in tables.items():
        if heading not in figures.UNPUBLISHED:
            benchmarks = replaced(benchmarks, heading, TABLE_PATTERN, table)
    headlines = figures.headline_table(tables[figures.RATIOS_HEADING])
    readme = replaced((CHECKOUT / README).read_text("utf-8"), "Figures", TABLE_PATTERN, headlines)
    starts_ms, memories_mb = (row.medians(runs, "sync") for row in figures.START.values())
    text = README_PARAGRAPH.format(
        start_s=median(starts_ms) / 1000,
        memory_mb=median(memories_mb),
        kafka=kafka_version,
        cores=os.cpu_count(),
    )
    return {README: replaced(readme, "Figures", PARAGRAPH_PATTERN, wrapped(text)), BENCHMARKS: benchmarks}


def kafka_version() -> str:
    (jar,) = Path(jars()).parent.glob("kafka-clients-*.jar")
    return jar.stem.removeprefix("kafka-clients-")


def chosen_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.readme", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, and writes nothing")
    parser.add_argument("--runs", type=int, default=RUNS, help=f"separate runs, each with new brokers ({RUNS})")
    loads = tuple(published.LOADS)
    only_these = f"measure only these of {', '.join(loads)}; the pages change once --keep has a result for every load"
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
    commit = measured_commit(CHECKOUT, ROOT)
    version = kafka_version()
    with scratch() as temporary:
        folder = (options.keep or temporary) / (f"{commit}-quick" if options.quick else commit)
        compiled = folder / "compiled"
        compile_request_path(compiled, options.quick)
        folders = [folder / str(number) for number in range(options.runs)]
        runs = [measured_run(options.loads, options.quick, of_run, compiled) for of_run in folders]
    if absent := [load for load in published.LOADS if any(load not in run for run in runs)]:
        print(f"no page is changed: the tables also need the loads {','.join(absent)}")
        return
    texts = pages(runs, commit, version)
    print(*figures.tables(runs).values(), sep="\n\n", end="\n\n")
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
