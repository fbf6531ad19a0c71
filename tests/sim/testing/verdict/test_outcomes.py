"""The judge takes all effects of an input together, and separates a loss from an outcome that only the team can judge.

A system is a function from an order and its serial number to its effects. No simulation runs here.
"""

import random
from functools import partial

import pytest

from odradek.sim.testing.command.profile.aiming import Aims
from odradek.sim.testing.command.profile.profile import Site
from odradek.sim.testing.command.setup.approvals import read_approvals
from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.command.verdict.coverage import Coverage
from odradek.sim.testing.command.verdict.outcome_table import OutcomeTable
from odradek.sim.testing.command.verdict.survival import Survival
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Demands, Kind, Observation, References, Response, Role, Step, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME
from odradek.sim.testing.reporting.redaction import redaction
from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.scenarios.runs import Run
from tests.sim.testing.verdict.test_judge import ALL, FRESH, INPUTS, ORDERS
from tests.sim.testing.verdict.test_rules import BY_PARTITION, KILL, result_of, verdict

ROUTE = "POST shop:8080/orders"
STEP = Step(ROUTE, "http://shop:8080/orders", b"", ())
REQUESTS = [record._replace(topic=ROUTE, url=STEP.url, key=None, steps=(STEP,)) for record in INPUTS]
ORDER_ROWS = Target("the table orders", False)
TOTALS = Target("the table totals", False)
CHARGES = Target("POST pay:80/charges", True)
PAID = Target("paid", True)
CANCELLED = Target("cancelled", True)


def row(status, order, serial):
    return [(ORDER_ROWS, {"id": serial, "status": status, "customer": order["customer"], "at": next(FRESH)})]


def writes(target, **fields):
    return lambda order, serial: [(target, {"order_id": serial, **fields})]


def all_of(*parts):
    return lambda order, serial: [effect for part in parts for effect in part(order, serial)]


NOTHING = all_of()
PENDING = partial(row, "pending")
CHARGED = all_of(partial(row, "paid"), writes(CHARGES))
SHOP = all_of(CHARGED, writes(PAID, currency="EUR"))
CANCELS = all_of(partial(row, "cancelled"), writes(CANCELLED))


def observe(system, seventh=None, status=201, indexes=ALL):
    """Only the response links an order to its serial number. `seventh` and `status` are what becomes of order 7."""
    run = Observation({}, {}, unconfirmed={}, responses={})
    totals = {}
    for serial, n in enumerate(indexes, 1):
        for target, value in (seventh if seventh and n == 7 else system)(ORDERS[n], serial):
            if target == TOTALS:
                totals[value] = totals.get(value, 0) + ORDERS[n]["amount"]
            else:
                run.effects.setdefault(target, []).append(
                    flattened(**{"value" if target.is_append_only else "row": value})
                )
        is_confirmed = n != 7 or status == 201
        response = Response(201, b"{}", True, flattened(body={"id": serial})) if is_confirmed else Response(status)
        run.responses[n] = (response,)
        (run.written if is_confirmed else run.unconfirmed)[n] = (ROUTE, 0), n
    if totals:
        run.effects[TOTALS] = [flattened(row={"name": name, "total": total}) for name, total in totals.items()]
    return run


def judge_of(system, **demands):
    runs = (observe(system, indexes=indexes) for indexes in (ALL, BY_PARTITION, thinned(REQUESTS)))
    return Judge(REQUESTS, References(*runs), Demands(**demands))


def failing_rules(judge, run):
    return {difference.rule for difference in judge.differences(run) if judge.fails(difference)}


@pytest.fixture(scope="module")
def judges():
    return judge_of(SHOP), judge_of(SHOP, strict=True, exactly_once=True)


