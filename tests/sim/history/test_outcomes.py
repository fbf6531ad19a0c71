"""An independent copy of the frozen table of errors: a change here is a change of what counts as a lost write."""

import pytest

from odradek.sim.history.outcomes import ALWAYS_REFUSED, NEVER_SENT, REFUSED_THIS_TIME, outcome


@pytest.mark.parametrize(
    "error",
    [
        *("NOT_LEADER_OR_FOLLOWER", "REQUEST_TIMED_OUT", "NETWORK_EXCEPTION", "UNKNOWN_SERVER_ERROR"),
        *("NOT_ENOUGH_REPLICAS_AFTER_APPEND", "KAFKA_STORAGE_ERROR", "CONCURRENT_TRANSACTIONS", "no such name"),
    ],
)
def test_what_may_have_been_applied_is_info_even_at_the_first_attempt(error: str) -> None:
    assert outcome(error, tried_once=True) == "info"


@pytest.mark.parametrize(
    "error",
    [
        *("TOPIC_AUTHORIZATION_FAILED", "INVALID_PRODUCER_EPOCH", "INVALID_TOPIC_EXCEPTION", "NOT_CONTROLLER"),
        *("OUT_OF_ORDER_SEQUENCE_NUMBER", "PRODUCER_FENCED", "UNKNOWN_TOPIC_OR_PARTITION", "BROKER_NOT_AVAILABLE"),
        *("INVALID_TXN_STATE", "PARTITIONS_LOST", "PARTITIONS_REVOKED"),
    ],
)
def test_what_jepsen_holds_for_refused_is_fail_at_the_only_attempt(error: str) -> None:
    assert outcome(error, tried_once=True) == "fail"


@pytest.mark.parametrize("error", sorted(REFUSED_THIS_TIME))
def test_a_refusal_of_a_client_that_retries_says_nothing_of_its_earlier_attempts(error: str) -> None:
    assert outcome(error) == "info"


@pytest.mark.parametrize("error", sorted(ALWAYS_REFUSED | NEVER_SENT))
def test_a_refusal_of_the_bytes_themselves_is_fail_however_often_it_was_tried(error: str) -> None:
    assert outcome(error) == "fail"


def test_no_error_is_ok() -> None:
    assert outcome(None) == outcome("NONE") == "ok"


def test_an_error_stands_in_one_list_only() -> None:
    assert not ALWAYS_REFUSED & REFUSED_THIS_TIME
    assert not NEVER_SENT & (ALWAYS_REFUSED | REFUSED_THIS_TIME)


def test_the_table_is_as_it_was_reviewed() -> None:
    assert (len(ALWAYS_REFUSED), len(REFUSED_THIS_TIME), len(NEVER_SENT)) == (13, 18, 5)
