"""A loop that is resumed has the value of the whole loop."""

from itertools import pairwise
from operator import concat
from random import Random

import pytest

from odradek.specs.tla import resume
from odradek.specs.tla.values import FALSE, from_python

RANGE = "Range(f) == {f[i] : i \\in DOMAIN f}\n"

LOOPS = {
    r"Range(q)": lambda q, n: set(q),
    r"\A x \in Range(q) : x # n": lambda q, n: n not in q,
    r"\A i \in 1 .. Len(q) - 1 : q[i] # q[i + 1]": lambda q, n: all(a != b for a, b in pairwise(q)),
    r"{i \in DOMAIN q : q[i] > n}": lambda q, n: {i for i, x in enumerate(q, 1) if x > n},
    r"{q[i] + Len(q) - i : i \in 1 .. Len(q)}": lambda q, n: {x + i for i, x in enumerate(reversed(q))},
    r"[k \in 1 .. 2 |-> SelectSeq(q, LAMBDA x : x > n + k)]": lambda q, n: [
        [x for x in q if x > n + k] for k in (1, 2)
    ],
    r"LET m == n + 1 IN {x + m : x \in Range(q)}": lambda q, n: {x + n + 1 for x in q},
    r"{x \in Range(q) : Above(x)}": lambda q, n: {x for x in q if x > n},
}


@pytest.mark.parametrize("text", LOOPS)
def test_a_loop_follows_a_sequence_that_grows_shrinks_and_changes(spec_of, text):
    spec = spec_of(f"{RANGE}Above(x) == \\E k \\in 1 .. 20 : x = n + k\nAnswer == {text}", ("q", "n"))
    chance, q, n = Random(text), (0,), 5
    for _ in range(1000):
        at, new = chance.randint(1, len(q)), chance.randrange(20)
        grown, cut, altered = (*q, new), q[:at], (*q[:at], new, *q[at + 1 :])
        q, n = chance.choices([(grown, n), (cut, n), (altered, n), (q, new), (q, n)], [6, 1, 1, 1, 1])[0]

        assert spec.evaluate("Answer", (q, n)) == from_python(LOOPS[text](q, n))


def test_nothing_is_read_beyond_a_false_element(spec_of):
    spec = spec_of(f"{RANGE}Answer == \\A x \\in Range(q) : x < 5", ("q",))

    assert spec.evaluate("Answer", (tuple(range(9)),)) is FALSE
    assert spec.evaluate("Answer", ((*range(9), "no number"),)) is FALSE


def test_only_new_elements_are_read():
    read = []

    def loop(whole, skip):
        read.extend(whole[skip:])
        return whole[skip:]

    for length in range(resume.LENGTH_MIN, 50):
        assert resume.resumed(tuple(range(length)), (), loop, concat) == tuple(range(length))
    assert read == list(range(49))


def test_the_results_are_bounded():
    for first in range(2 * resume.RESULTS_MAX):
        resume.resumed((first,) * resume.LENGTH_MIN, (), lambda whole, skip: whole[skip:], concat)

    assert len(resume.RESULTS) <= resume.RESULTS_MAX
