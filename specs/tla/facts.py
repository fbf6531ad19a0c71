"""This module analyses expressions without evaluating them.

It finds the level of an expression (constant, state or action), whether it is a condition, and which names it uses.

Invariant: each result holds for every evaluation. Where the analysis cannot decide, it returns the conservative result.
"""

from functools import cache
from typing import Final

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import Context, Lazy, LazyOperator, Local, LocalOperator, RecursiveFunction, Replaced
from odradek.specs.tla.scope import Constant, Inner, Modules, Operator, Scope, Standard, Substituted, Variable
from odradek.specs.tla.syntax import Expr, Param, parts

CONSTANT: Final = 0
STATE: Final = 1
ACTION: Final = 2

CONDITIONS: Final = frozenset(
    {
        *("eq", "neq", "in", "notin", "subseteq", "subset", "supset", "supseteq", "lt", "gt", "leq", "geq", "lnot"),
        *("implies", "iff", "equiv", "unchanged"),
    }
)
NUMBERS: Final = frozenset({"plus", "minus", "mul", "div", "mod", "pow", "negative"})
SETS: Final = frozenset({"cup", "cap", "setminus", "dots_2", "powerset", "union", "domain", "times"})

REPEATED: Final = (
    *(tla.Quantified, tla.Choose, tla.SetFilter, tla.SetMap, tla.FunctionLiteral),
    *(tla.Lambda, tla.Let, tla.Except),
)
"""Expressions whose parts may be evaluated more than once."""


def names_used(node: Expr, name: str) -> int:
    """How often a name occurs free, counting an occurrence that may be evaluated many times as two."""
    if isinstance(node, tla.Name) and node.name == name and not node.path:
        return 1 + sum([names_used(arg, name) for arg in node.args])
    count = 0
    repeated = isinstance(node, REPEATED)
    for part in parts(node):
        if name not in part.binds:
            count += names_used(part.expr, name) * (2 if repeated else 1)
    return count


def always_evaluates(node: Expr, name: str) -> bool:
    """Whether a name is evaluated whenever the expression is."""
    match node:
        case tla.Name(path=path, args=args):
            return node.name == name and not path and not args
        case tla.Junction(items=items) | tla.Builtin(op="implies", args=items):
            return always_evaluates(items[0], name)
        case tla.Builtin(op="prime" | "unchanged"):
            return False
        case tla.If(test=test, then=then, other=other):
            return always_evaluates(test, name) or (always_evaluates(then, name) and always_evaluates(other, name))
        case tla.Case(arms=arms):
            return always_evaluates(arms[0][0], name)
        case tla.Quantified(bounds=bounds) | tla.SetMap(bounds=bounds) | tla.FunctionLiteral(bounds=bounds):
            return always_evaluates(bounds[0].set, name)
        case tla.SetFilter(bound=bound) | tla.Choose(bound=bound):
            return always_evaluates(bound.set, name)
        case tla.Except(function=function):
            return always_evaluates(function, name)
        case tla.Let(definitions=definitions, body=body):
            return all(definition.name != name for definition in definitions) and always_evaluates(body, name)
        case tla.Lambda() | tla.Operator() | tla.Temporal():
            return False
    return any(always_evaluates(part.expr, name) for part in parts(node))


def is_range(node: tla.SetMap) -> bool:
    """Return whether the expression is the set of all values of a function: f[i] for each i in DOMAIN f."""
    if len(node.bounds) != 1 or len(node.bounds[0].patterns) != 1 or not isinstance(node.body, tla.Apply):
        return False
    bound, function, index = node.bounds[0], node.body.function, node.body.arg
    if bound.tupled or not isinstance(bound.set, tla.Builtin) or bound.set.op != "domain":
        return False
    whole = bound.set.args[0]
    plain = [
        part for part in (function, index, whole) if isinstance(part, tla.Name) and not part.args and not part.path
    ]
    names = [part.name for part in plain]
    return len(names) == 3 and names[0] == names[2] and names[1] == bound.patterns[0][0] != names[0]


