"""`sim twice` checks determinism. It runs a seed in two processes that differ in hash seed, locale and cores.

With ODRADEK_COMPILED, the first process runs interpreted and the second one compiled.
If the two traces differ, the first differing step of each is shown.
"""

import os
import subprocess
import sys
import tempfile
from itertools import zip_longest
from pathlib import Path

from odradek.sim.build import is_compiled
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform

DIVERGED = 2
SIDES: tuple[tuple[str, dict[str, str], int], ...] = (
    ("hash seed 0, locale C, one core", {"PYTHONHASHSEED": "0", "LC_ALL": "C"}, 1),
    ("hash seed 4711, locale C.UTF-8, all cores", {"PYTHONHASHSEED": "4711", "LC_ALL": "C.UTF-8"}, 0),
)


def twice(seed: str, safety_ms: int, nodes: int = 1, workloads: tuple[str, ...] = ()) -> int:
    """Run the seed in both processes. Return 0 if the traces are equal, and otherwise `DIVERGED`."""
    builds = ("", os.environ["ODRADEK_COMPILED"] if is_compiled() else "")
    if is_compiled():
        print("the first process runs interpreted, and the second one compiled", flush=True)
    with tempfile.TemporaryDirectory(prefix="sim-twice-") as folder:
        files = [Path(folder) / str(number) for number in range(len(SIDES))]
        for (_, settings, cores), build, file in zip(SIDES, builds, files, strict=True):
            run_in_child(seed, safety_ms, nodes, settings | {"ODRADEK_COMPILED": build}, cores, file, *workloads)
        first, second = (file.read_text(encoding="utf-8").splitlines() for file in files)
    differing_line = divergence(first, second)
    if differing_line is None:
        print(f"alike: {len(first) - 1} steps, {first[-1]}")
        return 0
    print(f"seed {seed} diverges at line {differing_line + 1}")
    for (name, _, _), lines in zip(SIDES, (first, second), strict=True):
        print(f"  {name}:\n    {lines[differing_line] if differing_line < len(lines) else '(ended)'}")
    return DIVERGED


def run_in_child(
    seed: str, safety_ms: int, nodes: int, settings: dict[str, str], cores: int, file: Path, *workloads: str
) -> None:
    """Run a seed in a process of its own; the file gets its steps and at last its hash."""
    arguments = [seed, str(safety_ms), str(file), str(cores), str(nodes)]
    command = [sys.executable, "-P", "-m", "odradek.sim.fleets.twice", *arguments]
    subprocess.run([*command, *workloads], env={**os.environ, **settings}, check=True)


def divergence(first: list[str], second: list[str]) -> int | None:
    """The first line in which two runs differ, None when they do not."""
    for number, (left, right) in enumerate(zip_longest(first, second)):
        if left != right:
            return number
    return None


def one_side(seed: str, safety_ms: int, nodes: int, file: Path, *workloads: str) -> None:
    """Run the seed in this child process, and write its steps and its hash to the file."""
    with file.open("w", encoding="utf-8") as to:
        plan = draw_plan(seed, safety_ms, nodes=nodes, workloads=workloads)
        outcome = perform(plan, lambda step: print(step.number, step.time, step.subject, step.text, file=to))
        print(f"hash {outcome.digest}, code {outcome.code} {outcome.rule}".rstrip(), file=to)


if __name__ == "__main__":
    assert is_compiled() == bool(os.environ.get("ODRADEK_COMPILED")), "this process does not run the named build"
    if int(sys.argv[4]) and hasattr(os, "sched_setaffinity"):
        os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: int(sys.argv[4])])
    one_side(sys.argv[1], int(sys.argv[2]), int(sys.argv[5]), Path(sys.argv[3]), *sys.argv[6:])
