"""This module finds the branches in the syntax tree of a module, and puts a probe at the start of each.

A branch is the body of a module, function, loop, `except`, `case` or `else`, or either arm of an `if`.  Conditions
within an expression are not branches.

Each branch has one byte in the flag file, which is 1 until the branch has run.  Every process maps that file into its
memory, so a cleared flag survives SIGKILL, and a forked process needs no preparation.  A probe first reads its module's
own copy of the flags, because a list is faster than the mapping.

Invariant: a probe calls no function, and every statement keeps its line number.
"""

import ast
from pathlib import Path
from typing import NamedTuple

PROBE = "if __pending__[{index}]: __pending__[{index}] = __flags__[{number}] = 0"
"""`index` counts the branches within the module, and `number` those of all modules."""

PROLOGUE = """
def __map_flags__():
    import sys
    mappings = vars(sys).setdefault("_branch_flags", dict())
    if {file!r} not in mappings:
        import mmap
        try:
            with open({file!r}, "r+b", buffering=0) as file:
                mappings[{file!r}] = mmap.mmap(file.fileno(), 0)
        except OSError:
            mappings[{file!r}] = b""
    return mappings[{file!r}]
__flags__ = __map_flags__()
__pending__ = list(__flags__[{first}:{first} + {count}].ljust({count}, bytes(1)))
del __map_flags__
"""
"""Each module begins with this code.  If a process cannot open the flag file, none of its probes is pending."""

JUMPS = (ast.Return, ast.Raise, ast.Continue, ast.Break)


class Branch(NamedTuple):
    """A branch, as the report describes it.  Its number is its position in the list of all branches."""

    path: str
    line: int
    scope: str
    """The qualified name of the function or class, or nothing at the top of a module."""
    message: str
    """What the report says if the branch has not run, such as `never true: size < 0`."""
    line_count: int
    """The lines of the body.  Those of a false arm include the lines that the true arm jumps past."""
    parent: int | None
    """The number of the branch that leads to this one.  The body of a module has none."""


class ProbeWriter:
    """A probe writer changes the tree of one module, and appends that module's branches to the list of all."""

    def __init__(self, path: str, branches: list[Branch], already_run: set[int]) -> None:
        self._path = path
        self._branches = branches
        self._already_run = already_run
        """The numbers of the branches that need no probe any more."""
        self._first_number = len(branches)

    def rewrite(self, module: ast.Module, flag_file: Path) -> None:
        start = _first_executable(module.body)
        if start == len(module.body):
            return
        self._add_branch(module.body, 1, "never imported", "", None)
        count = len(self._branches) - self._first_number
        prologue = PROLOGUE.format(file=str(flag_file), first=self._first_number, count=count)
        module.body[start:start] = _parse_at(prologue, module.body[start].lineno)

    def _add_branch(self, body: list[ast.stmt], line: int, message: str, scope: str, parent: int | None) -> int:
        """Put probes into `body` and into the branches within it, and return its number."""
        number = len(self._branches)
        start = _first_executable(body)
        statements = body[start:]
        self._branches.append(Branch(self._path, line, scope, message, _line_count(statements), parent))
        self._visit_block(statements, scope, number)
        if number not in self._already_run:
            probe = PROBE.format(index=number - self._first_number, number=number)
            body[start:start] = _parse_at(probe, statements[0].lineno if statements else line)
        return number

    def _visit_block(self, block: list[ast.stmt], scope: str, parent: int) -> None:
        for position, statement in enumerate(block):
            if isinstance(statement, ast.If):
                parent = self._visit_if(statement, block[position + 1 :], scope, parent)
            else:
                self._visit_other(statement, scope, parent)

    def _visit_if(self, node: ast.If, following: list[ast.stmt], scope: str, parent: int) -> int:
        """Return the branch of the `following` statements.  That is the false arm if the true one jumps past them."""
        condition = ast.unparse(node.test)
        if condition == "TYPE_CHECKING":
            self._visit_block(node.orelse, scope, parent)
            return parent
        self._add_branch(node.body, node.lineno, f"never true: {condition}", scope, parent)
        number = self._add_branch(node.orelse, node.lineno, f"never false: {condition}", scope, parent)
        if not isinstance(node.body[-1], JUMPS):
            return parent
        false_arm = self._branches[number]
        self._branches[number] = false_arm._replace(line_count=false_arm.line_count + _line_count(following))
        return number

    def _visit_other(self, node: ast.stmt, scope: str, parent: int) -> None:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() if _first_executable(node.body) < len(node.body):
                self._add_branch(node.body, node.lineno, "never called", f"{scope}.{node.name}".lstrip("."), parent)
            case ast.ClassDef():
                self._visit_block(node.body, f"{scope}.{node.name}".lstrip("."), parent)
            case ast.With() | ast.AsyncWith():
                self._visit_block(node.body, scope, parent)
            case ast.For() | ast.AsyncFor():
                self._add_branch(node.body, node.lineno, f"always empty: {ast.unparse(node.iter)}", scope, parent)
            case ast.While():
                self._add_branch(node.body, node.lineno, f"never true: {ast.unparse(node.test)}", scope, parent)
            case ast.Try() | ast.TryStar():
                self._visit_block(node.body, scope, parent)
                for handler in node.handlers:
                    caught = ast.unparse(handler.type) if handler.type else "BaseException"
                    self._add_branch(handler.body, handler.lineno, f"never caught: {caught}", scope, parent)
                self._visit_block(node.finalbody, scope, parent)
            case ast.Match():
                for case in node.cases:
                    pattern = " if ".join(ast.unparse(part) for part in (case.pattern, case.guard) if part)
                    self._add_branch(case.body, case.pattern.lineno, f"never matched: {pattern}", scope, parent)
        if otherwise := getattr(node, "orelse", None):  # Loops and `try` may have an `else`.
            self._add_branch(otherwise, otherwise[0].lineno, "never reached: else", scope, parent)


def _first_executable(body: list[ast.stmt]) -> int:
    """Return the position after a leading docstring, `...`, and imports from `__future__`."""
    for position, statement in enumerate(body):
        match statement:
            case ast.Expr(value=ast.Constant()) | ast.ImportFrom(module="__future__"):
                continue
        return position
    return len(body)


def _line_count(statements: list[ast.stmt]) -> int:
    return statements[-1].end_lineno - statements[0].lineno + 1 if statements else 0


def _parse_at(source: str, line: int) -> list[ast.stmt]:
    """Parse statements, and give all of them this line number."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if hasattr(node, "lineno"):
            node.lineno = node.end_lineno = line
            node.col_offset = node.end_col_offset = 0
    return tree.body
