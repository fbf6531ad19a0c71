"""The settings of tiered topics."""

import pytest

from odradek.core.errors import ErrorCode
from tests.support.exchanges import (
    creation,
)
from tests.support.lab import Lab
from tests.support.tiers import (
    CHECK_MS,
    TIERED,
    tiered_lab,
)


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"cleanup_policy": "compact,delete"}, "only supports topics with cleanup.policy=delete"),
        ({"retention_ms": "5", "local_retention_ms": "6"}, "must not be more than retention.ms property value: 5"),
        ({"retention_bytes": "5", "local_retention_bytes": "-1"}, "must not be -1 as retention.bytes value is set"),
        ({"local_retention_ms": "6", "remote_copy_lag_ms": "7"}, "must not exceed local.retention.ms"),
    ],
)
def test_settings_that_do_not_fit_are_refused(settings, words):
    result = tiered_lab().connect().request(creation("t", **TIERED | settings)).topics[0]
    assert (result.error_code, words in result.error_message) == (ErrorCode.INVALID_CONFIG, True)


def test_tiering_needs_a_store():
    lab = Lab().boot()
    assert "remote.storage.url" in lab.connect().request(creation("t", **TIERED)).topics[0].error_message
    lab.sleep(2 * CHECK_MS)
    assert not lab.node.broker.metadata.image.incarnation
