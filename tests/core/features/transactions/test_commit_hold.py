"""The hold with which a backup delays commits."""

import pytest

from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.wire.transactions import ListTransactionsRequest
from tests.support.lab import Lab
from tests.support.transacting import Transactor, visible, with_producer

HOLD_MS_MAX = 2000
STEP_MS = 50


def hold(lab: Lab, duration_ms: int) -> None:
    assert lab.connect().request(ListTransactionsRequest(hold_commits_ms=duration_ms)).error_code == 0


def wait_of_commit(lab: Lab, producer: Transactor, meanwhile=lambda waited_ms: None) -> int:
    """Commit one record, and return how many milliseconds the response took."""
    producer.write(b"a")
    producer.client.send(*producer.ending())
    waited_ms = 0
    while not producer.client.responses_waiting():
        assert waited_ms <= HOLD_MS_MAX
        meanwhile(waited_ms)
        lab.sleep(STEP_MS)
        waited_ms += STEP_MS
    assert producer.client.take().error_code == 0
    return waited_ms


@pytest.mark.parametrize("v2", [False, True])
@pytest.mark.parametrize(("requested_ms", "wait_ms"), [(-1, 0), (0, 0), (500, 500), (2**31 - 1, HOLD_MS_MAX)])
def test_a_commit_waits_until_the_hold_ends(v2: bool, requested_ms: int, wait_ms: int) -> None:
    lab, producer = with_producer(v2)
    hold(lab, requested_ms)

    assert wait_of_commit(lab, producer) == pytest.approx(wait_ms, abs=STEP_MS)
    assert visible(producer.client) == [b"a"]


def test_a_hold_can_be_ended_early() -> None:
    lab, producer = with_producer()
    hold(lab, HOLD_MS_MAX)

    assert wait_of_commit(lab, producer, lambda waited_ms: waited_ms == 300 and hold(lab, 0)) == 300 + STEP_MS


def test_an_abort_is_not_held() -> None:
    lab, producer = with_producer()
    producer.write(b"a")
    hold(lab, HOLD_MS_MAX)

    assert producer.end(commit=False) == 0


def test_a_hold_does_not_make_a_transaction_time_out() -> None:
    lab, producer = with_producer()
    assert producer.init(timeout_ms=1000) == 0
    hold(lab, HOLD_MS_MAX)

    assert wait_of_commit(lab, producer) == pytest.approx(500, abs=STEP_MS)


def test_commits_pass_for_half_of_the_time_however_often_a_hold_is_requested() -> None:
    lab, producer = with_producer()
    prompt_ms = held_ms = 0
    while prompt_ms + held_ms < 4 * HOLD_MS_MAX:
        hold(lab, HOLD_MS_MAX)
        if wait_ms := wait_of_commit(lab, producer, lambda _: hold(lab, HOLD_MS_MAX)):
            held_ms += wait_ms
        else:
            prompt_ms += STEP_MS
            lab.sleep(STEP_MS)

    assert held_ms == pytest.approx(prompt_ms, abs=4 * STEP_MS)


def test_a_producer_that_disconnects_leaves_nothing_behind() -> None:
    lab, producer = with_producer()
    producer.write(b"a")
    hold(lab, HOLD_MS_MAX)
    producer.client.send(*producer.ending())
    waiting = TRANSACTIONS.of(lab.node.broker).commit_hold.waiting
    assert len(waiting) == 1

    producer.client.close()

    assert not waiting
