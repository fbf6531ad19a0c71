"""This module explains why a step is not allowed, or why an invariant does not hold.

It descends into the false part of the definition, and reports the first false conjunct with the values of its parts.

Invariant: the reported conjunct is false, or has no value, in the given states, and the conjuncts before it are true.
"""

import itertools
from collections.abc import Sequence
from typing import Any, NamedTuple

from attrs import define, field, frozen

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import Context, Local, LocalOperator, Replaced
from odradek.specs.tla.facts import ACTION, CONSTANT
from odradek.specs.tla.program import NEXT, NOW, PYTHON_ERRORS, Program
from odradek.specs.tla.runtime import described
from odradek.specs.tla.scope import Operator, Variable
from odradek.specs.tla.sets import ordered
from odradek.specs.tla.syntax import Expr, SourceRange, parts
from odradek.specs.tla.values import EvalError, Value, show

WIDTH_MAX = 400
"""The most characters of one value in a report."""

VALUES_MAX = 12
"""How many values a report shows."""


@frozen
class Refusal:
    """A refusal describes the first false conjunct of an action or a predicate."""

    operator: str
    """The definition that contains the conjunct, with its arguments."""
    conjunct: str
    """The source text of the conjunct."""
    at: SourceRange
    values: tuple[tuple[str, str], ...] = ()
    """The source text and the value of each reported part of the conjunct."""
    error: str | None = None
    """The error message, if the conjunct could not be evaluated."""
    alternatives: tuple[Refusal, ...] = ()
    """For a disjunction, the reason why each disjunct is false."""

    @property
    def line(self) -> int:
        return self.at.line

    def __str__(self) -> str:
        verdict = f"has no value: {self.error}" if self.error else "is false"
        lines = [f"{self.at}: in {self.operator}, {self.conjunct} {verdict}"]
        lines += [f"    {name} = {value}" for name, value in self.values]
        for alternative in self.alternatives:
            lines += ["  either: " + "\n  ".join(str(alternative).split("\n"))]
        return "\n".join(lines)


class Frame(NamedTuple):
    """A frame is a position in the search for the false part of a formula: the compile context there, and the Python
    values of the locals in that context."""

    cx: Context
    locals: dict[str, Any]
    operator: str

    def bind(self, cx: Context, values: dict[str, Any]) -> Frame:
        return Frame(cx, {**self.locals, **values}, self.operator)


@define
class Pair:
    """A pair holds the state `s` and the next state `t` that are being checked."""

    s: Any
    t: Any
    seen: list[Expr] = field(factory=list)


