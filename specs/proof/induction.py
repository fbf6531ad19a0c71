"""The proof by induction of the invariants that a configuration names.

The TLA+ module defines `Inductive`, a conjunction of lemmas. Three kinds of obligation make up the proof: the initial
states satisfy each lemma, each action preserves each lemma if all of them held before, and the lemmas imply each
invariant. An obligation is proved when z3 finds its negation unsatisfiable, for constants of any size. A counterexample
refutes only the induction: its first state satisfies the lemmas, but may be unreachable.

Contradictory premises would prove anything. So the premises of every obligation must also have an example in the
configuration's finite instance, and so must each witness, which is a step that the configuration declares possible. The
model checker's evaluator of TLA+ shares only the parser with the translation. It confirms that every example and
counterexample satisfies its premises, where it takes all of `Next` in place of the single action.

The formulas are not in a decidable fragment. Each query therefore has a limit in z3's units of work, which unlike a
timeout does not depend on the speed or the load of the machine.

Invariant: a query that reaches its limit fails the proof.
"""

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import Final

import z3
from attrs import evolve, frozen

from odradek.specs.checker.spec import Spec, State
from odradek.specs.proof import terms
from odradek.specs.proof.instance import Instance
from odradek.specs.proof.translate import CURRENT, PRIMED, Environment, Translator, conjuncts
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.syntax import Expr, SpecError

WORK_MAX: Final = 20_000_000
"""The `rlimit` of one query."""


class ProofStatus(Enum):
    PROVED = "proved"
    POSSIBLE = "has an example"
    REFUTED = "has a counterexample"
    UNDECIDED = "is not proved, and no counterexample was found in the sets of the configuration"
    VACUOUS = "has no example that z3 finds in the sets of the configuration, so the proof may be vacuous"


@frozen
class Outcome:
    claim: str
    status: ProofStatus
    states: tuple[State, ...] = ()
    """The example or counterexample: one state, or the two states of a step."""

    @property
    def is_failure(self) -> bool:
        return self.status not in (ProofStatus.PROVED, ProofStatus.POSSIBLE)


@frozen(eq=False)
class Premises:
    """What a group of obligations assumes, once for z3 and once for the evaluator."""

    formula: z3.BoolRef
    expressions: tuple[Expr, ...]
    is_step: bool


def without_guard(module: tla.Module, name: str) -> tla.Module:
    """Return the module in which the definition `name` is always true."""
    if all(definition.name != name for definition in module.definitions):
        raise SpecError(module.at, f"the module defines no guard {name}")
    definitions = [
        evolve(definition, body=tla.Truth(at=definition.at, value=True)) if definition.name == name else definition
        for definition in module.definitions
    ]
    return evolve(module, definitions=tuple(definitions))


def label(node: Expr) -> str:
    return node.name if isinstance(node, tla.Name) else f"the formula at {node.at}"


