"""This module compiles a specification into Python functions, one for each operator, when the operator is first needed.

It owns the namespace in which the compiled code runs, and the coverage counters.

Invariant: an operator is compiled once, and a constant is evaluated once.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.specs.tla import runtime
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import CompleteState, Context
from odradek.specs.tla.express import Expressions
from odradek.specs.tla.facts import CONSTANT, STATE, Facts, names_used
from odradek.specs.tla.resume import OVER_SEQUENCE
from odradek.specs.tla.scope import Modules, Operator, Scope, Substituted
from odradek.specs.tla.syntax import Expr, SourceRange
from odradek.specs.tla.values import EvalError, Value, boolean

REMEMBERED_MAX: Final = 2048
"""The number of results that are cached for one recursive operator."""

NESTING_MAX: Final = 16
"""The deepest nesting of the generated statements. It stays below Python's limit of 20 nested loops."""

PYTHON_ERRORS: Final = (EvalError, KeyError, TypeError, IndexError, ValueError, AttributeError, RecursionError)
"""The exceptions that compiled code raises when a TLA+ expression has no value."""

NOW = CompleteState("s")
NEXT = CompleteState("t")


class Mark(NamedTuple):
    """A mark is a coverage point: an action, or a disjunct of an action."""

    label: str
    at: SourceRange
    is_action: bool


def loops(node: Expr) -> bool:
    """Return whether evaluating the expression iterates over a set or a sequence."""
    if isinstance(node, tla.Quantified | tla.SetMap | tla.SetFilter | tla.FunctionLiteral | tla.Choose):
        return True
    if isinstance(node, tla.Name) and node.name == "SelectSeq":
        return True
    return any(loops(part.expr) for part in tla.parts(node))


def for_last_two_states(function: Callable[..., Value]) -> Callable[[object], Value]:
    """Cache a function of a state for the two states that were used last, which are those of the current step."""
    newer: tuple[object, Value] = (object(), None)
    older = newer

    def cached(state: object) -> Value:
        nonlocal newer, older
        if newer[0] is not state:
            newer, older = older if older[0] is state else (state, function(state, None)), newer
        return newer[1]

    return cached