class Explainer:
    """An explainer finds the first false conjunct in the operators of one program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.facts, self.expressions = program.facts, program.expressions

    def why(self, operator: Operator, args: Sequence[Value], s: Any, t: Any) -> Refusal:
        pair = Pair(s, t)
        frame = self.entered(operator, args)
        return self.descend(operator.definition.body, frame, pair)

    def failure(self, error: Exception, operator: Operator, args: Sequence[Value], s: Any, t: Any) -> Refusal:
        """Return a `Refusal` that names the conjunct of `operator` whose evaluation raised `error`. If that cannot be
        found, it names the whole operator."""
        try:
            return self.why(operator, args, s, t)
        except PYTHON_ERRORS:
            label = self.called(operator, args)
            return Refusal(label, operator.label, operator.definition.at, error=str(described_or_same(error, label)))

    def entered(self, operator: Operator, args: Sequence[Value]) -> Frame:
        bindings, names = self.expressions.parameters(operator.params)
        level = self.facts.operator_level(operator)
        now = None if level == CONSTANT else NOW
        cx = Context(operator.home, bindings, now, NEXT if level == ACTION else None)
        return Frame(cx, dict(zip(names, args, strict=True)), self.called(operator, args))

    def called(self, operator: Operator, args: Sequence[Value]) -> str:
        pairs = zip(operator.params, args, strict=True)
        shown = [param.name if callable(arg) else show(arg) for param, arg in pairs]
        return f"{operator.label}({', '.join(shown)})" if shown else operator.label

    # -- evaluation

    def run(self, text: str, frame: Frame, pair: Pair) -> Any:
        names = ", ".join(["s", "t", *frame.locals])
        return eval(f"lambda {names}: {text}", self.program.namespace)(pair.s, pair.t, *frame.locals.values())

    def value(self, node: Expr, frame: Frame, pair: Pair) -> Value:
        return self.run(self.expressions.value(node, frame.cx), frame, pair)

    def true(self, node: Expr, frame: Frame, pair: Pair) -> bool:
        return bool(self.run(self.expressions.test(node, frame.cx), frame, pair))

    # -- the descent: `node` is false, or has no value

    def descend(self, node: Expr, frame: Frame, pair: Pair) -> Refusal:
        match node:
            case tla.Junction(items=items) if node.is_and:
                return self.first_false(items, frame, pair) or self.leaf(node, frame, pair)
            case tla.Junction(items=items):
                arms = tuple([self.descend(item, frame, pair) for item in items])
                return arms[0] if len(arms) == 1 else self.leaf(node, frame, pair, arms)
            case tla.If(test=test, then=then, other=other):
                return self.inside(test, frame, pair) or self.descend(
                    then if self.true(test, frame, pair) else other, frame, pair
                )
            case tla.Let():
                return self.let(node, frame, pair)
            case tla.Quantified(every=True):
                return self.every(node, frame, pair)
            case tla.Builtin(op="implies", args=(condition, then)):
                return self.inside(condition, frame, pair) or self.descend(then, frame, pair)
            case tla.Builtin(op="unchanged", args=(tla.TupleLiteral(items=items),)):
                each = [tla.Builtin(at=item.at, op="unchanged", args=(item,)) for item in items]
                return self.first_false(each, frame, pair) or self.leaf(node, frame, pair)
            case tla.Name():
                return self.named(node, frame, pair)
        return self.leaf(node, frame, pair)

    def first_false(self, items: Sequence[Expr], frame: Frame, pair: Pair) -> Refusal | None:
        for item in items:
            try:
                if self.true(item, frame, pair):
                    continue
            except PYTHON_ERRORS:
                pass
            return self.descend(item, frame, pair)
        return None

    def inside(self, node: Expr, frame: Frame, pair: Pair) -> Refusal | None:
        """Return a refusal if the condition itself cannot be evaluated, and otherwise None."""
        try:
            self.true(node, frame, pair)
        except PYTHON_ERRORS:
            return self.leaf(node, frame, pair)
        return None

    def let(self, node: tla.Let, frame: Frame, pair: Pair) -> Refusal:
        for definition in node.definitions:
            assignment, cx = self.expressions.definition(definition, 2, frame.cx)
            values = {assignment[0]: self.run(assignment[1], frame, pair)} if assignment is not None else {}
            frame = frame.bind(cx, values)
        return self.descend(node.body, frame, pair)

    def every(self, node: tla.Quantified, frame: Frame, pair: Pair) -> Refusal:
        patterns = [(pattern, bound) for bound in node.bounds for pattern in bound.patterns]
        try:
            sources = [list(ordered(self.value(bound.set, frame, pair))) for _, bound in patterns]
        except PYTHON_ERRORS:
            return self.leaf(node, frame, pair)
        for chosen in itertools.product(*sources):
            inner = frame
            for (pattern, bound), element in zip(patterns, chosen, strict=True):
                elements = element if bound.tupled else (element,)
                for name, value in zip(pattern, elements, strict=True):
                    py = self.expressions.fresh(name)
                    inner = inner.bind(inner.cx.local(name, py), {py: value})
            try:
                if self.true(node.body, inner, pair):
                    continue
            except PYTHON_ERRORS:
                pass
            return self.descend(node.body, inner, pair)
        return self.leaf(node, frame, pair)

    def named(self, node: tla.Name, frame: Frame, pair: Pair) -> Refusal:
        binding = None if node.path else frame.cx.env.get(node.name)
        if isinstance(binding, Replaced) and not binding.params:
            return self.descend(binding.expr, frame._replace(cx=binding.context.at_states_of(frame.cx)), pair)
        if binding is not None:
            return self.leaf(node, frame, pair)
        _, entity = self.program.modules.resolve(frame.cx.scope, node.path, node.name, node.at)
        if not isinstance(entity, Operator) or entity.definition.bounds:
            return self.leaf(node, frame, pair)
        inner = Frame(Context(entity.home, {}, frame.cx.now, frame.cx.next, depth=frame.cx.depth), frame.locals, "")
        shown: list[str] = []
        primed = self.facts.primed_params(entity)
        for param, arg in zip(entity.params, node.args, strict=True):
            py = self.expressions.fresh(param.name)
            if param.arity:
                function = self.run(self.expressions.operator_argument(arg, param.arity, frame.cx), frame, pair)
                inner = inner.bind(inner.cx.bind({param.name: LocalOperator(py)}), {py: function})
                shown.append(self.text(arg, frame))
            elif param.name in primed or self.facts.level(arg, frame.cx) == ACTION:
                inner = inner._replace(cx=inner.cx.bind({param.name: Replaced(arg, frame.cx)}))
                shown.append(self.text(arg, frame))
            else:
                try:
                    value = self.value(arg, frame, pair)
                except PYTHON_ERRORS:
                    return self.leaf(node, frame, pair)
                inner = inner.bind(inner.cx.bind({param.name: Local(py)}), {py: value})
                shown.append(show(value))
        label = f"{entity.label}({', '.join(shown)})" if shown else entity.label
        return self.descend(entity.definition.body, inner._replace(operator=label), pair)

    # -- what is reported

    def leaf(self, node: Expr, frame: Frame, pair: Pair, arms: tuple[Refusal, ...] = ()) -> Refusal:
        error: str | None = None
        try:
            self.true(node, frame, pair)
        except PYTHON_ERRORS as raised:
            error = str(described_or_same(raised, frame.operator))
        text = self.text(node, frame)
        if isinstance(node, tla.Builtin) and node.op == "unchanged":
            text = text if text.startswith("UNCHANGED") else f"UNCHANGED {text}"
        values = {} if arms else self.values(node, frame, pair)
        return Refusal(frame.operator, text, node.at, tuple(values.items()), error, arms)

    def values(self, node: Expr, frame: Frame, pair: Pair) -> dict[str, str]:
        """Return the values to report, by their source text: first the sides of the comparison, then the names that it
        mentions."""
        by_text: dict[str, str] = {}
        sides = [part.expr for part in parts(node) if not part.binds]
        if isinstance(node, tla.Builtin) and node.op == "unchanged":
            sides.append(tla.Builtin(at=node.args[0].at, op="prime", args=node.args))
        for side in [*sides, *self.names(node, frame.cx)]:
            text = self.text(side, frame)
            if isinstance(side, tla.Builtin) and side.op == "prime" and not text.endswith("'"):
                text += "'"
            literal = isinstance(side, tla.Number | tla.Text | tla.Truth)
            if text in by_text or literal or len(by_text) >= VALUES_MAX:
                continue
            try:
                by_text[text] = shortened(show(self.value(side, frame, pair)))
            except (*PYTHON_ERRORS, tla.SpecError):
                continue
        return by_text

    def names(self, node: Expr, cx: Context, bound: frozenset[str] = frozenset()) -> list[Expr]:
        """Return the state variables, primed or not, and the names bound by enclosing scopes that an expression
        mentions, in order of appearance. Names in `bound` are left out."""
        if isinstance(node, tla.Builtin) and node.op == "prime" and isinstance(node.args[0], tla.Name):
            return [node]
        if isinstance(node, tla.Name) and not node.args and node.name not in bound:
            if not node.path and node.name in cx.env:
                return [node]
            _, entity = self.program.modules.resolve(cx.scope, node.path, node.name, node.at)
            return [node] if isinstance(entity, Variable) else []
        return [name for part in parts(node) for name in self.names(part.expr, cx, bound.union(part.binds))]

    def text(self, node: Expr, frame: Frame) -> str:
        """The source text of an expression, on one line."""
        at = node.at
        module = next((m for m in self.program.modules.parsed.values() if m.at.file == at.file), None)
        if module is None:
            return type(node).__name__
        lines = list(module.source[at.line - 1 : at.end_line])
        lines[-1] = sliced(lines[-1], at.end_column)
        lines[0] = sliced(lines[0], at.column - 1, after=True)
        return shortened(" ".join([line.split("\\*")[0].strip() for line in lines]))


def sliced(line: str, at: int, after: bool = False) -> str:
    """Returns the part of a line before column `at`, or with `after` the rest. The parser counts columns in bytes."""
    raw = line.encode()
    return (raw[at:] if after else raw[:at]).decode(errors="replace")


def shortened(text: str) -> str:
    return text if len(text) <= WIDTH_MAX else text[: WIDTH_MAX - 1] + "…"


def described_or_same(error: Exception, what: str) -> Exception:
    return error if isinstance(error, EvalError) else described(error, what)
