"""Under each load of `loads.py`, innocent clients are served within their timeout, and the node keeps its target."""

import pytest

from tests.long.memory.loads import LOADS, TARGET_BYTES, run_load

TIMEOUT_S = 2
"""The timeout of the innocent clients. `limits.md` promises this for requests of up to 50 kB."""

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize("name", LOADS)
def test_a_load_delays_no_innocent_client_and_fits_into_the_target(name, has_tls):
    load = LOADS[name]

    outcome = run_load(load, has_tls, TIMEOUT_S)

    print(f"{name}, TLS {has_tls}: {outcome}")
    assert (outcome.producer.failure, outcome.consumer.failure) == (None, None)
    assert outcome.producer.records >= outcome.consumer.records > 10
    assert 0 < outcome.peak_bytes <= TARGET_BYTES
    assert not outcome.has_closed_for_memory
    assert outcome.served.durations_s
    assert (outcome.served.closed, outcome.given_up) == (0, 0)
    if load.successes_min:
        assert outcome.served.errors.total() == outcome.served.errors[0] >= load.successes_min
