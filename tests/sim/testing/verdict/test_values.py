"""Any change of a constant is a new outcome, what timing decides is counted or not checked, and names weaken no check.

As in `test_outcomes.py`, a system is a function from an order and its serial number to its effects.
"""

import random
from functools import partial

import pytest

from odradek.sim.testing.command.faults.recovery import is_unusual
from odradek.sim.testing.command.setup.approvals import read_approvals
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.model import Kind, Response, Role, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME
from tests.sim.testing.verdict import test_rules
from tests.sim.testing.verdict.test_details import approve, judge_with_stored, numbered
from tests.sim.testing.verdict.test_judge import ALL, FRESH, TABLE
from tests.sim.testing.verdict.test_outcomes import (
    CANCELS,
    CHARGED,
    NOTHING,
    ORDER_ROWS,
    PAID,
    PENDING,
    SHOP,
    all_of,
    failing_rules,
    judge_of,
    observe,
    row,
    writes,
)
from tests.sim.testing.verdict.test_rules import verdict

ALERTS = Target("alerts", True)
TICKETS = Target("tickets", True)


@pytest.mark.parametrize(
    ("target", "field", "usual", "changed"),
    [
        (PAID, "account", "DE89-3704", "DE00-0000"),
        (PAID, "rate", 1.19, 1),
        (PAID, "accounts", ["DE89", "DE90"], ["DE89"]),
        (PAID, "fallback", None, True),
        (PAID, "reason", "sale", "unknown"),
        (PAID, "api_key", "made-up", "other"),
        (ALERTS, "account", "DE89-3704", "DE00-0000"),
        (Target("POST bank:80/payouts", True), "account", "DE89-3704", "DE00-0000"),
        (ORDER_ROWS, "attempts", 1, 2),
        (ORDER_ROWS, "last_error", None, "timed out"),
    ],
)
def test_any_change_of_a_constant_is_a_new_outcome(target, field, usual, changed):
    system = writes(target, **{field: usual})
    judge = judge_of(system, strict=True)
    run = observe(system, writes(target, **{field: changed}))

    judged = judge.assess(run).outcomes[7]

    assert (failing_rules(judge, run), f"{{{field}: another}}" in str(judged.outcome)) == ({NEW_OUTCOME}, True)
    assert failing_rules(judge_of(system), run) == set()
    assert judge.differences(observe(system)) == []
    assert not is_unusual(judged)  # A counter of restarts, for example, never gets its old value back.


def test_a_constant_of_a_rare_effect_is_compared_too():
    def system(account):
        return lambda order, serial: (
            writes(PAID, account=account)(order, serial) * (order["n"] in (7, 8)) + PENDING(order, serial)
        )

    assert failing_rules(judge_of(system("DE89"), strict=True), observe(system("DE89"), system("DE00"))) == {
        NEW_OUTCOME
    }


@pytest.mark.parametrize("target", [PAID, ORDER_ROWS])
@pytest.mark.parametrize("field", ["fee", "retry_fee", "attempts", "reason"])
def test_a_wrong_value_that_depends_on_the_input_is_a_loss_whatever_it_is_called(target, field):
    def system(order, serial):
        return writes(target, **{field: 1000 + 3 * order["n"]})(order, serial)

    judge = judge_of(system)

    assert failing_rules(judge, observe(system, writes(target, **{field: 5}))) == {LOSS}
    assert judge.differences(observe(system)) == []


@pytest.mark.parametrize(
    ("field", "first", "last", "seen", "rules"),
    [
        ("progress", "open", "done", "open", {LOSS}),
        ("retry_status", "open", "done", "open", {LOSS}),
        ("attempts", 0, 1, 2, set()),
        ("last_error", "none", "none", "timeout", set()),
    ],
)
def test_the_name_of_a_column_excuses_no_unfinished_work(field, first, last, seen, rules):
    judge = judge_with_stored([f"{field}={first}", f"{field}={last}"], numbered(field, last))

    assert failing_rules(judge, observe(numbered(field, last), numbered(field, seen))) == rules


def nested(path, value):
    name, _, rest = path.partition(".")
    return {name: nested(rest, value) if rest else value}


DIAGNOSTIC_PATHS = ["attempts", "lastError", "retry_count", "error.code", "card_error.message", "card.retry.count"]
OTHER_PATHS = ["payment_attempt.cents", "payment_attempt.number", "retry.cents", "retry_fee", "reasonable", "terror"]


