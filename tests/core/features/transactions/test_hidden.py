"""What ListTransactions reports about the ids that a user may not describe."""

import pytest

from odradek.core.features.transactions import listing
from odradek.core.wire.transactions import HiddenTransaction, HiddenTransactions, ListTransactionsRequest, TopicData
from tests.support.secured import SETTINGS, as_user, grant
from tests.support.transacting import with_producer


def open_transaction(*permissions):
    """The producer of "x" with an open transaction in t-1, and a user with these permissions."""
    lab, producer = with_producer(config=SETTINGS)
    producer.write(b"open", 1)
    grant(producer.client, *permissions)
    return producer, as_user(lab.connect())


def listed(user, **filters):
    return user.request(ListTransactionsRequest(report_hidden=True, **filters))


def test_a_hidden_transaction_is_reported_by_its_producer_id_until_it_ends():
    producer, user = open_transaction("READ TOPIC t")
    producer_id = producer.pair[0]
    response = listed(user, producer_id_filters=(producer_id,))
    live = HiddenTransaction(producer_id=producer_id, topics=(TopicData(topic="t", partitions=(1,)),))
    assert response.transaction_states == ()
    assert response.hidden == HiddenTransactions(id_count=1, transactions=(live,))
    assert listed(user, producer_id_filters=(producer_id + 1,)).hidden == HiddenTransactions(id_count=0)
    assert producer.end() == 0
    assert listed(user, producer_id_filters=(producer_id,)).hidden == HiddenTransactions(id_count=1)


def test_a_user_who_may_not_read_its_topics_learns_only_that_an_id_is_hidden():
    producer, user = open_transaction("DESCRIBE TOPIC t")
    assert listed(user, producer_id_filters=(producer.pair[0],)).hidden == HiddenTransactions(id_count=1)


@pytest.mark.parametrize("pattern", [None, "x", "y"])
def test_a_pattern_reveals_nothing_about_a_hidden_id(pattern):
    _, user = open_transaction("READ TOPIC t")
    assert listed(user, transactional_id_pattern=pattern).hidden == HiddenTransactions(id_count=1)


def test_nothing_is_hidden_from_a_user_with_the_permission():
    _, user = open_transaction("DESCRIBE TRANSACTIONAL_ID x")
    response = listed(user)
    assert [state.transactional_id for state in response.transaction_states] == ["x"]
    assert response.hidden == HiddenTransactions(id_count=0)


def test_a_client_of_kafka_gets_no_field_that_kafka_lacks():
    _, user = open_transaction("READ TOPIC t")
    assert user.request(ListTransactionsRequest()).hidden is None


def test_beyond_the_limit_a_transaction_is_reported_without_its_partitions(monkeypatch):
    monkeypatch.setattr(listing, "HIDDEN_PARTITIONS_MAX", 0)
    producer, user = open_transaction("READ TOPIC t")
    (hidden,) = listed(user, producer_id_filters=(producer.pair[0],)).hidden.transactions
    assert hidden == HiddenTransaction(producer_id=producer.pair[0], topics=None)
