"""Every plan in traces/ reproduced a bug that is now fixed, and must pass.  Without the fix it must fail.

Every plan in traces/open/ shows a limit of the broker or a mistake of a checker, and must fail.
"""

import re
import warnings
from pathlib import Path
from types import SimpleNamespace

import attrs
import pytest

from odradek.core.metadata.metadata_log import EPOCHS_SKIPPED
from odradek.sim.canaries import relapses
from odradek.sim.canaries.relapses import RELAPSES, relapsed, renewed, variants
from odradek.sim.canaries.scenes import SCENES
from odradek.sim.plans.plan import about_from_json, from_json, to_json
from odradek.sim.run import OK, perform
from odradek.sim.world.known_limits import KnownLimit

ROOT = Path(__file__).parent.parent.parent
TRACES = sorted((ROOT / "traces").glob("*.json"))
README = (ROOT / "traces" / "README.md").read_text()
VARIANTS = 40
SHORTEST_LOG = ROOT / "traces" / "last-leader-with-the-shortest-log.json"
OPEN = ROOT / "traces" / "open"
KNOWN_FAILURES = {
    "late-batch-of-version-1": ("ReadCommitted", "is aborted$"),
    "only-copy-down-at-the-election": ("AckedSurvives", "is missing.*power cut.*kept by n1"),
    "damaged-epoch-and-journal": ("NeverWrongData", "wrong for too long"),
}
"""For each plan in `OPEN`, the rule that it breaks, and a pattern for the message."""


def test_there_are_traces():
    assert TRACES


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
def test_a_bug_that_once_was_does_not_come_back(path):
    outcome = perform(from_json(path.read_text()), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
def test_a_trace_describes_itself(path):
    about = about_from_json(path.read_text())

    assert about is not None, "see 'Adding a trace' in traces/README.md"
    assert about.cause in ("broker", "checker")
    assert about.seen_as
    assert about.description


@pytest.mark.parametrize("is_described", [True, False])
def test_a_renewed_trace_keeps_its_description(is_described, tmp_path, monkeypatch):
    plan = from_json(SHORTEST_LOG.read_text())
    about = about_from_json(SHORTEST_LOG.read_text()) if is_described else None
    variant = attrs.evolve(plan, seed="another")
    file = tmp_path / SHORTEST_LOG.name
    file.write_text(to_json(plan, about))
    monkeypatch.setattr(relapses, "relapsed", lambda *_: SimpleNamespace(rule=""))
    monkeypatch.setattr(relapses, "renewed", lambda *_: variant)

    assert relapses.review([file], 1) == OK

    assert from_json(file.read_text()) == variant
    assert about_from_json(file.read_text()) == about


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
def test_a_trace_fails_without_its_fix(path):
    relapse, plan = RELAPSES[path.stem], from_json(path.read_text())
    if relapsed(relapse, plan).rule in relapse.rules:
        return
    advice = f"{path.name} no longer reaches its bug: run `sim traces --renew 100 traces/{path.name}`"

    assert renewed(path.stem, plan, VARIANTS), advice
    warnings.warn(advice, stacklevel=1)


def test_the_controller_logs_a_partition_that_skips_the_epochs_of_a_lost_quorum():
    name = "added-again-after-a-recovery"
    plans = variants(name, from_json((ROOT / "traces" / f"{name}.json").read_text()), VARIANTS)

    assert any(EPOCHS_SKIPPED in perform(plan, hashed=False).notes for plan in plans)


def test_every_trace_has_an_edit_and_every_scene_a_trace():
    assert {path.stem for path in TRACES} == set(RELAPSES) >= set(SCENES)


def test_the_faults_that_elect_the_shortest_log_lose_nothing_with_durability_sync():
    plan = from_json(SHORTEST_LOG.read_text())
    topics = tuple(attrs.evolve(topic, config=topic.config | {"durability": "sync"}) for topic in plan.topics)

    outcome = perform(attrs.evolve(plan, topics=topics), hashed=False)

    assert (outcome.code, outcome.losses) == (OK, {})


@pytest.mark.parametrize("name", KNOWN_FAILURES)
def test_a_known_failure_breaks_its_rule(name):
    rule, message = KNOWN_FAILURES[name]

    outcome = perform(from_json((OPEN / f"{name}.json").read_text()), hashed=False)

    assert outcome.rule == rule, outcome.what or "the plan passes: see 'What stays open' in traces/README.md"
    assert re.search(message, outcome.what)
    assert outcome.known_limit == {limit.value: limit for limit in KnownLimit}.get(name)


def test_every_known_failure_is_listed_and_names_its_rule():
    rules = {path.stem: about_from_json(path.read_text()).seen_as for path in OPEN.glob("*.json")}

    assert rules == {name: rule for name, (rule, _) in KNOWN_FAILURES.items()}
    assert set(re.findall(r"\| `(\S+)\.json` \|", README)) == set(KNOWN_FAILURES)
