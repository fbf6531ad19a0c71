"""This module compiles an action into a Python generator of next states, and an initial predicate into a generator of
initial states.

As in TLC, conjuncts are evaluated in the order in which they are written. A conjunct `x' = e` assigns x' if x' has no
value yet, and otherwise only tests it.

Each generator is a single function, into which all operators are inlined. The compiler therefore knows which variables
have a value at each point, and the next value of a variable is a Python local. A disjunction repeats the code of the
conjuncts that follow it in each of its branches, which is why the size of an action is bounded.

Invariant: a state is yielded only when every variable has a value, and once for each way in which the action allows it.
"""

from collections.abc import Callable, Sequence
from typing import Final

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import Context, Lazy, Local, LocalOperator, PartialState, Replaced
from odradek.specs.tla.facts import ACTION, STATE
from odradek.specs.tla.program import NOW, Program
from odradek.specs.tla.scope import Operator, Substituted, Variable
from odradek.specs.tla.syntax import Definition, Expr, SpecError

type Rest = Callable[[Context, int], list[str]]
"""A continuation that compiles the rest of the action. It takes the context with the variables that are assigned so
far, and an indentation, and returns lines of Python."""

LINES_MAX: Final = 60_000
"""The most lines of Python for one action. An action whose branches multiply beyond this is rejected."""

INDENT_MAX: Final = 95
"""The deepest indentation of compiled code. Python's own limit is 100 levels."""


