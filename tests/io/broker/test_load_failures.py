"""Which failed loads of certificates, keys and passwords a node reports to the health check."""

import pytest

from odradek.core.config.setting import ConfigError
from odradek.core.events import LoadsFailing
from odradek.io.base.oauth import ProviderUnavailable
from odradek.io.broker.network.load_failures import SETTLE_S, LoadFailures, NeedsRestart

DAMAGED = ConfigError("ssl.key.location", "it is damaged")


def test_a_lasting_failure_is_reported_once_and_ends_with_a_load():
    failures = LoadFailures()
    failures.failed("source", "SSL", ConfigError("ssl.key.location", "it is missing"), 0)
    failures.failed("source", "SSL", DAMAGED, SETTLE_S - 1)

    assert failures.changed_report(SETTLE_S) == LoadsFailing((("SSL", "ssl.key.location", "it is damaged"),))
    assert failures.changed_report(SETTLE_S + 1) is None
    failures.loaded("source")
    assert failures.changed_report(SETTLE_S + 2) == LoadsFailing()


def test_files_that_are_replaced_a_moment_apart_are_never_reported():
    failures = LoadFailures()
    for renewed_at in (0, 100):
        failures.failed("source", "SSL", DAMAGED, renewed_at)
        assert failures.changed_report(renewed_at + SETTLE_S / 2) is None
        failures.loaded("source")


@pytest.mark.parametrize("kind", [NeedsRestart, ProviderUnavailable])
def test_a_failure_that_would_not_stop_a_start_is_not_reported(kind):
    failures = LoadFailures()
    failures.failed("source", "SSL", kind("setting", "why"), 0)

    assert failures.changed_report(SETTLE_S) is None
