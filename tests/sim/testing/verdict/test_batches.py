"""The judge compares the items of a batch, so neither its size nor its neighbours change a verdict.

As in `test_judge.py`, no simulation runs. A service turns orders into items, and a *packing* turns some items into the
body of one call.
"""

import json
import re
from random import Random

import pytest

from odradek.sim.testing.command.campaign import has_unconfirmed_ids
from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.command.verdict.coverage import Coverage
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Demands, Observation, References, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME
from tests.sim.testing.verdict import test_outcomes
from tests.sim.testing.verdict.test_judge import ALL, INPUTS, ORDERS, TABLE
from tests.sim.testing.verdict.test_outcomes import failing_rules
from tests.sim.testing.verdict.test_rules import BY_PARTITION, DEAD_LETTERS, verdict

LEDGER = Target("POST ledger:80/invoices", True)
REFERENCES = ALL, BY_PARTITION, thinned(INPUTS)


def lines(items):
    return "".join(f"{json.dumps(item)}\n" for item in items).encode()


def text(items):
    return "\n".join(" ".join(f"{name}={value}" for name, value in item.items()) for item in items).encode()


PACKINGS = {
    "an array": lambda items: json.dumps(items).encode(),
    "lines of JSON": lines,
    "lines of text": text,
    "an envelope": lambda items: {"shop": "tea-1", "invoices": items},
    "nested arrays": lambda items: {"groups": [{"rows": items[:2]}, {"rows": items[2:]}][: 1 + (len(items) > 2)]},
}
array = PACKINGS["an array"]


def invoice(order):
    return {"id": order["id"], "cents": 7 * order["amount"], "account": "DE89", "status": "open"}


def invoices(indexes, seventh=None):
    """`seventh` has the fields that differ in the invoice of order 7."""
    return [invoice(ORDERS[n]) | (seventh if seventh and n == 7 else {}) for n in indexes]


def regrouped(items, randomness, size_max=9):
    batches = []
    while items:
        size = randomness.randint(1, size_max)
        batches.append(items[:size])
        items = items[size:]
    return batches


def in_batches_of(size, items):
    return [items[at : at + size] for at in range(0, len(items), size)]


