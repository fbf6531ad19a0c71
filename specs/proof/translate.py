"""The translation of a small part of TLA+ into formulas of z3.

Each constant of the module is a nonempty set of unknown size, and becomes an uninterpreted sort. The definition
`TypeOK` gives each variable its type: a constant or `Int`, the subsets of one of these or of their product, or the
functions from a constant to such a type. A variable becomes two uninterpreted symbols, for a state and for the next
one. Definitions are expanded where they are used.

Invariant: an expression is translated with the meaning that the evaluator gives it, or rejected with its position.
"""

import operator
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import z3
from attrs import evolve, field, frozen

from odradek.specs.proof import terms
from odradek.specs.proof.terms import Element, SymbolicFunction, SymbolicSet, Term, TypeMismatch
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.syntax import Expr, SpecError

INTEGER_OPERATORS: Final[Mapping[str, Callable[[z3.ArithRef, z3.ArithRef], z3.ExprRef]]] = {
    "plus": operator.add,
    "lt": operator.lt,
    "leq": operator.le,
    "gt": operator.gt,
    "geq": operator.ge,
}
SET_OPERATORS: Final[Mapping[str, Callable[[z3.BoolRef, z3.BoolRef], z3.BoolRef]]] = {
    "cup": z3.Or,
    "cap": z3.And,
    "setminus": lambda in_left, in_right: z3.And(in_left, z3.Not(in_right)),
}
NEGATED_OPERATORS: Final = {"neq": "eq", "notin": "in"}


@frozen
class Environment:
    """What the names of an expression mean at its position."""

    bound: Mapping[str, Term] = field(factory=dict)
    """The values of the names that quantifiers bind."""
    arguments: Mapping[str, tuple[Expr, Environment]] = field(factory=dict)
    """The untranslated argument of each parameter and of `@`, because a prime around the name applies to it."""
    is_primed: bool = False
    expanding: tuple[str, ...] = ()
    """The definitions within which the expression stands. They reveal a recursion."""

    def bind(self, names: Mapping[str, Term]) -> Environment:
        return evolve(self, bound={**self.bound, **names})


CURRENT: Final = Environment()
PRIMED: Final = Environment(is_primed=True)


def conjuncts(node: Expr) -> Iterator[Expr]:
    if isinstance(node, tla.Junction) and node.is_and:
        for item in node.items:
            yield from conjuncts(item)
    else:
        yield node


