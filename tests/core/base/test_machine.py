from odradek.core.base.machine import Out
from odradek.core.effects import Close, Note
from odradek.core.types import ConnId


def test_effects_and_facts_keep_the_order_in_which_they_were_said() -> None:
    out = Out()
    out.do(Close(ConnId(1)))
    out.emit("first")
    out.note("seen", conn=2)
    out.do(Close(ConnId(3)))
    out.emit("second")
    assert out.effects == [Close(ConnId(1)), Note("seen", {"conn": 2}), Close(ConnId(3))]
    assert out.facts == ["first", "second"]


def test_two_steps_share_nothing() -> None:
    first, second = Out(), Out()
    first.emit("a fact")
    first.note("a note")
    assert (second.effects, second.facts) == ([], [])
