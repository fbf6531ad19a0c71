"""`sim fleet` runs many seeds in parallel, and prints one table of their results and cost.

Invariant: every measurement is printed with its conditions, and each failing seed with the command that repeats it.
"""

import gc
import multiprocessing
import signal
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from itertools import repeat, tee
from typing import NamedTuple

from odradek.sim.checkers.excused_time import excused_shares
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.refinement.backlog import BrokenEarlier
from odradek.sim.checkers.refinement.coverage import shares
from odradek.sim.fleets.corpus import Corpus
from odradek.sim.fleets.marks import marks
from odradek.sim.fleets.reached import unreached
from odradek.sim.garbage import collect_seldom
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.plans.plan import REPLICAS_MAX, Plan
from odradek.sim.plans.sharing import length_of, shared_workloads, walkthroughs_of
from odradek.sim.report.account import account_lines
from odradek.sim.report.box import box, commit
from odradek.sim.report.exploration import exploration_lines, phase_lines
from odradek.sim.report.service import service_lines
from odradek.sim.run import OK, UNFINISHED, Outcome, perform
from odradek.sim.workloads import dense
from odradek.sim.workloads.table import DRAWN, IN_FLEETS, WORKLOADS
from odradek.sim.workloads.walkthroughs import NOTE_PREFIX, walkthrough_command, walkthrough_plan
from odradek.sim.world import TOOK_EFFECT
from odradek.sim.world.aiming import PAIR
from odradek.sim.world.known_limits import KnownLimit

STANDARD_OPS, STANDARD_FAULTS, STANDARD_MS = 1000, 30, 60_000


class SeedResult(NamedTuple):
    """One seed's outcome, and the processor time it took."""

    seed: str
    outcome: Outcome
    beyond: bool
    cpu_ns: int
    workloads: tuple[str, ...] = ()
    """The workloads that its plan has."""
    walkthroughs: tuple[tuple[str, Outcome], ...] = ()
    """The name and the outcome of each walkthrough that was played with this seed, apart from its plan."""
    walkthroughs_cpu_ns: int = 0

    @property
    def is_dense(self) -> bool:
        """Whether its plan is dense, and so not meant to reach the minimums of the standard profile."""
        return dense.NAME in self.workloads


def quickly(plan: Plan, hashed: bool = False) -> Outcome:
    """Run a plan with `exact=False`, which is faster but may report a failure late, and drop the clients' history,
    which is large. A plan that fails is run again with `exact=True`, to find the failing step and the hash of the
    run."""
    outcome = perform(plan, hashed=hashed, exact=False)
    if outcome.code != OK:
        again = perform(plan)
        # Only the exact run counts for a rule that was put off: there a tie can still try another action.
        outcome = again if again.code != OK or outcome.rule == BrokenEarlier.__name__ else outcome
    outcome.history.clear()
    gc.collect(1)  # The whole run is garbage now.
    return outcome


def run_one(seed: str, safety_ms: int, nodes: int = 1, workloads: tuple[str, ...] = ()) -> SeedResult:
    """Run a seed."""
    began = time.process_time_ns()
    plan = draw_plan(seed, safety_ms, nodes=nodes, workloads=workloads)
    return SeedResult(seed, quickly(plan), plan.beyond, time.process_time_ns() - began, plan.workloads)


def run_with_walkthroughs(seed: str, safety_ms: int, nodes: int, workloads: tuple[str, ...]) -> SeedResult:
    """Run a seed, which must be a number, and then play the walkthroughs whose turn it is."""
    result = run_one(seed, safety_ms, nodes, workloads)
    began = time.process_time_ns()
    played = tuple((name, quickly(walkthrough_plan(name, seed))) for name in walkthroughs_of(int(seed)))
    return result._replace(walkthroughs=played, walkthroughs_cpu_ns=time.process_time_ns() - began)


def workers(jobs: int, *, fresh: bool = False) -> ProcessPoolExecutor:
    """Create a pool of processes for runs. With `fresh`, each task gets a new process."""
    if sys.platform == "win32":
        jobs = min(jobs, 61)  # ProcessPoolExecutor refuses more there.
    return ProcessPoolExecutor(
        jobs, multiprocessing.get_context("spawn"), _prepare_worker, max_tasks_per_child=1 if fresh else None
    )


