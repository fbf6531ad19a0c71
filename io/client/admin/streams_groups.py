"""This module describes a streams group (KIP-1071), and finds its input and internal topics in its topology.

Invariant: a topic that the application reads as a source is never called internal.
"""

from odradek.core.wire.streams import DescribedGroup, StreamsGroupDescribeRequest
from odradek.io.client import Client
from odradek.io.client.errors import check

INTERNAL_ENDINGS = ("-changelog", "-repartition", "-topic")
"""The suffixes of the internal topics of Kafka Streams. "-topic" is the suffix of the topics for foreign-key joins."""


def describe_streams_group(client: Client, name: str) -> DescribedGroup:
    """The group with its topology and tasks. Raises `ServerError`; a group of another type gives GROUP_ID_NOT_FOUND."""

    def act() -> DescribedGroup:
        group = client.coordinator(name).ask(StreamsGroupDescribeRequest(group_ids=(name,))).groups[0]
        check(group.error_code, f"group {name}", group.error_message)
        return group

    return client.retry(act)


def input_topics(group: DescribedGroup) -> set[str]:
    parts = (group.topology.subtopologies if group.topology else None) or ()
    return {topic for part in parts for topic in part.source_topics}


def internal_topics(group: DescribedGroup) -> set[str]:
    """The changelog and repartition topics that the application has made for itself."""
    parts = (group.topology.subtopologies if group.topology else None) or ()
    names = {topic.name for part in parts for topic in (*part.state_changelog_topics, *part.repartition_source_topics)}
    own = {name for name in names if name.startswith(f"{group.group_id}-") and name.endswith(INTERNAL_ENDINGS)}
    return own - input_topics(group)