@pytest.mark.parametrize("path", DIAGNOSTIC_PATHS + OTHER_PATHS)
def test_a_mere_part_of_a_path_does_not_make_a_wrong_value_a_remark(path):
    def system(order, serial):
        return writes(PAID, **nested(path, 1000 + order["amount"]))(order, serial)

    rules = failing_rules(judge_of(system, strict=True), observe(system, writes(PAID, **nested(path, 0))))

    assert rules == {NEW_OUTCOME if path in DIAGNOSTIC_PATHS else LOSS}


def test_another_error_code_is_a_new_outcome_and_no_loss():
    def system(order, serial):
        return writes(PAID, error_code=401 + order["n"] % 3)(order, serial)

    assert failing_rules(judge_of(system, strict=True), observe(system, writes(PAID, error_code=503))) == {NEW_OUTCOME}


def test_the_constants_of_two_similar_effects_of_one_input_are_compared():
    def system(reason):
        return all_of(writes(PAID, reason="debit"), writes(PAID, reason=reason))

    judge = judge_of(system("credit"), strict=True)

    assert failing_rules(judge, observe(system("credit"), system("unknown"))) == {NEW_OUTCOME}
    assert judge.differences(observe(system("credit"))) == []


@pytest.mark.parametrize(("account", "rules"), [("DE89", set()), ("DE00", {NEW_OUTCOME})])
def test_a_repetition_with_another_constant_is_more_than_a_duplicate(account, rules):
    system = all_of(writes(PAID, type="receipt"), writes(PAID, type="payout", account="DE89"))
    run = observe(system, all_of(system, writes(PAID, type="payout", account=account)))

    assert failing_rules(judge_of(system, strict=True), run) == rules


def test_a_constant_beside_a_total_is_compared_too():
    def totals(account):
        return {TABLE: lambda orders: [total | {"account": account} for total in test_rules.totals(orders)]}

    judge = test_rules.judge_of(totals("DE89"), strict=True)

    assert test_rules.failures(judge, test_rules.observation(totals("DE00"), ALL)) == {(NEW_OUTCOME, TABLE)}
    assert test_rules.failures(judge, test_rules.observation(totals("DE89"), ALL[::-1])) == set()


def test_a_response_with_another_constant_is_a_new_outcome():
    run = observe(SHOP)
    run.responses[7] = (Response(201, b"{}", True, flattened(body={"id": 8, "fee": 5})),)

    assert judge_of(SHOP).assess(run).outcomes[7].outcome.response == "201 with another fee"


def test_a_field_whose_name_varies_is_no_change():
    def system(order, serial):
        return writes(PAID, **{f"line-{next(FRESH)}": 1})(order, serial)

    assert judge_of(system).differences(observe(system)) == []


def test_a_changed_constant_hides_no_duplicate():
    judge = judge_of(writes(PAID, attempt=1), exactly_once=True)
    run = observe(writes(PAID, attempt=1), all_of(writes(PAID, attempt=1), writes(PAID, attempt=2)))

    assert failing_rules(judge, run) == {DUPLICATE}


@pytest.mark.parametrize(("target", "extra"), [(ALERTS, {}), (PAID, {"level": "warning"})])
@pytest.mark.parametrize("field", ["sum", "retry_fee"])
def test_an_approved_effect_keeps_its_content_whatever_it_is_called(target, extra, field, tmp_path):
    def system(order, serial):
        return writes(target, **extra, **{field: order["amount"]})(order, serial)

    approvals = approve(tmp_path / "shop.outcomes", judge_of(system, approves=True))
    code, report = verdict(judge_of(all_of(*[writes(target, **extra)] * 2), approvals=approvals))

    assert (code, "no longer occurs once" in report, f"no longer carries amount as {field}" in report) == (
        2,
        True,
        True,
    )
    assert verdict(judge_of(system, approvals=approvals), observe(system))[0] == 0


@pytest.mark.parametrize("roles", [{}, {"alerts": Role.OUTPUT}])
def test_a_log_line_excuses_no_loss_even_in_a_named_output(roles):
    assert failing_rules(judge_of(SHOP, roles=roles), observe(SHOP, writes(ALERTS))) == {LOSS}


def test_the_verdict_prints_the_role_of_a_target_that_only_faults_reach_and_an_option_overrules_it():
    run = observe(SHOP, writes(Target("orders.DLT", True)))

    assert "role:        orders.DLT holds dead letters, by its name" in verdict(judge_of(SHOP), run)[1]
    assert judge_of(SHOP, roles={"orders.DLT": Role.BOOKKEEPING}).assess(run).outcomes[7].kind is Kind.LOSS


