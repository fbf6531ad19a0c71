"""The translation into z3 agrees with the evaluator, and rejects what it cannot translate."""

import re
from pathlib import Path
from random import Random

import pytest
import z3

from odradek import specs
from odradek.specs.checker.spec import Spec
from odradek.specs.proof.instance import Instance
from odradek.specs.proof.terms import SymbolicFunction, SymbolicSet
from odradek.specs.proof.translate import Translator, conjuncts
from odradek.specs.tla.syntax import SpecError
from odradek.specs.tla.values import ModelValue, function

DEFINITIONS = r"""
TypeOK == /\ n \in Int /\ a \in Nodes /\ S \in SUBSET Nodes /\ P \in SUBSET (Int \X Nodes)
          /\ f \in [Nodes -> Int] /\ g \in [Nodes -> SUBSET Nodes]
Grows(T) == T \subseteq T'
Others(b) == {c \in S : c # b}
RECURSIVE Loop(_)
Loop(b) == Loop(b)
"""

GRAMMAR = {
    "TRUTH": r"""a \in S; n < n'; Grows(g[a]) | ~TRUTH; TRUTH /\ TRUTH; TRUTH \/ TRUTH; TRUTH => TRUTH; NODE \in SET;
        NODE \notin SET; SET = SET; SET # {}; SET \subseteq SET; SET \in SUBSET SET; NUMBER < NUMBER; NUMBER <= NUMBER;
        NUMBER > NUMBER; NUMBER >= NUMBER; NUMBER \in NUMBER .. NUMBER; <<NUMBER, NODE>> \in PAIRS;
        PAIRS \subseteq PAIRS; \A X \in SET : X \in SET; \E X, Y \in SET : X \in g[Y]; UNCHANGED <<a, f[a]>>;
        \A <<X, Y>> \in PAIRS : f[Y] < X; f = [f EXCEPT ![NODE] = NUMBER]""",
    "NUMBER": "n; n'; 1 | f[NODE]; NUMBER + 1; IF TRUTH THEN NUMBER ELSE NUMBER; [f EXCEPT ![NODE] = @ + 1][NODE]",
    "NODE": "a; a' | a; a'; IF TRUTH THEN NODE ELSE NODE",
    "SET": r"""S; S'; Nodes; Others(a)' | {NODE}; g[NODE]; g'[NODE]; Others(NODE); SET \union SET; SET \ SET;
        SET \intersect SET; {X \in SET : f[X] < NUMBER}; IF TRUTH THEN {} ELSE SET; [X \in Nodes |-> SET \ {X}][NODE];
        [g EXCEPT ![NODE] = @ \union SET][NODE]""",
    "PAIRS": r"P; P' | {NUMBER} \X SET; PAIRS \ PAIRS; PAIRS \union {<<NUMBER, NODE>>}",
}
"""For each type: its simple expressions, a bar, and its compound expressions. X and Y stand for new bound names."""


def random_expression(randomness, kind, depth):
    form = randomness.choice(GRAMMAR[kind].split(" | ")[depth > 0].split(";")).strip()
    form = re.sub(r"(?<!\\)\b[XY]\b", lambda name: f"{name[0]}{depth}", form)
    kinds = rf"\b({'|'.join(GRAMMAR)})\b"
    return "(" + re.sub(kinds, lambda inner: random_expression(randomness, inner[0], depth - 1), form) + ")"


class Comparison:
    """One module, for the evaluator and for z3."""

    def __init__(self, spec):
        self.spec = spec
        self.translator = Translator(spec.modules.root.module)
        self.instance = Instance(self.translator, spec)
        self.restrictions = z3.And(list(self.instance.restrictions()))

    def random_state(self, randomness):
        return tuple(self.random_value(randomness, self.translator.state[name]) for name in self.spec.variables)

    def random_value(self, randomness, term):
        if isinstance(term, SymbolicFunction):
            arguments = self.instance.members[term.domain].items()
            return function({value: self.random_value(randomness, term.at(symbol)) for value, symbol in arguments})
        if isinstance(term, SymbolicSet):
            return frozenset(value for value, _ in self.instance.possible_elements(term) if randomness.random() < 0.5)
        return randomness.choice(list(self.instance.members[term.sort()])[:3])

    def equations(self, term, value):
        if isinstance(term, SymbolicFunction):
            for argument, symbol in self.instance.members[term.domain].items():
                yield from self.equations(term.at(symbol), value[argument])
        elif isinstance(term, SymbolicSet):
            for member, element in self.instance.possible_elements(term):
                yield term.membership(element) == (member in value)
        else:
            yield term == self.instance.members[term.sort()][value]

    def compare(self, formulas, state, after):
        """Assert that the two agree about each expression on this step, and return the truth values."""
        step = [self.restrictions]
        for name, old, new in zip(self.spec.variables, state, after, strict=True):
            step += self.equations(self.translator.state[name], old)
            step += self.equations(self.translator.next_state[name], new)
        step = z3.And(step)
        truths = []
        for name, formula in formulas.items():
            solver = z3.SimpleSolver(ctx=self.translator.context)
            solver.set(rlimit=20_000_000)
            solver.add(step, formula)
            truths.append(bool(self.spec.evaluate(name, state, after)))
            assert solver.check() == (z3.sat if truths[-1] else z3.unsat), (name, state, after)
        return truths