def run_of(bodies, written=ALL, target=LEDGER):
    return Observation(
        {target: [flattened(body=body) for body in bodies]}, {n: (("orders", n % 3), n // 3) for n in written}
    )


def references_of(service, target=LEDGER):
    return References(*(run_of(service(indexes), indexes, target) for indexes in REFERENCES))


def judge_of(service, target=LEDGER, **demands):
    return Judge(INPUTS, references_of(service, target), Demands(**demands))


def batching(packing, items=invoices):
    randomness = Random(1)
    return lambda indexes, *changes: map(packing, regrouped(items(indexes, *changes), randomness))


RUNS = {
    "as usual": (invoices(ALL), set()),
    "a retry": (invoices(ALL[:20] + ALL[12:]), {DUPLICATE}),
    "a missing item": (invoices(ALL[:7] + ALL[8:]), {LOSS}),
    "a wrong amount": (invoices(ALL, {"cents": 0}), {LOSS}),
    "another constant": (invoices(ALL, {"account": "DE00"}), {NEW_OUTCOME}),
}


@pytest.mark.parametrize("name", PACKINGS)
def test_recorded_effects_get_the_same_verdict_however_they_are_regrouped(name):
    packing = PACKINGS[name]

    def verdicts(randomness, usual_size_max, size_max):
        def bodies(items, size_max):
            return map(packing, regrouped(items, randomness, size_max))

        judge = judge_of(lambda indexes: bodies(invoices(indexes), usual_size_max), strict=True, exactly_once=True)
        runs = [run_of(bodies(items, size_max)) for items, _ in RUNS.values()]
        return [(failing_rules(judge, run), judge.differences(run), verdict(judge, run)) for run in runs]

    one_by_one = verdicts(Random(0), 1, 1)

    expected = [rules for _, rules in RUNS.values()]
    if packing is text:  # A line of text is one value, which depends on the input.
        expected[-1] = {LOSS}
    assert [rules for rules, _, _ in one_by_one] == expected
    for seed, (usual_size_max, size_max) in enumerate([(1, 9), (9, 1), (3, 60), (30, 4)]):
        assert verdicts(Random(seed), usual_size_max, size_max) == one_by_one, seed


@pytest.mark.parametrize("size", [7, 20])
def test_what_describes_a_whole_batch_is_named_and_accuses_no_service(size):
    def packing(items):
        return {"count": len(items), "sum": sum(item["cents"] for item in items), "shop": "tea-1", "items": items}

    judge = judge_of(lambda indexes: map(packing, in_batches_of(size, invoices(indexes))), strict=True)
    run = run_of(batching(packing)(ALL))
    other_shop = run_of(body | {"shop": "tea-2"} for body in batching(packing)(ALL))

    assert judge.differences(run) == []
    assert "not checked: count, sum in POST ledger:80/invoices: that may describe a whole" in verdict(judge, run)[1]
    assert failing_rules(judge, other_shop) == {NEW_OUTCOME}


@pytest.mark.parametrize(
    "packing",
    [
        lambda items: "\n".join(["id,cents", *(f"{item['id']},{item['cents']}" for item in items)]).encode(),
        lambda items: lines(line for item in items for line in ({"index": {"_index": "invoices"}}, item)),
        lambda items: lines(line for item in items for line in ({"index": {"_id": item["id"]}}, item)),
        lambda items: [[item["id"], item["cents"]] for item in items],
        lambda items: "".join(map(json.dumps, items)).encode(),
        lambda items: {"text": json.dumps(items)},
        lambda items: {"rows": items, "tags": ["a", "b"]},
        lambda items: [item | {"id": f"INV{item['id'][6:]:0>5}"} for item in items],
    ],
    ids=[
        "CSV",
        "lines of actions",
        "actions with ids",
        "tuples",
        "objects in a row",
        "JSON in a text",
        "another list",
        "derived ids",
    ],
)
def test_a_wrong_amount_is_found_in_other_forms_of_batch(packing):
    service = batching(packing)
    judge = judge_of(service, strict=True)

    assert failing_rules(judge, run_of(service(ALL))) == set()
    assert [(own.rule, own.input) for own in judge.differences(run_of(service(ALL, {"cents": 0})))] == [(LOSS, 7)]


def test_items_that_have_only_made_ids_are_split_too():
    def observe(indexes, zero=None):
        run = test_outcomes.observe(test_outcomes.CHARGED, indexes=indexes)
        items = [
            {"order_id": serial, "cents": ORDERS[n]["amount"] * (n != zero)} for serial, n in enumerate(indexes, 1)
        ]
        run.effects[LEDGER] = [flattened(body=batch) for batch in regrouped(items, Random(len(indexes) + indexes[0]))]
        return run

    judge = Judge(test_outcomes.REQUESTS, References(*map(observe, REFERENCES)))

    assert [(own.rule, own.input) for own in judge.differences(observe(ALL, zero=7))] == [(LOSS, 7)]


@pytest.mark.parametrize(
    "packing",
    [
        lambda items: "".join(f"<i id='{item['id']}' cents='{item['cents']}'/>" for item in items).encode(),
        lambda items: {"ids": [item["id"] for item in items], "body": [item["cents"] for item in items]},
        lambda items: {"body": {item["id"]: item for item in items}},
    ],
    ids=["XML in one line", "columns", "a map from ids"],
)
def test_what_cannot_be_split_is_named_and_its_loss_is_still_found(packing):
    judge = judge_of(batching(packing), strict=True)
    run = run_of(map(packing, in_batches_of(2, invoices(ALL))))

    assert judge.differences(run) == []
    assert re.search("not checked: body.* in POST ledger:80/invoices", verdict(judge, run)[1])
    assert failing_rules(judge, run_of(batching(packing)(ALL[1:]))) == {LOSS}


@pytest.mark.parametrize("id_field", ["id", "n"])
def test_an_order_with_its_own_lines_stays_one_effect(id_field):
    def service(indexes):
        ids = (ORDERS[n][id_field] for n in indexes)
        return [{"id": own, "lines": [{"order": own, "id": line} for line in (1, 2, 3)]} for own in ids]

    judge = judge_of(service)

    assert len(judge.batches.split(run_of(service(ALL))).effects[LEDGER]) == len(ALL)


def growing_lists(indexes):
    lists = {}
    for order in (ORDERS[n] for n in indexes):
        lists[order["customer"]] = [*lists.get(order["customer"], []), order["id"]]
        yield {"customer": order["customer"], "orders": lists[order["customer"]]}


def last_lists(indexes):
    return {state["customer"]: state for state in growing_lists(indexes)}.values()


@pytest.mark.parametrize(("target", "service"), [(LEDGER, growing_lists), (TABLE, last_lists)])
def test_the_growing_list_of_a_key_stays_one_state(target, service):
    judge = judge_of(service, target, strict=True, exactly_once=True)
    run = run_of(service(ALL), target=target)

    assert (judge.batches.split(run), judge.differences(run)) == (run, [])
    assert "not checked" not in verdict(judge, run)[1]
    assert failing_rules(judge, run_of(service(ALL[1:]), target=target)) == {LOSS}


@pytest.mark.parametrize("packing", [array, lines])
def test_a_batch_that_only_a_fault_causes_is_split(packing):
    judge = judge_of(invoices)
    run = run_of(invoices(ALL[2:]))
    letters = [{"id": "order-0", "status": "late"}, {"id": "order-1", "status": "refused"}]
    run.effects[DEAD_LETTERS] = [flattened(value=packing(letters))]

    outcomes = judge.assess(run).outcomes

    assert [str(outcomes[n].outcome) for n in (0, 1)] == [
        f"topic orders.DLT {{status: {own['status']}}}" for own in letters
    ]


def test_digits_do_not_stand_in_for_a_whole_id_that_cannot_be_confirmed():
    def service(indexes):
        return [ORDERS[n] | {"n": None, "customer": f"c-{n % 5}"} for n in indexes[: len(indexes) // 50 * 50]]

    judge = judge_of(service)

    assert (judge.checked, has_unconfirmed_ids(judge, LEDGER)) == ([], True)
    assert Coverage(judge, {}).obstacle == "No output could be checked."
