"""A fleet keeps the plans that reached something rare, and varies them."""

from concurrent.futures import ThreadPoolExecutor
from random import Random
from types import SimpleNamespace

import attrs
import pytest

from odradek.sim.fleets import search
from odradek.sim.fleets.corpus import INDEX, Corpus, signals_of
from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import from_json, to_json
from odradek.sim.plans.vary import varied
from odradek.sim.run import WRONG, perform
from odradek.sim.workloads.aimed import FAULT_KINDS
from odradek.sim.workloads.walkthroughs import NOTE_PREFIX
from odradek.sim.world.faults import AFTER_NOTE


def outcome(steps=100, **notes):
    return SimpleNamespace(steps=steps, notes=notes, tallies={})


def test_signals_are_notes_and_counters_by_magnitude_but_not_those_of_walkthroughs():
    reached = SimpleNamespace(notes={"cut": 8, NOTE_PREFIX + "cut": 1}, tallies={"kills": 7, "never": 0})

    assert signals_of(reached) == {"note: cut": "cut", "note: cut, 8 times": "cut", "state: kills": ""}


def test_only_the_shortest_plan_for_each_signal_is_kept_for_the_next_fleet(tmp_path):
    corpus = Corpus(tmp_path)
    outcomes = {"1": outcome(90, usual=1), "2": outcome(50, usual=1), "3": outcome(70, usual=1, rare=1)}

    new = [corpus.add(draw_plan(seed), reached) for seed, reached in outcomes.items()]

    assert new == [["note: usual"], [], ["note: rare"]]
    assert sorted(plan.seed for plan in Corpus(tmp_path).plans.values()) == ["2", "3"]
    assert len(list(tmp_path.glob("kept-*"))) == 2


def test_variants_come_from_the_rare_plan_and_aim_faults_at_its_note(tmp_path):
    corpus, rng = Corpus(tmp_path), Random(1)
    corpus.add(draw_plan("1"), outcome(usual=1))
    corpus.add(draw_plan("2"), outcome(rare=1))
    corpus.signals["note: usual"].runs = 100

    variants = [corpus.variant(rng) for _ in range(10)]

    assert {plan.seed[0] for plan in variants} == {"2"}
    assert "rare" in {fault.options.get(AFTER_NOTE) for plan in variants for fault in plan.faults}


@pytest.mark.parametrize("seed", range(10))
def test_a_variant_is_a_storable_plan_that_stays_within_the_fault_budget_of_its_parent(seed):
    parent = draw_plan(str(seed), nodes=3)

    variant = varied(parent, "a note", Random(seed))

    assert parent != variant == from_json(to_json(variant))
    changed = {fault.kind for fault in variant.faults if fault not in parent.faults}
    assert changed <= {fault.kind for fault in parent.faults}.intersection(FAULT_KINDS)


def test_a_variant_that_fails_is_written_for_a_replay(tmp_path, monkeypatch, capsys):
    plan = attrs.evolve(draw_plan("7", 4000), faults=(), clients=(), tied=False)
    passed = perform(plan)
    corpus = Corpus(tmp_path)
    corpus.add(plan, passed)
    monkeypatch.setattr(search, "workers", ThreadPoolExecutor)
    monkeypatch.setattr(search, "quickly", lambda plan: attrs.evolve(passed, code=WRONG, rule="Rule", what="broken"))

    assert search.search(corpus, 1, 1) == WRONG

    (file,) = tmp_path.glob("failed-*")
    assert from_json(file.read_text()).seed.startswith("7~")
    assert "1 variants, 1 failed" in capsys.readouterr().out


@pytest.mark.parametrize("text", ["{", "[]", '{"a": {}}', '{"a": {"note": "", "file": "../a", "steps": 1}}'])
def test_a_folder_with_another_index_is_refused_and_left_alone(text, tmp_path):
    (tmp_path / INDEX).write_text(text)

    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main(["fleet", "--seeds", "1..1", "--keep", str(tmp_path)])

    assert (tmp_path / INDEX).read_text() == text
