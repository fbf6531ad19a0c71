"""The tables of EndTxn and InitProducerId."""

from random import Random

import pytest

from odradek.core.errors import Refused
from odradek.core.features.transactions.rules import (
    TxnAddRequest,
    TxnEndRequest,
    TxnInitRequest,
    TxnRequest,
    completed,
    decide,
    fenced,
)
from odradek.core.features.transactions.schema import PREPARED, TxnEntry, TxnState

WAITS = None
ENDS = {  # Commit and abort: in version 1, in version 2, and as retries of version 2.
    TxnState.EMPTY: (48, 48, 48, 0, 90, 90),
    TxnState.ONGOING: (0, 0, 0, 0, 90, 90),
    TxnState.PREPARE_COMMIT: (0, 48, WAITS, WAITS, 0, 48),
    TxnState.PREPARE_ABORT: (48, 0, WAITS, WAITS, 90, 0),
    TxnState.COMPLETE_COMMIT: (0, 48, 48, 0, 0, 48),
    TxnState.COMPLETE_ABORT: (48, 0, 48, 0, 90, 0),
}


def code(entry: TxnEntry, ask: TxnRequest) -> int | None:
    try:
        answer = decide(entry, ask, 0, 100).response
    except Refused as refused:
        return refused.code
    return WAITS if answer is None else answer.code


@pytest.mark.parametrize("state", TxnState)
def test_the_answers_to_end_txn(state: TxnState) -> None:
    entry = TxnEntry(7, 5, 1, state, last_epoch=-1 if state is TxnState.ONGOING else 4)
    kinds = ((5, False), (5, True), (4, True))
    asks = [TxnEndRequest(7, epoch, commit, bumps) for epoch, bumps in kinds for commit in (True, False)]
    assert tuple(code(entry, ask) for ask in asks) == ENDS[state]


def test_a_new_producer_id_after_a_time_out_in_the_last_epoch_postpones_the_expiry() -> None:
    timed_out = completed(fenced(TxnEntry(7, 100, 1, TxnState.ONGOING), 100, 1000), 1000)

    ruling = decide(timed_out, TxnEndRequest(7, 100, False, True)._replace(fresh_id=8), 5000, 100)

    assert (ruling.entry.producer_id, ruling.entry.updated) == (8, 5000)


@pytest.mark.parametrize(("epoch", "given"), [(5, (7, 6)), (100, (8, 0))])
def test_a_repeated_init_gets_the_same_answer_until_a_new_instance_begins(epoch: int, given: tuple[int, int]) -> None:
    entry = TxnEntry(7, epoch, 1)
    for fresh_id in (8, 9):
        entry, answer = decide(entry, TxnInitRequest(7, epoch, 1, fresh_id), 0, 100)
        assert answer[1:3] == given
    entry, _ = decide(entry, TxnInitRequest(-1, -1, 1), 0, 100)
    assert code(entry, TxnInitRequest(7, epoch, 1)) == code(entry, TxnInitRequest(*given, 1)) == 90


@pytest.mark.parametrize("seed", range(5))
def test_two_instances_never_get_the_same_epoch_and_none_overflows(seed: int) -> None:
    rng, entry, owners = Random(seed), TxnEntry(1, 0, 1), {(1, 0): 0}
    for step in range(2, 3_000):
        if entry.state in PREPARED and rng.random() < 0.5:
            entry = completed(entry, 0)
        elif entry.state is TxnState.ONGOING and rng.random() < 0.2:
            entry = fenced(entry, entry.epoch, 0)
        pair = (-1, -1) if rng.random() < 0.1 else rng.choice(list(owners)[-3:])
        ending = TxnEndRequest(*pair, rng.random() < 0.5, rng.random() < 0.5, step)
        try:
            after, answer = decide(
                entry, rng.choice((TxnInitRequest(*pair, 1, step), TxnAddRequest(*pair, (("t", 0),)), ending)), 0, 2
            )
        except Refused:
            continue
        assert after is None or entry.state not in PREPARED
        entry = after or entry
        assert entry.epoch <= 3
        if answer is not None and answer.producer_id >= 0:
            owner = owners.get(pair, step)
            assert (owners.setdefault(answer[1:3], owner), answer.epoch <= 2) == (owner, True)
    assert len(owners) > 100
