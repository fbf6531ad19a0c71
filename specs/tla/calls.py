"""This module compiles calls of operators, and turns bound names into Python loops and parameters.

An argument is passed by value, or as a Python callable if it is an operator. A definition that primes a parameter is
inlined, and so are small definitions. `express.py` compiles all other expressions.

Invariant: every Python local that is created here has a unique name, so no name is captured by accident.
"""

import re
from typing import TYPE_CHECKING, Final

from odradek.specs.tla import library
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import Binding, CompleteState, Context, Local, LocalOperator, Replaced
from odradek.specs.tla.facts import ACTION, CONSTANT, Facts, is_range, names_used
from odradek.specs.tla.resume import resumable
from odradek.specs.tla.scope import Modules, Operator, Standard
from odradek.specs.tla.syntax import Bound, Definition, Expr, Param, SpecError

if TYPE_CHECKING:
    from odradek.specs.tla.program import Program

INLINE_DEPTH_MAX: Final = 4
"""The greatest nesting depth to which small operators are inlined."""

SMALL_MAX: Final = 16
"""The greatest number of nodes in an expression that counts as small."""

SIMPLE: Final = re.compile(r"[A-Za-z_]\w*(\[(\d+|\"\w+\")\])*")
"""The pattern of Python text that is cheap enough to evaluate twice: a name, with constant subscripts."""


PLAIN: Final = (
    *(tla.Number, tla.Text, tla.Truth, tla.Name, tla.Builtin, tla.Junction, tla.If, tla.Apply, tla.Field),
    *(tla.SetLiteral, tla.TupleLiteral, tla.RecordLiteral),
)


def applied_to(node: Expr, function: str, variable: str) -> bool:
    """Return whether the expression applies the name `function` to an argument that uses the name `variable`. The
    result may also be true for an inner binding of these names."""
    if isinstance(node, tla.Apply) and isinstance(node.function, tla.Name) and node.function.name == function:
        return names_used(node.arg, variable) > 0
    return any(applied_to(part.expr, function, variable) for part in tla.parts(node))


def length_of(simple: str) -> str:
    """Return Python source that computes the TLA+ operator `Len` of a sequence. `simple` is the Python source of the
    sequence. It is evaluated twice, so it must be cheap (see `SIMPLE`)."""
    return f"(len({simple}) if type({simple}) is tuple else C_std_Len({simple}))"


def is_small(node: Expr) -> bool:
    """Return whether an expression consists of only a few comparisons, field accesses and sums, without loops, cached
    results or definitions."""
    nodes = [node]
    for subexpression in nodes:
        if len(nodes) > SMALL_MAX or not isinstance(subexpression, PLAIN):
            return False
        nodes += [part.expr for part in tla.parts(subexpression)]
    return True