class Translator:
    """The symbols of one module, and the translation of its expressions."""

    def __init__(self, module: tla.Module) -> None:
        self.module = module
        self.context = z3.Context()
        self.definitions = {definition.name: definition for definition in module.definitions}
        self.sorts = {constant.name: z3.DeclareSort(constant.name, self.context) for constant in module.constants}
        self.state: dict[str, Term] = {}
        self.next_state: dict[str, Term] = {}
        if module.instances or any(name != "Integers" for name, _ in module.extends):
            raise SpecError(module.at, "a module that is proved can use no other module than Integers")
        self._declare_variables()

    def body_of(self, name: str) -> Expr:
        if name not in self.definitions:
            raise SpecError(self.module.at, f"the proof needs a definition of {name}")
        return self.definitions[name].body

    # -- types

    def _declare_variables(self) -> None:
        untyped = dict(self.module.variables)
        for conjunct in conjuncts(self.body_of("TypeOK")):
            match conjunct:
                case tla.Builtin(op="in", args=(tla.Name(name=name), type_set)) if name in untyped:
                    del untyped[name]
                    self.state[name] = self._symbol(name, type_set, ())
                    self.next_state[name] = self._symbol(f"{name}'", type_set, ())
                case _:
                    raise SpecError(conjunct.at, "TypeOK must consist of one `variable \\in Type` for each variable")
        for name, position in untyped.items():
            raise SpecError(position, f"TypeOK gives the variable {name} no type")

    def _symbol(self, name: str, type_set: Expr, arguments: Element) -> Term:
        """Return an arbitrary value of a type. `arguments` are those of the functions of which it is a result."""
        match type_set:
            case tla.FunctionSet(domain=domain, range=results):
                sort = self._sort(domain, CURRENT)
                return SymbolicFunction(sort, lambda argument: self._symbol(name, results, (*arguments, argument)))
            case tla.Builtin(op="powerset", args=(base,)):
                elements = self.set(base, CURRENT)
                if not elements.is_whole_sort:
                    raise SpecError(base.at, "a constant, Int or a product of these is needed here")
                relation = z3.Function(name, *terms.sorts_of(arguments), *elements.sorts, z3.BoolSort(self.context))
                return SymbolicSet(elements.sorts, lambda element: relation(*arguments, *element))
        return z3.Function(name, *terms.sorts_of(arguments), self._sort(type_set, CURRENT))(*arguments)

    def _sort(self, node: Expr, names: Environment) -> z3.SortRef:
        elements = self.set(node, names)
        if not elements.is_whole_sort or len(elements.sorts) != 1:
            raise SpecError(node.at, "a constant or Int is needed here")
        return elements.sorts[0]

    # -- expressions of a required type

    def formula(self, node: Expr, names: Environment = CURRENT) -> z3.BoolRef:
        term = self.term(node, names)
        if not isinstance(term, z3.BoolRef):
            raise SpecError(node.at, "a truth value is needed here")
        return term

    def integer(self, node: Expr, names: Environment) -> z3.ArithRef:
        term = self.term(node, names)
        if not isinstance(term, z3.ArithRef):
            raise SpecError(node.at, "an integer is needed here")
        return term

    def scalar(self, node: Expr, names: Environment) -> z3.ExprRef:
        term = self.term(node, names)
        if not isinstance(term, z3.ExprRef):
            raise SpecError(node.at, "an integer or an element of a constant is needed here")
        return term

    def set(self, node: Expr, names: Environment) -> SymbolicSet:
        term = self.term(node, names)
        if not isinstance(term, SymbolicSet):
            raise SpecError(node.at, "a set is needed here")
        return term

    def function(self, node: Expr, names: Environment) -> SymbolicFunction:
        term = self.term(node, names)
        if not isinstance(term, SymbolicFunction):
            raise SpecError(node.at, "a function is needed here")
        return term

    def element(self, node: Expr, names: Environment) -> Element:
        if isinstance(node, tla.TupleLiteral) and len(node.items) > 1:
            return tuple([self.scalar(item, names) for item in node.items])
        return (self.scalar(node, names),)

    # -- expressions

    def term(self, node: Expr, names: Environment) -> Term:
        try:
            return self._term(node, names)
        except TypeMismatch as error:
            raise SpecError(node.at, str(error)) from None

    def _term(self, node: Expr, names: Environment) -> Term:
        match node:
            case tla.Truth(value=truth):
                return z3.BoolVal(truth, self.context)
            case tla.Number(value=number):
                return z3.IntVal(number, self.context)
            case tla.Name(path=()):
                return self._name(node, names)
            case tla.Previous() if "@" in names.arguments:
                return self._name(tla.Name(at=node.at, name="@"), names)
            case tla.Builtin():
                return self._builtin(node, names)
            case tla.Junction(items=items):
                formulas = [self.formula(item, names) for item in items]
                return z3.And(formulas) if node.is_and else z3.Or(formulas)
            case tla.If(test=test, then=then, other=other):
                return terms.conditional(self.formula(test, names), self.term(then, names), self.term(other, names))
            case tla.Quantified():
                return self._quantified(node, names)
            case tla.TupleLiteral(items=items) if items:
                return tuple([self.term(item, names) for item in items])
            case tla.SetLiteral(items=()):
                return SymbolicSet((), lambda _: z3.BoolVal(val=False, ctx=self.context))
            case tla.SetLiteral(items=(item,)):
                member = self.element(item, names)
                return SymbolicSet(terms.sorts_of(member), lambda element: terms.equal(element, member))
            case tla.SetFilter():
                return self._filter(node, names)
            case tla.FunctionLiteral(bounds=(tla.Bound(patterns=((name,),), tupled=False, set=domain),), body=body):
                sort = self._sort(domain, names)
                return SymbolicFunction(sort, lambda argument: self.term(body, names.bind({name: argument})))
            case tla.Apply(function=function, arg=index):
                return self.function(function, names).at(self.scalar(index, names))
            case tla.Except(function=function, updates=(tla.Update(path=(index,), value=value),)):
                return self._except(function, index, value, names)
        raise SpecError(node.at, "the proof does not support this form of expression")

    def _name(self, node: tla.Name, names: Environment) -> Term:
        name = node.name
        if not node.args:
            if name in names.bound:
                return names.bound[name]
            if name in names.arguments:
                argument, caller = names.arguments[name]
                return self.term(argument, evolve(caller, is_primed=names.is_primed))
            if name in self.state:
                return self.next_state[name] if names.is_primed else self.state[name]
            if name in self.sorts:
                return terms.whole_sort(self.sorts[name])
            if name == "Int":
                return terms.whole_sort(z3.IntSort(self.context))
        definition = self.definitions.get(name)
        if definition is None or definition.bounds or len(definition.params) != len(node.args):
            raise SpecError(node.at, f"the module defines no operator {name} with {len(node.args)} parameters")
        if name in names.expanding:
            raise SpecError(node.at, f"the proof does not support the recursion of {name}")
        arguments = {param.name: (arg, names) for param, arg in zip(definition.params, node.args, strict=True)}
        return self.term(definition.body, Environment({}, arguments, names.is_primed, (*names.expanding, name)))

    def _builtin(self, node: tla.Builtin, names: Environment) -> Term:
        match node.op, node.args:
            case "prime", (operand,) if not names.is_primed:
                return self.term(operand, evolve(names, is_primed=True))
            case "unchanged", (operand,) if not names.is_primed:
                return terms.equal(self.term(operand, evolve(names, is_primed=True)), self.term(operand, names))
            case "lnot", (operand,):
                return z3.Not(self.formula(operand, names))
            case "implies", (left, right):
                return z3.Implies(self.formula(left, names), self.formula(right, names))
            case "eq", (left, right):
                return terms.equal(self.term(left, names), self.term(right, names))
            case ("subseteq", (left, right)) | ("in", (left, tla.Builtin(op="powerset", args=(right,)))):
                return terms.is_subset(self.set(left, names), self.set(right, names))
            case "in", (left, right):
                return self.set(right, names).contains(self.element(left, names))
            case "times", factors:
                return terms.product([self.set(factor, names) for factor in factors])
            case "dots_2", (left, right):
                first = self.integer(left, names)
                last = self.integer(right, names)
                return SymbolicSet((first.sort(),), lambda element: z3.And(first <= element[0], element[0] <= last))
            case symbol, _ if symbol in NEGATED_OPERATORS:
                return z3.Not(self.formula(evolve(node, op=NEGATED_OPERATORS[symbol]), names))
            case symbol, (left, right) if symbol in INTEGER_OPERATORS:
                return INTEGER_OPERATORS[symbol](self.integer(left, names), self.integer(right, names))
            case symbol, (left, right) if symbol in SET_OPERATORS:
                return terms.combine(self.set(left, names), self.set(right, names), SET_OPERATORS[symbol])
        raise SpecError(node.at, f"the proof does not support the operator {node.op} here")

    def _except(self, function: Expr, index: Expr, value: Expr, names: Environment) -> SymbolicFunction:
        old = self.function(function, names)
        changed = self.scalar(index, names)
        previous = tla.Apply(at=index.at, function=function, arg=index)
        new = self.term(value, evolve(names, arguments={**names.arguments, "@": (previous, names)}))
        return SymbolicFunction(
            old.domain, lambda argument: terms.conditional(terms.equal(argument, changed), new, old.at(argument))
        )

    # -- bound names

    def _range(self, bound: tla.Bound, names: Environment) -> SymbolicSet:
        elements = self.set(bound.set, names)
        width = len(elements.sorts)
        if bound.tupled != (width > 1) or any(len(pattern) != width for pattern in bound.patterns):
            raise SpecError(bound.set.at, "the proof needs one bound name for each component of this set's elements")
        return elements

    def _choose(self, bound: tla.Bound, names: Environment) -> tuple[dict[str, Term], list[z3.BoolRef]]:
        """Return a fresh symbol for each name of `a, b \\in S`, and the conditions under which they are in S."""
        elements = self._range(bound, names)
        symbols: dict[str, Term] = {}
        conditions = []
        for pattern in bound.patterns:
            element = terms.fresh_element(elements.sorts)
            symbols.update(zip(pattern, element, strict=True))
            conditions.append(elements.contains(element))
        return symbols, conditions

    def _quantified(self, node: tla.Quantified, names: Environment) -> z3.BoolRef:
        variables: list[Term] = []
        in_range = []
        inner = names
        for bound in node.bounds:
            symbols, conditions = self._choose(bound, names)
            variables += symbols.values()
            in_range += conditions
            inner = inner.bind(symbols)
        body = self.formula(node.body, inner)
        if node.every:
            return z3.ForAll(variables, z3.Implies(z3.And(in_range), body))
        return z3.Exists(variables, z3.And(*in_range, body))

    def _filter(self, node: tla.SetFilter, names: Environment) -> SymbolicSet:
        elements = self._range(node.bound, names)

        def membership(element: Element) -> z3.BoolRef:
            inner = names.bind(dict(zip(node.bound.names(), element, strict=True)))
            return z3.And(elements.contains(element), self.formula(node.body, inner))

        return SymbolicSet(elements.sorts, membership)

    # -- actions

    def actions(self, node: Expr, names: Environment = CURRENT) -> Iterator[tuple[Expr, z3.BoolRef]]:
        """Split a next-state relation at its outer disjunctions, and yield each action with its formula.

        The names that outer existential quantifiers bind become free symbols, so these formulas may be assumed but
        never negated. That is why a name can range over `SUBSET S` only here.
        """
        match node:
            case tla.Junction(is_and=False, items=items):
                for item in items:
                    yield from self.actions(item, names)
            case tla.Quantified(every=False, bounds=(bound,), body=body):
                symbols, conditions = self._choose_parameter(bound, names)
                for action, formula in self.actions(body, names.bind(symbols)):
                    yield action, z3.And(*conditions, formula)
            case _:
                yield node, self.formula(node, names)

    def _choose_parameter(self, bound: tla.Bound, names: Environment) -> tuple[dict[str, Term], list[z3.BoolRef]]:
        match bound:
            case tla.Bound(patterns=((name,),), tupled=False, set=tla.Builtin(op="powerset", args=(base,))):
                elements = self.set(base, names)
                if not elements.sorts:
                    return {name: elements}, []
                relation = z3.FreshFunction(*elements.sorts, z3.BoolSort(self.context))
                subset = SymbolicSet(elements.sorts, lambda element: relation(*element))
                return {name: subset}, [terms.is_subset(subset, elements)]
        return self._choose(bound, names)
