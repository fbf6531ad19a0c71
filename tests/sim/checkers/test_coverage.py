"""Which actions of the specifications runs took: what is expected, and what is missing."""

from odradek.sim.checkers.refinement.branches import branch
from odradek.sim.checkers.refinement.coverage import UNSEEN, branches, expected, of_transactions, shares, tied


def test_every_action_that_is_excused_is_one_of_its_module():
    for spec in (*tied(), *tied(nodes=3), *of_transactions()):
        names = {action.definition.name for action in spec.actions()}
        for name in names:
            if not name.startswith("Next"):
                spec.steps.generator(spec.operator(name))
        names |= {branch(spec, mark) for mark, _ in spec.coverage()}
        assert set(UNSEEN[spec.modules.root.name]) <= names


def test_an_action_that_was_never_taken_is_named():
    taken = [(spec.modules.root.name, name) for spec in tied() for name in expected(spec) + branches(spec)]
    tallies = {f"spec {module}.{name}": 1 for module, name in taken}
    del tallies["spec LogStorage.Roll"]

    found = {share.module: share for share in shares(tallies)}

    assert found["LogStorage"].never == ("Roll",)
    assert found["IdempotentProducer"].never == ()
    assert str(found["LogStorage"]).endswith("never: Roll")


def test_actions_that_only_try_witnesses_are_not_expected():
    assert not any(name.startswith("Next") for spec in (*tied(), *tied(nodes=3)) for name in expected(spec))
