"""These tests check how the mirror compares the settings of two brokers."""

from types import SimpleNamespace

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.settings import change_values, is_same


@pytest.mark.parametrize("spelling", ["compact, delete", "delete,compact"])
def test_a_list_is_the_same_in_any_order_and_with_spaces(spelling: str) -> None:
    assert is_same("compact,delete", spelling)


def test_a_fraction_is_the_same_with_further_zeros() -> None:
    assert is_same("0.5", "0.50")


@pytest.mark.parametrize(
    ("value", "other"), [("compact", "compact,delete"), (str(2**63 - 1), str(2**63 - 2)), ("a.b", "a.c"), (None, "")]
)
def test_other_values_differ(value: str | None, other: str) -> None:
    assert not is_same(value, other)


@pytest.mark.parametrize(
    ("invalid", "expected"),
    [("max.message.bytes", ["cleanup.policy", "retention.ms"]), ("cleanup.policy", ["max.message.bytes"])],
)
def test_an_invalid_setting_holds_back_only_those_that_depend_on_it(invalid, expected):
    values = {"cleanup.policy": "compact", "retention.ms": "1", "max.message.bytes": "1"}
    script = change_values(SimpleNamespace(anywhere=lambda lane, request: request), "lane", {"orders": values})
    changed = []

    def respond(request):
        names = [config.name for config in request.resources[0].configs]
        code = ErrorCode.INVALID_CONFIG if invalid in names else 0
        changed.extend([] if code else names)
        return SimpleNamespace(responses=[SimpleNamespace(resource_name="orders", error_code=code, error_message="")])

    try:
        requests = next(script)
        while True:
            requests = script.send(list(map(respond, requests)))
    except StopIteration as end:
        failures = end.value

    assert (changed, list(failures)) == (expected, ["orders"])
