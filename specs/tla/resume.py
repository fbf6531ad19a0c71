"""This module lets a compiled loop over a sequence resume where it ended, if the sequence has only grown since the loop
last ran.

Invariants read a whole log after each step, and logs mostly grow at their ends. So the result of a loop is cached, and
is combined with the result for the new elements.

Invariant: a cached result is used only if the old sequence is a prefix of the new one, and every other input of the
loop is the same object as before. The value is therefore that of the whole loop.
"""

import ast
import builtins
import re
from collections.abc import Callable, Container
from typing import Final

from odradek.specs.tla.values import Value

LENGTH_MIN: Final = 6
"""The shortest sequence for which results are cached. A shorter one is read again in less time than a look-up takes."""

RESULTS_MAX: Final = 1024
"""The number of cached results at which the cache is cleared."""

OVER_SEQUENCE: Final = re.compile(
    r"(for \w+(?:, \w+|, \(\w+, \w+\))? in (?:values_of|items_of|elements_of|neighbours))\((.*)\)"
)
"""Matches a generated `for` clause that iterates over a sequence. Each of the functions in the pattern takes the number
of elements to skip as its second argument."""

RESULTS: Final[dict[tuple[int, ...], tuple[Value, Value, object, object]]] = {}
"""The cached results of resumable loops, keyed by object ids. Each entry keeps these objects alive, so that no other
object gets one of their ids."""


def resumed(
    q: Value, inputs: tuple[Value, ...], loop: Callable[[Value, int], Value], join: Callable[[Value, Value], Value]
) -> Value:
    """Returns the value of `loop(q, 0)`. If the result for the first n elements is cached, `join` combines it with
    `loop(q, n)`."""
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
    """Return the source text of a comprehension, given its `for` clauses and the text before (`head`) and after
    (`tail`) them. If the loop can be resumed, the text is a call of `resumed`."""
    over = OVER_SEQUENCE.fullmatch(clauses[0]) if len(clauses) == 1 else None
    if over is not None:
        loop = f"lambda whole, skip: {head} {over[1]}(whole, skip){tail}"
        inputs = _inputs(loop, constants)
        if inputs is not None:
            return f"resumed({over[2]}, ({''.join([f'{name}, ' for name in inputs])}), {loop}, {join})"
    return f"{head} {' '.join(clauses)}{tail}"


def _inputs(loop: str, constants: Container[str]) -> list[str] | None:
    """Returns the state variables and outer locals that a loop reads. Returns None if the loop cannot be cached: if it
    counts coverage, or reads a whole state or a closure, which is a new object each time. This relies on the unique
    names of all locals in compiled code."""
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
