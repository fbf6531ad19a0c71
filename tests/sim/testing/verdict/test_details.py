"""The approved file holds a system to the details of its outcomes, and a refusal in a body is no loss.

As in `test_outcomes.py`, a system is a function from an order and its serial number to its effects.
"""

from functools import partial

import pytest

from odradek.sim.testing.command.setup.approvals import read_approvals
from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.command.verdict.coverage import Coverage
from odradek.sim.testing.command.verdict.outcome_table import OutcomeTable
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Demands, Kind, References, Response, Target
from odradek.sim.testing.judging.totals import Equation, solved
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME
from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.scenarios.runs import Run
from tests.sim.testing.verdict.test_judge import ALL, FRESH
from tests.sim.testing.verdict.test_outcomes import (
    CANCELLED,
    CANCELS,
    CHARGED,
    CHARGES,
    NOTHING,
    ORDER_ROWS,
    PAID,
    REQUESTS,
    SHOP,
    TOTALS,
    all_of,
    failing_rules,
    judge_of,
    observe,
    row,
    writes,
)
from tests.sim.testing.verdict.test_rules import BY_PARTITION, KILL, result_of, verdict


def event(target, **changes):
    def effects(order, serial):
        fields = {"order_id": serial, "sum": order["amount"], "tax": order["amount"] / 5, "at": next(FRESH)}
        return [(target, fields | {name: change(order) for name, change in changes.items()})]

    return effects


def counts(order, serial):
    return [(TOTALS, order["customer"])]


SYSTEM = all_of(CHARGED, event(PAID), counts)
COMPENSATES = all_of(partial(row, "cancelled"), event(CANCELLED))


def approve(path, judge, *observations):
    runs = [Run(seed, KILL, result=result_of(judge, run)) for seed, run in enumerate(observations)]
    OutcomeTable(Findings(runs, summary=Coverage(judge, {}))).approve(str(path))
    return read_approvals(str(path))


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("approved") / "shop.outcomes"
    approve(path, judge_of(SYSTEM, approves=True), observe(SYSTEM, COMPENSATES), observe(SYSTEM, NOTHING, 500))
    return path


def test_the_file_says_what_each_effect_carries_and_each_outcome_adds(file):
    lines = [line.removeprefix("each:    ") for line in file.read_text().splitlines() if line.startswith("each:")]

    paid = "201; row orders {status: paid}; POST pay/charges; topic paid"
    assert {
        "POST pay/charges [occurs once; has order_id]",
        "row orders {status: paid} [occurs once; carries customer; has at, id, status]",
        "topic cancelled [carries amount as sum]",
        "201; row orders {status: cancelled}; topic cancelled [adds 0 to total in row totals]",
        f"{paid} [responds with id; adds amount to total in row totals]",
    } <= set(lines), lines


COMMITS = {
    "nothing": (SYSTEM, ""),
    "a new field": (all_of(CHARGED, event(PAID, channel=lambda _: "web"), counts), ""),
    "a second charge": (all_of(SYSTEM, writes(CHARGES)), "'POST pay/charges' no longer occurs once. It occurs 2 times"),
    "a field vanishes": (all_of(CHARGED, event(PAID, at=lambda _: None), counts), "'topic paid' no longer has at"),
    "a copy changes": (all_of(CHARGED, event(PAID, sum=lambda _: 0), counts), "no longer carries amount as sum"),
    "a formula changes": (
        all_of(CHARGED, event(PAID, tax=lambda order: order["amount"] / 4), counts),
        "no longer computes tax as 20 for input",
    ),
    "a total counts twice": (all_of(SYSTEM, counts), "It adds 2 * amount to total in row totals"),
}


@pytest.mark.parametrize("name", COMMITS)
def test_a_commit_fails_without_any_fault_if_it_breaks_a_detail(name, file):
    system, text = COMMITS[name]

    code, report = verdict(judge_of(system, approvals=read_approvals(str(file))), observe(system))

    assert (code, text in report) == (2 if text else 0, True), report


