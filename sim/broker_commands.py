"""The subcommands of `sim` that test the broker itself: their options, and what each does.

This module imports all workloads, checkers and canaries, so `main.py` imports it only when one of them is chosen.
"""

import argparse
import re
import secrets
import sys
import tempfile
import time
from argparse import ArgumentParser
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

import attrs
from attrs import evolve

from odradek.sim.build import NEEDS_SOURCE, is_compiled
from odradek.sim.canaries import CANARIES, hunt
from odradek.sim.canaries.relapses import review
from odradek.sim.fleets.corpus import Corpus
from odradek.sim.fleets.discovery import measure_discovery
from odradek.sim.fleets.fleet import fleet
from odradek.sim.fleets.mutation import measure, target_of
from odradek.sim.fleets.search import search
from odradek.sim.fleets.twice import twice
from odradek.sim.fleets.walkthroughs import play_seeds
from odradek.sim.plans.draw import SAFETY_MS, SAFETY_MS_MIN, command_options, draw_deaths, draw_plan
from odradek.sim.plans.plan import Plan, described, from_json, to_json
from odradek.sim.plans.shrink import shrunk
from odradek.sim.report.box import box, counts, summary
from odradek.sim.report.explain import explained
from odradek.sim.report.overview import overview
from odradek.sim.report.progress import ProgressLine
from odradek.sim.report.trace import traced, walked, write_history
from odradek.sim.run import OK, Outcome, perform
from odradek.sim.service_options import count
from odradek.sim.terminal import refuse
from odradek.sim.workloads import walkthroughs
from odradek.sim.workloads.table import DRAWN, NONE, WORKLOADS, extended, known
from odradek.sim.world.durations import all_durations, check_durations
from odradek.sim.world.slices import check_slices
from odradek.specs.checker.trace import TraceError

CLUSTERS: Final = (1, 3, 5, 6, 7)
MODULES: Final = ("LogStorage", "IdempotentProducer", "GroupClassic")
CLUSTER_MODULES: Final = ("PartitionReplication", "KRaft", "Controller", "Elr")
TXN_MODULES: Final = ("TxnCoordinator", "TxnPartition", "TxnOffsets")
WORKLOAD_OF: Final = {**dict.fromkeys(TXN_MODULES, "transactions"), "Compaction": "compaction", "Tiering": "tiering"}


class Command(NamedTuple):
    """One subcommand. `main.py` has its summary."""

    add_options: Callable[[ArgumentParser], None]
    act: Callable[[argparse.Namespace], int]
    hint: str = ""
    """What its help says after the summary."""


# The options -------------------------------------------------------------------------------------------------------


def add_seed_options(command: ArgumentParser, required: bool = True) -> None:
    command.add_argument("--seed", required=required, metavar="TEXT", help="any text: a number, a commit")
    add_shape_options(command)


def add_shape_options(command: ArgumentParser, safety_ms: int | None = SAFETY_MS) -> None:
    help_text = f"longest phase with faults; most seeds take a fifth of it ({safety_ms or 'each seed draws one'})"
    command.add_argument("--safety-ms", type=duration, default=safety_ms, metavar="MS", help=help_text)
    command.add_argument("--nodes", type=int, default=1, choices=CLUSTERS, help="brokers (1); 6 share three machines")
    add_workload_option(command, f"these workloads instead of those that the seed draws ({DRAWN}), or {NONE}")


def add_workload_option(command: ArgumentParser, help_text: str) -> None:
    help_text += f": {', '.join(WORKLOADS)}"
    command.add_argument("--workload", type=workloads, metavar="NAME[,NAME]", help=help_text)


def add_plan_options(command: ArgumentParser) -> None:
    """Add the options that select a plan: either a seed or a file."""
    which = command.add_mutually_exclusive_group(required=True)
    which.add_argument("--seed", metavar="TEXT", help="any text: a number, a commit")
    which.add_argument("--plan", metavar="FILE", help="a plan kept in a file, as in traces/")
    add_shape_options(command)


