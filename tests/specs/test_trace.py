"""Traces: written, read, and judged line by line."""

import json

import pytest

from odradek.specs.checker.notation import from_json, to_json
from odradek.specs.checker.trace import TraceError, header, line, validate
from odradek.specs.tla.values import FALSE, TRUE, ModelValue, from_python, function, record, show

VALUES = [
    0,
    "a",
    TRUE,
    FALSE,
    (),
    (1, (2,)),
    frozenset(),
    frozenset({1, "a", (2,)}),
    record(a=1, b={2}),
    function({3: 4, 5: (6,)}),
    function({"$set": 1, "x": 2}),
    ModelValue("m"),
    function({ModelValue("m"): TRUE}),
]


@pytest.mark.parametrize("value", VALUES, ids=show)
def test_a_value_is_read_back_as_it_was_written(value):
    assert from_json(json.loads(json.dumps(to_json(value)))) == value


def test_what_is_never_written_is_refused():
    with pytest.raises(ValueError, match="no TLA"):
        from_json(["nothing", 1])
    with pytest.raises(ValueError, match="no TLA"):
        from_json(["=", 1.5])


def hero(*steps, **more):
    first = header("DieHard", {}, 7, "abc", **more)
    return [first, *[line(i, 1, labels, changed) for i, (labels, changed) in enumerate(steps)]]


START = ([], {"big": 0, "small": 0})


def test_a_trace_of_allowed_steps_is_valid(models):
    steps = [START, ([("FillBig", ())], {"big": 5}), ([("BigToSmall", ()), ("EmptySmall", ())], {"big": 2})]
    verdict = validate(hero(*steps), models)

    assert (verdict.steps, verdict.nodes, verdict.wrong) == (3, 1, None)


def test_the_first_line_that_is_not_allowed_is_named(models):
    verdict = validate(hero(START, ([("FillBig", ())], {"big": 5}), ([("EmptyBig", ())], {"big": 1})), models)

    assert (verdict.wrong.line, verdict.wrong.step, verdict.wrong.node) == (4, 2, 1)
    assert verdict.wrong.violation.why.conjunct == "big' = 0"


def test_each_node_goes_its_own_way(models):
    other = line(2, "b", [], {"big": 0, "small": 0})
    fills = line(3, "b", [("FillSmall", ())], {"small": 3})
    verdict = validate([*hero(START, ([("FillBig", ())], {"big": 5})), other, fills], models)

    assert (verdict.steps, verdict.nodes, verdict.wrong) == (4, 2, None)


def test_a_node_begins_in_an_initial_state_unless_the_trace_begins_later(models):
    late = ([], {"big": 3, "small": 0})

    assert validate(hero(late), models).wrong.violation.what == "not an initial state"
    assert validate(hero(late, initial=False), models).wrong is None


def test_the_constants_of_the_header_are_the_modules(models):
    states = from_python({"m1": "working", "m2": "working"})
    lines = [header("Commit", {"Managers": from_python({"m1", "m2"})}, 1, "r")]
    lines += [line(0, 1, [], {"state": states})]
    lines += [line(1, 1, [("Prepare", ("m1",))], {"state": from_python({"m1": "prepared", "m2": "working"})})]

    assert validate(lines, models).wrong is None


MISTAKES = {
    "": "the trace is empty",
    '{"module": "DieHard"}': "a header and no machine",
    "[1]": "line 1: a line is a JSON object",
    "{}": "line 1: the header must name a module",
    "{": "line 1: not JSON",
    '{"module": "DieHard"}\n{"node": 1, "set": {"big": ["=", 0]}}': "line 2: no value for small",
    '{"module": "DieHard"}\n{"node": 1, "set": {"huge": ["=", 0]}}': "line 2: the module DieHard has no variable huge",
}


@pytest.mark.parametrize(("text", "error_text"), MISTAKES.items(), ids=list(MISTAKES))
def test_a_file_that_is_no_trace_is_refused_with_its_line(models, text, error_text):
    with pytest.raises(TraceError, match=error_text):
        validate(text.split("\n"), models)