@pytest.mark.parametrize(
    ("seventh", "status", "rules"),
    [
        (COMPENSATES, 201, set()),
        (all_of(COMPENSATES, counts), 201, {NEW_OUTCOME}),
        (CANCELS, 201, {NEW_OUTCOME}),
        (NOTHING, 500, set()),
        (counts, 500, {NEW_OUTCOME}),
    ],
    ids=["compensated", "keeps its share", "lacks its payload", "refused", "refused but counted"],
)
def test_an_outcome_that_only_faults_produce_keeps_its_details(seventh, status, rules, file):
    judge = judge_of(SYSTEM, approvals=read_approvals(str(file)))

    assert failing_rules(judge, observe(SYSTEM, seventh, status)) == rules


@pytest.mark.parametrize(("entry", "rules"), [("", {NEW_OUTCOME}), ("allowed: wrong total in row totals", set())])
def test_a_total_that_counts_a_repetition_breaks_a_detail_unless_it_is_approved(entry, rules, file, tmp_path):
    (tmp_path / "shop.outcomes").write_text(f"{file.read_text()}[all inputs together]\n{entry}")
    judge = judge_of(SYSTEM, approvals=read_approvals(str(tmp_path / "shop.outcomes")))
    run = observe(SYSTEM, all_of(COMPENSATES, counts))._replace(redelivered=frozenset([1]))

    assert failing_rules(judge, run) == rules


def test_a_second_approval_replaces_a_broken_fact_and_keeps_the_comment(file, tmp_path):
    copy = tmp_path / "shop.outcomes"
    copy.write_text(file.read_text().replace("has order_id]", "has order_id]  # Ours."))
    system, _ = COMMITS["a second charge"]

    approve(copy, judge_of(system, approvals=read_approvals(str(copy)), approves=True))

    expected = file.read_text().replace("once; has order_id]", "2 times; has order_id]  # Ours.")
    assert copy.read_text() == expected


def test_an_output_that_can_no_longer_be_checked_needs_a_line_of_its_own(tmp_path):
    def noting(text):
        return all_of(SHOP, lambda order, _: [(Target("the table notes", False), {"text": text(order)})])

    path = tmp_path / "shop.outcomes"
    approvals = approve(path, judge_of(noting(lambda order: order["customer"]), approves=True))
    varies = all_of(SHOP, lambda order, _: [(Target("the table notes", False), {"at": next(FRESH)})] * (order["n"] < 2))

    code, report = verdict(judge_of(varies, approvals=approvals))
    assert (code, "row notes; not checked" in report) == (2, True), report

    approvals = approve(path, judge_of(varies, approvals=approvals, approves=True))
    assert verdict(judge_of(varies, approvals=approvals), observe(varies))[0] == 0


@pytest.mark.parametrize(("fans_out", "fact"), [(False, "carries items"), (True, "occurs once for each items")])
def test_a_commit_that_keeps_only_the_first_item_of_a_list_fails(fans_out, fact, tmp_path):
    def items(n):
        return [f"item-{number}" for number in range(1 + n % 3)]

    def judge(kept, **demands):
        def system(order, serial):
            own = items(order["n"])[:kept]
            return [(PAID, {"order_id": serial, "items": part}) for part in (own if fans_out else [own])]

        inputs = [own._replace(fields=own.fields | flattened(value={"items": items(own.number)})) for own in REQUESTS]
        runs = (observe(system, indexes=indexes) for indexes in (ALL, BY_PARTITION, thinned(REQUESTS)))
        return Judge(inputs, References(*runs), Demands(**demands))

    approvals = approve(tmp_path / "shop.outcomes", judge(3, approves=True))

    assert verdict(judge(3, approvals=approvals))[0] == 0
    assert f"no longer {fact}" in verdict(judge(1, approvals=approvals))[1]