CASES = {
    "as usual": (SHOP, 201, Kind.USUAL),
    "unanswered and undone": (NOTHING, None, Kind.UNCONFIRMED),
    "refused and done": (SHOP, 500, Kind.UNCONFIRMED),
    "confirmed and undone": (NOTHING, 201, Kind.LOSS),
    "a dual write": (CHARGED, None, Kind.LOSS),
    "a record without its row": (writes(PAID, currency="EUR"), None, Kind.LOSS),
    "stuck on its way": (PENDING, 201, Kind.LOSS),
    "only logged": (writes(Target("POST sink:80/in", True), level="warn", error="no luck"), 201, Kind.LOSS),
    "an empty field for a charge": (all_of(partial(row, "paid"), writes(PAID)), 201, Kind.LOSS),
    "stuck without a state": (partial(row, None), 201, Kind.LOSS),
    "only a notice of a retry": (all_of(PENDING, writes(Target("events", True), status="retrying")), 201, Kind.LOSS),
    "a constant changes and the rest is missing": (writes(PAID, currency="unknown"), 201, Kind.LOSS),
    "charged and cancelled with an error": (all_of(CHARGED, writes(CANCELLED, error="no luck")), 201, Kind.NEW),
    "paid and failed": (all_of(SHOP, writes(Target("failed", True), error="no luck")), 201, Kind.NEW),
    "cancelled": (CANCELS, 201, Kind.NEW),
    "a constant with digits changes": (all_of(CHARGED, writes(PAID, currency="DE00")), 201, Kind.NEW),
    "a word in place of a charge": (all_of(partial(row, "paid"), writes(PAID, currency="failed")), 201, Kind.LOSS),
    "paid and cancelled": (all_of(SHOP, writes(CANCELLED)), 201, Kind.NEW),
    "a constant changes": (all_of(CHARGED, writes(PAID, currency="unknown")), 201, Kind.NEW),
    "a dead letter": (all_of(PENDING, writes(Target("orders.DLT", True))), 201, Kind.DEAD_LETTER),
}


@pytest.mark.parametrize("name", CASES)
def test_a_loss_always_fails_and_a_new_outcome_under_strict(name, judges):
    seventh, status, kind = CASES[name]
    lenient, strict = judges
    run = observe(SHOP, seventh, status)

    kinds = {index: judged.kind for index, judged in lenient.assess(run).outcomes.items()}

    assert kinds == dict.fromkeys(ALL, Kind.USUAL) | {7: kind}
    assert failing_rules(lenient, run) == ({LOSS} if kind is Kind.LOSS else set())
    assert bool(failing_rules(strict, run)) == (kind in (Kind.LOSS, Kind.NEW))


def test_the_verdict_counts_each_outcome_and_each_excused_input(judges):
    code, text = verdict(judges[0], observe(SHOP, NOTHING, None), observe(SHOP, CANCELS))

    lines = [" ".join(line.split()) for line in text[text.index("outcomes:") :].splitlines()]
    assert code == 0
    assert lines[:6] == [
        "outcomes: [POST shop/orders] without faults with faults",
        f"201; row orders {{status: paid}}; POST pay/charges; topic paid {120 + len(thinned(REQUESTS))} 118",
        "no response; nothing 0 1",
        "201; row orders {status: cancelled}; topic cancelled 0 1 new, seed 1",
        "excused: 1 input refused or unanswered, with all effects or none",
        "excused: 1 input with an outcome that only faults produce",
    ]


@pytest.mark.parametrize("state", ["cancelled", "storniert", "3"])
def test_a_state_that_no_row_passes_through_without_faults_is_a_replacement(state, judges):
    run = observe(SHOP, partial(row, state))

    assert judges[0].assess(run).outcomes[7].kind is Kind.LOSS
    assert judges[0].assess(run._replace(stored_words=frozenset([state]))).outcomes[7].kind is Kind.NEW


def test_a_cancellation_that_stays_in_its_outbox_is_lost():
    outbox = partial(writes, Target("the table outbox", False), type="OrderCancelled")
    system = all_of(outbox(sent=True), writes(CANCELLED))

    assert failing_rules(judge_of(system), observe(system, outbox(sent=False))) == {LOSS}


@pytest.mark.parametrize(("route", "rules"), [("POST chat:80/hook", {LOSS}), ("POST pay:80/refunds", set())])
def test_a_mere_notification_does_not_replace_a_named_output(route, rules):
    judge = judge_of(SHOP, roles={"paid": Role.OUTPUT})

    assert failing_rules(judge, observe(SHOP, writes(Target(route, True)))) == rules


