"""The rules about what clients of transactions are told."""

import pytest

from odradek.sim.checkers.atomicity import INPUT, OUTPUT, Atomicity, Excuses, Txn, TxnStatus
from odradek.sim.world import Violation, World

IN, OUT = (INPUT, 0), (OUTPUT, 0)


def begun(standing=TxnStatus.OPEN):
    atomicity, txn = Atomicity(World("1"), Excuses()), Txn("t", {IN: ["a", "b"]}, {IN: 7}, standing, {(IN, "a"): 4})
    atomicity.begin(txn)
    return atomicity, txn


@pytest.mark.parametrize("standing", [TxnStatus.OPEN, TxnStatus.ABORTED])
def test_nothing_of_a_transaction_is_visible_unless_its_commit_was_asked_for(standing):
    atomicity, _ = begun(standing)

    with pytest.raises(Violation, match="ReadCommitted"):
        atomicity.read(IN, 4, "a")
    with pytest.raises(Violation, match="OffsetVisibleIffCommitted"):
        atomicity.fetched(IN, 7, [])


def test_one_record_that_was_read_demands_the_others():
    atomicity, _ = begun(TxnStatus.ASKED)
    atomicity.check_atomic({IN: []})
    atomicity.read(IN, 4, "a")

    with pytest.raises(Violation, match="b is not in"):
        atomicity.check_atomic({IN: ["a"]})


def test_a_transaction_below_the_stable_offset_must_not_commit_later():
    atomicity, txn = begun()
    atomicity.stable(IN, 4)
    assert txn.violation_if_committed is None
    atomicity.stable(IN, 5)

    with pytest.raises(Violation, match="stable up to 5"):
        atomicity.committed(txn)


@pytest.mark.parametrize(
    ("output", "why"),
    [(["a>1"], "0 copies of b"), (["a>1", "a>2", "b>2"], "2 copies of a"), (["b>1", "a>1"], "another order")],
)
def test_each_input_has_one_output_in_its_order(output, why):
    atomicity, _ = begun()
    atomicity.exactly_once({IN: ["a", "b"], OUT: ["a>1", "b>2"]})

    with pytest.raises(Violation, match=why):
        atomicity.exactly_once({IN: ["a", "b"], OUT: output})


def test_damage_excuses_an_aborted_read_only_in_its_own_partition():
    atomicity, _ = begun(TxnStatus.ABORTED)
    atomicity.excuses = Excuses(partition=lambda partition: partition == IN)
    atomicity.read(IN, 4, "a")

    atomicity.excuses = Excuses(partition=lambda partition: partition != IN)
    with pytest.raises(Violation, match=r"^ReadCommitted"):
        atomicity.read(IN, 4, "a")
