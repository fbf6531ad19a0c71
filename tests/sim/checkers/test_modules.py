"""Every rule of a compared module can fail a run, and the result of an action is never replaced by the code's."""

import ast
from pathlib import Path

import pytest
from attrs import evolve

from odradek.sim.checkers import refinement
from odradek.sim.checkers.refinement.modules import NOT_AT_EVERY_STEP, load_module
from odradek.sim.checkers.refinement.walk import Walk, rules_of
from odradek.sim.report.unchecked import COMPARABLE
from odradek.sim.world import Violation
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import HOME, configs_of

FOLDER = Path(refinement.__path__[0])
SOURCES = {path.relative_to(FOLDER).with_suffix("").as_posix(): path.read_text() for path in FOLDER.rglob("*.py")}

WITHOUT_AN_ACTION = {
    "The walk begins, or begins again after a loss, in the state that the code has.": [
        "partitions.__init__",
        "partitions.put",
        "mirror.decided",
        "quorum/kraft.adopt",
        "quorum/mapping.adopt",
        "quorum/reconfig.adopt",
        "quorum/restored_voter.adopt",
        "quorum/snapshots.adopt",
    ],
    "The same state is written in a shorter form.": ["controllers._forget", "partitions._omit"],
    "Another module has the action, and is compared with it.": [
        "controllers.learned",
        "eligible.decided",
        "eligible._assume",
        "eligible._steps",
        "eligible._all_follow",
        "eligible.undone",
        "partitions._start",
        "partitions.remove",
        "partitions.observe",
        "quorum/restored_voter.apply",
    ],
    "BucketInventory has the action, and is only model-checked.": ["tiering.follow_reconciliation"],
    "The variable records what clients or faults have done, and the broker does not have it.": [
        "groups._allow_lower_offsets",
        "mirror.acknowledged",
        "mirror.issued",
        "mirror._find_early_horizons",
        "partitions._end_loss",
        "quorum/kraft.resume",
    ],
    "A fault has taken back what the module assumes to last.": [
        "groups.failed_over",
        "hand_overs._follow_acknowledgements",
        "producers._give_up_after",
        "quorum/restored_voter._elect",
        "replica_logs.replica_stepped",
        "txn_ids.forget_partition",
    ],
    "A crash has undone a truncation, or has kept an unfinished write. The action Crash follows.": [
        "quorum/kraft._restart",
        "quorum/mapping.undo_truncation",
        "replica_restarts._recover_unfinished_changes",
    ],
    "A disk has returned from a snapshot. The module has no such action, so it gets that log after Wipe.": [
        "replica_restarts.crash"
    ],
    "A message is late, and its action reads or changes an earlier state.": [
        "eligible._late",
        "quorum/snapshots._download",
    ],
    "Two proposals fit the next action, and the one that the controller has refused is dropped.": [
        "tiering._drop_rival_proposals"
    ],
    "The run has failed already, and the report should name a rule.": ["compaction.swapped"],
    "It is the means by which the others do so.": ["walk.step_to"],
}
"""The functions that change the state of a walk without an action, by reason."""


def rules_named_by(module):
    configs = [read_config(HOME / f"{name}.cfg") for name in configs_of(module)]
    return {rule for config in configs for rule in (*config.invariants, *config.properties)}


def test_the_comparisons_load_their_modules_in_one_place():
    assert [name for name, text in SOURCES.items() if "Spec.load(" in text or "read_config" in text] == ["modules"]


@pytest.mark.parametrize("module", COMPARABLE)
def test_a_walk_evaluates_every_rule_that_any_configuration_names(module):
    spec, excepted = load_module(module), NOT_AT_EVERY_STEP.get(module, {})
    steps, invariants = rules_of(spec)

    assert sorted([*invariants.all, *spec.config.properties, *excepted]) == sorted(rules_named_by(module))
    assert len(steps.all) == len(spec.config.properties)


def test_the_page_names_each_rule_that_is_not_evaluated_at_every_step():
    page = (FOLDER / "README.md").read_text()

    assert NOT_AT_EVERY_STEP.keys() <= set(COMPARABLE)
    assert [rule for rules in NOT_AT_EVERY_STEP.values() for rule in rules if f"`{rule}`" not in page] == []


@pytest.mark.parametrize("rule", ["LeaderCompleteness", "ElectionStep", "InSyncStep"])
def test_a_rule_that_is_defined_as_false_fails_a_walk_although_it_reads_no_variable(rule):
    module = parse_file(HOME / "RestoredReplica.tla")
    definitions = [
        evolve(definition, body=tla.Truth(at=definition.at, value=False)) if definition.name == rule else definition
        for definition in module.definitions
    ]
    spec = Spec(evolve(module, definitions=tuple(definitions)), (HOME,), load_module("RestoredReplica").config)
    walk = Walk(spec, "a partition", spec.initial()[0], lambda tally: None)

    with pytest.raises(Violation, match=rule):
        walk.take([("Restart", (1,))], {"leader": 2})  # The action has two possible results.


def test_only_the_listed_functions_change_a_state_without_an_action():
    changing = {
        f"{name}.{function.name}"
        for name, text in SOURCES.items()
        for function in ast.walk(ast.parse(text))
        if isinstance(function, ast.FunctionDef)
        for node in ast.walk(function)
        if isinstance(node, ast.Attribute) and node.attr in ("assume", "set_variables", "step_to")
    }

    assert changing == {function for functions in WITHOUT_AN_ACTION.values() for function in functions}
