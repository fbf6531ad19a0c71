"""This module generates mutants of a module, each of which changes one condition, comparison or call. It also inserts
probes that report when such a change would matter.

Invariant: a mutant differs from its module in one expression inside a function, and has the same line numbers.
"""

import ast
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

SWAPPED: Final[dict[type[ast.cmpop], type[ast.cmpop]]] = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
}
EXTREMES: Final = {"min": "max", "max": "min"}
NOTES: Final = ("note", "label")
"""The names of the functions whose calls only report something, and do not affect behaviour."""

IF_TRUE, IF_FALSE, IF_EQUAL, ALWAYS = "if_true", "if_false", "if_equal", "always"
"""When a change can matter: by the value of its expression, or if the two sides of its comparison are equal."""

PROBE: Final = "_probe_"
"""The global name through which a probed module reports."""


class Mutant(NamedTuple):
    """This is one mechanical change of a module: the expression `old` becomes `new`."""

    module: str
    line: int
    """The line in which the expression begins."""
    start: int
    """The byte offset of the expression in the source; `end` is the offset after it."""
    end: int
    old: str
    new: str
    matters: str
    """The condition under which the changed expression can behave differently: if the original is true (`IF_TRUE`) or
    false (`IF_FALSE`), if the two sides of a comparison are equal (`IF_EQUAL`), or `ALWAYS`."""

    def source(self, text: str) -> str:
        """The changed source of the module."""
        data = text.encode()
        padding = "\n" * data.count(b"\n", self.start, self.end)
        return f"{data[: self.start].decode()}({self.new}{padding}){data[self.end :].decode()}"


def mutants(module: str, text: str) -> list[Mutant]:
    """All mutants of a module with this source."""
    return sorted(mutant for mutant, _ in _located(module, text, ast.parse(text)))


def statements(text: str) -> set[int]:
    """The first line of each statement inside a function, without docstrings and declarations."""
    return {node.lineno for node in _statements(ast.parse(text))}


def statement_at(line: int, first_lines: Iterable[int]) -> int:
    """Return the first line of the statement that contains `line`, given the first lines of all statements."""
    return max((first for first in first_lines if first <= line), default=0)


def probed(module: str, text: str, some: Sequence[Mutant] = (), lines: bool = True) -> str:
    """Return source that behaves as `text` does, and also calls methods of the global `PROBE`.

    It calls `ran(line)` before each statement. For the mutant `selected[n]` it calls the method that the mutant's
    `matters` names, with `n` and the value of the expression. For `IF_EQUAL`, the left side goes to `left`, and then
    the right side to that method. Each method returns the value. `ALWAYS` gets None, before the expression runs.

    Without `lines`, `ran` is called only before the statements of these mutants, and once in each turn of a `while`.
    """
    tree = ast.parse(text)
    wrappers: dict[ast.AST, list[tuple[str, int]]] = {}
    for mutant, node in _located(module, text, tree):
        if mutant not in some:
            continue
        number = some.index(mutant)
        if isinstance(node, ast.Compare) and mutant.matters == IF_EQUAL:
            wrappers.setdefault(node.left, []).append(("left", number))
            node = node.comparators[0]
        wrappers.setdefault(node, []).append((mutant.matters, number))
    counted = set(_statements(tree))
    if not lines:
        starts = {statement_at(mutant.line, [node.lineno for node in counted]) for mutant in some}
        loops = {node.body[0] for node in counted if isinstance(node, ast.While)}
        counted = loops | {node for node in counted if node.lineno in starts}

    class Probing(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
            self.generic_visit(node)
            if isinstance(node, ast.stmt) and node in counted:
                return [ast.Expr(_call("ran", node.lineno)), node]
            for method, number in wrappers.get(node, ()):
                assert isinstance(node, ast.expr)
                node = _counted_first(number, node) if method == ALWAYS else _call(method, number, node)
            return node

    Probing().visit(tree)
    return ast.unparse(tree)


def _counted_first(number: int, expression: ast.expr) -> ast.expr:
    """Count a mutant's case before its expression is evaluated, because a call may raise."""
    return ast.BoolOp(ast.Or(), [_call(ALWAYS, number, ast.Constant(None)), expression])


def _call(method: str, number: int, *values: ast.expr) -> ast.Call:
    return ast.Call(ast.Attribute(ast.Name(PROBE), method), [ast.Constant(number), *values], [])


def _located(module: str, text: str, tree: ast.Module) -> Iterator[tuple[Mutant, ast.expr]]:
    starts = [0]
    for line in text.encode().split(b"\n"):
        starts.append(starts[-1] + len(line) + 1)
    for function in _functions(tree):
        for node, new, matters in _changes(function):
            assert node.end_lineno is not None
            assert node.end_col_offset is not None
            start, end = starts[node.lineno - 1] + node.col_offset, starts[node.end_lineno - 1] + node.end_col_offset
            yield Mutant(module, node.lineno, start, end, ast.unparse(node), new, matters), node


def _statements(tree: ast.Module) -> Iterator[ast.stmt]:
    for function in _functions(tree):
        for node in ast.walk(function):
            if isinstance(node, ast.stmt) and node is not function and _runs(node):
                yield node


def _runs(node: ast.stmt) -> bool:
    if isinstance(node, ast.Expr):
        return not isinstance(node.value, ast.Constant)
    return not isinstance(node, ast.Global | ast.Nonlocal) and not (isinstance(node, ast.AnnAssign) and not node.value)


def _functions(outer: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef]:
    for node in outer.body:
        if isinstance(node, ast.FunctionDef):
            yield node
        elif isinstance(node, ast.ClassDef):
            yield from _functions(node)


def _changes(node: ast.AST) -> Iterator[tuple[ast.expr, str, str]]:
    """Yield each possible change under a node: the expression, its replacement, and when the change can matter.

    Assertions, notes and text in f-strings are left alone. An operand that is made irrelevant is still evaluated,
    because it may assign a name.
    """
    match node:
        case ast.Assert() | ast.JoinedStr():
            return
        case ast.If(body=[only], orelse=[]) if _is_note(only):
            return
        case ast.If(test=test) | ast.IfExp(test=test):
            yield test, f"({ast.unparse(test)}) and False", IF_TRUE
        case ast.BoolOp(op=ast.And(), values=values):
            yield from ((operand, f"({ast.unparse(operand)}) or True", IF_FALSE) for operand in values)
        case ast.BoolOp(values=values):
            yield from ((operand, f"({ast.unparse(operand)}) and False", IF_TRUE) for operand in values)
        case ast.Compare(left=left, ops=[compared], comparators=right) if type(compared) in SWAPPED:
            new = ast.unparse(ast.Compare(left, [SWAPPED[type(compared)]()], right))
            yield node, new, ALWAYS if isinstance(compared, ast.Eq | ast.NotEq) else IF_EQUAL
        case ast.Call(func=ast.Name(id=name) as called) if name in EXTREMES:
            yield called, EXTREMES[name], ALWAYS
        case ast.Expr(value=ast.Call() as call):
            if _is_note(node):
                return
            # A method must keep its mention of `super`, or its code would no longer fit its closure.
            yield call, "super" if "super()" in ast.unparse(call) else "None", ALWAYS
    for child in ast.iter_child_nodes(node):
        yield from _changes(child)


def _is_note(node: ast.stmt) -> bool:
    match node:
        case ast.Expr(value=ast.Call(func=ast.Attribute(attr=name))):
            return name in NOTES
    return False
