"""The suite of ordinary tests still runs, with each client and on each peer."""

from tests.bench.suite import cases, clients, trials


def test_each_client_passes_one_test_of_each_kind():
    found = trials.measure(clients.LIBRARIES, ["odradek", "kfake"], trials.QUICK_TESTS)

    assert all(set(trial.steps_s) == set(cases.STEPS) for by_side in found.values() for trial in by_side.values())
    assert len(trials.table(found).splitlines()) == 2 + 2 * len(clients.LIBRARIES)


def test_kafka_starts_with_the_settings_of_testcontainers():
    (by_side,) = trials.measure(["franz-848"], ["kafka"], trials.QUICK_TESTS).values()

    assert set(by_side["kafka"].steps_s) == set(cases.STEPS)