class Proof:
    def __init__(self, spec: Spec, work_max: int = WORK_MAX, seed: int = 0) -> None:
        module = spec.modules.root.module
        self.spec = spec
        self.work_max = work_max
        self.seed = seed
        """The seed of z3's heuristics."""
        self.largest_work = 0
        """The most units of work that a query has taken so far."""
        self.translator = Translator(module)
        if spec.init is None or spec.next is None or not spec.config.invariants:
            raise SpecError(module.at, "the configuration must name a specification, and the invariants to prove")
        if replaced := sorted(spec.config.constants.keys() - self.translator.sorts.keys()):
            raise SpecError(module.at, f"the configuration of a proof cannot replace {', '.join(replaced)}")
        self.init = spec.init.definition.body
        self.next = spec.next.definition.body
        self.instance = Instance(self.translator, spec)
        self.restrictions = z3.And(list(self.instance.restrictions()))
        """The formula that limits a query to the finite sets of the configuration."""

    def outcomes(self) -> Iterator[Outcome]:
        """Yield the outcome of each obligation, and then of each search for an example."""
        translator = self.translator
        inductive = translator.body_of("Inductive")
        lemmas = list(conjuncts(inductive))
        invariants = [tla.Name(at=inductive.at, name=name) for name in self.spec.config.invariants]
        initial = Premises(translator.formula(self.init), (self.init,), is_step=False)
        hypothesis = Premises(translator.formula(inductive), (inductive,), is_step=False)
        steps = [
            (label(action), Premises(z3.And(hypothesis.formula, formula), (inductive, self.next), is_step=True))
            for action, formula in translator.actions(self.next)
        ]

        yield from self._prove([("Inductive implies", hypothesis)], invariants, CURRENT)
        yield from self._prove([("Init implies", initial)], lemmas, CURRENT)
        yield from self._prove([(f"{name} preserves", step) for name, step in steps], lemmas, PRIMED)

        yield self._show_possible("Init", initial)
        stutters = terms.equal(tuple(translator.state.values()), tuple(translator.next_state.values()))
        for name, step in steps:
            yield self._show_possible(name, step, z3.Not(stutters))
        any_step = z3.Or([step.formula for _, step in steps])
        for name in self.spec.config.witnesses:
            witness = translator.body_of(name)
            formula = z3.And(any_step, translator.formula(witness))
            yield self._show_possible(name, Premises(formula, (inductive, self.next, witness), is_step=True))

    def _prove(
        self, cases: Sequence[tuple[str, Premises]], goals: Sequence[Expr], names: Environment
    ) -> Iterator[Outcome]:
        """Prove each goal in each case. `names` says whether goals refer to the current state or to the next one."""
        for goal in goals:
            violation = z3.Not(self.translator.formula(goal, names))
            for text, premises in cases:
                claim = f"{text} {label(goal)}"
                result, _ = self._solve(premises.formula, violation)
                if result == z3.unsat:
                    yield Outcome(claim, ProofStatus.PROVED)
                elif states := self._find_states(premises, violation):
                    assert not self._evaluates_true(goal, states[-1:]), f"the evaluator contradicts z3 at {goal.at}"
                    yield Outcome(claim, ProofStatus.REFUTED, states)
                else:
                    yield Outcome(claim, ProofStatus.UNDECIDED)

    def _show_possible(self, claim: str, premises: Premises, *conditions: z3.BoolRef) -> Outcome:
        states = self._find_states(premises, *conditions)
        return Outcome(claim, ProofStatus.POSSIBLE if states else ProofStatus.VACUOUS, states)

    def _find_states(self, premises: Premises, *conditions: z3.BoolRef) -> tuple[State, ...]:
        """Return a state or a step of the finite instance that satisfies all these, or nothing."""
        result, solver = self._solve(self.restrictions, premises.formula, *conditions)
        if result != z3.sat:
            return ()
        model = solver.model()
        states = [self.instance.read_state(model, self.translator.state)]
        if premises.is_step:
            states.append(self.instance.read_state(model, self.translator.next_state))
        for expression in premises.expressions:
            assert self._evaluates_true(expression, states), f"the evaluator contradicts z3 at {expression.at}"
        return tuple(states)

    def _evaluates_true(self, expression: Expr, states: Sequence[State]) -> bool:
        compiled = self.spec.program.callable(self.spec.named(expression, "Claim"))
        return bool(compiled(states[0], states[-1]))

    def _solve(self, *formulas: z3.BoolRef) -> tuple[z3.CheckSatResult, z3.Solver]:
        solver = z3.SimpleSolver(ctx=self.translator.context)
        solver.set(rlimit=self.work_max, random_seed=self.seed)
        solver.add(*formulas)
        work_before = work_done(solver)
        result = solver.check()
        self.largest_work = max(self.largest_work, work_done(solver) - work_before)
        return result, solver


def work_done(solver: z3.Solver) -> int:
    """Return the units of work that all solvers of this solver's context have taken."""
    return int(getattr(solver.statistics(), "rlimit_count", 0))
