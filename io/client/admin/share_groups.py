"""This module reads, sets and deletes the offsets of share groups (KIP-932).

Invariant: a number that the broker does not know is None, never -1.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import batched
from typing import NamedTuple

from odradek.core.wire import share_offsets as wire
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_kinds import GROUPS_AT_ONCE
from odradek.io.client.errors import Unsupported, check, error_of
from odradek.io.client.link import Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together


class ShareOffset(NamedTuple):
    """A `ShareOffset` is the progress of a share group in one partition."""

    start: int | None
    """All records before this offset are finished. It is None until a member has fetched from the partition."""
    lag: int | None
    """The number of records from `start` on that are not finished."""
    leader_epoch: int | None


def share_offsets_at(
    link: Link, groups: Sequence[str], groups_at_once: int = GROUPS_AT_ONCE
) -> Results[str, dict[TopicPartition, ShareOffset]]:
    """The offsets of share groups that one broker coordinates.  Nothing is retried."""
    results: Results[str, dict[TopicPartition, ShareOffset]] = Results()

    def describe(names: tuple[str, ...]) -> None:
        wanted = tuple(wire.DescribeShareGroupOffsetsRequestGroup(group_id=name) for name in names)
        try:
            described = link.ask(wire.DescribeShareGroupOffsetsRequest(groups=wanted)).groups
        except Unsupported as error:
            results.update({name: Unsupported(f"share group {name}: {error}") for name in names})
            return
        for group in described:
            parts = {
                TopicPartition(t.topic_name, entry.partition_index): entry
                for t in group.topics
                for entry in t.partitions
            }
            code = group.error_code or next((entry.error_code for entry in parts.values() if entry.error_code), 0)
            offsets = {
                at: ShareOffset(*(None if n < 0 else n for n in (entry.start_offset, entry.lag, entry.leader_epoch)))
                for at, entry in sorted(parts.items())
            }
            results[group.group_id] = error_of(code, f"group {group.group_id}", group.error_message) or offsets

    together(batched(groups, groups_at_once), describe).checked()
    return results


def share_offsets(client: Client, group: str) -> dict[TopicPartition, ShareOffset]:
    """Return the offsets of a share group, in partition order. The result is empty if the group does not exist."""
    return client.retry(lambda: share_offsets_at(client.coordinator(group), [group]).checked().get(group, {}))


def set_share_offsets(client: Client, group: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Set the start offsets of a share group that has no members. The group is created if it does not exist.

    The group loses its record of which later offsets were completed, and their delivery counts. Raises the first error.
    """
    topics: dict[str, list[wire.AlterShareGroupOffsetsRequestPartition]] = {}
    for partition, offset in sorted(offsets.items()):
        entry = wire.AlterShareGroupOffsetsRequestPartition(partition_index=partition.partition, start_offset=offset)
        topics.setdefault(partition.topic, []).append(entry)
    topic_entries = [
        wire.AlterShareGroupOffsetsRequestTopic(topic_name=t, partitions=tuple(entries))
        for t, entries in topics.items()
    ]

    def act() -> None:
        response = client.coordinator(group).ask(
            wire.AlterShareGroupOffsetsRequest(group_id=group, topics=tuple(topic_entries))
        )
        check(response.error_code, f"group {group}", response.error_message)
        for topic in response.responses:
            for result in topic.partitions:
                check(
                    result.error_code,
                    f"group {group}, {topic.topic_name}-{result.partition_index}",
                    result.error_message,
                )

    if topic_entries:
        client.retry(act, topics=topics)


def delete_share_offsets(client: Client, group: str, topics: Iterable[str]) -> Results[str, None]:
    """Delete the offsets and the delivery state of these topics in a share group that has no members. Returns the
    result for each topic."""
    entries = tuple(wire.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in dict.fromkeys(topics))

    def act() -> Results[str, None]:
        response = client.coordinator(group).ask(wire.DeleteShareGroupOffsetsRequest(group_id=group, topics=entries))
        check(response.error_code, f"group {group}", response.error_message)
        return Results(
            {
                result.topic_name: error_of(result.error_code, f"topic {result.topic_name}", result.error_message)
                for result in response.responses
            }
        )

    return client.retry(act)