def add_special_plan_options(command: ArgumentParser) -> None:
    command.add_argument("--deaths", action="store_true", help="nodes are killed, nothing else: is the next ack soon")
    command.add_argument("--walkthrough", metavar="NAME", help="this walkthrough, nothing else")


def add_run_options(command: ArgumentParser) -> None:
    add_seed_options(command, required=False)
    add_special_plan_options(command)
    command.add_argument("--trace", metavar="FILE", help="write every step as a line of JSON")
    help_text = "write the walks through this specification instead, for `python -m odradek.specs trace` and for TLC"
    command.add_argument("--module", choices=(*MODULES, *CLUSTER_MODULES, *WORKLOAD_OF), help=help_text)
    command.add_argument(
        "--history", metavar="FILE", help="write what clients saw, for `python -m odradek.sim.history`"
    )
    command.add_argument("--quiet", action="store_true", help="do not say first what the seed has drawn")
    add_report_options(command)


def add_report_options(command: ArgumentParser) -> None:
    help_text = "also print the plan's settings and clients, and the name of each check that never applied"
    command.add_argument("--details", action="store_true", help=help_text)
    command.add_argument("--counts", action="store_true", help="also print all counters of the run")


def add_explain_options(command: ArgumentParser) -> None:
    add_plan_options(command)
    add_special_plan_options(command)
    command.add_argument("--grep", default="", metavar="TEXT", help="only lines that hold this text")
    command.add_argument("--last", type=count, default=0, metavar="N", help="only the last N lines")


def add_shrink_options(command: ArgumentParser) -> None:
    add_plan_options(command)
    add_special_plan_options(command)
    command.add_argument(
        "-o", "--output", metavar="FILE", required=True, help="where the small plan goes, as it shrinks"
    )
    command.add_argument("--tries", type=count, default=400, metavar="N", help="runs it may take (400)")


def add_replay_options(command: ArgumentParser) -> None:
    command.add_argument("file", metavar="FILE", help="written by `sim shrink`, or one of traces/")
    command.set_defaults(module=None, history=None)
    command.add_argument("--trace", metavar="FILE", help="write every step as a line of JSON")
    add_report_options(command)


def add_canaries_options(command: ArgumentParser) -> None:
    command.add_argument("--only", default="", metavar="ID", help="one canary; with --plain, a regular expression")
    help_text = "measure how soon plain random seeds find each bug, within this processor time for each"
    command.add_argument("--plain", type=count, metavar="SECONDS", help=help_text)
    add_workload_option(command, "only the canaries of these workloads")
    command.add_argument(
        "--seeds", type=count, default=5, metavar="N", help="hunts for each, from seeds of their own (5)"
    )
    command.add_argument("--record", metavar="FILE", help="write the quickest finds, for the test that repeats them")


def add_traces_options(command: ArgumentParser) -> None:
    command.add_argument("files", nargs="+", metavar="FILE", help="of traces/")
    help_text = "try N variants of a trace that no longer reaches its bug, and write the first that does to its file"
    command.add_argument("--renew", type=count, default=0, metavar="N", help=help_text)


def add_mutate_options(command: ArgumentParser) -> None:
    command.add_argument(
        "places", nargs="+", metavar="PLACE", help="core, or a part such as log or log/segments/index.py[:LINE]"
    )
    command.add_argument(
        "--seeds", type=span, required=True, metavar="A..B", help="the runs; A also selects the sample"
    )
    command.add_argument("--sample", type=count, default=20, metavar="N", help="changes to try, in all places (20)")
    command.add_argument("--tries", type=count, default=3, metavar="N", help="seeds for each change, at most (3)")
    command.add_argument(
        "--clients", metavar="KIND[,KIND]", help="only the clients of these kinds: runs take less time"
    )
    command.add_argument("--alone", action="store_true", help="seeds that are odd numbers have one node, not --nodes")
    command.add_argument("--quick", action="store_true", help="do not count the reached lines, nor hash the steps")
    command.add_argument("--keep", type=Path, metavar="DIR", help="store each result there; the same command resumes")
    command.add_argument("--jobs", type=count, default=1, metavar="J", help="processes at once (1)")
    add_shape_options(command)