class Program:
    """A program is the compiled form of the specification that `modules` has loaded."""

    def __init__(self, modules: Modules) -> None:
        self.modules = modules
        self.facts = Facts(modules)
        self.expressions = Expressions(self, modules, self.facts)
        self.namespace: dict[str, Any] = runtime.names()
        self.namespace["mark"] = self.passed
        self.functions: dict[Operator, str] = {}
        self.constants: dict[Operator, str] = {}
        self.substitutions: dict[Substituted, str] = {}
        self.hits: list[int] = []
        """For each coverage point in `marks` (an action or a disjunct of one): how often it was true."""
        self.namespace["hit"] = self.hits
        self.marks: list[Mark] = []
        self.marked: dict[object, int] = {}
        """The index into `marks` for each marked operator or expression."""
        self.texts: list[str] = []

    # -- constants

    def given(self, name: str, value: Value) -> str:
        """Store a value in the namespace, and return the name of its Python global."""
        py = f"C_{name}"
        self.namespace[py] = value
        return py

    def constant(self, py: str) -> str:
        """Evaluate a constant expression now, and return the name of the Python global that holds its value. If the
        evaluation fails, return the text unchanged, so that it fails where it is used."""
        try:
            value = eval(py, self.namespace)
        except PYTHON_ERRORS:
            return py
        name = self.expressions.fresh("K")
        self.namespace[name] = value
        return name

    def settled(self, py: str) -> str:
        """Evaluate a condition on constants now, and return "True" or "False". If the evaluation fails, return the text
        unchanged."""
        try:
            return "True" if eval(py, self.namespace) else "False"
        except PYTHON_ERRORS:
            return py

    def constant_operator(self, operator: Operator) -> str:
        if operator not in self.constants:
            call = f"{self.function(operator)}(None, None)"
            self.constants[operator] = call
            self.constants[operator] = self.constant(call)
        return self.constants[operator]

    # -- operators

    def function(self, operator: Operator) -> str:
        """Compiles an operator and returns the name of its Python function, which takes the current state, the next
        state and the operator's arguments."""
        if operator not in self.functions:
            definition = operator.definition
            py = self.expressions.fresh("".join([c if c.isalnum() else "_" for c in operator.label]))
            self.functions[operator] = py
            bindings, names = self.expressions.parameters(definition.params)
            level = self.facts.operator_level(operator)
            now, then = (None, None) if level == CONSTANT else (NOW, NEXT)
            cx = Context(operator.home, bindings, now, then)
            if definition.bounds:
                lines = [f" return {self.expressions.function(definition, cx)}"]
            else:
                condition = bool(self.facts.operator_shape(operator))
                lines = self.body(definition.body, cx, condition, 1)
            self.run([f"def {py}({', '.join(['s', 't', *names])}):", *lines])
            if level == CONSTANT and names and not any(param.arity for param in definition.params):
                self.remember(py, names, definition)
        return self.functions[operator]

    def remember(self, py: str, names: list[str], definition: tla.Definition) -> None:
        """Adds a cache to an operator that depends only on its arguments. A recursive operator caches its results for
        equal arguments. An operator with a loop caches its last result, for identical arguments."""
        if names_used(definition.body, definition.name):
            self.namespace[py] = lru_cache(REMEMBERED_MAX)(self.namespace[py])
        elif loops(definition.body):
            self.namespace[f"{py}_worked_out"] = self.namespace[py]
            self.namespace[f"{py}_last"] = [object()] * (len(names) + 1)
            args = ", ".join(names)
            same = " and ".join([f"last[{i}] is {name}" for i, name in enumerate(names)])
            recompute = f" last[:] = ({args}, {py}_worked_out(None, None, {args}))"
            head = [f"def {py}(s, t, {args}):", f" last = {py}_last", f" if {same}: return last[-1]"]
            self.run([*head, recompute, " return last[-1]"])

    def substitution(self, entity: Substituted) -> str | None:
        """Return the name of a cached function that computes an instance's variable from a state, or None if its
        expression is cheap. The check of a refinement reads each such variable many times in one step."""
        cx = Context(entity.home, {}, NOW, None)
        if entity not in self.substitutions and loops(entity.expr) and self.facts.level(entity.expr, cx) == STATE:
            cached = for_last_two_states(self.expression(entity.expr, cx, ()))
            self.substitutions[entity] = self.given(self.expressions.fresh("substituted"), cached)
        return self.substitutions.get(entity)

    def body(self, node: Expr, cx: Context, condition: bool, indent: int) -> list[str]:
        """Compiles the body of an operator to lines of Python. An outermost LET or IF becomes statements."""
        pad = " " * indent
        if isinstance(node, tla.Let):
            lines: list[str] = []
            for definition in node.definitions:
                assignment, cx = self.expressions.defined(node, definition, cx)
                lines += [f"{pad}{assignment[0]} = {assignment[1]}"] if assignment is not None else []
            return lines + self.body(node.body, cx, condition, indent)
        if isinstance(node, tla.If):
            return [
                f"{pad}if {self.expressions.test(node.test, cx)}:",
                *self.body(node.then, cx, condition, indent + 1),
                *self.body(node.other, cx, condition, indent),
            ]
        if condition and loops(node):
            return [*self.guard_statements(node, cx, indent), f"{pad}return True"]
        form = self.expressions.test if condition else self.expressions.value
        return [f"{pad}return {form(node, cx)}"]

    def guard_statements(self, node: Expr, cx: Context, indent: int) -> list[str]:
        """Statements that return False unless a condition holds.  Over a few elements, a `for` statement is much faster
        than `all` of a generator."""
        pad = " " * indent
        match node:
            case tla.Junction(is_and=True, items=items):
                return [line for item in items for line in self.guard_statements(item, cx, indent)]
            case tla.Builtin(op="implies", args=(given, then)) if indent < NESTING_MAX:
                return [f"{pad}if {self.expressions.test(given, cx)}:", *self.guard_statements(then, cx, indent + 1)]
            case tla.Quantified(every=True, bounds=bounds, body=body):
                clauses, inner = self.expressions.clauses(bounds, cx, body)
                if indent + len(clauses) < NESTING_MAX and not OVER_SEQUENCE.fullmatch(clauses[0]):
                    heads = [f"{pad}{' ' * depth}{clause}:" for depth, clause in enumerate(clauses)]
                    return heads + self.guard_statements(body, inner, indent + len(clauses))
        return [f"{pad}if not {self.expressions.test(node, cx)}: return False"]

    def run(self, lines: list[str]) -> None:
        text = "\n".join(lines)
        self.texts.append(text)
        exec(compile(text, f"<specification {len(self.texts)}>", "exec"), self.namespace)

    def callable(self, operator: Operator) -> Callable[..., Any]:
        compiled: Callable[..., Any] = self.namespace[self.function(operator)]
        return compiled

    def expression(self, node: Expr, cx: Context, names: tuple[str, ...]) -> Callable[..., Value]:
        """An expression as a function of two states and the locals of its context."""
        text = self.expressions.value(node, cx)
        compiled: Callable[..., Value] = eval(f"lambda {', '.join(['s', 't', *names])}: {text}", self.namespace)
        return compiled

    def value_of(self, operator: Operator, *args: Any) -> Value:
        """Call an operator, and return its result as a TLA+ value. A Python bool is converted to TRUE or FALSE."""
        result = self.callable(operator)(*args)
        return boolean(result) if result.__class__ is bool else result

    # -- what a module may use

    def provides(self, scope: Scope, modules: tuple[str, ...]) -> bool:
        """Whether one of the standard modules is extended, in the module itself or in one that it extends."""
        return self.extends(scope.module, frozenset(modules))

    def extends(self, module: tla.Module, wanted: frozenset[str]) -> bool:
        named = [name for name, _ in module.extends] + [
            instance.module for instance in module.instances if instance.name is None
        ]
        if any(name in wanted for name in named):
            return True
        others = [self.modules.parsed[name] for name in named if name in self.modules.parsed]
        return any(self.extends(other, wanted) for other in others)

    # -- coverage

    def mark(self, node: Expr, cx: Context) -> int:
        return self.marked_at(node, Mark(cx.scope.name, node.at, is_action=False))

    def mark_action(self, operator: Operator) -> int:
        return self.marked_at(operator, Mark(operator.label, operator.definition.at, is_action=True))

    def marked_at(self, key: object, mark: Mark) -> int:
        if key not in self.marked:
            self.marked[key] = len(self.marks)
            self.marks.append(mark)
            self.hits.append(0)
        return self.marked[key]

    def passed(self, mark: int) -> bool:
        self.hits[mark] += 1
        return True
