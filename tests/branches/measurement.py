"""This module writes bytecode with the probes of `probes.py`, and reports the branches whose probes have not run.

A measurement has two files: the flag file, and beside it the list of the branches as JSON.

Invariant: no source file changes.  Canaries patch the core by its source text, and `conftest.py` compares the installed
sources with the checkout.
"""

import ast
import json
import marshal
import py_compile
import struct
from collections import Counter
from importlib.util import MAGIC_NUMBER, cache_from_source
from itertools import groupby
from pathlib import Path
from types import CodeType

from tests.branches.probes import Branch, ProbeWriter


class NothingMeasured(Exception):
    """No probe has run, so a report would say nothing about the tests."""


def mark(root: Path, sources: list[Path], flag_file: Path) -> int:
    """Begin a new measurement of these sources below `root`, and return the number of their branches."""
    flag_file.unlink(missing_ok=True)  # A process of an earlier measurement may still have it mapped.
    with _branch_list(flag_file).open("w") as branch_list:
        branches = _write_probes(root, sources, flag_file, set())
        json.dump(branches, branch_list)
    flag_file.write_bytes(b"\1" * len(branches))
    return len(branches)


def prune(root: Path, sources: list[Path], flag_file: Path) -> int:
    """Remove the probes that have run, and return how many are left.  The sources must be as they were for `mark`."""
    already_run = {number for number, is_pending in enumerate(_read_flags(flag_file)) if not is_pending}
    return len(_write_probes(root, sources, flag_file, already_run)) - len(already_run)


def restore(sources: list[Path]) -> None:
    """Write the bytecode of these sources without probes."""
    for source in sources:
        py_compile.compile(str(source), doraise=True)


def report(flag_file: Path) -> list[str]:
    """Return the lines of the report: the outermost branches that have not run, file by file, and then the totals."""
    pending = _read_flags(flag_file)
    branches = [Branch(*fields) for fields in json.loads(_branch_list(flag_file).read_bytes())]
    missed = [branch for branch, is_pending in zip(branches, pending, strict=True) if is_pending]
    outermost = [branch for branch in missed if branch.parent is None or not pending[branch.parent]]
    lines = []
    for _, in_file in groupby(outermost, key=lambda branch: branch.path):
        lines += [_describe(branch) for branch in sorted(in_file, key=lambda branch: branch.line)]
        lines.append("")
    lines.append("branches  never run   share  package")
    missed_counts = _count_by_package(missed)
    for package, count in sorted(_count_by_package(branches).items()):
        lines.append(f"{count:8} {missed_counts[package]:10} {missed_counts[package] / count:7.1%}  {package}")
    return lines


def _branch_list(flag_file: Path) -> Path:
    return flag_file.with_name(f"{flag_file.name}.json")


def _read_flags(flag_file: Path) -> bytes:
    pending = flag_file.read_bytes()
    if all(pending):
        raise NothingMeasured(f"{flag_file} records no branch: run the tests after `mark`, with the same Python")
    return pending


def _write_probes(root: Path, sources: list[Path], flag_file: Path, already_run: set[int]) -> list[Branch]:
    """Write bytecode with a probe for each branch whose number is not in `already_run`, and return all branches."""
    branches: list[Branch] = []
    for source in sources:
        tree = ast.parse(source.read_bytes(), source)
        ProbeWriter(source.relative_to(root).as_posix(), branches, already_run).rewrite(tree, flag_file.resolve())
        _write_bytecode(source, compile(tree, source, "exec", dont_inherit=True))
    return branches


def _write_bytecode(source: Path, code: CodeType) -> None:
    """Write the file that Python loads while the time and the size of `source` are unchanged (PEP 552)."""
    status = source.stat()
    cached = Path(cache_from_source(source))
    cached.parent.mkdir(parents=True, exist_ok=True)
    header = MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime), status.st_size)
    cached.write_bytes(header + marshal.dumps(code))


def _describe(branch: Branch) -> str:
    size = "1 line" if branch.line_count == 1 else f"{branch.line_count} lines"
    return f"{branch.path}:{branch.line} {branch.scope or '<module>'}: {branch.message} ({size})"


def _count_by_package(branches: list[Branch]) -> Counter[str]:
    """A package's count includes the packages within it."""
    return Counter(package.as_posix() for branch in branches for package in Path(branch.path).parents[:-1])
