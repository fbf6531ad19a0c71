"""How often an API was requested, and which of its calls are timed."""

import pytest

from odradek.core.connections.served import STRIDE_MAX, TIMED_PER_SECOND, ServedApi
from odradek.core.types import MS


def timed(api: ServedApi, requests: int, per_second: int) -> int:
    """How many of so many requests are timed when they come at this rate."""
    found = 0
    for number in range(requests):
        api.calls_until_timed -= 1
        if not api.calls_until_timed:
            found += 1
            api.time_next(number * 1000 * MS // per_second)
    return found


def test_every_request_is_counted() -> None:
    api = ServedApi(0, 9, None, None)
    assert api.count == 0
    for requests, total in ((1, 1), (9, 10), (5000, 5010)):
        timed(api, requests, 20_000)
        assert api.count == total


@pytest.mark.parametrize("per_second", [1, 20, TIMED_PER_SECOND])
def test_every_call_is_timed_while_requests_are_rare(per_second: int) -> None:
    assert timed(ServedApi(0, 9, None, None), 200, per_second) == 200


@pytest.mark.parametrize("per_second", [1_000, 20_000, 200_000])
def test_about_as_many_calls_are_timed_in_a_second_however_many_requests_there_are(per_second: int) -> None:
    api = ServedApi(0, 9, None, None)
    timed(api, per_second, per_second)
    assert TIMED_PER_SECOND // 3 < timed(api, 3 * per_second, per_second) / 3 < 3 * TIMED_PER_SECOND


def test_one_of_so_many_requests_is_timed_at_least() -> None:
    api = ServedApi(0, 9, None, None)
    timed(api, 100_000, 1_000_000_000)
    assert 0 < api.calls_until_timed < 2 * STRIDE_MAX


def test_after_a_burst_the_next_call_can_be_timed_and_the_count_stays() -> None:
    served = ServedApi(0, 7, None, None)
    for now in range(0, 5_000_000, 1000):
        served.calls_until_timed -= 1
        if not served.calls_until_timed:
            served.time_next(now)
    assert served.calls_until_timed > 1

    served.time_soon()

    assert (served.calls_until_timed, served.count) == (1, 5000)
