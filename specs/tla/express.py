"""This module compiles a TLA+ expression into the source text of a Python expression.

An expression has two forms. `value` returns text that evaluates to a TLA+ value, and `test` returns text that evaluates
to a Python bool. Both are needed because TRUE and FALSE are not represented by Python's bools (see `values.py`).
Constant subexpressions are evaluated once, at compile time. `program.py` turns operators into Python functions, and
`step.py` enumerates next states.

Invariant: both forms evaluate subexpressions in the same order as the TLA+ tools, and never evaluate one that TLA+
would skip.
"""

import re
from collections.abc import Callable
from typing import Final

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.calls import SIMPLE, Calls, length_of
from odradek.specs.tla.context import (
    CompleteState,
    Context,
    Lazy,
    LazyOperator,
    Local,
    LocalOperator,
    PartialState,
    RecursiveFunction,
    Replaced,
)
from odradek.specs.tla.facts import ACTION, CONSTANT, always_evaluates, is_range, names_used
from odradek.specs.tla.resume import OVER_SEQUENCE, resumable
from odradek.specs.tla.scope import Constant, Inner, Operator, Standard, Substituted, Variable
from odradek.specs.tla.syntax import Bound, Definition, Expr, SpecError

COMPARISONS: Final = {"lt": "<", "gt": ">", "leq": "<=", "geq": ">="}
ARITHMETIC: Final = {"plus": "+", "minus": "-", "mul": "*"}
FUNCTIONS: Final = {
    "div": "quotient",
    "mod": "remainder",
    "pow": "power",
    "cup": "union",
    "cap": "intersection",
    "setminus": "difference",
    "circ": "joined",
    "times": "Product",
    "powerset": "Subsets",
    "union": "big_union",
    "domain": "domain",
}
DEFINED_IN: Final = {
    **dict.fromkeys(("plus", "minus", "mul", "div", "mod", "pow", "dots_2", *COMPARISONS), ("Naturals", "Integers")),
    **dict.fromkeys(("map_to", "compose"), ("TLC",)),
    **dict.fromkeys(("oplus", "ominus", "sqsubseteq"), ("Bags",)),
    "circ": ("Sequences",),
    "negative": ("Integers",),
}
DOMAIN: Final = re.compile(rf"domain\(({SIMPLE.pattern})\)")
NEGATED: Final = {"True": "False", "False": "True"}
SETTLED: Final = frozenset(NEGATED)
"""The texts of the compiled conditions whose truth is already known at compile time."""

DEPTH_MAX: Final = 40
"""The greatest nesting depth of inlined operators. Deeper nesting is taken for a recursion that would not end."""


def text(value: str) -> str:
    """A Python string literal in double quotes."""
    escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def linked(items: list[str], is_and: bool) -> str:
    """Joins conditions with `and` or `or`, and drops constant operands that cannot affect the result. Operands after a
    deciding constant are dropped too; those before it are kept."""
    idle, decides = ("True", "False") if is_and else ("False", "True")
    if decides in items:
        items = items[: items.index(decides) + 1]
    items = [item for item in items if item != idle]
    if len(items) < 2:
        return items[0] if items else idle
    return "(" + (" and " if is_and else " or ").join(items) + ")"