def add_fleet_options(command: ArgumentParser) -> None:
    command.add_argument("--seeds", type=span, required=True, metavar="A..B", help="first and last, both included")
    help_text = "after the seeds, run N variants of the plans that reached rare notes or states"
    command.add_argument("--search", type=count, default=0, metavar="N", help=help_text)
    help_text = "keep those plans there, and continue with the ones that it has (a new temporary folder)"
    command.add_argument("--keep", type=Path, metavar="DIR", help=help_text)
    help_text = "exit with 0 if the only failures are known limits of the broker"
    command.add_argument("--accept-known-limits", action="store_true", help=help_text)
    command.add_argument("--jobs", type=count, default=1, metavar="J", help="processes at once (1)")
    add_shape_options(command, safety_ms=None)


def add_walkthroughs_options(command: ArgumentParser) -> None:
    command.add_argument("--seeds", type=span, required=True, metavar="A..B", help="first and last, both included")
    command.add_argument("--only", metavar="NAME", help="one walkthrough, or those of a feature such as mirror")


def duration(text: str) -> int:
    """Parse a duration in milliseconds, which must be long enough for the clients to start."""
    if not text.isdigit() or int(text) < SAFETY_MS_MIN:
        raise argparse.ArgumentTypeError(f"{text!r}: give milliseconds, {SAFETY_MS_MIN} at least")
    return int(text)


