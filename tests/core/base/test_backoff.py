from odradek.core.base.backoff import ExponentialBackoff


def test_pauses_double_up_to_the_maximum():
    backoff = ExponentialBackoff(first_ms=100, max_ms=500)

    assert [backoff.after(last) for last in (0, 100, 200, 400, 500)] == [100, 200, 400, 500, 500]
    assert [backoff.pause_ms(retries) for retries in (0, 1, 2, 3, 10**12)] == [100, 200, 400, 500, 500]
