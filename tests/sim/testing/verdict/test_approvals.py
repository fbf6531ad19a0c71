"""The file of approved outcomes survives editors, names the line of a typo, and keeps what the team has written."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.sim.testing.command.setup.approvals import THIS_RELEASE, approve, read_approvals, updated
from odradek.sim.testing.judging.model import Outcome, Target
from odradek.sim.testing.judging.summaries import Summaries, label_of
from tests.sim.testing.verdict.test_judge import INPUTS

PAID = Outcome.of("POST shop/orders", "201", ["row orders {status: payé, type: new}", "topic paid"])
CANCELLED = Outcome.of("POST shop/orders", "201", ["topic cancelled"])
EDITED = "# Ours.\n[ POST shop/orders ]\n\tusual :201;topic  paid ; row orders {type:new,status: payé};  # Why.\n"
AWKWARD = st.text('ab ,:;#{}[]/"é\n\0\u2028', max_size=8)
NAMES = st.builds("{}x{}".format, st.sampled_from(["the table ", "the Redis key ", "PUT pay:80/"]), AWKWARD)


def summary(name, fields):
    effect = {f"value.{field}_status": (value,) for field, value in fields.items()}
    return str(Summaries([]).of(Target(name, True), effect, INPUTS[0]))


EFFECTS = st.builds(summary, NAMES, st.dictionaries(AWKWARD, AWKWARD | st.just("not paid"), max_size=2))
RESPONSES = st.sampled_from(["", "201", "no response at step 2"])
OUTCOMES = st.sets(st.builds(Outcome.of, NAMES.map(label_of), RESPONSES, st.lists(EFFECTS, max_size=3)), max_size=3)


@settings(max_examples=60)
@given(usual=OUTCOMES, allowed=OUTCOMES)
def test_what_was_approved_is_read_back_and_a_second_approval_changes_nothing(usual, allowed, tmp_path_factory):
    path = str(tmp_path_factory.mktemp("approved") / "shop.outcomes")

    approve(path, usual, allowed, set())

    assert read_approvals(path) == (path, usual, allowed - usual, set(), set())
    assert approve(path, usual, allowed, set()) == []


@given(position=st.integers(0, len(EDITED)), removed=st.integers(0, 3), typo=AWKWARD)
def test_any_typo_leaves_a_readable_file_or_an_error_that_names_it(position, removed, typo):
    try:
        result = updated(EDITED[:position] + typo + EDITED[position + removed :], set(), {CANCELLED}, set(), "ours")
    except ValueError as error:
        result = str(error)

    assert result.startswith(("ours, line ", "ours has zero bytes")) or f"allowed: {CANCELLED}\n" in result


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_an_approval_keeps_the_lines_that_the_team_has_edited(encoding, line_end, tmp_path):
    file = tmp_path / "shop.outcomes"
    file.write_text(EDITED, encoding, newline=line_end)

    changes = approve(str(file), {PAID}, {CANCELLED}, set())

    assert changes == ["+ allowed: 201; topic cancelled", f"+ {THIS_RELEASE}"]
    assert file.read_bytes().decode() == f"{THIS_RELEASE}\n{EDITED}allowed: 201; topic cancelled\n".replace(
        "\n", line_end
    )


def test_an_approval_replaces_a_usual_outcome_that_has_vanished():
    before = f"{EDITED}allowed: 201; topic cancelled\n"

    assert updated(before, {CANCELLED}, set(), {PAID}, "").splitlines()[2:] == ["usual:   201; topic cancelled"]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"[topic a]\nalowed: topic b", "line 2: .* begins with 'usual:', 'allowed:'"),
        (b"[topic a]\n<<<<<<< ours", "line 2"),
        (b"usual: topic b", "line 1: .* needs a heading"),
        (b"[topic a]\nusual: row b {status: paid", "an effect looks like"),
        (b"[topic a]\nusual: topic b, topic c", "';' separates two"),
        (b"[topic a]\nusual: row b {status: }", "a name and a value"),
        (b"[topic a]\nusual: 201", "the word 'nothing'"),
        (EDITED.encode("latin-1"), "is not UTF-8"),
        ("[topic a]".encode("utf-16-le"), "UTF-16"),
    ],
)
def test_a_damaged_file_is_refused_with_its_cause_and_stays_as_it_is(content, message, tmp_path):
    file = tmp_path / "shop.outcomes"
    file.write_bytes(content)

    with pytest.raises(ValueError, match=message):
        approve(str(file), {PAID}, set(), set())

    assert file.read_bytes() == content
