"""A finite instance of a translated module, in which the solver's models can be read as states of the evaluator.

The constants are the sets of the configuration, and the integers of a state are small. An instance serves only to find
examples and counterexamples: nothing is proved under its restrictions.
"""

import itertools
from collections.abc import Iterator, Mapping
from typing import Final

import z3

from odradek.specs.checker.spec import Spec, State
from odradek.specs.proof import terms
from odradek.specs.proof.terms import Element, SymbolicFunction, SymbolicSet, Term
from odradek.specs.proof.translate import Translator
from odradek.specs.tla.syntax import SpecError
from odradek.specs.tla.values import ModelValue, Value, function, rank

INTEGERS: Final = range(5)
"""The integers that a state of an instance may contain."""


class Instance:
    def __init__(self, translator: Translator, spec: Spec) -> None:
        self.translator = translator
        self.variables = spec.variables
        context = translator.context
        self.members: dict[z3.SortRef, dict[Value, z3.ExprRef]] = {}
        """For each sort: its values in the evaluator, and the term that stands for each."""
        self.members[z3.IntSort(context)] = {number: z3.IntVal(number, context) for number in INTEGERS}
        for name, sort in translator.sorts.items():
            values = spec.config.constants[name]
            if not isinstance(values, frozenset) or {type(value) for value in values} != {ModelValue}:
                raise SpecError(translator.module.at, f"the constant {name} must be a nonempty set of model values")
            self.members[sort] = {value: z3.FreshConst(sort) for value in sorted(values, key=rank)}

    def restrictions(self) -> Iterator[z3.BoolRef]:
        """Yield the formulas that confine the constants and both states to this instance."""
        for sort in self.translator.sorts.values():
            element = z3.FreshConst(sort)
            yield z3.Distinct(*self.members[sort].values())
            yield z3.ForAll([element], self._is_confined(element))
        for variable in [*self.translator.state.values(), *self.translator.next_state.values()]:
            yield self._is_confined(variable)

    def _is_confined(self, term: Term) -> z3.BoolRef:
        if isinstance(term, SymbolicFunction):
            return z3.And([self._is_confined(term.at(argument)) for argument in self.members[term.domain].values()])
        if isinstance(term, SymbolicSet):
            element = terms.fresh_element(term.sorts)
            return z3.ForAll(list(element), z3.Implies(term.contains(element), self._is_confined(element)))
        if isinstance(term, tuple):
            return z3.And([self._is_confined(component) for component in term])
        return z3.Or([term == member for member in self.members[term.sort()].values()])

    def possible_elements(self, elements: SymbolicSet) -> Iterator[tuple[Value, Element]]:
        """Yield everything that a set could contain, as a value of the evaluator and as terms."""
        for components in itertools.product(*[self.members[sort].items() for sort in elements.sorts]):
            values, element = zip(*components, strict=True)
            yield values if len(values) > 1 else values[0], element

    def read_state(self, model: z3.ModelRef, symbols: Mapping[str, Term]) -> State:
        return tuple([self._read(model, symbols[name]) for name in self.variables])

    def _read(self, model: z3.ModelRef, term: Term) -> Value:
        def holds(formula: z3.BoolRef) -> bool:
            return bool(model.eval(formula, model_completion=True))

        if isinstance(term, SymbolicFunction):
            arguments = self.members[term.domain].items()
            return function({value: self._read(model, term.at(argument)) for value, argument in arguments})
        if isinstance(term, SymbolicSet):
            possible = self.possible_elements(term)
            return frozenset([value for value, element in possible if holds(term.membership(element))])
        assert isinstance(term, z3.ExprRef)
        return next(value for value, member in self.members[term.sort()].items() if holds(term == member))
