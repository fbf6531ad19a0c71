"""Compares Odradek with Apache Kafka, which it starts, mostly under the Java client with its default settings.

    python -m tests.bench.versus              the highest rates on one node (more than half an hour)
    python -m tests.bench.versus replicas     the same with three replicas on three nodes
    python -m tests.bench.versus production   three nodes with TLS, a login and ACLs, and a group that commits
    python -m tests.bench.versus crowd        many clients with small batches on one node; it also needs Go
    python -m tests.bench.versus listings     Metadata, ListOffsets and DescribeConfigs for 1,000 topics
    python -m tests.bench.versus tails        p99 and p99.9 from produce to consume, at half of the highest rate
    python -m tests.bench.versus idle         start-up and idle memory, beside an earlier commit of Odradek
    python -m tests.bench.versus --rows 1k,compacted --sides replicated,kafka --trials 5 --seconds 4
    python -m tests.bench.versus production --sides 0.11.0-sync,sync,compiled-sync,kafka --compiled ./compiled

It needs Java and Maven, and keeps its data in the temporary directory (TMPDIR).  Run it on a quiet machine.
"""

import argparse
import os
import signal
from contextlib import closing
from pathlib import Path

from tests.bench import terms
from tests.bench.command_line import listed
from tests.bench.versus import builds, crowd, idle, listings, production, rates, tails
from tests.bench.versus.brokers import SIDES, JavaClient

WITH_JAVA = {"rates": rates.measure, "replicas": rates.replicated, "tails": tails.measure}
ROW_BY_ROW = {"production": production.measure, "crowd": crowd.measure, "listings": listings.measure}
DEFAULT_SIDES = "replicated,sync,kafka,kafka-flush"
DEFAULTS = {
    "rates": {"rows": ",".join(rates.ROWS), "seconds": 1.5, "warm_s": 60},
    "production": {"rows": ",".join(production.ROWS), "seconds": 5, "warm_s": 480},
    "crowd": {"rows": ",".join(crowd.ROWS), "seconds": 2, "warm_s": 120},
    "listings": {"rows": ",".join(listings.ROWS), "seconds": 2, "warm_s": 60, "sides": "sync,kafka"},
}
"""The other measures have the defaults of `rates`."""


def chosen_options(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.versus", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("measure", nargs="?", choices=(*WITH_JAVA, *ROW_BY_ROW, "idle"), default="rates")
    parser.add_argument("--rows", help="; ".join(f"of {name}: {usual['rows']}" for name, usual in DEFAULTS.items()))
    parser.add_argument(
        "--sides",
        type=listed(tuple(SIDES)),
        default=DEFAULT_SIDES,
        help=f"{', '.join(SIDES)} ({DEFAULT_SIDES}; listings: {DEFAULTS['listings']['sides']})",
    )
    parser.add_argument(
        "--compiled",
        metavar="DIR",
        type=Path,
        help="the build of `odradek compile` for the compiled sides, or for idle",
    )
    disturbances = tuple(tails.DISTURBANCES)
    parser.add_argument("--during", type=listed(disturbances), default=disturbances, help=", ".join(disturbances))
    parser.add_argument("--runs", type=int, default=3, help="of rates and replicas, each with new brokers (3)")
    parser.add_argument("--trials", type=int, default=3, help="of each load on each side in a run (3)")
    parser.add_argument(
        "--seconds",
        type=float,
        help="of one trial (1.5, production 5, crowd and listings 2); tails take five times as long",
    )
    parser.add_argument(
        "--warm-s",
        type=float,
        help="the longest that Kafka gets each load before its trials (60, production 480, crowd 120)",
    )
    parser.add_argument("--counts", action="store_true", help="production also counts steps and system calls")
    parser.add_argument("--earlier", default=builds.RELEASE, help=f"the commit for idle ({builds.RELEASE})")
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, measures nothing")
    defaults = DEFAULTS.get(parser.parse_args(arguments).measure, DEFAULTS["rates"])
    parser.set_defaults(**defaults)
    options = parser.parse_args(arguments)
    try:
        options.rows = listed(tuple(defaults["rows"].split(",")))(options.rows)
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --rows: {error}")
    if options.counts and options.measure != "production":
        parser.error("--counts is an option of the measure production")
    has_compiled_side = any(SIDES[side].broker == "compiled" for side in options.sides)
    if options.measure != "idle" and has_compiled_side != bool(options.compiled):
        parser.error("--compiled DIR and the sides compiled-sync and compiled-replicated need each other")
    if options.compiled and (options.counts or {"ODRADEK_COMPILED", "ODRADEK_INTERPRETED"} & os.environ.keys()):
        parser.error(
            "--counts, ODRADEK_COMPILED and ODRADEK_INTERPRETED choose the build of all sides: omit --compiled"
        )
    if min(options.runs, options.trials) < 1 or not 0 < options.seconds <= 60 or options.warm_s < 0:
        parser.error("--runs and --trials must be 1 or more, --seconds above 0 and at most 60, --warm-s 0 or more")
    if options.quick:
        options.runs, options.trials, options.seconds, options.warm_s = 1, 1, 0.1, 0
    return options


def main() -> None:
    options = chosen_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(*terms.platform_lines(), sep="\n", end="\n\n", flush=True)
    if options.measure == "idle":
        print(idle.measure(options))
    elif options.measure in ROW_BY_ROW:
        print(f"{options.trials} trials of {options.seconds:g} s on each side", end="\n\n")
        for paragraph in ROW_BY_ROW[options.measure](options):
            print(paragraph, end="\n\n", flush=True)
    else:
        with closing(JavaClient(options.quick)) as java:
            print(WITH_JAVA[options.measure](java, options))


if __name__ == "__main__":
    os.environ["ODRADEK_PLAIN_START"] = "1"  # A forked node would distort the figures of time and memory.
    main()
