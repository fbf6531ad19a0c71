"""Times a suite of ordinary integration tests on Odradek, its last release, Apache Kafka and kfake.

    python -m tests.bench.suite
    python -m tests.bench.suite --clients java,franz --sides odradek,kfake --tests 6

Each client runs its suite on a new broker of each side. It needs Java, Maven and Go. Most of the time is spent waiting
for timers, which the table of steps helps to find.
"""

import argparse
import os
import signal

from tests.bench import terms
from tests.bench.command_line import listed
from tests.bench.suite import clients
from tests.bench.suite.trials import SIDES, TESTS, measure, table


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.suite", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    names = tuple(clients.LIBRARIES)
    parser.add_argument("--clients", type=listed(names), default=names, help=", ".join(names))
    parser.add_argument("--sides", type=listed(SIDES), default=SIDES, help=", ".join(SIDES))
    parser.add_argument("--tests", type=int, default=TESTS, help=f"in each suite ({TESTS})")
    options = parser.parse_args()
    if options.tests < 1:
        parser.error("--tests must be 1 or more")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(*terms.platform_lines(), sep="\n", end="\n\n", flush=True)
    print(table(measure(options.clients, options.sides, options.tests)))


if __name__ == "__main__":
    os.environ["ODRADEK_PLAIN_START"] = "1"  # A forked node would distort the figures of time and memory.
    main()
