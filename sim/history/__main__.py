"""`python -m odradek.sim.history FILE` checks a history that is stored as JSON lines.

Exit codes: 0 the whole file was read and is valid, 2 the history is invalid, 1 it could not be checked.
"""

import argparse
import json
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any, NoReturn

from odradek.sim.history.findings import CLASSES
from odradek.sim.history.judge import judge
from odradek.sim.history.reader import Malformed
from odradek.sim.history.sample import sample
from odradek.sim.history.terms import Terms
from odradek.sim.terminal import printing

VALID, UNREADABLE, INVALID = 0, 1, 2
LINE_BYTES_MAX = 64 * 1024 * 1024

EPILOG = """\
A history is what clients saw: JSON, one entry on each line, in the order things happened.  An operation is two entries,
its invocation and its completion; `type` of a completion is ok (it happened), fail (it certainly did not), or info
(the outcome is unknown; the client continues as another process).

  {"type": "invoke", "process": 0, "f": "send", "value": [["send", "k", "v1"]]}
  {"type": "ok",     "process": 0, "f": "send", "value": [["send", "k", [0, "v1"]]]}       v1 was acked at offset 0
  {"type": "invoke", "process": 1, "f": "assign", "value": ["k"], "seek_to_beginning": true}
  {"type": "ok",     "process": 1, "f": "assign", "value": ["k"]}
  {"type": "invoke", "process": 1, "f": "poll", "value": [["poll"]]}
  {"type": "ok",     "process": 1, "f": "poll", "value": [["poll", {"k": [[0, "v1"]]}]]}

A key is a topic-partition, a value is sent once.  The line {"f": "final"} opens the final phase, in which every key is
read to its end.  Further entries: txn, subscribe, seek, commit, fetch-offsets, end-offsets, crash, config; their fields
are listed at the top of odradek/sim/history/reader.py.

  python -m odradek.sim.history run.jsonl               the verdict, and what each class of finding is about
  python -m odradek.sim.history --classes               every class of finding
  python -m odradek.sim.history --sample 500 > s.jsonl  a valid history to try things on

exit codes: 0 valid, 2 invalid, 1 could not be checked (no such file, or a malformed line, which is named)
"""


class Arguments(argparse.ArgumentParser):
    """An argument parser that exits with `UNREADABLE` for an invalid command line, because the usual exit code 2 means
    an invalid history here."""

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        self.exit(UNREADABLE, f"{self.prog}: {message}\n")


def main(argv: Sequence[str] | None = None) -> int:
    """Judge one file, print the report, return the exit code."""
    parser = arguments()
    options = parser.parse_args(argv)
    if options.sample is not None:
        return write_sample(options.sample, options.seed)
    if options.file is None:
        parser.error("which file? (- for standard input; --help explains)")
    began, cpu = time.perf_counter(), time.process_time()
    try:
        report = judge(lines(options.file), Terms(examples_max=max(1, options.examples)), overrides=overrides(options))
    except (OSError, Malformed) as why:
        print(f"{options.file}: {why}", file=sys.stderr)
        return UNREADABLE
    print(json.dumps(report.as_json()) if options.json else report.text())
    if options.figures:
        spent = {"seconds": time.perf_counter() - began, "cpu_seconds": time.process_time() - cpu}
        print(json.dumps(spent | {"peak_mib": peak_mib()}), file=sys.stderr)
    return VALID if report.valid else INVALID


def arguments() -> Arguments:
    parser = Arguments(
        prog="python -m odradek.sim.history",
        description="Check a history of Kafka clients by rules that are independent of the broker.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("file", nargs="?", help="the history, or - for standard input")
    add("--json", action="store_true", help="print the verdict as one JSON object")
    add("--incomplete", action="store_true", help="the history stops before a final reading: nothing is unseen")
    add("--gapless", action="store_true", help="no topic is compacted or expires: offsets may have no gaps")
    add("--ww-deps", action="store_true", help="draw write-write edges too; all G1c are allowed then")
    add("--examples", type=int, default=8, metavar="N", help="findings of one class to print (8)")
    add("--figures", action="store_true", help="print seconds and peak memory on standard error, as JSON")
    add("--sample", type=int, metavar="N", help="check nothing; write a valid history of about N entries")
    add("--seed", type=int, default=0, metavar="S", help="which one (0)")
    add("--classes", action=Classes, nargs=0, help="list every class of finding and exit")
    return parser


class Classes(argparse.Action):
    """This action implements the option `--classes`, which needs no file."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        for name, meaning in CLASSES.items():
            print(f"{name:28}{meaning}")
        parser.exit(VALID)


def overrides(options: argparse.Namespace) -> dict[str, bool]:
    """Return the checker's assumptions about the workload (`Terms`) that the command line sets, by name. They override
    those in the history file."""
    terms = {"complete": False} if options.incomplete else {}
    return terms | {name: True for name in ("gapless", "ww_deps") if getattr(options, name)}


def lines(path: str) -> Iterator[Any]:
    """The entries of a file, one at a time.  A line that is not JSON is Malformed; so is an empty one, and one of more
    than LINE_BYTES_MAX bytes, which is not read to its end."""
    with sys.stdin.buffer if path == "-" else open(path, "rb") as file:
        number = 0
        while line := file.readline(LINE_BYTES_MAX):
            number += 1
            if len(line) == LINE_BYTES_MAX:
                raise Malformed(number, f"longer than {LINE_BYTES_MAX} bytes")
            try:
                yield json.loads(line)
            except (ValueError, RecursionError) as why:
                raise Malformed(number, f"not JSON: {why}") from why


def write_sample(entries: int, seed: int) -> int:
    """Write a valid sample history to standard output, and return the exit code."""
    for entry in sample(seed, entries=entries):
        sys.stdout.write(json.dumps(entry) + "\n")
    return VALID


def peak_mib() -> float | None:
    """The peak of this process's resident memory; None on Windows."""
    try:
        import resource  # noqa: PLC0415
    except ModuleNotFoundError:
        return None
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak / (1024**2 if sys.platform == "darwin" else 1024)


if __name__ == "__main__":
    sys.exit(printing(main))