@pytest.fixture
def comparison_of(spec_of):
    config = "CONSTANT Nodes = {n1, n2, n3}"
    return lambda text: Comparison(spec_of(DEFINITIONS + text, list("naSPfg"), config, ["Nodes"], "Integers"))


@pytest.mark.parametrize("seed", range(4))
def test_random_formulas_have_the_value_that_the_evaluator_gives(comparison_of, seed):
    randomness = Random(seed)
    texts = {f"F{number}": random_expression(randomness, "TRUTH", 1 + number % 3) for number in range(120)}
    comparison = comparison_of("\n".join(f"{name} == {text}" for name, text in texts.items()))
    formulas = {name: comparison.translator.formula(comparison.translator.body_of(name)) for name in texts}

    for _ in range(2):
        truths = comparison.compare(formulas, comparison.random_state(randomness), comparison.random_state(randomness))
        assert 20 < sum(truths) < 100


R1, R2, X, Y = map(ModelValue, ["r1", "r2", "x1", "x2"])

BEHAVIOUR = [
    ("Produce", (R1, X), {}),
    ("Flush", (R1, {X}), {}),
    ("Replicate", (R2, {X}), {}),
    ("Replicate", (R2, set()), {}),
    ("ProposeIsr", (R1, {R1}, 0), {}),
    ("RefuseIsr", (1,), {}),
    ("Crash", (R1, {X}), {}),
    ("Register", (R1,), {"elected": {R2}, "isr": {R2}, "elr": {R1}}),
    ("BecomeLeader", (R2, set()), {}),
    ("BecomeFollower", (R1,), {}),
    ("Fetch", (R1,), {}),
    ("Truncate", (R1, {X}), {}),
    ("ProposeIsr", (R2, {R1, R2}, 0), {"stale": set()}),
    ("AcceptIsr", (), {"epoch": 2}),
    ("ChangePartition", (), {"epoch": 2, "isr": {R2}, "elr": set()}),
    ("LearnIsr", (R2,), {"underMinIsr": set()}),
    ("Produce", (R2, Y), {}),
    ("Flush", (R2, {Y}), {}),
    ("Commit", (R2, {Y}), {}),
    ("Damage", (R1,), {}),
    ("Receive", (R1,), {}),
    ("Recopy", (R1,), {}),
    ("Wipe", (R1,), {}),
]
"""Steps of AbstractReplication: the action, its arguments, and the values that select one of its next states."""


def test_the_translation_of_replication_allows_the_same_steps_as_the_evaluator():
    spec = Spec.load(
        Path(specs.__path__[0]) / "AbstractReplication.tla", constants={"Replicas": {R1, R2}, "Records": {X, Y}}
    )
    comparison = Comparison(spec)
    translator = comparison.translator
    actions = dict(translator.actions(translator.body_of("Next")))
    relation = {"Next": z3.Or(list(actions.values()))}
    names = ["Init", *spec.config.invariants, *[lemma.name for lemma in conjuncts(translator.body_of("Inductive"))]]
    predicates = {name: translator.formula(translator.body_of(name)) for name in names}
    randomness = Random(0)

    assert {name for name, _, _ in BEHAVIOUR} == {action.name for action in actions}
    after = spec.initial()[0]
    for action, arguments, choices in BEHAVIOUR:
        state = after
        after = next(new for new in spec.successors(state, action, arguments) if new == spec.state(new, **choices))
        assert comparison.compare(relation, state, after) == [True]
        noise = spec.as_dict(comparison.random_state(randomness))
        changes = {name: noise[name] for name in randomness.sample(spec.variables, 3)}
        comparison.compare(relation | predicates, spec.state(state, **changes), spec.state(after, **changes))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (r"\A T \in SUBSET S : a \in T", "operator powerset"),
        (r"(CHOOSE b \in S : TRUE) = a", "this form of expression"),
        (r"[b \in S |-> 1] = f", "a constant or Int"),
        (r"\A p \in P : TRUE", "one bound name for each component"),
        (r"n \in S", "cannot contain"),
        ("n = TRUE", "different types"),
        ("S = P", "does not match"),
        ("f[1] = 1", "cannot be applied"),
        ("Grows(S')", "operator prime"),
        ("Loop(a)", "recursion"),
        ("Others = S", "no operator Others with 0 parameters"),
    ],
)
def test_an_expression_without_a_translation_is_rejected_with_its_position(comparison_of, text, message):
    translator = comparison_of(f"Claim == {text}").translator

    with pytest.raises(SpecError, match=rf"Test.tla:\d+:\d+: .*{message}"):
        translator.formula(translator.body_of("Claim"))
