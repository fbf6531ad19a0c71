"""The proof of replication succeeds, needs its guards, and fails for modules that are wrong or vacuous."""

import sys
from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.main import main
from odradek.specs.proof.induction import WORK_MAX, Proof, ProofStatus, without_guard
from odradek.specs.tla.parse import parse_file
from odradek.specs.tla.values import ModelValue

MODULE = Path(specs.__path__[0]) / "AbstractReplication.tla"
R1, R2, X = ModelValue("r1"), ModelValue("r2"), ModelValue("x1")

SHRINK = [("ChangePartition", ()), ("LearnIsr", (R1,))]
COMMIT = [("Produce", (R1, X)), ("Flush", (R1, {X})), ("Commit", (R1, {X}))]
REELECT = [("ChangePartition", ()), ("BecomeLeader", (R1, set()))]
GROW = [("ProposeIsr", (R1, {R1, R2}, 0)), ("AcceptIsr", ())]
COPY = [("Replicate", (R2, {X})), ("Flush", (R2, {X})), ("Fetch", (R2,))]
PROPOSE, ACCEPT = GROW
REPLACE_DISK = [("Wipe", (R2,)), ("Register", (R2,))]
RECOPY = [("Crash", (R2, {X})), ("Recopy", (R2,))]

LOSSES = {
    "HasMinIsr": SHRINK + COMMIT,
    "ProposedIsrHas": SHRINK + GROW + COMMIT,
    "ReachedEpochStart": SHRINK + COMMIT + REELECT + GROW,
    "InheritsOnlyCommitted": [("Produce", (R1, X)), ("ChangePartition", ()), ("BecomeLeader", (R1, {X}))],
    "NamesNoOldProcess": SHRINK + COMMIT + COPY + REPLACE_DISK + GROW,
    "NewDiskIsNoCandidate": [("Produce", (R1, X)), *COPY, *SHRINK, *COMMIT[1:], *REPLACE_DISK],
    "EmptiesNoCandidate": [("Produce", (R1, X)), *COPY, *SHRINK, *COMMIT[1:], *RECOPY],
    "IsNotRequested": [*SHRINK, *COMMIT, *COPY, PROPOSE, *RECOPY, ACCEPT],
    "CountsNoOlderFetch": SHRINK + COMMIT + COPY + RECOPY + GROW,
}
"""For each named guard of the first theorem: the actions after which, without it, that theorem can be false."""


@pytest.mark.parametrize("seed", [0])
def test_every_candidate_has_every_committed_record(seed):
    """`long/models/test_proof.py` has further seeds of z3."""
    proof = Proof(Spec.load(MODULE), seed=seed)

    statuses = {outcome.claim: outcome.status for outcome in proof.outcomes()}

    assert set(statuses.values()) == {ProofStatus.PROVED, ProofStatus.POSSIBLE}, statuses
    assert statuses["Inductive implies CandidateCompleteness"] is ProofStatus.PROVED
    assert statuses["Inductive implies IntactCopyRemains"] is ProofStatus.PROVED
    assert statuses["DeposedLeaderCommits"] is ProofStatus.POSSIBLE
    assert len(statuses) == 262 + 21
    assert proof.largest_work < WORK_MAX / 4


@pytest.mark.parametrize(
    ("guard", "action"),
    [
        ("HasMinIsr", "Commit"),
        ("ProposedIsrHas", "Commit"),
        ("ReachedEpochStart", "ProposeIsr"),
        ("InheritsOnlyCommitted", "BecomeLeader"),
        ("NamesNoOldProcess", "AcceptIsr"),
        ("NewDiskIsNoCandidate", "Register"),
        ("EmptiesNoCandidate", "Recopy"),
        ("IsNotRequested", "Recopy"),
        ("CountsNoOlderFetch", "Recopy"),
        ("KeepsEligible", "ChangePartition"),
    ],
)
def test_without_a_named_guard_the_proof_gives_a_counterexample(guard, action, capsys):
    assert main(["prove", "--without", guard]) == 1

    output = capsys.readouterr().out
    assert "has a counterexample" in output
    assert f"state 2: {action}" in output


def states_after(spec, labels, min_isr):
    """Return all states to which these actions can lead, if R1 is the first leader."""
    is_step = spec.check("Next")
    states = {state for state in spec.initial() if state == spec.state(state, elected={R1}, minIsr=min_isr)}
    for label in labels:
        states = {after for state in states for after in spec.successors(state, *label) if is_step(state, after)}
    return states


def can_violate(module, theorem, labels, min_isr):
    spec = Spec(module, (), read_config(MODULE.with_suffix(".cfg")))
    return any(spec.holds(theorem, state) is not None for state in states_after(spec, labels, min_isr))