def test_an_unusual_effect_that_names_no_input_is_a_new_outcome(judges):
    run = observe(SHOP)
    run.effects[Target("POST pay:80/refunds", True)] = [flattened(body={"charge": "the last one"})]

    assert [failing_rules(judge, run) for judge in judges] == [set(), {NEW_OUTCOME}]


def test_a_status_without_its_body_is_no_loss(judges):
    run = observe(SHOP)
    run.responses[7] = (Response(201, b"", True),)

    assert judges[1].differences(run) == []


def test_a_second_order_for_a_repeated_request_is_a_duplicate(judges):
    assert failing_rules(judges[1], observe(SHOP, indexes=[7, *ALL])) == {DUPLICATE}


def test_payment_7_is_not_taken_for_order_7():
    def pays(order, serial, gap=0):
        payment = serial + gap
        receipt = Target("receipts", True), {"paymentId": payment}
        return [
            *PENDING(order, serial),
            (Target("the table payments", False), {"id": payment, "order_id": serial}),
            receipt,
        ]

    judge = judge_of(pays)

    assert judge.differences(observe(partial(pays, gap=3))) == []
    assert [found.input for found in judge.differences(observe(partial(pays, gap=3), PENDING))] == [7, 7]


@pytest.mark.parametrize("seed", range(3))
def test_branches_by_chance_are_checked_and_what_else_varies_stays_out_of_the_table(seed):
    randomness = random.Random(seed)

    def system(order, serial):
        if order["n"] % 10 == 0:
            return []
        noise = {"carrier": randomness.choice("abc"), "express": randomness.random() < 0.5, "type": order["customer"]}
        sampled = [writes(Target("samples", True))] * (randomness.random() < 0.3)
        return all_of(writes(randomness.choice([PAID, PAID, CANCELLED]), **noise), *sampled)(order, serial)

    judge = judge_of(system, strict=True)

    assert set(map(str, judge.usual_counts)) == {"201; nothing", "201; topic paid", "201; topic cancelled"}
    assert set(judge.checked) == {PAID, CANCELLED}
    assert judge.differences(observe(system)) == []
    assert failing_rules(judge, observe(system, NOTHING)) == {LOSS}
    assert judge.assess(observe(system, all_of(writes(PAID), writes(CANCELLED)))).outcomes[7].kind is Kind.NEW


def test_a_state_that_chance_chooses_decides_which_effects_must_follow():
    randomness = random.Random(0)

    def system(order, serial):
        return SHOP(order, serial) if randomness.random() < 0.5 else row("declined", order, serial)

    judge = judge_of(system, strict=True)

    assert failing_rules(judge, observe(SHOP, partial(row, "declined"))) == set()
    assert failing_rules(judge, observe(SHOP, partial(row, "paid"))) == {LOSS}
    assert failing_rules(judge, observe(SHOP, PENDING)) == {LOSS}


def test_the_usual_outcome_of_another_input_is_new():
    def system(order, serial):
        return (SHOP if order["n"] % 2 else CANCELS)(order, serial)

    judged = judge_of(system).assess(observe(system, CANCELS)).outcomes[7]

    assert (judged.kind, judged.outcome.effects[-1]) == (Kind.NEW, "unusual for this input")


@pytest.mark.parametrize(
    ("seventh", "kind"),
    [(PENDING, Kind.UNCONFIRMED), (SHOP, Kind.UNCONFIRMED), (CHARGED, Kind.LOSS), (NOTHING, Kind.LOSS)],
)
def test_a_journey_that_fails_at_its_second_step_has_the_effects_of_one_step_or_of_both(seventh, kind):
    def with_second_step(run):
        return run._replace(responses={n: (*own, Response(200, b"{}", True)) for n, own in run.responses.items()})

    journeys = [request._replace(steps=(STEP, STEP)) for request in REQUESTS]
    runs = (with_second_step(observe(SHOP, indexes=own)) for own in (ALL, BY_PARTITION, thinned(REQUESTS)))
    judge = Judge(journeys, References(*runs), abandoned=observe(PENDING))
    run = with_second_step(observe(SHOP, seventh))
    run.responses[7] = run.responses[7][0], Response(None)
    run.unconfirmed[7] = run.written.pop(7)

    assert judge.assess(run).outcomes[7].kind is kind