def test_a_state_in_which_other_inputs_end_is_a_replacement():
    def system(order, serial):
        return (SHOP if order["n"] % 2 else partial(row, "declined"))(order, serial)

    assert judge_of(system).assess(observe(system, partial(row, "declined"))).outcomes[7].kind is Kind.NEW


def seats(field, restart_at=None):
    """The first eight orders get a seat. A restart forgets them."""

    def system(order, serial):
        taken = serial - restart_at if restart_at and serial > restart_at else serial
        return [(TICKETS, {"order": order["id"], field: "confirmed" if taken <= 8 else "full"})]

    return system


@pytest.mark.parametrize("field", ["status", "answer"])
def test_the_number_of_each_choice_is_compared_if_only_the_order_decides(field):
    judge = judge_of(seats(field), strict=True)

    assert failing_rules(judge, observe(seats(field, restart_at=20))) == {NEW_OUTCOME}
    assert failing_rules(judge, observe(seats(field), indexes=ALL[::-1])) == set()
    assert failing_rules(judge, observe(seats(field), NOTHING, None)) == set()
    assert "not checked" not in verdict(judge, observe(seats(field)))[1]


@pytest.mark.parametrize(
    ("field", "name"), [("status", "the outcomes of POST shop/orders"), ("answer", "the answer in topic tickets")]
)
def test_what_chance_decides_is_not_checked_but_its_loss_is(field, name):
    randomness = random.Random(1)

    def system(order, serial):
        return writes(TICKETS, **{field: randomness.choice(["confirmed", "full"])})(order, serial)

    judge = judge_of(system, strict=True)

    code, text = verdict(judge, observe(system))
    assert (code, f"not checked: {name}: timing or chance decides" in text) == (0, True), text
    assert failing_rules(judge, observe(system, NOTHING)) == {LOSS}


@pytest.mark.parametrize(("jump", "rules"), [(-20, {NEW_OUTCOME}), (100, set())], ids=["repeated", "skipped"])
def test_a_fault_may_skip_the_numbers_of_a_counter_but_not_repeat_them(jump, rules):
    def system(order, serial, jump=0):
        return [(TICKETS, {"order": order["id"], "seat": serial + jump * (serial > 20)})]

    assert failing_rules(judge_of(system, strict=True), observe(partial(system, jump=jump))) == rules


def test_numbers_that_have_agreed_only_by_chance_are_no_longer_compared():
    judge = judge_of(seats("status"), strict=True)
    run = observe(seats("status", restart_at=20))

    assert judge.withdraw(judge.differences(run))
    assert (judge.differences(run), "not checked: the outcomes of" in verdict(judge, run)[1]) == ([], True)


USUAL = "[POST shop/orders]\nusual: 201; row orders {status: paid}; POST pay/charges; topic paid\n"
APPROVED = f"{USUAL}each: topic paid [occurs once]\n"
DEAD_LETTER = writes(Target("orders.DLT", True))


def judge_with(text, tmp_path, **demands):
    (tmp_path / "shop.outcomes").write_text(text)
    return judge_of(SHOP, approvals=read_approvals(str(tmp_path / "shop.outcomes")), **demands)


@pytest.mark.parametrize(
    "seventh",
    [
        CANCELS,
        DEAD_LETTER,
        CHARGED,
        all_of(CHARGED, writes(PAID, currency="DE00")),
        all_of(CHARGED, writes(PAID, currency="unknown")),
    ],
)
def test_an_outcome_that_the_file_lacks_fails_whichever_release_wrote_the_file(seventh, tmp_path):
    judge = judge_with(f"# Written by Odradek 0.9.0.\n{APPROVED}", tmp_path)

    assert failing_rules(judge, observe(SHOP, seventh))
    assert not failing_rules(judge, observe(SHOP))


def test_a_repeated_log_line_is_a_duplicate(tmp_path):
    text = APPROVED + USUAL.splitlines()[1].replace("usual", "allowed") + "; topic alerts\n"
    run = observe(SHOP, all_of(SHOP, writes(ALERTS), writes(ALERTS)))

    assert failing_rules(judge_with(text, tmp_path, exactly_once=True), run) == {DUPLICATE}


@pytest.mark.parametrize("status", [201, 500])
def test_a_line_of_the_file_can_call_a_doubtful_effect_a_replacement(status, tmp_path):
    run = observe(SHOP, partial(row, "declined"), status)

    assert failing_rules(judge_with(APPROVED, tmp_path), run) == {LOSS}
    assert failing_rules(judge_with(APPROVED + "allowed: 201; row orders {status: declined}", tmp_path), run) == set()
