"""This module parses partitions as users name them: `TOPIC`, or `TOPIC:0,1`."""

from collections.abc import Mapping, Sequence

from odradek.io.base.errors import Usage
from odradek.io.client import Client, TopicPartition

FORM = "TOPIC[:N,N…]"


def topic_names(texts: Sequence[str]) -> list[str]:
    """Return the topics that arguments of the form `TOPIC[:N,N…]` name, without duplicates."""
    return list(dict.fromkeys(text.partition(":")[0] for text in texts))


def partitions_named(connected: Client, texts: Sequence[str]) -> list[TopicPartition]:
    """Resolve arguments of the form `TOPIC[:N,N…]` to a sorted list of partitions; a bare topic means all its
    partitions. Raises `Usage` for a partition that does not exist."""
    topics = connected.topics(topic_names(texts))
    return partitions_among({name: len(topic.partitions) for name, topic in topics.items()}, texts)


def partitions_among(partition_counts: Mapping[str, int], texts: Sequence[str]) -> list[TopicPartition]:
    """Like `partitions_named`, for topics whose numbers of partitions are known."""
    partitions: dict[TopicPartition, None] = {}
    for text in texts:
        name, colon, numbers = text.partition(":")
        existing = range(partition_counts[name])
        for number in numbers.split(",") if colon else map(str, existing):
            if not number.isascii() or not number.isdecimal() or int(number) not in existing:
                raise Usage(f"{text}: topic {name} has no partition {number!r}: it has {len(existing)}")
            partitions[TopicPartition(name, int(number))] = None
    return sorted(partitions)