class Expressions(Calls):
    """This class compiles the expressions of one program."""

    def value(self, node: Expr, cx: Context) -> str:
        """Returns Python text for the value of an expression. A constant expression other than a literal is evaluated
        once, at compile time."""
        hoisted = self.hoisted(node, cx)
        if hoisted is not None:
            return hoisted
        if self.facts.condition(node, cx):
            return f"(TRUE if {self.test(node, cx)} else FALSE)"
        return self.plain(node, cx)

    def test(self, node: Expr, cx: Context, marked: bool = False) -> str:
        """Returns Python text for a condition. A condition on constants alone, such as `Bug = "R12"`, is evaluated at
        compile time.

        With `marked`, the code counts which disjunct of a disjunction was true.
        """
        if self.facts.condition(node, cx):
            py = self.junction(node, cx, marked) if isinstance(node, tla.Junction) else self.plain(node, cx)
            if py in SETTLED or self.facts.level(node, cx) != CONSTANT or self.facts.uses_locals(node, cx):
                return py
            return self.program.settled(py)
        py = self.value(node, cx)
        return f"({py} is TRUE or {py} is not FALSE and truth({py}))" if SIMPLE.fullmatch(py) else f"truth({py})"

    def hoisted(self, node: Expr, cx: Context) -> str | None:
        """Evaluate a constant expression at compile time, and return the Python text that refers to its value. Returns
        None for a literal, a name, an operator, a condition, or an expression that depends on a state or a bound
        name."""
        if isinstance(node, tla.Number | tla.Text | tla.Truth | tla.Name | tla.Lambda | tla.Operator):
            return None
        if self.facts.level(node, cx) != CONSTANT or self.facts.uses_locals(node, cx):
            return None
        if self.facts.condition(node, cx):
            return None
        return self.program.constant(self.plain(node, cx))

    def plain(self, node: Expr, cx: Context) -> str:
        """Compiles an expression in its natural form: a condition to a Python bool, and anything else to a TLA+
        value."""
        match node:
            case tla.Number(value=number):
                return str(number)
            case tla.Text(value=string):
                return text(string)
            case tla.Truth(value=is_true):
                return "True" if is_true else "False"
            case tla.Name():
                return self.name(node, cx)
            case tla.Builtin():
                return self.builtin(node, cx)
            case tla.Junction():
                return self.junction(node, cx)
            case tla.If(test=test, then=then, other=other):
                form = self.form(node, cx)
                return f"({form(then, cx)} if {self.test(test, cx)} else {form(other, cx)})"
            case tla.Case():
                return self.case(node, cx)
            case tla.Let():
                return self.let(node, cx)
            case tla.Temporal():
                raise SpecError(node.at, "a temporal formula has no value on one step: TLC checks those")
            case tla.Operator() | tla.Lambda():
                raise SpecError(node.at, "an operator stands where a value is needed")
            case _:
                return self.collection(node, cx)

    def form(self, node: Expr, cx: Context) -> Callable[[Expr, Context], str]:
        return self.test if self.facts.condition(node, cx) else self.value

    # -- conditions

    def junction(self, node: tla.Junction, cx: Context, marked: bool = False) -> str:
        items = [self.test(item, cx) for item in node.items]
        if not node.is_and and (marked or self.facts.level(node, cx) == ACTION):
            items = [
                py if py in SETTLED else f"({py} and mark({self.program.mark(item, cx)}))"
                for py, item in zip(items, node.items, strict=True)
            ]
        return linked(items, node.is_and)

    def case(self, node: tla.Case, cx: Context) -> str:
        form = self.form(node, cx)
        last = form(node.other, cx) if node.other is not None else f"no_arm({text(str(node.at))})"
        for test, body in reversed(node.arms):
            last = f"({form(body, cx)} if {self.test(test, cx)} else {last})"
        return last

    def quantified(self, node: tla.Quantified, cx: Context) -> str:
        clauses, inner = self.clauses(node.bounds, cx, node.body)
        body = self.test(node.body, inner)
        if node.every:
            return resumable(f"all({body}", clauses, ")", "and_", self.program.namespace)
        over = OVER_SEQUENCE.fullmatch(clauses[0])
        if over is not None and over[1].endswith("values_of"):  # A set has no order, and a witness is mostly recent.
            clauses[0] = f"{over[1].removesuffix('values_of')}reversed(values_of({over[2]}))"
        return f"any({body} {' '.join(clauses)})"

    # -- operators of the language

    def builtin(self, node: tla.Builtin, cx: Context) -> str:
        own = cx.scope.names.get(node.op)
        if isinstance(own, Operator | Standard):
            return self.name(tla.Name(at=node.at, name=node.op, args=node.args), cx)
        self.require(node, cx)
        op, args = node.op, node.args
        match op:
            case "prime":
                return self.value(args[0], self.primed(node, cx))
            case "unchanged":
                return self.unchanged(args[0], cx, self.primed(node, cx))
            case "lnot":
                return f"(not {self.test(args[0], cx)})"
            case "implies":
                condition = self.test(args[0], cx)
                return linked([NEGATED.get(condition, f"(not {condition})"), self.test(args[1], cx)], is_and=False)
            case "iff" | "equiv":
                return f"({self.test(args[0], cx)} == {self.test(args[1], cx)})"
            case "eq" | "neq":
                return f"({self.value(args[0], cx)} {'==' if op == 'eq' else '!='} {self.value(args[1], cx)})"
            case "in" | "notin":
                return f"({self.value(args[0], cx)} {'in' if op == 'in' else 'not in'} {self.contents(args[1], cx)})"
            case "subseteq" | "supseteq" | "subset" | "supset":
                return self.inclusion(op, self.value(args[0], cx), self.value(args[1], cx))
            case "dots_2":
                return f"frozenset({self.span(node, cx)})"
            case "negative":
                return f"(-number({self.value(args[0], cx)}))"
        if op in ARITHMETIC or op in COMPARISONS:
            return self.arithmetic(node, cx)
        if op in FUNCTIONS:
            return f"{FUNCTIONS[op]}({', '.join([self.value(arg, cx) for arg in args])})"
        raise SpecError(node.at, f"the operator {op} is not supported")

    def inclusion(self, op: str, a: str, b: str) -> str:
        if op in ("supseteq", "supset"):
            a, b = b, a
        return f"subset({a}, {b})" if op in ("subseteq", "supseteq") else f"(listed({a}) < listed({b}))"

    def require(self, node: tla.Builtin, cx: Context) -> None:
        """Rejects an operator whose standard module is not extended. TLC rejects + without Naturals, and a module must
        mean the same to both tools."""
        modules = DEFINED_IN.get(node.op)
        if modules is not None and not self.program.provides(cx.scope, modules):
            raise SpecError(node.at, f"the operator {node.op} is defined in {' or '.join(modules)}: extend that module")

    def arithmetic(self, node: tla.Builtin, cx: Context) -> str:
        """Compiles arithmetic or a comparison. It is enough to check that one operand is a number, because Python
        rejects a number combined with another type. Multiplication checks both operands, because Python can multiply a
        string by a number."""
        sign = ARITHMETIC.get(node.op) or COMPARISONS[node.op]
        a, b = [self.value(arg, cx) for arg in node.args]
        known = [self.facts.is_number(arg, cx) for arg in node.args]
        if node.op == "mul":
            a, b = [side if is_number else f"number({side})" for side, is_number in zip((a, b), known, strict=True)]
        elif not any(known):
            cheaper = SIMPLE.fullmatch(b) and (not SIMPLE.fullmatch(a) or b.count('"') < a.count('"'))  # Fewer fields.
            a, b = (self.checked(a), b) if not cheaper else (a, self.checked(b))
        return f"({a} {sign} {b})"

    def checked(self, py: str) -> str:
        return f"({py} if {py}.__class__ is int else number({py}))" if SIMPLE.fullmatch(py) else f"number({py})"

    def span(self, node: tla.Builtin, cx: Context) -> str:
        first, last = [self.value(arg, cx) for arg in node.args]
        return f"range({first}, {last} + 1)"

    def contents(self, node: Expr, cx: Context) -> str:
        """Compiles a set that is only used for a membership test, without building the set where that is possible."""
        if isinstance(node, tla.Builtin) and node.op == "dots_2" and self.hoisted(node, cx) is None:
            self.require(node, cx)
            return self.span(node, cx)
        if isinstance(node, tla.SetLiteral) and self.hoisted(node, cx) is None:
            return "{" + ", ".join([self.value(item, cx) for item in node.items]) + "}"
        py = self.value(node, cx)
        if (of := DOMAIN.fullmatch(py)) is not None:
            return f"({of[1]} if {of[1]}.__class__ is Fn else {py})"
        if self.facts.is_set(node, cx):
            return py
        return self.checked_set(py)

    # -- the next state

    def primed(self, node: Expr, cx: Context) -> Context:
        if cx.next is None:
            raise SpecError(node.at, "there is no next state here: a prime inside a prime, or outside an action")
        return cx._replace(now=cx.next, next=None)

    def unchanged(self, node: Expr, now: Context, then: Context) -> str:
        """Compiles UNCHANGED as a comparison of tuples, because Python compares their elements by identity first."""
        before, after = self.parts_of(node, now), self.parts_of(node, then)
        if len(before) == 1:
            return f"({before[0]} == {after[0]})"
        every = {f"s[{i}]" for i in range(len(self.modules.variables))}
        if set(before) == every and set(after) == {f"t{py[1:]}" for py in every}:
            return "(s == t)"
        return f"(({', '.join(before)}) == ({', '.join(after)}))"

    def parts_of(self, node: Expr, cx: Context) -> list[str]:
        """Return Python text for each variable of a nested tuple such as `<<a, <<b, c>>, vars>>`, as a flat list."""
        if isinstance(node, tla.TupleLiteral):
            return [py for item in node.items for py in self.parts_of(item, cx)]
        if isinstance(node, tla.Name) and not node.args:
            scope, entity = self.modules.resolve(cx.scope, node.path, node.name, node.at)
            del scope
            if isinstance(entity, Operator) and isinstance(entity.definition.body, tla.TupleLiteral):
                return self.parts_of(entity.definition.body, cx._replace(scope=entity.home, env={}))
        return [self.value(node, cx)]

    # -- names

    def name(self, node: tla.Name, cx: Context) -> str:
        if not node.path:
            binding = cx.env.get(node.name)
            if binding is not None:
                return self.bound_name(node, binding, cx)
        scope, entity = self.modules.resolve(cx.scope, node.path, node.name, node.at)
        match entity:
            case Variable(index=index):
                return self.variable(node, index, cx)
            case Constant(value=constant):
                return self.program.given(node.name, constant)
            case Substituted(home=home, expr=expr):
                if isinstance(cx.now, CompleteState) and (cached := self.program.substitution(entity)):
                    return f"{cached}({cx.now.whole()})"
                return self.value(expr, cx._replace(scope=home, env={}))
            case Standard(entry=entry):
                return self.standard(node, entry, cx)
            case Operator():
                return self.operator_call(node, entity, cx)
            case Inner():
                raise SpecError(node.at, f"{node.name} is an instance, not an expression")
        raise AssertionError(scope)

    def variable(self, node: tla.Name, index: int, cx: Context) -> str:
        if cx.now is None:
            raise SpecError(node.at, f"the variable {node.name} stands where only a constant can")
        py = cx.now.variable(index)
        if py is None:
            raise SpecError(node.at, f"the next value of {node.name} is read before it is given")
        return py

    def bound_name(self, node: tla.Name, binding: object, cx: Context) -> str:
        match binding:
            case Local(py=py) | RecursiveFunction(py=py):
                return py
            case LocalOperator(py=py):
                return f"{py}({', '.join([self.value(arg, cx) for arg in node.args])})"
            case Lazy(py=py, expr=expr, context=context, ready=ready):
                if self.same_states(binding, cx):
                    return py if ready else f"{py}()"
                return self.form(expr, context)(expr, self.deeper(node, context, cx))
            case LazyOperator(py=py, definition=definition, context=context, condition=shape):
                if self.same_states(binding, cx):
                    return f"{py}({self.arguments(node, definition.params, cx)})"
                return self.inlined(node, definition, context, cx, shape)
            case Replaced(expr=expr, context=context, params=params):
                if params:
                    definition = Definition(name=node.name, at=node.at, body=expr, params=params)
                    shape = bool(self.facts.condition(expr, context, frozenset([p.name for p in params])))
                    return self.inlined(node, definition, context, cx, shape)
                inner = self.deeper(node, context, cx)
                return self.form(expr, inner)(expr, inner)
        raise AssertionError(binding)

    def same_states(self, defined: Lazy | LazyOperator, used: Context) -> bool:
        """Whether a LET definition has the same value where it is used as where it was defined. The value can differ if
        the use is primed."""
        return defined.level == CONSTANT or (defined.context.now is used.now and defined.level != ACTION)

    def deeper(self, node: Expr, context: Context, cx: Context) -> Context:
        if cx.depth > DEPTH_MAX:
            raise SpecError(node.at, "a recursive definition that mentions primed variables is not supported")
        return context.at_states_of(cx)

    # -- LET

    def let(self, node: tla.Let, cx: Context) -> str:
        assignments: list[tuple[str, str]] = []
        for definition in node.definitions:
            line, cx = self.defined(node, definition, cx)
            assignments += [line] if line is not None else []
        body = self.form(node.body, cx)(node.body, cx)
        for py, expr in reversed(assignments):
            body = f"(lambda {py}: {body})({expr})"
        return body

    def defined(self, node: tla.Let, definition: Definition, cx: Context) -> tuple[tuple[str, str] | None, Context]:
        """Compile one definition of the LET expression `node` with the method `definition`, passing how often the LET
        uses it and whether its body always evaluates it."""
        return self.definition(
            definition, self.uses(node, definition), cx, always_evaluates(node.body, definition.name)
        )

    def uses(self, node: tla.Let, definition: Definition) -> int:
        others = [definition_in_let for definition_in_let in node.definitions if definition_in_let is not definition]
        own = names_used(definition.body, definition.name)
        count = names_used(node.body, definition.name)
        for other in others:
            used = names_used(other.body, definition.name)
            count += used * 2 if other.params or other.bounds else used
        return count + own * 2

    def definition(
        self, let_definition: Definition, uses: int, cx: Context, sure: bool = False
    ) -> tuple[tuple[str, str] | None, Context]:
        """Compile one definition of a LET. Returns the name and the text of its Python local, or None if the definition
        is inlined, and the context that binds it.

        `sure` means that the definition is evaluated in any case, so that it need not be lazy.
        """
        if let_definition.bounds:
            py = self.fresh(let_definition.name)
            level = self.function_level(let_definition, cx)
            assignment = (py, f"later(lambda: {self.function(let_definition, cx)})")
            return assignment, cx.bind(
                {let_definition.name: Lazy(py, let_definition.body, cx, condition=False, level=level)}
            )
        hidden = frozenset([p.name for p in let_definition.params])
        recursive = names_used(let_definition.body, let_definition.name) > 0
        level = self.facts.level(let_definition.body, cx, hidden | {let_definition.name})
        unfinished = isinstance(cx.now, PartialState) and level != CONSTANT
        primed = any(self.facts.is_primed(let_definition.body, param.name, cx.scope) for param in let_definition.params)
        if level == ACTION or primed or unfinished or (uses <= 1 and not let_definition.params):
            return None, cx.bind({let_definition.name: Replaced(let_definition.body, cx, let_definition.params)})
        py = self.fresh(let_definition.name)
        if not let_definition.params:
            condition = bool(self.facts.condition(let_definition.body, cx))
            expr = (self.test if condition else self.value)(let_definition.body, cx)
            sure = sure or expr.isidentifier()
            text = expr if sure else f"later(lambda: {expr})"
            return (py, text), cx.bind({let_definition.name: Lazy(py, let_definition.body, cx, condition, level, sure)})
        condition = (
            bool(self.facts.condition(let_definition.body, cx, hidden | {let_definition.name})) and not recursive
        )
        inner = (
            cx.bind({let_definition.name: LazyOperator(py, let_definition, cx, condition=False, level=level)})
            if recursive
            else cx
        )
        expr = self.callable(let_definition.params, let_definition.body, inner, condition)
        expr = f"recursive(lambda {py}: {expr})" if recursive else expr
        return (py, expr), cx.bind({let_definition.name: LazyOperator(py, let_definition, inner, condition, level)})

    def function_level(self, definition: Definition, cx: Context) -> int:
        names = frozenset([definition.name, *[name for bound in definition.bounds for name in bound.names()]])
        sets = [self.facts.level(bound.set, cx) for bound in definition.bounds]
        return max([*sets, self.facts.level(definition.body, cx, names)])

    # -- functions, sets, records

    def collection(self, node: Expr, cx: Context) -> str:
        match node:
            case tla.Quantified():
                return self.quantified(node, cx)
            case tla.Choose(bound=bound) if (extreme := extreme_of(node)) is not None:
                return f"{extreme}({self.value(bound.set, cx)})"
            case tla.Choose(bound=bound, body=body):
                loops, inner = self.one_pattern(bound, cx)
                return f"choose({self.value(bound.set, cx)}, lambda {loops}: {self.test(body, inner)})"
            case tla.SetLiteral(items=items):
                return f"frozenset(({''.join([self.value(item, cx) + ', ' for item in items])}))"
            case tla.TupleLiteral(items=items):
                return f"({''.join([self.value(item, cx) + ', ' for item in items])})"
            case tla.SetFilter(bound=bound, body=body):
                clauses, inner = self.clauses((bound,), cx, body)
                return self.set_of(self.element(bound, inner), clauses, f" if {self.test(body, inner)}")
            case tla.SetMap(bounds=bounds) if is_range(node) and isinstance(bounds[0].set, tla.Builtin):
                loop = "lambda whole, skip: frozenset(values_of(whole, skip))"
                return f"resumed({self.value(bounds[0].set.args[0], cx)}, (), {loop}, or_)"
            case tla.SetMap(body=body, bounds=bounds):
                clauses, inner = self.clauses(bounds, cx, body)
                return self.set_of(self.value(body, inner), clauses)
            case tla.FunctionLiteral(bounds=bounds, body=body):
                return self.function_literal(bounds, body, cx)
            case tla.FunctionSet(domain=base, range=values):
                return f"Functions({self.value(base, cx)}, {self.value(values, cx)})"
            case tla.RecordLiteral(fields=fields):
                return "Fn({" + ", ".join([f"{text(name)}: {self.value(expr, cx)}" for name, expr in fields]) + "})"
            case tla.RecordSet(fields=fields):
                return "Records({" + ", ".join([f"{text(n)}: {self.value(e, cx)}" for n, e in fields]) + "})"
            case tla.Apply(function=function, arg=arg):
                f, at = self.value(function, cx), self.value(arg, cx)
                return cx.loop_values.get((f, at)) or self.applied(f, at)
            case tla.Field(record=inner_expr, name=name):
                return f"{self.value(inner_expr, cx)}[{text(name)}]"
            case tla.Except():
                return self.excepted(node, cx)
            case tla.Previous():
                if cx.previous is None:
                    raise SpecError(node.at, "@ outside the right side of EXCEPT")
                return cx.previous
        raise SpecError(node.at, f"{type(node).__name__} is not supported here")

    def set_of(self, element: str, clauses: list[str], condition: str = "") -> str:
        return resumable(f"frozenset([{element}", clauses, f"{condition}])", "or_", self.program.namespace)

    def applied(self, function: str, arg: str) -> str:
        """Compiles a function application. It is expanded inline if both operands may be evaluated twice, because
        Python calls are the main cost."""
        if not SIMPLE.fullmatch(function):
            return f"apply({function}, {arg})"
        if arg.isdecimal() and int(arg):
            inside = f"{function}.__class__ is tuple and {arg} <= len({function})"
            return f"({function}[{int(arg) - 1}] if {inside} else apply({function}, {arg}))"
        if arg == length_of(function):
            return f"({function}[-1] if type({function}) is tuple and {function} else apply({function}, {arg}))"
        if not SIMPLE.fullmatch(arg):
            return f"apply({function}, {arg})"
        inside = f"{function}.__class__ is tuple and {arg}.__class__ is int and 0 < {arg} <= len({function})"
        other = f"{function}[{arg}] if {function}.__class__ is Fn else apply({function}, {arg})"
        return f"({function}[{arg} - 1] if {inside} else {other})"

    def function(self, definition: Definition, cx: Context) -> str:
        """Return Python text for the value of a function definition, which may be recursive."""
        if not names_used(definition.body, definition.name):
            return self.function_literal(definition.bounds, definition.body, cx)
        growing = self.fresh(definition.name)
        loops, inner = self.loops(definition.bounds, cx)
        inner = inner.bind({definition.name: RecursiveFunction(growing)})
        key, names = self.key(definition.bounds, inner), [n for b in definition.bounds for n in b.names()]
        params = [self.local_of(inner, name) for name in names]
        pattern = params[0] if len(params) == 1 else self.fresh("place")
        body = self.value(definition.body, inner)
        if len(params) > 1:
            body = f"(lambda {', '.join(params)}: {body})(*{pattern})"
        return f"defined([{key} {loops}], lambda {growing}, {pattern}: {body})"

    def function_literal(self, bounds: tuple[Bound, ...], body: Expr, cx: Context) -> str:
        only = bounds[0].set
        one_name = len(bounds) == 1 and len(bounds[0].patterns) == 1 and not bounds[0].tupled
        from_one = isinstance(only, tla.Builtin) and only.op == "dots_2" and isinstance(only.args[0], tla.Number)
        loops, inner = self.loops(bounds, cx, body)
        if one_name and from_one and isinstance(only.args[0], tla.Number) and only.args[0].value == 1:  # type: ignore[attr-defined]
            return f"tuple([{self.value(body, inner)} {loops}])"
        return f"function({{{self.key(bounds, inner)}: {self.value(body, inner)} {loops}}})"

    def excepted(self, node: tla.Except, cx: Context) -> str:
        py = self.value(node.function, cx)
        for update in node.updates:
            path = [self.value(step, cx) for step in update.path]
            olds = [py, *[self.fresh("old") for _ in path]]
            py = self.value(update.value, cx._replace(previous=olds[-1]))
            for depth in reversed(range(len(path))):
                py = f"changed({olds[depth]}, {path[depth]}, lambda {olds[depth + 1]}: {py})"
        return py


