"""Patterns for transactional ids, against `re`."""

import re
from random import Random

import pytest

from odradek.core.coordinator.txns.patterns import IdPattern
from odradek.core.errors import Refused

PIECES = (*"aab1.|()*+?^$", "(?:", "[ab]", "[^a]", r"\d", r"\.", "{2}", "{1,2}", "{2,}", "(a|b1)")


def test_what_is_accepted_matches_as_in_re() -> None:
    rng, matched = Random(1), 0
    for _ in range(2_000):
        text = rng.choice(("", "", "(?i)")) + "".join(rng.choices(PIECES, k=rng.randint(1, 6)))
        try:
            ours, theirs = IdPattern(text), re.compile(text)
        except (Refused, re.error):
            continue
        for name in ("".join(rng.choices("aabA1.", k=rng.randint(1, 4))) for _ in range(10)):
            assert ours.matches(name) == bool(theirs.fullmatch(name)), (text, name)
            matched += ours.matches(name)
    assert matched > 300


def test_a_pattern_that_makes_re_backtrack_is_matched_within_the_bound() -> None:
    assert not IdPattern("(a*)*(a|aa)+b").matches("a" * 30_000)


@pytest.mark.parametrize("text", ["(", ")", "[", "*", "\\", r"(a)\1", "(?=a)", "a{3,2}", "(a{999}){999}", "(" * 999])
def test_invalid_and_huge_patterns_are_refused(text: str) -> None:
    with pytest.raises(Refused, match="INVALID_REGULAR_EXPRESSION"):
        IdPattern(text)
