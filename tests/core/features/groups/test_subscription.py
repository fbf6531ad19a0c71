import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.core.features.groups.stored.subscription import assigned_partitions, owned_partitions, subscribed_topics
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.structs import encode_versioned


@pytest.mark.parametrize("version", [0, 1, 2, 3])
def test_topics_are_read_from_every_version(version: int) -> None:
    data = encode_versioned(ConsumerProtocolSubscription(topics=("a", "bé")), version)
    assert subscribed_topics(data) == ("a", "bé")


@pytest.mark.parametrize("version", [1, 2, 3])
def test_bytes_after_the_last_field_are_ignored(version: int) -> None:
    partitions = (ConsumerProtocolTopicPartition(topic="a", partitions=(2,)),)
    subscription = encode_versioned(ConsumerProtocolSubscription(owned_partitions=partitions), version)
    assignment = encode_versioned(ConsumerProtocolAssignment(assigned_partitions=partitions), version)

    assert list(owned_partitions(subscription + b"more")) == [("a", 2)]
    assert list(assigned_partitions(assignment + b"more")) == [("a", 2)]


def test_an_empty_subscription_is_not_an_unreadable_one() -> None:
    assert subscribed_topics(encode_versioned(ConsumerProtocolSubscription(topics=()), 1)) == ()
    assert subscribed_topics(b"") is None


@settings(max_examples=100, deadline=None)
@given(st.binary(max_size=40))
def test_any_bytes_read_as_topics_or_none(data: bytes) -> None:
    found = subscribed_topics(data)
    assert found is None or all(isinstance(topic, str) for topic in found)