@pytest.mark.parametrize(
    ("notation", "code"),
    [("2023-11-14 19:13:{:02}.4+00", 0), ("2023-11-14T20:13:{:02}.400+01:00", 0), ("2023-11-14 22:13:{:02}+00", 2)],
)
def test_a_commit_may_change_the_notation_of_a_time_but_not_the_time(notation, code, tmp_path):
    def judge(stored, **demands):
        system = event(PAID, placed=lambda order: stored.format(order["n"] % 60))
        times = [flattened(value={"placed": f"2023-11-14T19:13:{own.number % 60:02}.400Z"}) for own in REQUESTS]
        inputs = [own._replace(fields=own.fields | time) for own, time in zip(REQUESTS, times, strict=True)]
        runs = (observe(system, indexes=indexes) for indexes in (ALL, BY_PARTITION, thinned(REQUESTS)))
        return Judge(inputs, References(*runs), Demands(**demands))

    approvals = approve(tmp_path / "shop.outcomes", judge("2023-11-14 19:13:{:02}.4", approves=True))

    exit_code, text = verdict(judge(notation, approvals=approvals))
    assert (exit_code, "no longer carries placed" in text) == (code, code == 2), text


def judge_with_stored(words, system, **demands):
    runs = (observe(system, indexes=indexes) for indexes in (ALL, BY_PARTITION, thinned(REQUESTS)))
    return Judge(
        REQUESTS, References(*(run._replace(stored_words=frozenset(words)) for run in runs)), Demands(**demands)
    )


def numbered(name, number):
    return lambda order, serial: [(ORDER_ROWS, {"id": serial, name: number})]


@pytest.mark.parametrize(
    ("name", "number", "rules"), [("status", 1, {LOSS}), ("step", 1, {LOSS}), ("step", 3, {DUPLICATE})]
)
def test_a_number_is_a_state_by_its_name_or_if_rows_pass_through_it(name, number, rules):
    judge = judge_with_stored([f"{name}=1", f"{name}=2"], numbered(name, 2))
    run = observe(numbered(name, 2), numbered(name, number))._replace(redelivered=frozenset([7]))

    assert failing_rules(judge, run) == rules


def test_a_commit_that_leaves_all_rows_in_their_first_state_fails(tmp_path):
    judge = judge_with_stored(["step=1", "step=2"], numbered("step", 2), approves=True)
    approvals = approve(tmp_path / "shop.outcomes", judge)

    code, report = verdict(judge_with_stored(["step=1"], numbered("step", 1), approvals=approvals))

    assert (code, "no longer sets step to 2. It sets step to 1" in report) == (2, True), report


@pytest.mark.parametrize(
    ("body", "seventh", "kind"),
    [
        ({"errors": [{"message": "Please retry"}]}, NOTHING, Kind.NEW),
        ({"id": 8, "error": "no luck"}, NOTHING, Kind.NEW),
        ({"ok": False}, NOTHING, Kind.NEW),
        ({"errors": ["no luck"]}, CHARGED, Kind.LOSS),
        ({"errors": ["no luck"]}, SHOP, Kind.NEW),
        ({"queued": True}, NOTHING, Kind.LOSS),
        ({"id": None}, NOTHING, Kind.LOSS),
        ({"id": 8, "cached": True}, NOTHING, Kind.LOSS),
    ],
)
def test_a_request_that_is_refused_in_its_body_has_all_effects_or_none(body, seventh, kind):
    run = observe(SHOP, seventh)
    run.responses[7] = (Response(201, b"{}", True, flattened(body=body)),)

    assert judge_of(SHOP).assess(run).outcomes[7].kind is kind


@pytest.mark.parametrize(
    ("equations", "factors"),
    [
        ([({"a": 1, "b": 2}, 5), ({"a": 2, "b": 1}, 4), ({"a": 3}, 3)], {"a": 1, "b": 2}),
        ([({"a": 1, "b": 1}, 5), ({"c": 2}, 4)], {"c": 2}),
        ([({"a": 1}, 1), ({"a": 2}, 3)], None),
    ],
)
def test_only_the_factors_that_the_equations_determine_are_known(equations, factors):
    assert solved([Equation(*equation) for equation in equations]) == (factors and pytest.approx(factors))


@pytest.mark.parametrize(
    ("line", "message"),
    [("topic b", "ends with its facts"), ("topic b [keeps id]", "begins with one of"), ("topic b [adds 1]", "no fact")],
)
def test_a_damaged_detail_is_refused_with_its_line(line, message, tmp_path):
    (tmp_path / "shop.outcomes").write_text(f"[topic a]\neach: {line}")

    with pytest.raises(ValueError, match=f"line 2: .*{message}"):
        read_approvals(str(tmp_path / "shop.outcomes"))