def _prepare_worker() -> None:
    """Let Ctrl-C end a process of the pool at once and without a traceback; the command itself reports it."""
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    collect_seldom()


def fleet(
    first: int,
    last: int,
    jobs: int,
    safety_ms: int | None,
    nodes: int = 1,
    workloads: tuple[str, ...] | None = (),
    corpus: Corpus | None = None,
    accepts_known_limits: bool = False,
) -> int:
    """Run seeds `first` to `last`, and add those that pass to `corpus`. If `workloads` is None, the fleet shares its
    time among all workloads. If `safety_ms` is None, each seed draws its length. Unless `workloads` selects other
    plans than the drawn ones, the seeds take turns to play the walkthroughs. The exit code is the worst of all runs
    (see `exit_code`)."""
    began = time.monotonic()
    seeds = [str(number) for number in range(first, last + 1)]
    lengths_ms = [length_of(seed, safety_ms) for seed in seeds]
    # The processes begin with the first seeds while the workloads of the later ones are chosen.
    chosen, for_the_pool = tee(shared_workloads(seeds, safety_ms, nodes) if workloads is None else repeat(workloads))
    results: list[SeedResult] = []
    commands: list[str] = []
    run_seed = run_with_walkthroughs if workloads in (None, (DRAWN,)) else run_one
    with workers(jobs) as pool:
        for finished in pool.map(run_seed, seeds, lengths_ms, repeat(nodes), for_the_pool):
            length_ms = lengths_ms[len(results)]
            results.append(finished)
            names = next(chosen)
            commands.append(f"sim run --seed {finished.seed}{command_options(length_ms, nodes, names)}")
            if finished.outcome.code != OK:
                print(box(finished.outcome, finished.seed, commands[-1]), flush=True)
            elif corpus is not None:
                corpus.add(draw_plan(finished.seed, length_ms, nodes=nodes, workloads=names), finished.outcome)
            for name, outcome in finished.walkthroughs:
                if outcome.code != OK:
                    print(box(outcome, finished.seed, walkthrough_command(name, finished.seed)), flush=True)
            if sys.stderr.isatty():
                failed = sum(known.outcome.code != OK for known in results)
                print(f"\r{len(results)} of {len(seeds)} seeds, {failed} failed ", end="", file=sys.stderr, flush=True)
    if sys.stderr.isatty():
        print(file=sys.stderr)
    print("\n".join(table(results, jobs, nodes, time.monotonic() - began)))
    if workloads is None:
        print("\n".join(seed_lines(results, commands)))
    outcomes = [result.outcome for result in results]
    outcomes += [outcome for result in results for _, outcome in result.walkthroughs]
    return max(exit_code(outcome, accepts_known_limits) for outcome in outcomes)


def exit_code(outcome: Outcome, accepts_known_limits: bool) -> int:
    """Return what one run contributes to the exit code of a fleet."""
    return OK if accepts_known_limits and outcome.known_limit is not None else outcome.code


def seed_lines(results: list[SeedResult], commands: list[str]) -> list[str]:
    """Return a row for each seed, with the command that repeats it."""
    lines = ["", f"{'CPU s':>10} {'verdict':<24} command"]
    for result, command in zip(results, commands, strict=True):
        lines.append(f"{result.cpu_ns / 1e9:>10.1f} {result.outcome.rule or 'ok':<24} {command}")
    return lines