class Calls:
    """This base class of `Expressions` compiles the calls and bindings of one program."""

    def __init__(self, program: Program, modules: Modules, facts: Facts) -> None:
        self.program, self.modules, self.facts = program, modules, facts
        self.names_created = 0
        """The number of Python names created so far, which makes each name unique."""

    def value(self, node: Expr, cx: Context) -> str:
        raise AssertionError(node)

    def test(self, node: Expr, cx: Context, marked: bool = False) -> str:
        raise AssertionError(node)

    def deeper(self, node: Expr, context: Context, cx: Context) -> Context:
        raise AssertionError(node)

    def fresh(self, name: str) -> str:
        self.names_created += 1
        return f"{name}_{self.names_created}"

    # -- calls

    def standard(self, node: tla.Name, entry: library.Entry, cx: Context) -> str:
        if len(node.args) != entry.arity:
            raise SpecError(node.at, f"{node.name} takes {entry.arity} arguments, not {len(node.args)}")
        py = self.program.given(f"std_{node.name}", entry.value)
        if not entry.arity:
            return py
        if entry.value is library.selected and isinstance(test := node.args[1], tla.Lambda) and len(test.params) == 1:
            element = self.fresh(test.params[0])
            clause = f"for _, {element} in elements_of({self.value(node.args[0], cx)})"
            tail = f" if {self.test(test.body, cx.local(test.params[0], element))}])"
            return resumable(f"tuple([{element}", [clause], tail, "concat", self.program.namespace)
        args = ", ".join([self.any_argument(arg, cx) for arg in node.args])
        if entry.value is library.length and SIMPLE.fullmatch(args):
            return length_of(args)
        return f"{py}({args})"

    def any_argument(self, arg: Expr, cx: Context) -> str:
        """Compiles an argument of a standard operator. Only the argument itself shows whether it is an operator or a
        value."""
        if isinstance(arg, tla.Lambda):
            return self.operator_argument(arg, len(arg.params), cx)
        if isinstance(arg, tla.Operator):
            return self.operator_argument(arg, 2, cx)
        arity = self.arity_of(arg, cx)
        return self.operator_argument(arg, arity, cx) if arity else self.value(arg, cx)

    def arity_of(self, arg: Expr, cx: Context) -> int:
        if not isinstance(arg, tla.Name) or arg.args:
            return 0
        if not arg.path and arg.name in cx.env:
            params = self.params_of(cx.env[arg.name])
            return len(params) if params is not None else 2 if isinstance(cx.env[arg.name], LocalOperator) else 0
        _, entity = self.modules.resolve(cx.scope, arg.path, arg.name, arg.at)
        if isinstance(entity, Operator):
            return len(entity.params)
        return entity.entry.arity if isinstance(entity, Standard) else 0

    def params_of(self, binding: Binding) -> tuple[Param, ...] | None:
        definition = getattr(binding, "definition", None)
        if isinstance(definition, Definition):
            return definition.params
        return binding.params if isinstance(binding, Replaced) else None

    def arguments(self, node: tla.Name, params: tuple[Param, ...], cx: Context) -> str:
        self.check_arity(node, params)
        pairs = zip(params, node.args, strict=True)
        return ", ".join([self.operator_argument(a, p.arity, cx) if p.arity else self.value(a, cx) for p, a in pairs])

    def check_arity(self, node: tla.Name, params: tuple[Param, ...]) -> None:
        if len(params) != len(node.args):
            raise SpecError(node.at, f"{node.name} takes {len(params)} arguments, not {len(node.args)}")

    def operator_argument(self, arg: Expr, arity: int, cx: Context) -> str:
        """Compile an argument that is an operator into the text of a Python callable that returns TLA+ values."""
        if isinstance(arg, tla.Lambda):
            params = tuple([Param(name, 0) for name in arg.params])
            return self.callable(params, arg.body, cx, condition=False)
        if isinstance(arg, tla.Name) and not arg.path and isinstance(binding := cx.env.get(arg.name), LocalOperator):
            return binding.py
        names = [f"arg{i}" for i in range(arity)]
        args = tuple([tla.Name(at=arg.at, name=name) for name in names])
        params = tuple([Param(name, 0) for name in names])
        if isinstance(arg, tla.Operator):
            return self.callable(params, tla.Builtin(at=arg.at, op=arg.op, args=args), cx, condition=False)
        if isinstance(arg, tla.Name) and not arg.args:
            call = tla.Name(at=arg.at, name=arg.name, args=args, path=arg.path)
            return self.callable(params, call, cx, condition=False)
        raise SpecError(arg.at, f"an operator with {arity} arguments is needed here")

    def callable(self, params: tuple[Param, ...], body: Expr, cx: Context, condition: bool) -> str:
        bindings, names = self.parameters(params)
        inner = cx.bind(bindings)
        return f"(lambda {', '.join(names)}: {(self.test if condition else self.value)(body, inner)})"

    def parameters(self, params: tuple[Param, ...]) -> tuple[dict[str, Binding], list[str]]:
        names = [self.fresh(param.name) for param in params]
        pairs = zip(params, names, strict=True)
        return {p.name: LocalOperator(py) if p.arity else Local(py) for p, py in pairs}, names

    def operator_call(self, node: tla.Name, operator: Operator, cx: Context) -> str:
        self.check_arity(node, operator.params)
        level = self.facts.operator_level(operator)
        primed = self.facts.primed_params(operator)
        if primed or any(self.facts.level(arg, cx) == ACTION for arg in node.args if not isinstance(arg, tla.Operator)):
            definition_cx = Context(operator.home, {}, cx.now, cx.next)
            shape = bool(self.facts.operator_shape(operator))
            return self.inlined(node, operator.definition, definition_cx, cx, shape)
        if level == CONSTANT and not operator.params:
            return self.program.constant_operator(operator)
        quick = self.inline(node, operator, level, cx)
        if quick is not None:
            return quick
        py = self.program.function(operator)
        if cx.now is None or level == CONSTANT:
            states = ["None", "None"]
        else:
            if level == ACTION and cx.next is None:
                raise SpecError(node.at, f"{node.name} is an action: it has no meaning on one state")
            states = [cx.now.whole(), cx.next.whole() if level == ACTION and cx.next is not None else "None"]
        args = self.arguments(node, operator.params, cx)
        return f"{py}({', '.join([*states, args] if args else states)})"

    def inline(self, node: tla.Name, operator: Operator, level: int, cx: Context) -> str | None:
        """Returns the compiled body of a small operator, or None if it cannot be inlined. A Python call costs more than
        one or two comparisons."""
        if cx.depth >= INLINE_DEPTH_MAX or operator.definition.bounds or not is_small(operator.definition.body):
            return None
        if any(param.arity for param in operator.params) or (
            level != CONSTANT and not isinstance(cx.now, CompleteState)
        ):
            return None
        if level == ACTION and not isinstance(cx.next, CompleteState):
            return None
        self.check_arity(node, operator.params)
        texts = [self.value(arg, cx) for arg in node.args]
        if not all(SIMPLE.fullmatch(text) or text.isdecimal() for text in texts):
            return None
        bindings: dict[str, Binding] = {p.name: Local(py) for p, py in zip(operator.params, texts, strict=True)}
        now, then = (None, None) if level == CONSTANT else (cx.now, cx.next)
        inner = Context(operator.home, bindings, now, then, depth=cx.depth + 1)
        form = self.test if self.facts.operator_shape(operator) else self.value
        return form(operator.definition.body, inner)

    def inlined(self, node: tla.Name, definition: Definition, context: Context, cx: Context, condition: bool) -> str:
        """Compile the body of a definition, with its parameters replaced by the unevaluated arguments."""
        inner = self.replaced(node, definition, context, cx)
        return (self.test if condition else self.value)(definition.body, inner)

    def replaced(self, node: tla.Name, definition: Definition, context: Context, cx: Context) -> Context:
        self.check_arity(node, definition.params)
        inner = self.deeper(node, context, cx)
        bindings: dict[str, Binding] = {}
        for param, arg in zip(definition.params, node.args, strict=True):
            if param.arity:
                bindings[param.name] = self.replaced_operator(param, arg, cx)
            else:
                bindings[param.name] = Replaced(arg, cx)
        return inner.bind(bindings)

    def replaced_operator(self, param: Param, arg: Expr, cx: Context) -> Binding:
        if isinstance(arg, tla.Lambda):
            return Replaced(arg.body, cx, tuple([Param(name, 0) for name in arg.params]))
        names = tuple([Param(f"arg{i}", 0) for i in range(param.arity)])
        args = tuple([tla.Name(at=arg.at, name=name.name) for name in names])
        if isinstance(arg, tla.Operator):
            return Replaced(tla.Builtin(at=arg.at, op=arg.op, args=args), cx, names)
        if isinstance(arg, tla.Name) and not arg.args:
            return Replaced(tla.Name(at=arg.at, name=arg.name, args=args, path=arg.path), cx, names)
        raise SpecError(arg.at, f"an operator with {param.arity} arguments is needed here")

    # -- bound names

    def loops(self, bounds: tuple[Bound, ...], cx: Context, body: Expr | None = None) -> tuple[str, Context]:
        """Return the `for` clauses of a comprehension over these bounds, and the context of its body."""
        clauses, inner = self.clauses(bounds, cx, body)
        return " ".join(clauses), inner

    def clauses(self, bounds: tuple[Bound, ...], cx: Context, body: Expr | None) -> tuple[list[str], Context]:
        clauses: list[str] = []
        inner = cx
        for bound in bounds:
            quick = self.walked(bound, cx, inner, body) if body is not None else None
            if quick is not None:
                clauses.append(quick[0])
                inner = quick[1]
                continue
            source = self.elements(bound.set, cx)
            if len(bound.patterns) > 1:
                shared = self.fresh("all")
                clauses.append(f"for {shared} in ({source},)")
                source = shared
            for pattern in bound.patterns:
                names = [self.fresh(name) for name in pattern]
                inner = inner.bind({name: Local(py) for name, py in zip(pattern, names, strict=True)})
                clauses.append(f"for {self.target(names, bound.tupled)} in {source}")
        return clauses, inner

    def walked(self, bound: Bound, cx: Context, inner: Context, body: Expr) -> tuple[str, Context] | None:
        """Compiles a loop over the domain of a function that the body applies to the loop variable. The loop yields the
        function's values too, which saves the applications. Returns None for other loops.

        If i runs from 1 to Len(q) - 1, the loop yields both q[i] and q[i + 1].
        """
        if bound.tupled or len(bound.patterns) != 1 or not isinstance(bound.set, tla.Builtin):
            return None
        name = bound.patterns[0][0]
        match bound.set:
            case tla.Builtin(op="domain", args=(tla.Name(args=(), path=()) as function,)):
                ends = 0
            case tla.Builtin(op="dots_2", args=(tla.Number(value=1), last)):
                match last:
                    case tla.Name(name="Len", args=(tla.Name(args=(), path=()) as function,)):
                        ends = 0
                    case tla.Builtin(
                        op="minus",
                        args=(
                            tla.Name(name="Len", args=(tla.Name(args=(), path=()) as function,)),
                            tla.Number(value=1),
                        ),
                    ):
                        ends = 1
                    case _:
                        return None
                if not isinstance(self.modules.resolve(cx.scope, (), "Len", bound.set.at)[1], Standard):
                    return None
            case _:
                return None
        if not applied_to(body, function.name, name):
            return None
        f = self.value(function, cx)
        index, here, there = self.fresh(name), self.fresh(f"{name}_here"), self.fresh(f"{name}_next")
        at_hand = {**inner.loop_values, (f, index): here}
        if ends:
            clause = f"for {index}, ({here}, {there}) in neighbours({f})"
            at_hand[f, f"({index} + 1)"] = there
        else:
            clause = f"for {index}, {here} in {'items_of' if bound.set.op == 'domain' else 'elements_of'}({f})"
        return clause, inner.local(name, index)._replace(loop_values=at_hand)

    def target(self, names: list[str], tupled: bool) -> str:
        return "(" + "".join([name + ", " for name in names]) + ")" if tupled else names[0]

    def one_pattern(self, bound: Bound, cx: Context) -> tuple[str, Context]:
        """Return the Python name for the variable of a CHOOSE, and the context that binds it."""
        if bound.tupled:
            raise SpecError(bound.set.at, "CHOOSE <<a, b>> is not supported: choose one name and take its parts")
        name = bound.patterns[0][0]
        py = self.fresh(name)
        return py, cx.local(name, py)

    def local_of(self, cx: Context, name: str) -> str:
        binding = cx.env[name]
        assert isinstance(binding, Local)
        return binding.py

    def element(self, bound: Bound, cx: Context) -> str:
        names = [self.local_of(cx, name) for name in bound.patterns[0]]
        return self.target(names, bound.tupled)

    def key(self, bounds: tuple[Bound, ...], cx: Context) -> str:
        """Return Python source for the argument of a TLA+ function that is defined over these bounds: the one bound
        variable, or a tuple of all of them."""
        parts = [
            self.target([self.local_of(cx, name) for name in pattern], bound.tupled)
            for bound in bounds
            for pattern in bound.patterns
        ]
        return parts[0] if len(parts) == 1 else "(" + ", ".join(parts) + ")"

    def elements(self, node: Expr, cx: Context, in_order: bool = False) -> str:
        """Return Python text for an iterable of a set's elements. Without `in_order`, an element may occur more than
        once."""
        is_span = isinstance(node, tla.Builtin) and node.op == "dots_2"
        if is_span and isinstance(node, tla.Builtin):
            first, last = [self.value(arg, cx) for arg in node.args]
            return f"range({first}, {last} + 1)"
        if isinstance(node, tla.Builtin) and node.op == "domain" and not in_order:
            return f"places({self.value(node.args[0], cx)})"
        if isinstance(node, tla.SetFilter) and not in_order and self.facts.uses_locals(node, cx):
            loops, inner = self.loops((node.bound,), cx, node.body)
            return f"[{self.element(node.bound, inner)} {loops} if {self.test(node.body, inner)}]"
        if isinstance(node, tla.Name) and not in_order and self.calls_range(node, cx):
            return f"values_of({self.value(node.args[0], cx)})"  # Making the set would hash each value.
        py = self.value(node, cx)
        if in_order:
            return f"ordered({py})"
        return py if self.facts.is_set(node, cx) else self.checked_set(py)

    def calls_range(self, node: tla.Name, cx: Context) -> bool:
        """Return whether the node calls an operator that is defined as the set of the values of its one argument."""
        called = None if node.path or node.name in cx.env else cx.scope.names.get(node.name)
        if not isinstance(called, Operator) or not len(called.params) == len(node.args) == 1:
            return False
        body = called.definition.body
        return isinstance(body, tla.SetMap) and is_range(body) and names_used(body, called.params[0].name) > 0

    def checked_set(self, py: str) -> str:
        """Wraps the text `py` in a run-time check that its value is a set."""
        return f"({py} if {py}.__class__ is frozenset else as_set({py}))" if SIMPLE.fullmatch(py) else f"as_set({py})"
