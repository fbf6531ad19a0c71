"""The scrub in the simulator: it spares intact logs under all faults, and finds every flipped bit."""

from unittest.mock import Mock

import attrs
import pytest

from odradek.core.effects import Note
from odradek.core.log.commit import commit
from odradek.core.maintenance.scrub import FINISHED, Scrub
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.scrub import JUDGED, ScrubbedLogs
from odradek.sim.workloads.table import extended
from odradek.sim.world import Violation
from odradek.sim.world.known_limits import KnownLimit

SEEDS = ("s3", "s4", "s6", "s7")
"""Several, because the flips of a seed may hit no record of a topic."""


def rotting(seed, nodes):
    """Bits flip, and no client reads until the end."""
    plan = draw_plan(seed, safety_ms=10_000, within=True, nodes=nodes)
    writers = tuple(client for client in plan.clients if client.kind in ("plain", "idempotent"))
    return extended(attrs.evolve(plan, beyond=True, tied=False, faults=(), dead=(), clients=writers), ["scrub"])


@pytest.mark.parametrize("nodes", [1, 3])
def test_scrubs_and_frequent_journals_break_no_rule(nodes, monkeypatch):
    monkeypatch.setattr(commit, "DESCRIPTION_SHARE", 8)

    outcome = perform(draw_plan("s1", safety_ms=10_000, within=True, nodes=nodes, workloads=("scrub",)))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[JUDGED] > 0


def test_damaged_replicas_are_found_and_copied_again():
    for seed in SEEDS:
        outcome = perform(rotting(seed, 3))
        assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
        if outcome.notes.get("a damaged replica is copied again"):
            return
    pytest.fail("no replica was copied again")


def test_a_scrub_that_skips_logs_is_caught(monkeypatch):
    monkeypatch.setattr(Scrub, "_is_served", lambda self, log: False)

    assert any(perform(rotting(seed, 1)).rule == "ScrubFindsDamage" for seed in SEEDS)


def test_damage_in_a_file_that_compaction_adds_during_a_pass_must_be_found_by_the_next_pass():
    log = Mock(quarantined="", start=0, segments=[])
    host = Mock()
    host.node.store.logs = {"t": log}
    host.node.broker.replicas.by_log = {"t": Mock(log=log)}
    host.disk.first_corrupt_byte.return_value = 7
    checker = ScrubbedLogs(Mock())
    end_of_pass = [Note(FINISHED, {})]
    checker.stepped(host, None, end_of_pass)
    log.segments.append(Mock(base=0, file="compacted"))

    checker.stepped(host, None, end_of_pass)

    with pytest.raises(Violation, match="passed over byte 7 of compacted"):
        checker.stepped(host, None, end_of_pass)


@pytest.mark.parametrize("limit", [None, KnownLimit.DAMAGED_EPOCH])
def test_damage_that_the_scrub_passes_over_names_the_known_limit_that_explains_it(limit):
    log = Mock(quarantined="", start=0, segments=[Mock(base=0, file="segment")])
    host = Mock()
    host.node.store.logs = {"t": log}
    host.node.broker.replicas.by_log = {"t": Mock(log=log)}
    host.limit_for_unnoticed_damage = {"segment": limit}.__getitem__
    checker = ScrubbedLogs(Mock())
    checker.stepped(host, None, [Note(FINISHED, {})])

    with pytest.raises(Violation) as raised:
        checker.stepped(host, None, [Note(FINISHED, {})])

    assert raised.value.known_limit is limit