def table(results: list[SeedResult], jobs: int, nodes: int, wall_s: float) -> list[str]:
    """Return the lines of the table of results."""
    tallies = total([result.outcome.tallies for result in results])
    cpu_h = sum(result.cpu_ns for result in results) / 1e9 / 3600
    simulated_s = sum(result.outcome.simulated_ms for result in results) / 1000
    ops = tallies.get("client operations", 0)
    acked = tallies.get("operations acknowledged", 0)
    effective = sum(map(effective_faults, results))
    failed = [result.seed for result in results if result.outcome.code != OK]
    beyond = sum(result.beyond for result in results)
    rows = [
        (
            "seeds",
            f"{len(results)}, of which {beyond} beyond the fault budget, {len(failed)} failed {' '.join(failed)}",
        ),
        *known_limit_rows(results),
        *walkthrough_rows(results),
        ("commit", commit()),
        *([("not tested", "replication and elections, which need --nodes 3 or --nodes 6")] if nodes == 1 else []),
        *profile_rows(results),
        ("seeds / CPU-hour", f"{len(results) / cpu_h:,.0f}   (aim: >= 1,000)"),
        (
            "speed-up",
            f"{simulated_s / (cpu_h * 3600):,.0f}x simulated over CPU s, at {ops / simulated_s:.1f} client"
            " operations per simulated s   (aim: >= 100x at 20/s)",
        ),
        ("acked ops / CPU-hour", f"{acked / cpu_h:,.0f}"),
        ("faults / CPU-hour", f"{effective / cpu_h:,.0f} that took effect"),
        (
            "simulated",
            f"{simulated_s / 3600:.2f} h, {sum(result.outcome.steps for result in results):,} steps of the node,"
            f" {ops:,} client operations",
        ),
        ("spent", f"{cpu_h * 3600:,.0f} CPU s in {wall_s:,.0f} s with {jobs} processes"),
        ("specifications", tie(results)),
        ("time excused", excused_shares(tallies)),
        *[("clients", line) for line in service_lines(tallies)],
        ("terms", f"{terms(nodes)}, full wire codec on both sides, all checkers on"),
    ]
    lines = [f"{name:<22} {text}" for name, text in rows]
    lines += [f"{'':<22} {share}" for share in shares(tallies, nodes)]
    lines.append(f"{'never met':<22} {'; '.join(unreached(tallies, nodes)) or 'nothing'}")
    reached = total([result.outcome.notes for result in results])
    lines += ["", *phase_lines([result.outcome.phases for result in results])]
    lines += ["", *exploration_lines(tallies, reached, cpu_h * 60)]
    for section in filter(None, (workload_lines(results), account_lines(tallies), compared_time.report(tallies))):
        lines += ["", *section]
    lines.append("\nwhat happened, over all seeds")
    lines += [f"{count:>10,} {what}" for what, count in sorted(tallies.items()) if not what.startswith(PAIR)]
    known = marks()
    played = total([outcome.notes for result in results for _, outcome in result.walkthroughs])
    reached |= {text: count for text, count in played.items() if text.startswith(NOTE_PREFIX)}
    missed = sorted(text for text in known if text not in reached and NOTE_PREFIX + text not in reached)
    if scripted := sum(text not in reached for text in known) - len(missed):
        lines.append(f"{scripted:>10,} notes of the core that only walkthroughs reached")
    lines.append(f"\nmarks: {len(known) - len(missed)} of {len(known)} notes of the core were reached; never:")
    lines += [f"  {known[text]:<28} {text}" for text in missed]
    return lines


def known_limit_rows(results: list[SeedResult]) -> list[tuple[str, str]]:
    """If seeds have met known limits of the broker, return a row for each limit, and one with the other failures."""
    by_limit: dict[KnownLimit | None, list[str]] = {}
    for result in results:
        if result.outcome.code != OK:
            by_limit.setdefault(result.outcome.known_limit, []).append(result.seed)
    rows = [("known limit", f"{limit.value}: {' '.join(seeds)}") for limit, seeds in by_limit.items() if limit]
    return [*rows, ("new failures", " ".join(by_limit.get(None, ["none"])))] if rows else []


def walkthrough_rows(results: list[SeedResult]) -> list[tuple[str, str]]:
    """Return a row on the walkthroughs that the fleet has played beside its seeds, if it has played any."""
    played = [(name, outcome) for result in results for name, outcome in result.walkthroughs]
    failed = [name for name, outcome in played if outcome.code != OK]
    cpu_s = sum(result.walkthroughs_cpu_ns for result in results) / 1e9
    text = f"{len(played)} played in {cpu_s:,.0f} further CPU s, {len(failed)} failed {' '.join(failed)}"
    return [("walkthroughs", text)] if played else []


