"""Responses that refuse a request."""

import pytest

from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.wire.frames import decode_response, encode_response, payload
from odradek.core.wire.refusal import refusal
from odradek.core.wire.registry import APIS
from odradek.sim.clients.contents import filled
from tests.support.exchanges import produced, production
from tests.support.secured import CODELESS, codes


@pytest.mark.parametrize("key", sorted(CLIENT_APIS | CONTROLLER_APIS))
def test_the_code_reaches_the_client_in_every_version(key):
    for version in range(APIS[key].lowest, APIS[key].highest + 1):
        made = refusal(filled(APIS[key].request, version), version, 31, "why")
        if hasattr(made, "throttle_time_ms"):
            made.throttle_time_ms = 5
        _, told = decode_response(key, version, memoryview(payload(encode_response(key, version, 1, made))))
        assert codes(told) == (set() if (key, version) in CODELESS else {31}), version


def test_a_refused_partition_has_its_number_and_no_offset():
    told = produced(refusal(production("t", b"", 7), 9, 29, "why"))
    assert (told.index, told.base_offset, told.error_message) == (7, -1, "why")
