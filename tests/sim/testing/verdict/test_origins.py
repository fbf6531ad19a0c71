"""The judge follows an input through the ids that services make up for it, which differ in every run."""

import pytest

from odradek.sim.testing.command.trial.trial import thinned
from odradek.sim.testing.judging.fields import flattened
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Observation, References, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS
from tests.sim.testing.verdict.test_judge import ALL, FRESH, INPUTS, ORDERS

ACCEPTED = Target("accepted", True)
PAID = Target("paid", True)
RECEIPTS = Target("the table receipts", False)
DEAD_LETTERS = Target("accepted.DLT", True)


def fresh_id():
    return f"id{next(FRESH):08}"


def observation(written, payments=None, dead=(), make_id=fresh_id):
    """Only the first topic has the id of the input. `payments` says how often an input is paid, if not once."""
    effects = {ACCEPTED: [], PAID: [], RECEIPTS: []}
    instance_id = make_id()
    for n in written:
        order_id = make_id()
        effects[ACCEPTED].append(flattened(value={"reference": ORDERS[n]["id"], "orderId": order_id}))
        if n in dead:
            effects.setdefault(DEAD_LETTERS, []).append(flattened(value={"original": f'{{"orderId":"{order_id}"}}'}))
        for _ in range((payments or {}).get(n, n not in dead)):
            payment_id = make_id()
            effects[PAID].append(flattened(value={"orderId": order_id, "id": payment_id, "instanceId": instance_id}))
            effects[RECEIPTS].append(flattened(row={"payment": payment_id, "status": "sent"}))
    return Observation(effects, {n: (("orders", n % 3), n // 3) for n in written})


def judge_of(make_id=fresh_id):
    return Judge(INPUTS, References(*(observation(run, make_id=make_id) for run in (ALL, ALL, thinned(INPUTS)))))


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, set()),
        ({"payments": {7: 0}}, {(LOSS, 7)}),
        ({"payments": {7: 0, 8: 2}}, {(LOSS, 7), (DUPLICATE, 8)}),
        ({"dead": [7]}, set()),
    ],
)
@pytest.mark.parametrize("make_id", [fresh_id, FRESH.__next__], ids=["texts", "numbers"])
def test_effects_with_only_a_fresh_id_are_compared_for_each_input(changes, expected, make_id):
    differences = judge_of(make_id).differences(observation(ALL, **changes, make_id=make_id))

    for target in (PAID, RECEIPTS):
        assert {(found.rule, found.input) for found in differences if found.target == target} == expected
