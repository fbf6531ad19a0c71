"""A small replicated record stays cheap. `record_cost.py` lists the functions that it costs."""

from tests.exhaustive.record_cost import bytecodes_for_a_record

BYTECODES_MAX = 27_800
"""This is 3 % above the count with CPython 3.14."""


def test_a_record_of_the_load_fixed_costs_a_bounded_number_of_bytecodes():
    total = bytecodes_for_a_record().total()

    assert BYTECODES_MAX / 2 < total < BYTECODES_MAX
