"""This module implements the command `python -m odradek.specs`: its arguments, its output and its exit codes.

Invariant: the exit code is 0 if everything held, 1 if something is violated, 2 if the input is invalid.
"""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from odradek.specs.checker import bfs, mutate, show, trace
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.syntax import SpecError
from odradek.specs.tla.values import EvalError

HELP = """\
Check TLA+ modules without Java: a breadth-first model checker, and what holds simulated steps to a module.

  check   visit every state of a small configuration; print counts, or the shortest counterexample as a table
  mutate  delete the guards of a module's actions one by one; each deletion must produce a counterexample
  trace   validate a file that the simulator wrote: is each step one that its module allows?

A configuration is a TLC .cfg file; without --config it is the one beside the module.  A configuration that begins with
the comment `\\* expect: Name` must violate Name, and checking it succeeds when it does.  With the comment
`\\* witness: Name`, a complete search fails unless it reaches a state or a step that satisfies Name.
"""
EPILOGUE = """\
exit codes: 0 everything held (or the expected violation was found), 1 something is violated, 2 a file is wrong

examples:
  python -m odradek.specs check specs/LogStorage.tla
  python -m odradek.specs check specs/LogStorage.tla --config specs/LogStorage_cut.cfg --coverage
  python -m odradek.specs mutate specs/LogStorage.tla --states 50000
  python -m odradek.specs trace f.ndjson
  TRACE=f.ndjson python -m odradek.specs check specs/LogStorageTrace.tla
"""


def parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    top = argparse.ArgumentParser("python -m odradek.specs", description=HELP, epilog=EPILOGUE, formatter_class=raw)
    commands = top.add_subparsers(dest="command", required=True, metavar="command")

    check = commands.add_parser("check", help="visit every state of a small configuration")
    check.add_argument("module", type=Path, help="a .tla file")
    check.add_argument("--config", type=Path, action="append", help="a .cfg file; may be given more than once")
    check.add_argument("--states", type=int, help="give up after this many distinct states")
    check.add_argument("--coverage", action="store_true", help="print how often each action was taken")
    check.add_argument("--quiet", action="store_true", help="no progress on the terminal")

    mutate = commands.add_parser("mutate", help="delete each guard in turn; which are not needed?")
    mutate.add_argument("module", type=Path, help="a .tla file")
    beside = "default: all beside the module that expect no violation"
    mutate.add_argument("--config", type=Path, action="append", help=beside)
    mutate.add_argument("--states", type=int, default=50_000, help="distinct states per run (default: %(default)s)")
    mutate.add_argument("--only", help="only guards of this action")

    trace = commands.add_parser("trace", help="validate a trace that the simulator wrote")
    trace.add_argument("file", type=Path, help="an .ndjson file; see specs/checker/trace.py for its form")
    trace.add_argument("--specs", type=Path, default=Path(__file__).parent, help="where the modules are")
    trace.add_argument("--config", type=Path, help="whose invariants and properties; default: the module's own .cfg")
    return top


def main(argv: Sequence[str] | None = None) -> int:
    args = parser().parse_args(argv)
    try:
        if args.command == "mutate":
            return run_mutate(args.module, args.config or mutate.configurations(args.module), args.states, args.only)
        if args.command == "trace":
            return run_trace(args.file, args.specs, args.config)
        return run_check(args.module, args.config or [None], args.states, args.coverage, args.quiet)
    except (SpecError, EvalError, trace.TraceError) as error:
        print(bfs.error_text(error), file=sys.stderr)
        return 2
    except BrokenPipeError:
        return 1  # the reader closed the pipe
    except OSError as error:
        print(f"{error.filename}: {error.strerror}", file=sys.stderr)
        return 2


def run_check(module: Path, configs: Sequence[Path | None], states: int | None, coverage: bool, quiet: bool) -> int:
    worst = 0
    for config in configs:
        if len(configs) > 1:
            print(f"{config}:")
        worst = max(worst, check_one(module, config, states, coverage, quiet))
    return worst


def check_one(module: Path, config: Path | None, states: int | None, coverage: bool, quiet: bool) -> int:
    spec = Spec.load(module, config)
    result = bfs.check(spec, states, None if quiet else progress)
    print(show.counts(result))
    for name in result.unchecked:
        print(f"{name}: a temporal property, which TLC alone can check")
    for name in spec.config.witnesses:
        depth = result.witnessed.get(name)
        print(f"witness {name}: {'not reached' if depth is None else f'reached at depth {depth}'}")
    if coverage:
        print(show.coverage(spec))
    expected = spec.config.expect
    if result.found is None:
        if expected is not None:
            print(f"{expected} should have been violated, and was not")
        return 1 if expected is not None else 0
    print(show.counterexample(spec, result.found))
    if expected is not None:
        as_expected = expected == result.found.what
        print(f"\nexpected: a violation of {expected}: {'found' if as_expected else 'another one was found'}")
        return 0 if as_expected else 1
    return 1


def run_mutate(module: Path, configs: Sequence[Path], states: int, only: str | None) -> int:
    if not configs:
        raise SpecError(str(module), "there is no configuration to check the mutants with")
    mutation = mutate.Mutation(module, configs, states)
    survivors = 0
    selected_guards = [guard for guard in mutation.guards if only in (None, guard.operator.definition.name)]
    for guard in selected_guards:
        outcome = mutation.outcome(guard)
        survivors += outcome.counts_against
        print(outcome, flush=True)
    print(f"{len(selected_guards)} guards, {survivors} of them not needed by any configuration")
    return 1 if survivors else 0


def run_trace(file: Path, directory: Path, config: Path | None) -> int:
    with file.open(encoding="utf-8") as lines:
        verdict = trace.validate(lines, directory, config)
    if verdict.wrong is not None:
        print(verdict.wrong)
        print(f"seed {verdict.header.get('seed')}, revision {verdict.header.get('revision')}")
        return 1
    print(f"{verdict.steps:,} steps of {verdict.nodes} nodes, all allowed by {verdict.header['module']}")
    if verdict.unexplained:
        print(f"{verdict.unexplained:,} of them change the state without an action (see TraceCluster.tla)")
    return 0


def progress(result: bfs.Result) -> None:
    if sys.stderr.isatty():
        so_far = f"depth {result.depth}: {result.generated:,} generated, {result.distinct:,} distinct"
        print(f"\r{so_far} ", end="", file=sys.stderr)
