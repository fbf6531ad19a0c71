"""The judge gives targets their roles, knows what is wrong without faults, and checks an accusation first.

As in `test_judge.py`, a service is a function from orders to effects, and no simulation runs.
"""

from collections import Counter

import pytest

from odradek.sim.testing.command.accusations import CheckingRunner
from odradek.sim.testing.command.setup.approvals import read_approvals
from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.command.verdict.coverage import Coverage
from odradek.sim.testing.command.verdict.verdict import other_targets, verdict_of
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge, first_of_each_sort
from odradek.sim.testing.judging.model import Demands, Observation, References, Role, Target, TrialResult
from odradek.sim.testing.judging.roles import Roles, matches
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, OUTPUT, WRONG_ORDER, WRONG_STATE, Event
from odradek.sim.testing.reporting.exceptions import first_exception
from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.scenarios.runs import Run
from odradek.sim.testing.services.faults import Fault
from tests.sim.testing.verdict.test_judge import ALL, FRESH, INPUTS, ORDERS, TABLE, TOPIC, each, last_rows, running

CHANGELOG = Target("shop-store-changelog", True)
CACHE = Target("the expiring Redis key recent:*", True, True, expires=True)
DEAD_LETTERS = Target("orders.DLT", True)
BY_PARTITION = sorted(ALL, key=lambda n: -(n % 3))
KILL = (Fault(0, "kill", 0, 0, 1000),)