def workload_lines(results: list[SeedResult]) -> list[str]:
    """Return a table of the seeds and the processor time that each workload has had, and the workloads without any."""
    whole_ns = sum(result.cpu_ns for result in results)
    lines = [f"{'seeds':>10} {'CPU s':>8} {'share':>6}  workload (a seed counts for each of its workloads)"]
    without_seeds = []
    for name in sorted(WORKLOADS):
        times_ns = [result.cpu_ns for result in results if name in result.workloads]
        if times_ns:
            lines.append(f"{len(times_ns):>10,} {sum(times_ns) / 1e9:>8,.0f} {sum(times_ns) / whole_ns:>6.0%}  {name}")
        elif name in IN_FLEETS:
            without_seeds.append(name)
    return [*lines, f"workloads without a seed: {', '.join(without_seeds) or 'none'}"]


def profile_rows(results: list[SeedResult]) -> list[tuple[str, str]]:
    """Return the rows that compare the seeds with the standard profile. Dense seeds get a row of their own instead."""
    compared = [result for result in results if not result.is_dense]
    unfinished = sum(result.outcome.code != OK or UNFINISHED in result.outcome.tallies for result in compared)
    profile = (
        f"{sum(map(is_standard, compared))} of {len(compared)} seeds had >= {STANDARD_OPS} client operations,"
        f" >= {STANDARD_FAULTS} faults that took effect and >= {STANDARD_MS // 1000} simulated s"
    )
    if unfinished:
        profile += f"; {unfinished} failed or had clients that did not finish"
    elif compared:
        profile += "; all healed and were read to the end"
    rows = [("standard profile", profile), ("short of it", "; ".join(missed_by(compared)) or "none")]
    if dense_count := len(results) - len(compared):
        remark = "the standard profile and its aims for seeds and speed-up do not apply to them"
        rows.append(("dense plans", f"{dense_count} of {len(results)} seeds, included in the rows below; {remark}"))
    return rows


def terms(nodes: int) -> str:
    """Describe the cluster with which the results were measured."""
    aimed = " (the aims are stated for 3 brokers, RF 3)" if nodes != 3 else ""
    return f"{nodes} broker{'s' if nodes > 1 else ''}, RF {min(REPLICAS_MAX, nodes)}{aimed}"


def tie(results: list[SeedResult]) -> str:
    """Describe what it cost to compare the steps with the specifications."""
    tied = [result for result in results if result.outcome.tied_ns]
    if not tied:
        return "no seed was tied"
    whole, part = sum(result.cpu_ns for result in tied), sum(result.outcome.tied_ns for result in tied)
    return f"{len(tied)} seeds compared: {whole / (whole - part):.1f}x the time without   (aim: <= 2x)"


def total(counts: list[dict[str, int]]) -> dict[str, int]:
    """Add up several sets of counters, by name."""
    sums: dict[str, int] = {}
    for count in counts:
        for what, number in count.items():
            sums[what] = sums.get(what, 0) + number
    return sums


def effective_faults(result: SeedResult) -> int:
    """Count the faults of a run that had an observable effect."""
    return sum(count for what, count in result.outcome.tallies.items() if what.startswith(TOOK_EFFECT))


def shortfalls(result: SeedResult) -> dict[str, int]:
    """Return the minimums of a standard run that this run missed (simulated duration, client operations, effective
    faults), each with the value that it reached."""
    had = {
        "client operations": (result.outcome.tallies.get("client operations", 0), STANDARD_OPS),
        "faults that took effect": (effective_faults(result), STANDARD_FAULTS),
        "simulated ms": (result.outcome.simulated_ms, STANDARD_MS),
    }
    return {what: count for what, (count, least) in had.items() if count < least}


def is_standard(result: SeedResult) -> bool:
    """Return whether a run reached the minimums of a standard run: simulated duration, client operations, and faults
    that took effect."""
    return not shortfalls(result)


def missed_by(results: list[SeedResult]) -> list[str]:
    """Return one line for each requirement of the standard profile that seeds missed: how many missed it, and the seed
    that missed it by most."""
    lacking: dict[str, list[tuple[int, str]]] = {}
    for result in results:
        for what, count in shortfalls(result).items():
            lacking.setdefault(what, []).append((count, result.seed))
    return [
        f"{len(seeds)} had too few {what} (seed {min(seeds)[1]}: {min(seeds)[0]:,})" for what, seeds in lacking.items()
    ]