class Steps:
    """This class compiles the actions of one program into generators."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.expressions, self.facts = program.expressions, program.facts
        self.size = len(program.modules.variables)
        self.successors: dict[tuple[Operator, bool], str] = {}
        """The Python name of each compiled generator, by its operator and by whether it yields initial states."""
        self.lines = 0

    def generator(self, operator: Operator, first: bool = False) -> Callable[..., object]:
        """Returns the generator of an action, which takes a state and the action's arguments. With `first`, the
        operator is compiled as an initial predicate."""
        key = (operator, first)
        if key not in self.successors:
            py = self.expressions.fresh("first" if first else "steps")
            self.successors[key] = py
            bindings, names = self.expressions.parameters(operator.params)
            blank = PartialState((None,) * self.size)
            cx = Context(operator.home, bindings, blank if first else NOW, None if first else blank)
            self.lines = 0
            lines = self.act(operator.definition.body, cx, 1, lambda inner, at: self.counted(operator, inner, at))
            self.program.run([f"def {py}({', '.join(['s', *names])}):", *lines, " return", " yield"])
        compiled: Callable[..., object] = self.program.namespace[self.successors[key]]
        return compiled

    def counted(self, operator: Operator, cx: Context, indent: int) -> list[str]:
        return [*self.hit(self.program.mark_action(operator), indent), *self.leaf(cx, indent)]

    def hit(self, mark: int, indent: int) -> list[str]:
        return [f"{' ' * indent}hit[{mark}] += 1"]

    def leaf(self, cx: Context, indent: int) -> list[str]:
        """Returns the line that yields the finished state, or that raises an error if a variable has no value."""
        state = cx.next if isinstance(cx.next, PartialState) else cx.now
        assert isinstance(state, PartialState)
        pairs = zip(state.locals, self.program.modules.variables, strict=True)
        missing = [name for py, name in pairs if py is None]
        if missing:
            return [f"{' ' * indent}incomplete({', '.join(missing)!r})"]
        return [f"{' ' * indent}yield {state.whole()}"]

    # -- the forms of an action

    def may_assign(self, node: Expr, cx: Context) -> bool:
        """Whether the expression may give variables their values; otherwise it only tests."""
        return self.facts.level(node, cx) >= (ACTION if cx.next is not None else STATE)

    def act(self, node: Expr, cx: Context, indent: int, rest: Rest) -> list[str]:
        if indent > INDENT_MAX or self.lines > LINES_MAX:
            raise SpecError(node.at, "the action branches too deeply to be enumerated: split it, or nest less")
        if not self.may_assign(node, cx):
            return self.tested(node, cx, indent, rest)
        match node:
            case tla.Junction(items=items) if node.is_and:
                return self.all_of(items, cx, indent, rest)
            case tla.Junction(items=items):
                return self.one_of(items, cx, indent, rest)
            case tla.If():
                return self.branch(node, cx, indent, rest)
            case tla.Case():
                return self.case(node, cx, indent, rest)
            case tla.Quantified(every=False):
                return self.some(node, cx, indent, rest)
            case tla.Let():
                return self.let(node, cx, indent, rest)
            case tla.Name():
                return self.named(node, cx, indent, rest)
            case tla.Builtin(op="unchanged", args=(kept,)):
                return self.kept(kept, cx, indent, rest)
            case tla.Builtin(op="eq" | "in", args=(target, source)):
                index = self.target(target, cx)
                if index is not None and self.unset(index, cx):
                    return self.assigned(node.op, index, source, cx, indent, rest)
        return self.tested(node, cx, indent, rest)

    def emit(self, lines: list[str]) -> list[str]:
        self.lines += len(lines)
        return lines

    def tested(self, node: Expr, cx: Context, indent: int, rest: Rest) -> list[str]:
        test = self.guard(node, cx)
        if test == "True":
            return rest(cx, indent)
        return self.emit([f"{' ' * indent}if {test}:"]) + rest(cx, indent + 1)

    def guard(self, node: Expr, cx: Context) -> str:
        """Compiles a condition of an action. For a disjunction, the code also counts which disjunct was true."""
        return self.expressions.test(node, cx, marked=isinstance(node, tla.Junction))

    def all_of(self, items: Sequence[Expr], cx: Context, indent: int, rest: Rest) -> list[str]:
        if not items:
            return rest(cx, indent)
        guards = 0
        while guards < len(items) and not self.may_assign(items[guards], cx):
            guards += 1
        if guards > 1:
            test = " and ".join([self.guard(item, cx) for item in items[:guards]])
            remaining = items[guards:]
            return self.emit([f"{' ' * indent}if {test}:"]) + self.all_of(remaining, cx, indent + 1, rest)
        first, remaining = items[0], items[1:]
        return self.act(first, cx, indent, lambda inner, at: self.all_of(remaining, self.back(cx, inner), at, rest))

    def back(self, outer: Context, inner: Context) -> Context:
        """Returns the outer context with the variable assignments of the inner context."""
        return outer._replace(now=inner.now, next=inner.next)

    def one_of(self, items: Sequence[Expr], cx: Context, indent: int, rest: Rest) -> list[str]:
        lines: list[str] = []
        for item in items:
            mark = self.program.mark(item, cx)
            lines += self.act(item, cx, indent, lambda inner, at, mark=mark: self.hit(mark, at) + rest(inner, at))  # type: ignore[misc]
        return lines

    def branch(self, node: tla.If, cx: Context, indent: int, rest: Rest) -> list[str]:
        pad = " " * indent

        def arm(body: Expr) -> list[str]:
            mark = self.program.mark(body, cx)
            return self.act(body, cx, indent + 1, lambda inner, at: self.hit(mark, at) + rest(self.back(cx, inner), at))

        then, other = arm(node.then), arm(node.other)
        return self.emit([f"{pad}if {self.expressions.test(node.test, cx)}:", *then, f"{pad}else:", *other])

    def case(self, node: tla.Case, cx: Context, indent: int, rest: Rest) -> list[str]:
        lines: list[str] = []
        word = "if"
        for test, body in node.arms:
            lines.append(f"{' ' * indent}{word} {self.expressions.test(test, cx)}:")
            lines += self.act(body, cx, indent + 1, lambda inner, at: rest(self.back(cx, inner), at))
            word = "elif"
        lines.append(f"{' ' * indent}else:")
        if node.other is None:
            return self.emit([*lines, f"{' ' * (indent + 1)}no_arm({str(node.at)!r})"])
        return lines + self.act(node.other, cx, indent + 1, lambda inner, at: rest(self.back(cx, inner), at))

    def some(self, node: tla.Quantified, cx: Context, indent: int, rest: Rest) -> list[str]:
        """Compiles an existential quantifier into one loop for each bound name or tuple of names."""
        lines, inner = [], cx
        for bound in node.bounds:
            source = self.expressions.elements(bound.set, cx, in_order=True)
            for pattern in bound.patterns:
                names = [self.expressions.fresh(name) for name in pattern]
                inner = inner.bind({name: Local(py) for name, py in zip(pattern, names, strict=True)})
                lines.append(f"{' ' * indent}for {self.expressions.target(names, bound.tupled)} in {source}:")
                indent += 1
        return self.emit(lines) + self.act(node.body, inner, indent, lambda known, at: rest(self.back(cx, known), at))

    def let(self, node: tla.Let, cx: Context, indent: int, rest: Rest) -> list[str]:
        lines, inner = [], cx
        for definition in node.definitions:
            assignment, inner = self.expressions.defined(node, definition, inner)
            lines += [f"{' ' * indent}{assignment[0]} = {assignment[1]}"] if assignment is not None else []
        return self.emit(lines) + self.act(node.body, inner, indent, lambda known, at: rest(self.back(cx, known), at))

    # -- operators, put in place

    def named(self, node: tla.Name, cx: Context, indent: int, rest: Rest) -> list[str]:
        def resumed(inner: Context, at: int) -> list[str]:
            return rest(self.back(cx, inner), at)

        binding = None if node.path else cx.env.get(node.name)
        match binding:
            case Lazy(expr=expr, context=context):
                return self.act(expr, self.expressions.deeper(node, context, cx), indent, resumed)
            case Replaced(expr=expr, context=context, params=params):
                definition = Definition(name=node.name, at=node.at, body=expr, params=params)
                inner = self.expressions.replaced(node, definition, context, cx)
                return self.act(expr, inner, indent, resumed)
            case None:
                pass
            case _:
                return self.tested(node, cx, indent, rest)
        _, entity = self.program.modules.resolve(cx.scope, node.path, node.name, node.at)
        if not isinstance(entity, Operator):
            return self.tested(node, cx, indent, rest)
        mark = self.program.mark_action(entity)
        lines, inner = self.entered(node, entity, cx, indent)
        return lines + self.act(
            entity.definition.body, inner, indent, lambda known, at: self.hit(mark, at) + resumed(known, at)
        )

    def entered(self, node: tla.Name, operator: Operator, cx: Context, indent: int) -> tuple[list[str], Context]:
        """Returns the lines that evaluate the arguments of an operator, and the context of the operator's body."""
        self.expressions.check_arity(node, operator.params)
        inner = self.expressions.deeper(node, Context(operator.home, {}, cx.now, cx.next), cx)
        primed = self.facts.primed_params(operator)
        lines: list[str] = []
        for param, arg in zip(operator.params, node.args, strict=True):
            py = self.expressions.fresh(param.name)
            if param.arity:
                if self.facts.level(tla.Lambda(at=arg.at, params=(), body=arg), cx) == ACTION:
                    inner = inner.bind({param.name: self.expressions.replaced_operator(param, arg, cx)})
                    continue
                lines.append(f"{' ' * indent}{py} = {self.expressions.operator_argument(arg, param.arity, cx)}")
                inner = inner.bind({param.name: LocalOperator(py)})
            elif param.name in primed or self.may_assign(arg, cx):
                inner = inner.bind({param.name: Replaced(arg, cx)})
            else:
                text = self.expressions.value(arg, cx)
                if text.isidentifier():
                    py = text
                else:
                    lines.append(f"{' ' * indent}{py} = {text}")
                inner = inner.bind({param.name: Local(py)})
        return self.emit(lines), inner

    # -- values for variables

    def target(self, node: Expr, cx: Context) -> int | None:
        """Return the index of the variable to which an equation with the left side `node` gives a value: x' in an
        action, or x in an initial predicate. Returns None if it gives none."""
        if cx.next is None:
            return self.variable(node, cx)
        if isinstance(node, tla.Builtin) and node.op == "prime":
            return self.variable(node.args[0], cx)
        return None

    def variable(self, node: Expr, cx: Context) -> int | None:
        if not isinstance(node, tla.Name) or node.args:
            return None
        if not node.path and node.name in cx.env:
            binding = cx.env[node.name]
            return self.variable(binding.expr, binding.context) if isinstance(binding, Replaced) else None
        _, entity = self.program.modules.resolve(cx.scope, node.path, node.name, node.at)
        match entity:
            case Variable(index=index):
                return index
            case Substituted(home=home, expr=expr):
                return self.variable(expr, cx._replace(scope=home, env={}))
            case _:
                return None

    def unset(self, index: int, cx: Context) -> bool:
        state = cx.next if cx.next is not None else cx.now
        assert isinstance(state, PartialState)
        return state.locals[index] is None

    def assigned(self, op: str, index: int, source: Expr, cx: Context, indent: int, rest: Rest) -> list[str]:
        py = self.expressions.fresh(self.program.modules.variables[index])
        if op == "eq":
            lines = [f"{' ' * indent}{py} = {self.expressions.value(source, cx)}"]
        else:
            lines = [f"{' ' * indent}for {py} in {self.expressions.elements(source, cx, in_order=True)}:"]
            indent += 1
        return self.emit(lines) + rest(cx.given(index, py), indent)

    def kept(self, node: Expr, cx: Context, indent: int, rest: Rest) -> list[str]:
        """Compiles UNCHANGED. It assigns the present value as the next value, or tests for equality if the variable
        already has a next value."""
        if isinstance(node, tla.TupleLiteral):
            return self.all_of([tla.Builtin(at=x.at, op="unchanged", args=(x,)) for x in node.items], cx, indent, rest)
        index = self.variable(node, cx)
        if index is not None:
            if not self.unset(index, cx):
                return self.tested(tla.Builtin(at=node.at, op="unchanged", args=(node,)), cx, indent, rest)
            assert cx.now is not None
            present = cx.now.variable(index)
            assert present is not None
            return rest(cx.given(index, present), indent)
        if isinstance(node, tla.Name) and not node.args:
            _, entity = self.program.modules.resolve(cx.scope, node.path, node.name, node.at)
            if isinstance(entity, Operator) and not entity.params:
                inner = Context(entity.home, {}, cx.now, cx.next)
                return self.kept(entity.definition.body, inner, indent, lambda k, at: rest(self.back(cx, k), at))
        return self.tested(tla.Builtin(at=node.at, op="unchanged", args=(node,)), cx, indent, rest)