def workloads(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of optional workloads."""
    try:
        return known(text.split(","))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def span(text: str) -> tuple[int, int]:
    """Parse `A..B` into the first and the last seed."""
    first, dots, last = text.partition("..")
    if not dots or not first.isdigit() or not last.isdigit() or int(first) > int(last):
        raise argparse.ArgumentTypeError(f"{text!r}: give the first and the last, as in 1..100")
    return int(first), int(last)


# What each does ----------------------------------------------------------------------------------------------------


def plan_of(options: argparse.Namespace) -> tuple[Plan, str]:
    """Return the plan that the options select, and the command line that runs it again."""
    if name := getattr(options, "walkthrough", None):
        if options.seed is None or options.workload or options.deaths or options.nodes > 1:
            refuse("a walkthrough depends only on its --seed: leave out --plan, --workload, --deaths and --nodes")
        if name not in walkthroughs.load_walkthroughs():
            refuse(f"no walkthrough is called {name!r}; there are: {', '.join(walkthroughs.load_walkthroughs())}")
        return walkthroughs.walkthrough_plan(name, options.seed), walkthroughs.walkthrough_command(name, options.seed)
    if getattr(options, "plan", None) is not None:
        if options.workload:
            refuse("--workload extends the plan of a seed; a plan in a file names its own workloads")
        return read_plan(options.plan), f"sim replay {options.plan}"
    names = selected_workloads(options)
    repeat_command = f"sim run --seed {options.seed}{command_options(options.safety_ms, options.nodes, names)}"
    if options.deaths:
        if options.nodes < 3:
            refuse("--deaths needs others that go on: give --nodes 3")
        plan = draw_deaths(options.seed, options.safety_ms, options.nodes)
        return extended(plan, names), f"{repeat_command} --deaths"
    return draw_plan(options.seed, options.safety_ms, nodes=options.nodes, workloads=names), repeat_command


def selected_workloads(options: argparse.Namespace) -> tuple[str, ...]:
    """Return the names of the optional workloads to run: those of --workload, or by default `DRAWN`, which lets the
    seed choose. The default is none with --module, and with --deaths, which measures the time to recover from a node's
    death."""
    names: tuple[str, ...] | None = options.workload
    if names is None:
        return () if getattr(options, "deaths", False) or getattr(options, "module", None) else (DRAWN,)
    return names


def _without_unknown_durations(plan: Plan) -> Plan:
    """Drop, with a warning, the durations that the core no longer has: a plan outlives the code that it was made on."""
    unknown = [name for name in plan.durations if name not in all_durations()]
    for name in unknown:
        print(f"warning: the core has no duration {name!r}; if it was renamed, rename it in the plan", file=sys.stderr)
    return attrs.evolve(plan, durations={name: ms for name, ms in plan.durations.items() if name not in unknown})


def read_plan(file: str) -> Plan:
    """Read a plan from a file. Exit with a usage error if the file is unreadable or is not a plan."""
    try:
        plan = _without_unknown_durations(from_json(Path(file).read_text("utf-8-sig")))
        known(plan.workloads)
        check_durations(plan.durations)
        check_slices(plan.slices)
        return plan
    except OSError as error:
        refuse(f"{file}: {error.strerror}")
    except (ValueError, TypeError, KeyError) as error:
        refuse(f"{file} is no plan: {error}")


def run_seed(options: argparse.Namespace) -> int:
    if options.module and not options.trace:
        refuse("--module writes a trace: --trace FILE says where")
    if name := WORKLOAD_OF.get(options.module):
        if name not in selected_workloads(options):
            refuse(f"{options.module} is compared with runs that have {name}: give --workload {name}")
    elif options.module and (options.module in CLUSTER_MODULES) != (options.nodes > 1):
        needed = "a cluster: give --nodes 3" if options.nodes == 1 else "one node: leave out --nodes"
        refuse(f"{options.module} is traced in runs of {needed}")
    options.seed = options.seed or str(secrets.randbelow(10**9))
    plan, repeat_command = plan_of(options)
    if options.module == "KRaft" and plan.voters:
        refuse(f"the voters change in seed {options.seed}, and KRaft describes fixed voters: give another seed")
    if not options.quiet:
        print("\n".join(overview(plan)), flush=True)
    return report(plan, repeat_command, options)


def replay_file(options: argparse.Namespace) -> int:
    return report(read_plan(options.file), f"sim replay {options.file}", options)


def report(plan: Plan, repeat_command: str, options: argparse.Namespace) -> int:
    """Run a plan, print its outcome, and return the exit code."""
    if options.details:
        print("\n".join(described(plan)), flush=True)
    began = time.process_time()
    outcome = perform_with_progress(plan, options.trace, options.module)
    spent = time.process_time() - began
    if options.history:
        write_history(outcome.history, Path(options.history))
    if outcome.code == OK:
        lines = summary(outcome, spent, with_details=options.details)
    else:
        lines = [box(outcome, plan.seed, repeat_command)]
    if options.counts:
        lines += counts(outcome.tallies)
    print("\n".join(lines))
    return outcome.code


def perform_with_progress(plan: Plan, trace: str | None, module: str | None) -> Outcome:
    """Run a plan, and write its steps to the file `trace`, or only its walk through the specification `module`."""
    with ProgressLine() as progress:
        try:
            if trace and module:
                return walked(plan, module, Path(trace), on_start=progress.follow)
            if trace:
                return traced(plan, Path(trace), on_start=progress.follow)
            return perform(plan, on_start=progress.follow)
        except TraceError as error:
            refuse(str(error))
        except KeyboardInterrupt:
            raise KeyboardInterrupt(f"in seed {plan.seed}, without a verdict: {progress.position()}") from None


def explain_seed(options: argparse.Namespace) -> int:
    plan, repeat_command = plan_of(options)
    return explained(plan, options.grep, options.last, sys.stdout, repeat_command)


def shrink_seed(options: argparse.Namespace) -> int:
    plan, _ = plan_of(options)
    output = Path(options.output)
    small, outcome = shrunk(
        plan, options.tries, lambda line: print(line, flush=True), keep=lambda kept: output.write_text(to_json(kept))
    )
    if outcome.code == OK:
        print("this plan fails no rule: there is nothing to shrink")
        return OK
    print(box(outcome, small.seed, f"sim replay {output}"))
    return outcome.code


def twice_seed(options: argparse.Namespace) -> int:
    return twice(options.seed, options.safety_ms, options.nodes, selected_workloads(options))


def _require_source() -> None:
    if is_compiled():
        refuse(NEEDS_SOURCE)


def canaries_all(options: argparse.Namespace) -> int:
    _require_source()
    if not options.plain:
        return hunt(options.only, options.seeds, options.record, options.workload or ())
    if options.record or options.workload:
        refuse("--plain runs the seeds as they are drawn: leave out --record and --workload")
    try:
        bugs = [canary for canary in CANARIES if canary.rules and re.fullmatch(options.only or ".*", canary.id)]
    except re.error as error:
        refuse(f"--only {options.only!r} is no regular expression: {error}")
    if not bugs:
        refuse(f"no planted bug matches {options.only!r}")
    measure_discovery(bugs, options.plain)
    return OK


def review_files(options: argparse.Namespace) -> int:
    _require_source()
    for file in options.files:
        read_plan(file)
    return review([Path(file) for file in options.files], options.renew)


def mutate_core(options: argparse.Namespace) -> int:
    _require_source()
    try:
        targets = [target_of(text) for text in options.places]
        if options.keep:
            options.keep.mkdir(parents=True, exist_ok=True)
    except (OSError, ValueError) as error:
        refuse(str(error))
    first, last = options.seeds
    sizes = {str(seed): 1 if options.alone and seed % 2 else options.nodes for seed in range(first, last + 1)}
    plans = [
        draw_plan(seed, options.safety_ms, nodes=size, workloads=selected_workloads(options))
        for seed, size in sizes.items()
    ]
    if options.clients:
        kinds = options.clients.split(",")
        if missing := set(kinds) - {client.kind for plan in plans for client in plan.clients}:
            refuse(f"no client of these seeds is of the kind {min(missing)!r}; `sim run --details` lists them")
        plans = [
            evolve(plan, clients=tuple(client for client in plan.clients if client.kind in kinds)) for plan in plans
        ]
    return measure(
        targets, plans, options.sample, options.tries, options.jobs, quick=options.quick, folder=options.keep
    )


def fleet_seeds(options: argparse.Namespace) -> int:
    first, last = options.seeds
    corpus = None
    if options.search or options.keep:
        try:
            corpus = Corpus(options.keep or Path(tempfile.mkdtemp(prefix="sim-fleet-")))
        except (OSError, ValueError) as error:
            refuse(str(error))
    accepts = options.accept_known_limits
    code = fleet(first, last, options.jobs, options.safety_ms, options.nodes, options.workload, corpus, accepts)
    if corpus is not None and options.search:
        code = max(code, search(corpus, options.search, options.jobs, accepts))
    return code


def walk_through(options: argparse.Namespace) -> int:
    first, last = options.seeds
    table = walkthroughs.load_walkthroughs()
    names = [name for name, walkthrough in table.items() if options.only in (None, name, walkthrough.feature)]
    if not names:
        features = sorted({walkthrough.feature for walkthrough in table.values()})
        refuse(f"no feature or walkthrough is called {options.only!r}; there are: {', '.join([*features, *table])}")
    return play_seeds(names, [str(seed) for seed in range(first, last + 1)])


BROKER_COMMANDS: Final = {
    "run": Command(add_run_options, run_seed, "Without --seed: a random seed."),
    "explain": Command(add_explain_options, explain_seed),
    "shrink": Command(add_shrink_options, shrink_seed),
    "replay": Command(add_replay_options, replay_file),
    "twice": Command(add_seed_options, twice_seed),
    "canaries": Command(add_canaries_options, canaries_all),
    "traces": Command(add_traces_options, review_files),
    "mutate": Command(add_mutate_options, mutate_core),
    "fleet": Command(add_fleet_options, fleet_seeds, "Without --workload it shares its time among all workloads."),
    "walkthroughs": Command(add_walkthroughs_options, walk_through),
}
