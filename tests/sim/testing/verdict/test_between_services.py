"""The events of a run show which services must receive the records of each topic, with or without a group."""

from types import SimpleNamespace

import pytest

from odradek.sim.testing.command.profile.between_services import subscriptions_in
from odradek.sim.testing.judging.model import Demands, Role
from odradek.sim.testing.observing.observed import DELIVERY, SEND, Event

TEST = SimpleNamespace(topics=["orders"], demands=Demands({"prices": Role.BOOKKEEPING}))


def event(service, kind, topic, *partitions, group=""):
    return Event(0, f"{service}-1#1", kind, "", {}, group, batches={(topic, index): b"" for index in partitions})


CASES = {
    "one reader": ([event("a", DELIVERY, "notes", 0)], [{"a"}]),
    "two that divide the partitions": (
        [event("a", DELIVERY, "notes", 0), event("b", DELIVERY, "notes", 1)],
        [{"a", "b"}],
    ),
    "two that overlap": ([event("a", DELIVERY, "notes", 0), event("b", DELIVERY, "notes", 0, 1)], [{"a"}, {"b"}]),
    "a group beside": ([event("a", DELIVERY, "notes", 0), event("b", DELIVERY, "notes", 1, group="g")], [{"a"}, {"b"}]),
    "its own topic": ([event("front", DELIVERY, "notes", 0)], [set()]),
    "the input without a group": ([event("a", DELIVERY, "orders", 0)], [{"a"}]),
    "the input with a group": ([event("a", DELIVERY, "orders", 0, group="g")], []),
    "bookkeeping": ([event("a", DELIVERY, "prices", 0)], []),
}


@pytest.mark.parametrize("name", CASES)
def test_each_reader_must_receive_all_records_unless_it_shares_them(name):
    deliveries, readers = CASES[name]
    sends = [event("front", SEND, topic, 0, 1) for topic in ("notes", "prices")]

    assert [own.readers for own in subscriptions_in([*sends, *deliveries], TEST)] == readers


def test_a_topic_that_was_only_fetched_must_be_fetched_in_all_partitions():
    assert subscriptions_in([event("front", SEND, "notes", 1)], TEST, [("notes", 0)]) == [("notes", set())]
