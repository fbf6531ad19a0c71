"""The judge compares what can be compared, and accuses no service of what varies by itself.

A service is a function from the orders that it processes to its effects. No simulation runs here.
"""

import hashlib
import itertools
from collections import Counter

import pytest

from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Input, Observation, References, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME, WRONG_STATE

ORDERS = [{"id": f"order-{n}", "n": n, "customer": f"c{n % 6}", "amount": 100 + n % 7} for n in range(60)]
INPUTS = [
    Input("orders", n % 3, n, order["customer"].encode(), b"", (), flattened(value=order), order["id"])
    for n, order in enumerate(ORDERS)
]
ALL = list(range(60))
TOPIC = Target("out", is_append_only=True)
TABLE = Target("the table out", is_append_only=False)
FRESH = itertools.count(10_000)


def observation(target, service, processed, written=ALL):
    effects = [flattened(value=effect) for effect in service([ORDERS[n] for n in processed])]
    twice = frozenset(n for n, count in Counter(processed).items() if count > 1)
    return Observation({target: effects}, {n: (("orders", n % 3), n // 3) for n in written}, redelivered=twice)


def judge_of(target, service):
    runs = ALL, sorted(ALL, key=lambda n: -(n % 3)), thinned(INPUTS)
    return Judge(INPUTS, References(*(observation(target, service, run, run) for run in runs)))


def each(effect):
    return lambda orders: list(map(effect, orders))


def running(orders, sign=1, named=False):
    totals = Counter()
    for order in orders:
        totals[order["customer"]] += sign * order["amount"]
        yield {"customer": order["customer"], "total": totals[order["customer"]], "last": named and order["id"]}


def last_rows(rows):
    return list({row["customer"]: row for row in rows}.values())


def counts(orders):
    customers = [order["customer"] for order in orders]
    return [f"{name}:{customers[: at + 1].count(name)}".encode() for at, name in enumerate(customers)]


def windows(orders):
    sizes = Counter((order["customer"], order["n"] // 20) for order in orders)
    return [{"customer": name, "window": window, "count": size} for (name, window), size in sizes.items()]


def batches(orders, size=7):
    return [orders[at : at + size] for at in range(0, len(orders), size)]


SERVICES = {
    "a time": (TOPIC, each(lambda order: {"order": order["id"], "at": next(FRESH)})),
    "a derived id": (TOPIC, each(lambda order: f"INV{order['n']:05}".encode())),
    "a hashed id": (TOPIC, each(lambda order: hashlib.sha1(order["id"].encode()).hexdigest())),
    "a constant": (TOPIC, each(lambda order: "tick")),
    "a filter": (TOPIC, lambda orders: [order for order in orders if order["n"] % 2]),
    "a fan-out": (TOPIC, lambda orders: [f"{order['id']}-{line}" for order in orders for line in "ab"]),
    "batches": (TOPIC, lambda orders: [{"orders": batch, "size": len(batch)} for batch in batches(orders)]),
    "serial numbers": (TABLE, lambda orders: [{"n": at, "order": order["n"]} for at, order in enumerate(orders)]),
    "running totals": (TOPIC, running),
    "running counts": (TOPIC, counts),
    "totals": (TABLE, lambda orders: last_rows(running(orders))),
    "totals with the last id": (TABLE, lambda orders: last_rows(running(orders, named=True))),
    "a stock": (TABLE, lambda orders: last_rows(running(orders, -1))),
    "one counter": (TABLE, lambda orders: [len(orders)]),
    "windows": (TABLE, windows),
}


@pytest.mark.parametrize("name", SERVICES)
def test_a_loss_and_a_duplicate_are_told_apart_from_another_order(name):
    judge = judge_of(*SERVICES[name])

    def rules(processed):
        return {difference.rule for difference in judge.differences(observation(*SERVICES[name], processed))}

    assert rules(sorted(ALL, key=lambda n: n % 3)) == set()
    assert rules(ALL[:31] + ALL[32:]) == {LOSS}
    assert rules(ALL[:32] + ALL[25:]) == {DUPLICATE}


@pytest.mark.parametrize(
    "service",
    [
        lambda orders: orders[::7],
        lambda orders: [{"count": len(batch), "sum": sum(order["n"] for order in batch)} for batch in batches(orders)],
        lambda orders: [{"alive": True}] * 5,
    ],
    ids=["samples", "summaries of batches", "heartbeats"],
)
def test_what_varies_by_itself_or_ignores_the_input_is_not_checked(service):
    judge = judge_of(TOPIC, service)

    assert (judge.checked, judge.unchecked) == ([], [TOPIC])


@pytest.mark.parametrize("target", [TOPIC, TABLE])
def test_another_explanation_in_a_target_that_few_inputs_reach_is_new_and_no_loss(target):
    def service(why):
        return lambda orders: [{"id": bad["id"], "why": f"{bad['n']} {why}"} for bad in orders if bad["n"] % 5 == 0]

    judge = judge_of(target, service("is invalid"))

    found = judge.differences(observation(target, service("timed out"), ALL[1:]))

    assert {own.input: own.rule for own in found} == dict.fromkeys(ALL[::5], NEW_OUTCOME) | {0: LOSS}


def test_a_missing_effect_is_a_loss_even_if_another_has_grown():
    judge = judge_of(TABLE, lambda orders: [{"id": order["id"], "part": part} for order in orders for part in (10, 20)])
    merged = observation(TABLE, each(lambda order: {"id": order["id"], "part": 30}), ALL)

    assert {found.rule for found in judge.differences(merged)} == {LOSS}


def test_only_the_last_write_of_an_upsert_counts():
    judge = judge_of(TABLE, last_rows)

    assert judge.differences(observation(TABLE, last_rows, ALL[5:] + ALL[40:])) == []
    assert [found.rule for found in judge.differences(observation(TABLE, last_rows, [*ALL, 3]))] == [WRONG_STATE]


def test_a_total_that_a_restart_resets_is_a_loss_although_each_input_has_its_record():
    judge = judge_of(TOPIC, lambda orders: running(orders, named=True))
    restarted = observation(TOPIC, lambda orders: [*running(orders[:30], 1, True), *running(orders[30:], 1, True)], ALL)

    assert {found.rule for found in judge.differences(restarted)} == {LOSS}


def test_the_inputs_of_an_unfilled_batch_are_not_lost():
    def service(orders):
        return orders[: len(orders) // 7 * 7]

    judge = judge_of(TABLE, service)

    assert judge.differences(observation(TABLE, service, ALL[:2] + ALL))[-1].rule == DUPLICATE
    assert [found.input for found in judge.differences(observation(TABLE, service, ALL[1:]))] == [0]


@pytest.mark.parametrize("letter", [ORDERS[0], {"error": "order-0 failed"}, {"partition": 0, "offset": 0}, {"n": 0}])
def test_an_unusual_record_prevents_the_loss_of_its_own_input_unless_it_is_in_a_queue_of_the_service(letter):
    judge = judge_of(TABLE, list)
    run = observation(TABLE, list, ALL[2:])
    run.effects[TOPIC] = [flattened(value=letter)]

    assert [found.input for found in judge.differences(run) if found.rule == LOSS] == [1]
    assert [found.input for found in judge.differences(run._replace(queues=frozenset([TOPIC])))] == [0, 1]