def observation(services, processed, written=ALL):
    """`services` has a function for each target. An effect's key is its field `key`, if it has one."""
    orders = [ORDERS[n] for n in processed]
    effects = {
        target: [flattened(key=effect.get("key"), value=effect) for effect in service(orders)]
        for target, service in services.items()
    }
    twice = frozenset(n for n, count in Counter(processed).items() if count > 1)
    return Observation(effects, {n: (("orders", n % 3), n // 3) for n in written}, redelivered=twice)


def judge_of(services, retimed=BY_PARTITION, **demands):
    runs = ALL, retimed, thinned(INPUTS)
    return Judge(INPUTS, References(*(observation(services, run, run) for run in runs)), Demands(**demands))


def failures(judge, run):
    return {(found.rule, found.target) for found in judge.differences(run) if judge.fails(found)}


def result_of(judge, run):
    differences, outcomes, compared, sightings, roles = judge.assess(run)
    counts = Counter(outcomes.values())
    return TrialResult(
        1, first_of_each_sort(differences), outcomes=counts, compared=compared, sightings=sightings, roles=roles
    )


def verdict(judge, *observations):
    results = [result_of(judge, run) for run in observations]
    runs = [Run(seed, KILL, result=result) for seed, result in enumerate(results)]
    return verdict_of(Findings(runs, summary=Coverage(judge, {})), [])


def keyed(orders):
    return [{"key": order["customer"], "order": order["id"]} for order in orders]


def totals(orders):
    return last_rows(running(orders))


def samples(orders):
    return orders[::7]


@pytest.mark.parametrize(
    ("target", "effect", "role"),
    [
        (TOPIC, {"value": {"id": 1, "error": "none"}}, Role.OUTPUT),
        (Target("payment-failed", True), {"value": {"payment": 1}}, Role.OUTPUT),
        (Target("orders-failed", True), {"value": ORDERS[0]}, Role.DEAD_LETTERS),
        (DEAD_LETTERS, {"value": 1}, Role.DEAD_LETTERS),
        (Target("the table dead_letters", False), {"row": 1}, Role.DEAD_LETTERS),
        (TOPIC, {"headers": {"kafka_dlt-original-topic": "orders"}}, Role.DEAD_LETTERS),
        (TOPIC, {"value": {"error": {"message": "no such field"}}}, Role.DEAD_LETTERS),
        (CHANGELOG, {"value": 1}, Role.BOOKKEEPING),
        (Target("orders-retry-0", True), {"headers": {"kafka_dlt-original-topic": "orders"}}, Role.BOOKKEEPING),
        (Target("the table shop.flyway_schema_history", False), {"row": 1}, Role.BOOKKEEPING),
        (Target("the table processed_messages", False), {"row": 1}, Role.BOOKKEEPING),
        (CACHE, {"key": 1}, Role.BOOKKEEPING),
    ],
)
def test_the_role_of_a_target_is_inferred_and_can_be_overruled(target, effect, role):
    effects = {Target("invoices", True): [flattened(value=1)], target: [flattened(**effect)]}
    plain = Observation(effects, {}, queues=frozenset([Target("orders-retry-0", True)]))

    assert Roles({}, INPUTS, plain).assignments[target].role is role
    assert Roles({target.name: Role.IGNORED, "*": Role.OUTPUT}, INPUTS, plain).targets(Role.IGNORED) == [target]


@pytest.mark.parametrize(
    ("name", "target_name", "expected"),
    [
        ("orders", "the table shop.orders", True),
        ("table orders", "the table orders", True),
        ("table orders", "orders", False),
        ("topic orders", "orders", True),
        ("orders", "shop.orders", False),
        ("orders", "the table old_orders", False),
        ("total:*", "the Redis key total:*", True),
        ("*/charges", "POST pay:80/charges", True),
    ],
)
def test_an_option_names_a_target_by_its_last_words(name, target_name, expected):
    assert matches(name, target_name) == expected


@pytest.mark.parametrize(
    ("services", "roles", "code"),
    [
        ({TOPIC: list, CHANGELOG: samples}, {}, 0),
        ({TOPIC: samples, CHANGELOG: list}, {}, 3),
        ({CHANGELOG: list}, {}, 3),
        ({CHANGELOG: list}, {"*-changelog": Role.OUTPUT}, 0),
        ({TOPIC: samples, DEAD_LETTERS: list}, {}, 3),
        ({TOPIC: samples, TABLE: list}, {}, 0),
        ({TOPIC: samples, TABLE: list}, {"out": Role.OUTPUT}, 3),
        ({TOPIC: list}, {"out": Role.IGNORED}, 3),
        ({CACHE: list}, {}, 0),
        ({}, {}, 0),
    ],
)
def test_a_service_that_writes_passes_only_with_a_checked_output_and_all_named_ones(services, roles, code):
    assert verdict(judge_of(services, roles=roles), observation(services, ALL))[0] == code


def test_a_loss_in_bookkeeping_is_a_note_and_bookkeeping_excuses_no_loss():
    judge = judge_of({TOPIC: list, CACHE: list})
    without_entry = observation({TOPIC: list, CACHE: lambda orders: orders[1:]}, ALL)
    only_in_changelog = observation({TOPIC: lambda orders: orders[1:], CACHE: list, CHANGELOG: list}, ALL)

    assert failures(judge, without_entry) == set()
    assert "note:        the expiring Redis key recent:*, in 1 of 1 run," in verdict(judge, without_entry)[1]
    assert failures(judge, only_in_changelog) == {(LOSS, TOPIC)}


def test_a_dead_letter_counts_even_if_the_service_reads_it_again():
    run = observation({TOPIC: lambda orders: orders[1:], DEAD_LETTERS: lambda orders: orders[:1]}, ALL)

    assert failures(judge_of({TOPIC: list}), run._replace(queues=frozenset([DEAD_LETTERS]))) == set()


@pytest.mark.parametrize(
    ("processed", "is_wrong"),
    [([6, 0, *ALL[1:6], *ALL[7:]], True), ([6, *ALL], False), ([1, 0, *ALL[2:]], False), (ALL[:20] + ALL[5:], False)],
    ids=["one key", "a failed write and its repetition", "two keys", "a redelivery"],
)
def test_a_wrong_order_within_a_key_is_named_and_fails_only_under_strict(processed, is_wrong):
    run = observation({TOPIC: keyed}, processed)

    assert failures(judge_of({TOPIC: keyed}), run) == set()
    assert ("wrong order:" in verdict(judge_of({TOPIC: keyed}), run)[1]) == is_wrong
    assert failures(judge_of({TOPIC: keyed}, strict=True), run) == ({(WRONG_ORDER, TOPIC)} if is_wrong else set())


@pytest.mark.parametrize(("strict", "code"), [(False, 0), (True, 2)])
def test_a_wrong_order_without_faults_is_not_taken_for_intent(strict, code):
    result, text = verdict(judge_of({TOPIC: keyed}, ALL[::-1], strict=strict))

    assert (result, "order-11 has overtaken order-5" in text) == (code, True)


def test_records_without_a_key_have_no_order():
    assert judge_of({TOPIC: list}, ALL[::-1]).flaws == {}


def loses_updates(orders):
    """Of two neighbours with one key, only the second counts, as if both had read the same old total."""
    following = [*orders[1:], {"customer": None}]
    return totals(
        [order for order, other in zip(orders, following, strict=True) if order["customer"] != other["customer"]]
    )


@pytest.mark.parametrize(
    ("service", "retimed"), [(last_rows, ALL[::-1]), (loses_updates, sorted(ALL, key=lambda n: (n // 12, n % 6)))]
)
def test_a_race_on_a_row_is_named_in_place_of_not_checked(service, retimed):
    judge = judge_of({TABLE: service}, retimed)

    code, text = verdict(judge)

    assert list(judge.flaws) == [(WRONG_STATE, TABLE)]
    assert (code, text[:5], "not checked" in text) == (3, "race:", False)


@pytest.mark.parametrize("field", ["at", "took_ms"])
def test_a_time_in_a_row_is_no_race(field):
    def service(orders):
        return [row | {field: next(FRESH) if field == "at" else 100 + next(FRESH) % 97} for row in totals(orders)]

    assert judge_of({TABLE: service}).flaws == {}


@pytest.mark.parametrize(("service", "is_inflated"), [(totals, True), (list, False)])
def test_a_total_that_counts_an_input_twice_is_no_harmless_duplicate(service, is_inflated):
    run = observation({TABLE: service}, [*ALL, 59])

    assert bool(failures(judge_of({TABLE: service}), run)) == is_inflated
    assert failures(judge_of({TABLE: service}, exactly_once=True), run) == {(DUPLICATE, TABLE)}


def test_an_approved_wrong_total_passes_unless_duplicates_are_forbidden(tmp_path):
    run = observation({TABLE: totals}, [*ALL, 59])
    file = tmp_path / "shop.outcomes"
    file.write_text("[all inputs together]\nallowed: wrong total in row out\n")
    approvals = read_approvals(str(file))
    judge = judge_of({TABLE: totals}, approvals=approvals, strict=True)

    assert failures(judge, run) == failures(judge_of({TABLE: totals}, approves=True), run) == set()
    assert "wrong total:" in verdict(judge_of({TABLE: totals}, approves=True), run)[1]
    assert failures(judge_of({TABLE: totals}, approvals=approvals._replace(allowed=frozenset())), run)
    assert failures(judge_of({TABLE: totals}, approvals=approvals, exactly_once=True), run)


class ScriptedRunner:
    """This runner judges the observation that `observation_of` returns for each run."""

    can_repeat = True
    scenario = None

    def __init__(self, judge, observation_of):
        self.judge = judge
        self.observation_of = observation_of
        self.batches = []

    def results(self, runs):
        self.batches.append(runs)
        for run in runs:
            result = result_of(self.judge, self.observation_of(run))
            yield run._replace(failure="failed" * any(map(self.judge.fails, result.differences)), result=result)


@pytest.mark.parametrize("loses", [False, True])
def test_a_field_that_differs_without_faults_too_is_dropped_and_the_rest_is_judged_again(loses):
    def with_duration(duration):
        return {TABLE: lambda orders: [row | {"duration": duration(orders)} for row in totals(orders)]}

    judge = judge_of(with_duration(len))  # In the references, the duration happens to grow with the input.
    runner = ScriptedRunner(
        judge, lambda run: observation(with_duration(lambda _: 7), ALL[loses and bool(run.faults) :])
    )

    (run,) = CheckingRunner(runner, judge, print).results([Run(0, KILL)])

    assert [found.paths for found in run.result.differences] == [("value.total",)] * loses
    assert list(Coverage(judge, {}).unchecked) == ["duration in the table out"]


def test_the_control_and_the_late_repetition_of_a_loss_are_started_together():
    judge = judge_of({TOPIC: list})
    runner = ScriptedRunner(judge, lambda run: observation({TOPIC: lambda orders: orders[len(run.faults) :]}, ALL))

    (run,) = CheckingRunner(runner, judge, print).results([Run(0, KILL)])

    _, (control, late) = runner.batches
    assert run.failure
    assert (control.faults, list(control.arguments)) == ((), ["control_s"])
    assert (late.faults, late.arguments) == (KILL, {"waits_an_hour": True})


def test_effects_that_are_missing_without_faults_too_give_neither_an_accusation_nor_a_pass():
    judge = judge_of({TOPIC: list, TABLE: list})
    runner = ScriptedRunner(judge, lambda run: observation({TOPIC: lambda orders: orders[1:], TABLE: list}, ALL))

    runs = list(CheckingRunner(runner, judge, print).results([Run(0, KILL)]))

    code, text = verdict_of(Findings(runs, summary=Coverage(judge, {})), [])
    assert (runs[0].failure, code) == ("", 3)
    assert "not checked: out: even without faults, the record order-0 never reached out" in text


def test_the_judge_of_the_second_round_keeps_what_the_first_has_found():
    services = {TOPIC: keyed, TABLE: list}
    first = judge_of(services, ALL[::-1])
    first.withdraw(first.differences(observation(services | {TABLE: lambda orders: orders[1:]}, ALL)))
    second = judge_of(services)

    second.inherit(first)

    assert (list(second.flaws), second.checked) == ([(WRONG_ORDER, TOPIC)], [TOPIC])
    assert Coverage(second, {}).unchecked == Coverage(first, {}).unchecked


def test_a_failing_target_does_not_hide_the_others():
    third = Target("third", True)
    services = {TOPIC: each(dict), TABLE: list, third: list}
    judge = judge_of(services)

    def observation_of(run):
        losing = {0: TOPIC, 2: TABLE}.get(run.seed) if run.faults else None
        return observation(services | ({losing: lambda orders: orders[1:]} if losing else {}), ALL)

    runner = CheckingRunner(ScriptedRunner(judge, observation_of), judge, print)
    (failure,) = runner.results([Run(0, KILL)])
    runner.judge_other_targets(failure, [Run(seed, KILL) for seed in (1, 2, 3)])

    assert other_targets(Findings([], failure, summary=Coverage(judge, {})))[2:5] == [
        "failed:      out, in seed 0: the record order-0 never reached out",
        "failed:      the table out, in seed 2: the record order-0 never reached the table out",
        "checked:     third, for each of 60 inputs",
    ]


def test_the_root_cause_is_the_last_cause_of_the_first_exception():
    lines = [
        "ERROR the listener has failed",
        "org.example.ListenerException: cannot handle",
        "the record",
        "\tat org.example.Listener.handle",
        "Caused by: java.lang.IllegalStateException: in between",
        "Caused by: java.lang.NumberFormatException: the root",
        "\tSuppressed: java.io.IOException",
        "\tCaused by: java.io.IOException: of the suppressed one",
        "org.example.ListenerException: the next one",
        "Caused by: java.lang.Error: of the next one",
    ]

    found = first_exception([Event(0, "shop-1#1", OUTPUT, line, {}, "") for line in lines])

    assert [event.text for event in found] == [lines[1], lines[5]]
