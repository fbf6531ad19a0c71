"""The loads whose figures the README and the manual publish, with their sides and durations.

Kafka takes minutes to get warm. So all loads of one node share their brokers, all loads of production share their
clusters, and the loads that warm a JVM fastest come first.
"""

from argparse import Namespace
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench.suite import clients as suite_clients
from tests.bench.suite import trials as suite
from tests.bench.versus import builds, crowd, idle, listings, production, rates, windows
from tests.bench.versus.__main__ import chosen_options
from tests.bench.versus.brokers import USUAL_CLEANER, JavaClient, started

LAST_RELEASE = f"{builds.RELEASE}-sync"
COMPILED = "compiled-sync"
SYNCING_SIDES = f"{LAST_RELEASE},sync,{COMPILED}"
ALL_SIDES = f"{SYNCING_SIDES},replicated,kafka,kafka-flush"
RATES = f"rates --sides {ALL_SIDES} --trials 3 --seconds 1.5 --warm-s 90"
CROWD = f"crowd --sides {ALL_SIDES} --trials 3 --warm-s 120"
LISTINGS = f"listings --sides {LAST_RELEASE},sync,kafka --warm-s 90"  # Their handlers are never compiled.
LOADS = {
    "start": f"idle --sides {SYNCING_SIDES}",
    "1k": RATES,
    "large-batches": RATES,
    "100b": RATES,
    "one-by-one": RATES,
    "requests": f"{CROWD} --sides {SYNCING_SIDES},replicated,kafka",
    "batches": f"{CROWD} --trials 5",
    "readers": CROWD,
    "real-readers": f"{CROWD} --sides {SYNCING_SIDES},kafka",
    "partitions": CROWD,
    "full": f"production --sides {LAST_RELEASE},sync,replicated,kafka --trials 5 --seconds 4 --warm-s 900",
    "steady": f"production --sides {ALL_SIDES} --trials 3 --seconds 3 --warm-s 120",
    "fixed": f"production --sides {SYNCING_SIDES},kafka --trials 3 --seconds 3 --warm-s 120",
    "metadata": LISTINGS,
    "offsets": LISTINGS,
    "configs": LISTINGS,
}
"""For each load, the arguments of `python -m tests.bench.versus --rows LOAD`. Of two equal options, the last counts.
The warming ends as soon as Kafka is warm."""

SUITE = "suite"
"""The load of `tests.bench.suite`, which has other sides."""
ALL_LOADS = (SUITE, *LOADS)
HEADLINE_LOADS = (SUITE, "full")
"""The loads of the README. They can be measured and published without the others."""


class Result(NamedTuple):
    trials: Mapping[str, Mapping[str, Sequence[Any]]]
    """The trials of each side, under the name of the load. `rates.py` puts "produce" or "consume" before that name."""
    tables: str


def options_of(load: str, quick: bool, compiled: Path) -> Namespace:
    """Return the options of a load. `compiled` is the directory of `odradek compile` for the side `COMPILED`."""
    size = ["--quick"] if quick else []
    build = ["--compiled", str(compiled)] if COMPILED in LOADS[load] else []
    return chosen_options([*LOADS[load].split(), *size, *build])


def measure(loads: Collection[str], quick: bool, compiled: Path) -> Iterator[tuple[str, Result]]:
    """Yield each of these loads with its result, as soon as it is measured."""
    chosen = {load: options_of(load, quick, compiled) for load in LOADS if load in loads}

    def of_measures(*measures: str) -> dict[str, Namespace]:
        return {load: options for load, options in chosen.items() if options.measure in measures}

    if SUITE in loads:
        yield SUITE, _suites(quick)
    for load, options in of_measures("idle").items():
        yield load, _starts(load, options)
    with closing(JavaClient(quick)) as java:
        if one_node := of_measures("rates", "crowd"):
            yield from _on_one_node(java, one_node)
        if three_nodes := of_measures("production"):
            yield from _in_production(java, three_nodes)
    if requests := of_measures("listings"):
        options = Namespace(**vars(_with_all_sides(requests)) | {"rows": list(requests)})
        for load, trials in listings.measure_rows(options):
            yield load, Result({load: trials}, listings.tables(load, trials))


def _suites(quick: bool) -> Result:
    """Return the trial of each client under the key "CLIENT suite", and those of all clients under "suite"."""
    found = suite.measure(suite_clients.LIBRARIES, suite.SIDES, suite.QUICK_TESTS if quick else suite.TESTS)
    trials = {f"{name} {SUITE}": {side: [by_side[side]] for side in by_side} for name, by_side in found.items()}
    trials[SUITE] = {side: [by_side[side] for by_side in found.values()] for side in suite.SIDES}
    return Result(trials, suite.table(found))


def _starts(load: str, options: Namespace) -> Result:
    found = idle.beside(builds.RELEASE, options.trials, options.compiled)
    by_side = {"sync": found["present"], COMPILED: found["compiled"], LAST_RELEASE: found[builds.RELEASE]}
    return Result({load: by_side}, idle.table(found))


def _with_all_sides(loads: dict[str, Namespace]) -> Namespace:
    """Return the options of the first load, with the sides of all loads."""
    sides = dict.fromkeys(side for options in loads.values() for side in options.sides)
    return Namespace(**vars(next(iter(loads.values()))) | {"sides": list(sides)})


def _on_one_node(java: JavaClient, loads: dict[str, Namespace]) -> Iterator[tuple[str, Result]]:
    shared = _with_all_sides(loads)
    with started(shared.sides, quick=shared.quick, compiled=shared.compiled, settings=USUAL_CLEANER) as brokers:
        rates.warm(java, brokers, rates.ROWS["1k"], shared.warm_s)  # A new JVM needs twice as long.
        for load, options in loads.items():
            if options.measure == "crowd":
                trials = crowd.measure_row(brokers, load, options)
                yield load, Result({load: trials}, windows.tables(load, trials))
            else:
                found = rates.measure_row(java, brokers, load, rates.ROWS[load]._replace(reads=load == "1k"), options)
                yield load, Result(found, rates.table(found, options.sides, {}))


def _in_production(java: JavaClient, loads: dict[str, Namespace]) -> Iterator[tuple[str, Result]]:
    with production.started(_with_all_sides(loads)) as clusters:
        for load, options in loads.items():
            trials = production.measure_row(java, clusters, load, options)
            tables = windows.tables(load, trials), production.counts_table(load, trials)
            yield load, Result({load: trials}, "\n\n".join(tables))
