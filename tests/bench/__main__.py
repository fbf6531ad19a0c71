"""Measures what a produce request with one small record costs a node: from 1, 8 and 64 connections, and from 64 with 16
requests in flight.

    python -m tests.bench --only small    about five minutes
    python -m tests.bench --quick         tiny sizes: only a check that it runs

It starts the `odradek` command that is installed beside the interpreter it runs under.  Run it on a quiet machine.
The load comes from load.py.  Its share of a core is shown: if that is near 1, the generator limits the rate.
README.md in this folder lists the other benchmarks.
"""

import argparse
import signal
import tempfile

from tests.bench import clients, sides, terms
from tests.bench.command_line import listed, progress
from tests.bench.table import Tally

TOPIC = "bench"
LOADS = ((1, 1), (8, 1), (64, 1), (64, 16))
"""The number of connections, and that of the requests in flight on each."""
RECORD_BYTES = 200
DURABILITIES = ("sync", "replicated", "interval")


def chosen_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=("small",), help="the measure; there is no other")
    parser.add_argument("--durability", type=listed(DURABILITIES), default=DURABILITIES, help=",".join(DURABILITIES))
    parser.add_argument("--trials", type=int, default=0, help="of each load (3; quick: 1)")
    parser.add_argument("--guarded", action="store_true", help="Odradek checks ACLs and quotas, and serves metrics")
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, measures nothing")
    return parser.parse_args()


def measure(options: argparse.Namespace, tally: Tally) -> None:
    trials = options.trials or (1 if options.quick else 3)
    seconds, warm_mb = (0.3, 32) if options.quick else (3.0, 1536)
    for trial in range(trials):
        first = trial % len(options.durability)  # Each trial begins with another durability.
        for connections, in_flight in LOADS:
            cell = f"small {connections} conn" + (f" × {in_flight}" if in_flight > 1 else "")
            load = ["--connections", connections, "--in-flight", in_flight, "--seconds", seconds]
            for durability in options.durability[first:] + options.durability[:first]:
                with sides.running(durability, options.guarded) as broker:
                    sides.create_topics(broker.address, {TOPIC: 1})
                    sides.warm(warm_mb)  # Last, because a virtual machine may soon give free memory back to its host.
                    figures = clients.run("load", broker, "--topic", TOPIC, "--record-bytes", RECORD_BYTES, *load)
                tally.add(f"{cell}: requests [{durability}]", "/s", figures["per_s"])
                tally.add(f"{cell}: broker CPU [{durability}]", "µs each", figures["broker_us"])
                tally.add(f"{cell}: generator busy [{durability}]", "of a core", figures["client_busy"])
            progress(f"small: trial {trial + 1}/{trials}, {cell}")


def main() -> None:
    options = chosen_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = tempfile.gettempdir()
    print(*terms.platform_lines(), f"data: {directory} on {terms.file_system(directory)}", sep="\n", flush=True)
    tally = Tally()
    measure(options, tally)
    print("\n" + tally.show())


if __name__ == "__main__":
    main()