def test_a_cancelled_order_leaves_only_the_total_of_its_own_customer_uncertain():
    system = all_of(SHOP, lambda order, _: [(TOTALS, order["customer"])])
    judge = judge_of(system)

    def forgets_a_total(order, serial):
        return (SHOP if order["n"] == 8 else system)(order, serial)

    assert failing_rules(judge, observe(system, CANCELS)) == set()
    assert failing_rules(judge, observe(forgets_a_total, CANCELS)) == {LOSS}


@pytest.mark.parametrize(("status", "cell", "code"), [(201, "ok", 0), (None, "unchecked", 3)])
def test_only_a_run_that_has_compared_an_output_earns_an_ok(status, cell, code):
    def counts(order, serial):
        return [(TOTALS, "all")]

    judge = judge_of(counts)
    run = observe(counts, status=status)
    kill = KILL[0]._replace(trigger="delivery")
    survival = Survival(Aims({0: kill}, {}), {"delivery": Site("shop", "delivery", "", "", False, True)}, judge)

    survival.add(0, result_of(judge, run)._replace(struck={("delivery", "kill"): set()}))

    _, _, row, *explanation = survival.lines()
    assert row.split()[1] == cell
    assert ("--retries" in "".join(explanation)) == (cell == "unchecked")
    assert verdict(judge, run)[0] == code


@pytest.fixture
def approved_file(tmp_path):
    """This file is from a test that has seen a cancellation and a loss."""
    judge = judge_of(SHOP, approves=True)
    runs = [Run(0, KILL, result=result_of(judge, observe(SHOP, seventh))) for seventh in (CANCELS, CHARGED)]
    OutcomeTable(Findings(runs[:1], runs[1], summary=Coverage(judge, {}))).approve(str(tmp_path / "shop.outcomes"))
    return tmp_path / "shop.outcomes"


def test_with_the_file_only_approved_outcomes_pass_and_no_loss_is_among_them(approved_file):
    judge = judge_of(SHOP, approvals=read_approvals(str(approved_file)))

    passing = [name for name, (*case, _) in CASES.items() if not failing_rules(judge, observe(SHOP, *case))]

    assert passing == ["as usual", "unanswered and undone", "refused and done", "cancelled"]
    assert failing_rules(judge, observe(SHOP, CANCELS, None)) == set()
    assert failing_rules(judge, observe(SHOP, CHARGED)) == {LOSS}


@pytest.mark.parametrize(("keyword", "rules"), [("allowed", {LOSS}), ("lost", set())])
def test_a_loss_is_accepted_only_by_a_line_that_calls_it_lost(keyword, rules, approved_file):
    line = f"{keyword}: 201; POST pay/charges; row orders {{status: paid}}"
    approved_file.write_text(approved_file.read_text() + line)
    judge = judge_of(SHOP, approvals=read_approvals(str(approved_file)))

    assert failing_rules(judge, observe(SHOP, CHARGED)) == rules


def test_a_system_that_cancels_every_order_fails_although_that_outcome_is_allowed(approved_file):
    code, text = verdict(judge_of(CANCELS, approvals=read_approvals(str(approved_file))))

    assert (code, text.partition(":")[0]) == (2, "A usual outcome has vanished")
    assert "- usual:   201; row orders {status: paid}; POST pay/charges; topic paid" in text


def test_an_outcome_has_no_secret_of_a_webhook():
    hook = Target("POST chat:80/hooks/made-up-secret", True)

    (outcome,) = judge_of(writes(hook), redact=redaction([["HOOK_TOKEN=made-up-secret"]], [])).usual_counts

    assert "POST chat/hooks/" in str(outcome)
    assert "made-up" not in str(outcome)
