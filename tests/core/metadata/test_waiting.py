"""Calls that wait for decisions are answered once, in order, with the result of their own decision."""

from types import SimpleNamespace

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.metadata.waiting import DecisionQueue, ProposedDecision
from odradek.core.types import Now

NOW, OUT = Now(0, 0), Out()


class Waiter:
    def __init__(self, name, told):
        self.name, self.told = name, told

    def committed(self, now, out):
        self.told.append((self.name, "committed"))

    def failed(self, code, now, out):
        self.told.append((self.name, code))


def waiting_for(*ends):
    waiting, told = DecisionQueue(SimpleNamespace()), []
    waiting.decisions.extend(ProposedDecision(end, Waiter(end, told)) for end in ends)
    return waiting, told


def test_a_decision_is_committed_when_all_of_it_is():
    waiting, told = waiting_for(3, 5, 5, 9)

    waiting.committed(4, NOW, OUT)
    assert told == [(3, "committed")]
    waiting.committed(5, NOW, OUT)
    assert told == [(3, "committed"), (5, "committed"), (5, "committed")]


def test_what_is_cut_off_the_log_fails_and_the_rest_goes_on():
    waiting, told = waiting_for(3, 5, 9)

    waiting.failed(4, ErrorCode.NOT_CONTROLLER, NOW, OUT)
    assert told == [(5, ErrorCode.NOT_CONTROLLER), (9, ErrorCode.NOT_CONTROLLER)]
    waiting.committed(9, NOW, OUT)
    assert told[2:] == [(3, "committed")]


def test_waiting_calls_continue_once_when_there_is_a_controller():
    unparked, handled = [], []
    waiting = DecisionQueue(SimpleNamespace(unpark=unparked.append))
    waiting.calls["call"] = lambda call, now, out: handled.append(call)

    waiting.controller_known(NOW, OUT)
    waiting.controller_known(NOW, OUT)

    assert (unparked, handled) == (["call"], ["call"])
