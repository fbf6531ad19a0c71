"""This program reports the branches in `core/` and `io/` that no process has run.  `.ci/release branches` uses it.

    python -m tests.branches mark FILE      add probes to the cached bytecode; they record in FILE, which is created
    python -m tests.branches prune FILE     remove the probes that have run, so that later processes are faster
    python -m tests.branches report FILE    print the branches that have not run so far, also during the tests
    python -m tests.branches restore        write the ordinary bytecode again

coverage.py does not suit these tests.  It adds to the start of each of thousands of processes, and loses the data of
the nodes that tests kill with SIGKILL.

Only code that Python loads from its usual cache is measured.  That leaves out the compiled record kernel, the services
that the simulator traces, and a module while a canary has replaced its functions.
"""

import argparse
import sys
from pathlib import Path

import odradek.core
from tests.branches import measurement

ROOT = Path(odradek.core.__file__).parents[1]
PLUGIN = ROOT / "io/pytest_odradek.py"
"""This file cannot be measured, because pytest compiles its plugins itself."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    for name in ("mark", "prune", "report"):
        commands.add_parser(name).add_argument("file", type=Path)
    commands.add_parser("restore")
    arguments = parser.parse_args()
    sources = sorted(path for package in ("core", "io") for path in (ROOT / package).rglob("*.py") if path != PLUGIN)
    try:
        if arguments.command == "mark":
            print(f"{measurement.mark(ROOT, sources, arguments.file):,} branches in {ROOT} have probes")
        elif arguments.command == "prune":
            print(f"{measurement.prune(ROOT, sources, arguments.file):,} branches still have probes")
        elif arguments.command == "report":
            print(*measurement.report(arguments.file), sep="\n")
        else:
            measurement.restore(sources)
    except (OSError, measurement.NothingMeasured) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