@pytest.mark.parametrize("guard", LOSSES)
def test_without_a_named_guard_a_reachable_state_violates_the_theorem(guard):
    module = parse_file(MODULE)

    assert can_violate(without_guard(module, guard), "CandidateCompleteness", LOSSES[guard], min_isr=1)
    assert not can_violate(module, "CandidateCompleteness", LOSSES[guard], min_isr=1)


@pytest.mark.parametrize("failure", ["Wipe", "Damage"])
def test_if_replicas_do_not_stay_eligible_one_failure_takes_the_last_intact_copy(failure):
    module = parse_file(MODULE)
    labels = [*SHRINK, *COMMIT, (failure, (R1,))]

    assert can_violate(without_guard(module, "KeepsEligible"), "IntactCopyRemains", labels, min_isr=2)
    assert not can_violate(module, "IntactCopyRemains", labels, min_isr=2)


def test_the_second_theorem_still_applies_when_another_machine_fails_after_a_repair():
    spec = Spec.load(MODULE)
    labels = [*REPLACE_DISK, ("BecomeFollower", (R2,)), ("LearnIsr", (R1,)), *GROW, ("LearnIsr", (R1,))]
    labels += [("Produce", (R1, X)), *COPY, *COMMIT[1:], ("Wipe", (R1,))]

    reached = [spec.as_dict(state) for state in states_after(spec, labels, min_isr=2)]

    assert any(state["failed"] == {R1} and state["committed"] == {X} for state in reached)


def test_the_model_checker_confirms_the_types_and_the_inductive_invariant():
    spec = Spec.load(MODULE)
    spec.config.invariants += ["TypeOK", "Inductive"]

    result = bfs.check(spec)

    assert (result.found, result.complete) == (None, True)


LOCK = {
    "TypeOK": r"holders \in SUBSET Nodes",
    "Init": "holders = {}",
    "Acquire(n)": r"holders = {} /\ holders' = holders \union {n}",
    "Release(n)": r"holders' = holders \ {n}",
    "Next": r"\E n \in Nodes : Acquire(n) \/ Release(n)",
    "Exclusive": r"\A a, b \in holders : a = b",
    "Inductive": "Exclusive",
}
UNGUARDED = {"Acquire(n)": r"holders' = holders \union {n}"}
AT_MOST_TWO = {"Exclusive": r"\A a, b, c \in holders : a = b \/ b = c \/ a = c"}


@pytest.fixture
def lock_with(tmp_path):
    def write(changes):
        definitions = [f"{name} == {body}" for name, body in (LOCK | changes).items()]
        lines = ["---- MODULE Lock ----", "CONSTANT Nodes", "VARIABLE holders", *definitions, "===="]
        (tmp_path / "Lock.tla").write_text("\n".join(lines), "utf-8")
        (tmp_path / "Lock.cfg").write_text("CONSTANT Nodes = {n1, n2} INVARIANT Exclusive", "utf-8")
        return tmp_path / "Lock.tla"

    return write


@pytest.mark.parametrize(
    ("changes", "code", "message"),
    [
        ({}, 0, "proved for sets of any size: Exclusive"),
        ({"Init": "holders = Nodes"}, 1, '"Init implies Exclusive" has a counterexample'),
        (UNGUARDED, 1, '"Acquire preserves Exclusive" has a counterexample'),
        ({"Inductive": "TRUE"}, 1, '"Inductive implies Exclusive" has a counterexample'),
        (UNGUARDED | AT_MOST_TWO, 1, '"Acquire preserves Exclusive" is not proved'),
        ({"Init": "FALSE"}, 1, '"Init" has no example'),
        ({"Release(n)": "UNCHANGED holders"}, 1, '"Release" has no example'),
        ({"TypeOK": "TRUE"}, 2, "TypeOK must consist of"),
    ],
)
def test_only_a_correct_module_is_proved(lock_with, changes, code, message, capsys):
    assert main(["prove", str(lock_with(changes))]) == code
    assert message in "".join(capsys.readouterr())


def test_a_query_that_reaches_its_limit_proves_nothing(lock_with):
    statuses = {outcome.claim: outcome.status for outcome in Proof(Spec.load(lock_with({})), work_max=1).outcomes()}

    assert statuses["Acquire preserves Exclusive"] is ProofStatus.UNDECIDED


def test_an_unknown_guard_is_refused(capsys):
    assert main(["prove", "--without", "HasMinISR"]) == 2
    assert "no guard HasMinISR" in capsys.readouterr().err


def test_without_z3_the_command_names_the_extra(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "z3", None)

    assert main(["prove"]) == 2
    assert "pip install '.[specs]'" in capsys.readouterr().err
