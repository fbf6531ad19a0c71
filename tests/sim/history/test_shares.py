"""The rules of share groups, on small histories."""

import pytest

from odradek.sim.history.judge import judge
from odradek.sim.history.reader import Malformed


def history(steps, letters=None):
    """`a1`: member a gets offset 0 with count 1; `a?`: its poll has no response; `a:accept`, and `a:accept?`."""
    for process, step in enumerate(steps.split()):
        member, what = step[0], step[1:]
        own = {"process": process, "group": "g", "member": member}
        outcome = "info" if what.endswith("?") else "ok"
        if what.startswith(":"):
            yield {"type": "invoke", "f": "share-ack", "value": {"k": [[0, what.strip(":?")]]}, **own}
            yield {"type": outcome, "f": "share-ack", **own}
        else:
            yield {"type": "invoke", "f": "share-poll", **own}
            yield {"type": outcome, "f": "share-poll", "value": {"k": [[0, what]]}, **own}
    yield {"f": "share-end", "group": "g", "limit": 2, "value": {"k": 1}, "letters": letters}


@pytest.mark.parametrize(
    ("steps", "letters", "errors"),
    [
        ("a1 a:release b2 b:accept", None, []),
        ("a1 b2 b:accept", {}, []),
        ("a1 a:accept? b1 b:accept", None, []),
        ("a1 b?", {"k": [0]}, []),
        ("a1 b2 a? a:accept", None, []),
        ("a1 a:reject", {}, ["share-lost"]),
    ],
)
def test_a_history_has_these_errors(steps, letters, errors):
    assert list(judge(history(steps, letters)).errors) == errors


def test_a_completion_without_its_invocation_is_no_history():
    with pytest.raises(Malformed):
        judge(list(history("a1"))[1:])


@pytest.mark.parametrize(
    ("steps", "letters", "is_waived"),
    [
        ("a1 b2 b:accept a:accept", None, True),
        ("a1 b2 b:reject a:accept", {"k": [0]}, True),
        ("a1 a:reject", {}, True),
        ("a1 a:accept b2", None, False),
        ("a1 a:release", None, False),
    ],
)
def test_only_what_kafka_does_not_promise_is_waived_for_it(steps, letters, is_waived):
    assert judge(history(steps, letters)).errors

    assert bool(judge([entry | {"as_kafka": True} for entry in history(steps, letters)]).errors) != is_waived
