"""Each aimed fault finds the bug of one twin in the table of services, and the other twin survives it.

The twins that cost most run only before a release, in `tests/long/samples`.
"""

import re

import pytest

from odradek.sim.testing.stores.installation import find_postgres
from tests.sim.testing.databases.cases import require
from tests.sim.testing.verdict.table import verdict

pytestmark = pytest.mark.usefixtures("one_core")

SMALL = "--untraced --nodes 1 --instances 1 --count 18 --partitions 1 --seconds 2 --quiet-seconds 3 --minutes 0"
TWINS = {
    "shutdown": ("stop", r"send \(invoices\) +not tried +(ok|duplicates) +not tried"),
    "refused_call": ("call-refused", r"HTTP call \(POST payments:80/charges\) +not tried +not tried +ok +not tried"),
    "refused_send": ("call-refused", r"send \(invoices\) +not tried +not tried +ok +not tried"),
    "lost_reply": ("call-no-reply", r"database commit \(.*archive in db\) +not tried +not tried +not tried +ok"),
    "slow_call": ("call-slow", r"HTTP call \(POST payments:80/charges\)( +not tried){4} +ok"),
    "bad_input": ("bad-input", r"bad input: +ok"),
}
"""For each service: the fault that shows its bug, and what the verdict says about its correct twin."""
QUICK_TWINS = [("shutdown", True), ("refused_call", True), ("lost_reply", True), ("lost_reply", False)]
QUICK_TWINS += [("slow_call", True), ("bad_input", True)]


def verdict_after(faults, kind, has_bug):
    if kind == "lost_reply":
        require(find_postgres)
    return verdict(kind, has_bug, [*SMALL.split(), "--faults", faults])


def check_twin(kind, has_bug):
    faults, row = TWINS[kind]

    is_right, output = verdict_after(faults, kind, has_bug)

    assert is_right and (has_bug or re.search(row, output)), output


@pytest.mark.parametrize(("kind", "has_bug"), QUICK_TWINS)
def test_the_bug_is_found_and_the_correct_twin_survives_only_what_was_tried(kind, has_bug):
    check_twin(kind, has_bug)


def test_a_slow_reply_meets_two_inputs_even_if_they_are_usually_far_apart():
    options = [*SMALL.split(), "--faults", "call-slow", "--count", "6", "--seconds", "20"]

    is_right, output = verdict("slow_call", True, options)

    assert is_right, output


def test_a_slow_reply_with_no_input_behind_it_does_not_count_as_survived():
    _, output = verdict("slow_call", True, [*SMALL.split(), "--faults", "call-slow", "--count", "1"])

    assert re.search(r"HTTP call \(POST payments:80/charges\)( +not tried){4} +unchecked", output), output


def test_a_stall_behind_an_input_that_cannot_be_parsed_is_a_warning_that_names_it():
    is_right, output = verdict_after("bad-input", "shutdown", has_bug=False)

    warning = r"warning: +the service does not get past a record that cannot be parsed \(orders-0 at 7\).*Error"
    assert is_right and re.search(warning, output), output
