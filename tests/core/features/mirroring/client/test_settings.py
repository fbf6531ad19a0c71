"""These tests check how the mirror compares the settings of two brokers."""

import pytest

from odradek.core.features.mirroring.client.settings import is_same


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
