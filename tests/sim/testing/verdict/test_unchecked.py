"""Each unchecked cell of `survived:` has a reason and a remedy, and an outbox leaves none. No simulation runs."""

import pytest

from odradek.sim.testing.command.profile.aiming import Aims
from odradek.sim.testing.command.profile.profile import Site
from odradek.sim.testing.command.verdict.survival import FEW_INPUTS, NO_RECOVERY_SEEN, Survival
from odradek.sim.testing.judging.model import Role, Target, TrialResult
from odradek.sim.testing.observing.observed import DATABASE_COMMIT, DELIVERY, SEND
from tests.sim.testing.verdict.test_judge import TOPIC
from tests.sim.testing.verdict.test_rules import KILL, judge_of, samples


def lines_after_kill(table, rows=list, compared=(TOPIC,), service="shop", doubts=(), **demands):
    """Return the cell of a kill at the commit with which `service` changes a table, and the text below the cells."""
    judge = judge_of({TOPIC: list, Target(f"the table {table}", is_append_only=False): rows}, **demands)
    sites = {
        "commit": Site(service, DATABASE_COMMIT, "", "db", is_kafka=False, is_connected=True, tables=(table,)),
        "send": Site(service, SEND, TOPIC.name, "", is_kafka=True, is_connected=True),
        "delivery": Site("shop", DELIVERY, "", "", is_kafka=True, is_connected=True),
    }
    survival = Survival(Aims({0: KILL[0]._replace(trigger="commit")}, {}), sites, judge)
    survival.add(0, TrialResult(1, [], {("commit", "kill"): set(doubts)}, compared=dict.fromkeys(compared, 1)))
    lines = survival.lines()
    return lines[2].split()[1], " ".join(" ".join(lines[2 + len(sites) :]).split())


@pytest.mark.parametrize(
    ("circumstances", "reason"),
    [
        ({}, "the table audit was not compared"),
        ({}, "--bookkeeping 'table audit'"),
        ({"rows": samples}, "the table audit is not checked. Put {n} into an id"),
        ({"roles": {"audit": Role.IGNORED}}, "Leave it out of --ignore"),
        ({"doubts": [FEW_INPUTS]}, "to meet the fault. Give a higher --count"),
        ({"doubts": [NO_RECOVERY_SEEN]}, "works again. Give a higher --count"),
        ({"roles": {"*": Role.BOOKKEEPING}}, "Name one with --output"),
    ],
)
def test_an_unchecked_cell_says_why_and_names_an_option(circumstances, reason):
    cell, text = lines_after_kill("audit", **circumstances)

    assert cell == "unchecked"
    assert text.startswith("unchecked: ")
    assert reason in text
    assert text.endswith(" commit: killed")


@pytest.mark.parametrize("rows", [list, samples], ids=["not compared", "not checked"])
def test_the_option_that_is_named_gives_the_cell_a_verdict(rows):
    assert lines_after_kill("audit", rows, roles={"table audit": Role.BOOKKEEPING}) == ("ok", "")


@pytest.mark.parametrize("rows", [list, samples], ids=["not compared", "not checked"])
@pytest.mark.parametrize(("table", "service"), [("outbox", "shop"), ("events", "relay")])
def test_an_outbox_is_judged_by_the_output_to_which_it_is_relayed(table, service, rows):
    assert lines_after_kill(table, rows, service=service) == ("ok", "")
    assert lines_after_kill(table, rows, service=service, compared=())[0] == "unchecked"
