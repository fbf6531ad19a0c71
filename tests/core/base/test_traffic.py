"""Counters of what goes in and out."""

from odradek.core.base.traffic import Traffic


def test_sums_over_topics_do_not_fall_when_one_is_deleted() -> None:
    deleted, topic = Traffic(), Traffic()
    topic.records_in, topic.fetches = 3, 4
    deleted.add(topic)
    deleted.add(topic)
    assert (deleted.records_in, deleted.fetches, deleted.bytes_in) == (6, 8, 0)