# -- definitions that everyone writes, and that have a quicker form


def extreme_of(node: tla.Choose) -> str | None:
    """Return "largest" or "smallest" if a CHOOSE has the usual form that selects the maximum or the minimum of a set,
    and otherwise None.

    The form chooses x in S such that y <= x for all y in S. With >=, or with the sides swapped, it selects the minimum.
    """
    body = node.body
    if not (isinstance(body, tla.Quantified) and body.every and len(body.bounds) == 1 and not node.bound.tupled):
        return None
    inner, comparison = body.bounds[0], body.body
    if inner.tupled or len(inner.patterns) != 1 or not isinstance(comparison, tla.Builtin):
        return None
    x, y = node.bound.patterns[0][0], inner.patterns[0][0]
    same_set = (
        isinstance(node.bound.set, tla.Name)
        and isinstance(inner.set, tla.Name)
        and (node.bound.set.name, node.bound.set.args, node.bound.set.path) == (inner.set.name, (), inner.set.path)
        and x != inner.set.name
    )
    sides = [arg.name for arg in comparison.args if isinstance(arg, tla.Name) and not arg.args and not arg.path]
    if not same_set or sorted(sides) != sorted((x, y)) or x == y or comparison.op not in ("leq", "geq"):
        return None
    return "largest" if (sides == [y, x]) == (comparison.op == "leq") else "smallest"
