"""Clients that misbehave reach all that they are meant to, and a correct node refuses them."""

import attrs
import pytest

from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.features.transactions.listing import TxnListing
from odradek.core.wire.registry import APIS, NAMES
from odradek.sim.clients import group_scenes, interleaved_commits, zombies
from odradek.sim.clients.malformed import MALFORMED, OVERSIZED
from odradek.sim.clients.required_acls import FORMS, OPEN
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.run import perform
from odradek.sim.workloads import commit_holds, oauth, quotas, tampering, trespass
from odradek.sim.workloads.table import extended


def quiet(names, nodes=1):
    """Without faults, and without the clients of other workloads."""
    plan = extended(draw_fixed("1", 20_000, within=True, nodes=nodes), names[:-1])
    return extended(attrs.evolve(plan, clients=(), faults=(), dead=()), names[-1:])


def test_the_table_of_needs_names_only_apis():
    assert {*FORMS, *OPEN} <= set(NAMES)


@pytest.mark.parametrize(("direct", "served"), [(False, CLIENT_APIS), (True, CONTROLLER_APIS)])
def test_every_served_api_is_refused_to_each_principal_that_lacks_one_of_its_rights(direct, served):
    plan = quiet(("access", "trespass"), nodes=3 if direct else 1)
    plan = trespass.with_trespassers(
        attrs.evolve(plan, clients=()), [(need, direct, 1) for need in ("", *trespass.NEEDS)]
    )
    grantor, *others = plan.clients
    others = [attrs.evolve(other, ops=len(trespass.forbidden(other)), gap_ms=1, start_ms=5000) for other in others]

    outcome = perform(attrs.evolve(plan, clients=(grantor, *others), tied=False, safety_ms=40_000), hashed=False)

    assert outcome.what == ""
    assert {some[0].api.name for some in trespass.forbidden(others[0])} >= {APIS[key].name for key in served} - OPEN
    assert outcome.tallies[trespass.REFUSED] >= 0.9 * sum(other.ops for other in others)


def test_live_transactions_are_reported_to_a_principal_that_may_not_describe_their_ids(monkeypatch):
    plan = draw_fixed("1", 10_000, within=True, nodes=1)
    plan = extended(attrs.evolve(plan, faults=(), dead=()), ("transactions", "access", "trespass"))

    outcome = perform(plan, hashed=False)
    assert outcome.what == ""
    assert outcome.tallies[trespass.REPORTED]

    monkeypatch.setattr(TxnListing, "_hide", lambda *_: None)
    assert perform(plan, hashed=False).rule == "LiveTransactionsAreReported"


@pytest.mark.parametrize(
    ("names", "tallies"),
    [
        (("logins", "tampering"), (tampering.REFUSED, tampering.ENDED, tampering.LEFT)),
        (("logins", "oauth"), (oauth.ACCEPTED, oauth.REFUSED)),
        (("logins", "quotas"), (quotas.DELAYS, quotas.ENDED)),
        (("transactions", "zombies"), (zombies.REFUSED, interleaved_commits.JUDGED)),
        (("subscribers",), (group_scenes.PLAYED,)),
    ],
)
def test_a_correct_node_refuses_what_it_must(names, tallies):
    outcome = perform(quiet(names), hashed=False)

    assert outcome.what == ""
    assert all(outcome.tallies[tally] for tally in tallies)


def test_held_commits_keep_the_pipeline_exact():
    plan = extended(draw_fixed("1", 10_000, within=True, nodes=1), ("transactions", "commit-holds"))

    outcome = perform(attrs.evolve(plan, faults=(), dead=()), hashed=False)

    assert (outcome.what, outcome.tallies[commit_holds.HELD] > 0) == ("", True)


def test_every_malformed_heartbeat_gets_its_error(monkeypatch):
    def play(self, scenes):
        yield from whole(self, [lambda: self.rejected([*MALFORMED, *OVERSIZED])])

    whole = group_scenes.Scenes.play
    monkeypatch.setattr(group_scenes.Scenes, "play", play)
    plan = quiet(("subscribers",))

    outcome = perform(attrs.evolve(plan, clients=plan.clients[:1]), hashed=False)

    assert (outcome.what, outcome.tallies[group_scenes.PLAYED]) == ("", 1)