class Facts:
    """This class analyses the expressions of one specification, and caches the results for each operator."""

    def __init__(self, modules: Modules) -> None:
        self.modules = modules
        self.levels: dict[Operator, int] = {}
        self.shapes: dict[Operator, bool | None] = {}
        """Whether each operator is a condition. The entry is None while the operator is being analysed."""
        self.by_name: dict[Operator, frozenset[str]] = {}
        """The parameters that each operator primes. Their arguments must be passed by name, not by value."""
        self.primes = cache(self.is_primed)

    # -- levels

    def level(self, node: Expr, cx: Context, bound: frozenset[str] = frozenset()) -> int:
        """Returns the level of an expression: the number of states on which its value depends. `bound` holds the names
        that inner scopes hide."""
        if isinstance(node, tla.Name):
            return self.name_level(node, cx, bound)
        if isinstance(node, tla.Builtin) and node.op in ("prime", "unchanged"):
            return ACTION if self.level(node.args[0], cx, bound) else CONSTANT
        if isinstance(node, tla.Temporal):
            return ACTION
        highest = CONSTANT
        if isinstance(node, tla.Builtin):
            own = cx.scope.names.get(node.op)
            highest = self.operator_level(own) if isinstance(own, Operator) else CONSTANT
        for part in parts(node):
            hidden = bound.union(part.binds) if part.binds else bound
            highest = max(highest, self.level(part.expr, cx, hidden))
            if highest == ACTION:
                break
        return highest

    def name_level(self, node: tla.Name, cx: Context, bound: frozenset[str]) -> int:
        highest = max([self.level(arg, cx, bound) for arg in node.args], default=CONSTANT)
        if not node.path:
            if node.name in bound:
                return highest
            binding = cx.env.get(node.name)
            if isinstance(binding, Replaced) and self.primes_argument(node, binding.params, binding.expr, cx, bound):
                return ACTION
            if binding is not None:
                return max(highest, self.binding_level(binding))
        scope, entity = self.modules.resolve(cx.scope, node.path, node.name, node.at)
        match entity:
            case Variable():
                return max(highest, STATE)
            case Substituted(home=home, expr=expr):
                return max(highest, self.level(expr, Context(home, {}, None, None)))
            case Operator(definition=definition):
                if self.primes_argument(node, definition.params, definition.body, cx, bound, entity.home):
                    return ACTION
                return max(highest, self.operator_level(entity))
            case Constant() | Standard():
                return highest
            case Inner():
                raise tla.SpecError(node.at, f"{node.name} is an instance, not an expression")
        raise AssertionError(scope)

    def primes_argument(
        self,
        node: tla.Name,
        params: tuple[Param, ...],
        body: Expr,
        cx: Context,
        bound: frozenset[str],
        home: Scope | None = None,
    ) -> bool:
        """Return whether the call `node` passes a state-dependent argument for a parameter that the operator's `body`
        primes. Such an argument must be substituted rather than passed by value."""
        return any(
            self.primes(body, param.name, home or cx.scope) and self.level(arg, cx, bound) >= STATE
            for param, arg in zip(params, node.args, strict=False)
        )

    def binding_level(self, binding: object) -> int:
        match binding:
            case Lazy(level=level) | LazyOperator(level=level):
                return level
            case Replaced(expr=expr, context=context, params=params):
                return self.level(expr, context, frozenset([p.name for p in params]))
            case _:
                return CONSTANT

    def operator_level(self, operator: Operator) -> int:
        if operator not in self.levels:
            self.levels[operator] = CONSTANT
            definition = operator.definition
            cx = Context(operator.home, {}, None, None)
            names = [p.name for p in definition.params] + [n for b in definition.bounds for n in b.names()]
            levels = [self.level(b.set, cx, frozenset(names)) for b in definition.bounds]
            self.levels[operator] = max([*levels, self.level(definition.body, cx, frozenset(names))])
        return self.levels[operator]

    # -- conditions: expressions whose Python form is a Python bool

    def condition(self, node: Expr, cx: Context, bound: frozenset[str] = frozenset()) -> bool | None:
        """Whether the expression is a condition, which compiles to a Python bool. Returns None if that depends on the
        recursive operator that is being analysed."""
        match node:
            case tla.Junction() | tla.Quantified() | tla.Truth():
                return True
            case tla.Builtin(op=op):
                own = cx.scope.names.get(op)
                return self.operator_shape(own) if isinstance(own, Operator) else op in CONDITIONS
            case tla.If(then=then, other=other):
                return self.all_conditions([self.condition(x, cx, bound) for x in (then, other)])
            case tla.Case(arms=arms, other=other):
                bodies = [body for _, body in arms] + ([other] if other is not None else [])
                return self.all_conditions([self.condition(body, cx, bound) for body in bodies])
            case tla.Let(definitions=definitions, body=body):
                return self.condition(body, cx, bound.union([d.name for d in definitions]))
            case tla.Name():
                return self.name_condition(node, cx, bound)
            case _:
                return False

    def all_conditions(self, results: list[bool | None]) -> bool | None:
        if False in results:
            return False
        return True if True in results else None

    def name_condition(self, node: tla.Name, cx: Context, bound: frozenset[str]) -> bool | None:
        if not node.path:
            if node.name in bound:
                return False
            match cx.env.get(node.name):
                case Lazy(condition=condition) | LazyOperator(condition=condition):
                    return condition
                case Replaced(expr=expr, context=context, params=params):
                    return self.condition(expr, context, frozenset([p.name for p in params]))
                case Local() | LocalOperator() | RecursiveFunction():
                    return False
        _, entity = self.modules.resolve(cx.scope, node.path, node.name, node.at)
        match entity:
            case Operator():
                return self.operator_shape(entity)
            case Substituted(home=home, expr=expr):
                return self.condition(expr, Context(home, {}, None, None))
            case _:
                return False

    def operator_shape(self, operator: Operator) -> bool | None:
        if operator.definition.bounds:
            return False
        if operator not in self.shapes:
            self.shapes[operator] = None
            definition = operator.definition
            bound = frozenset([p.name for p in definition.params])
            shape = self.condition(definition.body, Context(operator.home, {}, None, None), bound)
            self.shapes[operator] = bool(shape)
        return self.shapes[operator]

    # -- parameters that must be put in place, because the definition primes them

    def primed_params(self, operator: Operator) -> frozenset[str]:
        if operator not in self.by_name:
            self.by_name[operator] = frozenset()
            names = [p.name for p in operator.params]
            body = operator.definition.body
            self.by_name[operator] = frozenset([name for name in names if self.is_primed(body, name, operator.home)])
        return self.by_name[operator]

    def is_primed(self, node: Expr, name: str, scope: Scope) -> bool:
        if isinstance(node, tla.Builtin) and node.op in ("prime", "unchanged") and names_used(node.args[0], name):
            return True
        if isinstance(node, tla.Name) and not node.path and node.args:
            called = scope.names.get(node.name)
            if isinstance(called, Operator):
                inner = self.primed_params(called)
                pairs = zip(called.params, node.args, strict=False)
                if any(p.name in inner and names_used(arg, name) for p, arg in pairs):
                    return True
        return any(name not in part.binds and self.is_primed(part.expr, name, scope) for part in parts(node))

    # -- names of Python locals

    def uses_locals(self, node: Expr, cx: Context, bound: frozenset[str] = frozenset()) -> bool:
        """Return whether an expression mentions `@`, or a name that an enclosing scope has bound, such as a parameter
        or a quantified variable."""
        if isinstance(node, tla.Previous):
            return True
        if isinstance(node, tla.Name) and not node.path and node.name not in bound and node.name in cx.env:
            return True
        return any(self.uses_locals(part.expr, cx, bound.union(part.binds)) for part in parts(node))

    # -- kinds that are plain to see

    def is_number(self, node: Expr, cx: Context) -> bool:
        if isinstance(node, tla.Number):
            return True
        if isinstance(node, tla.Builtin):
            return node.op in NUMBERS and node.op not in cx.scope.names
        return isinstance(node, tla.Name) and node.name in ("Len", "Cardinality") and bool(node.args)

    def is_set(self, node: Expr, cx: Context) -> bool:
        if isinstance(node, tla.SetLiteral | tla.SetFilter | tla.SetMap | tla.FunctionSet | tla.RecordSet):
            return True
        return isinstance(node, tla.Builtin) and node.op in SETS and node.op not in cx.scope.names
