"""Resumes a loop over a sequence that has grown since the loop last ran.

Knows: the Python text of loops, and their last results.  Does not know: TLA+ syntax, states.
Invariant: a result is used again only if the old sequence is a prefix of the new one, and everything else that the loop
reads is the same object.  So the value is that of the whole loop.

Logs mostly grow at their ends, and invariants read all of a log after each step.
"""

import ast
import builtins
import re
from collections.abc import Callable, Container
from typing import Final

from odradek.specs.tla.values import Value

LENGTH_MIN: Final = 6
"""A shorter sequence is read again in less time than a look-up takes."""

RESULTS_MAX: Final = 1024
"""How many results are kept; then all are forgotten."""

OVER_SEQUENCE: Final = re.compile(
    r"(for \w+(?:, \w+|, \(\w+, \w+\))? in (?:values_of|items_of|elements_of|neighbours))\((.*)\)"
)
"""Each of these functions takes, as its second argument, the number of elements to skip."""

RESULTS: Final[dict[tuple[int, ...], tuple[Value, Value, object, object]]] = {}
"""An entry holds the objects whose ids are its key, so that no other object gets one of these ids."""


def resumed(
    q: Value, inputs: tuple[Value, ...], loop: Callable[[Value, int], Value], join: Callable[[Value, Value], Value]
) -> Value:
    """`loop(q, 0)`.  `join` makes it from the result for the first n elements and `loop(q, n)`."""
    if type(q) is not tuple or len(q) < LENGTH_MIN:
        return loop(q, 0)
    code = loop.__code__
    key = (id(code), id(q[0]), *map(id, inputs)) if inputs else (id(code), id(q[0]))
    before, result, _, _ = RESULTS.get(key, ((), False, None, None))
    if before is q:
        return result
    if result is not False and q[: len(before)] == before:  # \A does not read beyond a false element.
        more = loop(q, len(before))
        if more or more is False:
            result = join(result, more)
    else:
        result = loop(q, 0)
        if len(RESULTS) >= RESULTS_MAX:
            RESULTS.clear()
    RESULTS[key] = q, result, code, inputs
    return result


def resumable(head: str, clauses: list[str], tail: str, join: str, constants: Container[str]) -> str:
    """The text of a comprehension, from its `for` clauses and what stands around them.  Calls `resumed` if it can."""
    over = OVER_SEQUENCE.fullmatch(clauses[0]) if len(clauses) == 1 else None
    if over is not None:
        loop = f"lambda whole, skip: {head} {over[1]}(whole, skip){tail}"
        inputs = _inputs(loop, constants)
        if inputs is not None:
            return f"resumed({over[2]}, ({''.join([f'{one}, ' for one in inputs])}), {loop}, {join})"
    return f"{head} {' '.join(clauses)}{tail}"


def _inputs(loop: str, constants: Container[str]) -> list[str] | None:
    """The variables and the outer locals that a loop reads.  None if it counts branches, or reads what is another
    object each time: a whole state, or a closure.  No two locals of compiled text share a name."""
    read: set[str] = set()
    bound: set[str] = set()
    unsteady = {"s", "t"}
    nodes: list[ast.AST] = [ast.parse(loop)]
    for node in nodes:
        match node:
            case ast.Name(id="mark"):
                return None
            case ast.Name(id=name, ctx=ast.Load()):
                read.add(name)
            case ast.Name(id=name) | ast.arg(arg=name):
                bound.add(name)
            case ast.Subscript(value=ast.Name(id="s" | "t")):
                read.add(ast.unparse(node))
                continue
            case ast.Call(func=ast.Name(id=name)):
                unsteady.add(name)
        nodes += ast.iter_child_nodes(node)
    inputs = sorted([name for name in read - bound if name not in constants and not hasattr(builtins, name)])
    return inputs if unsteady.isdisjoint(inputs) else None
