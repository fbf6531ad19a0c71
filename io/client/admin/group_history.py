"""The history of a group, from its coordinator: what happened, and how long each partition stood still.

Knows: how Odradek is asked for it, and the words for each event.  Does not know: how it is laid out.
Invariant: another broker gets an ordinary DescribeGroups.  Texts of clients are passed on unchanged: escape them.
"""

import json
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.types import HISTORY_QUERY
from odradek.core.wire.groups import DescribedGroup, DescribeGroupsRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import describe_group
from odradek.io.client.errors import ClientError, Unsupported, check

ADVICE = {
    "session expired": "it sent no heartbeat: it crashed, was suspended, or lost its connection",
    "member did not rejoin in time": "it did not poll within its rebalance timeout (max.poll.interval.ms)",
    "member did not revoke in time": "it kept partitions beyond its rebalance timeout (max.poll.interval.ms)",
    "member never synced": "it joined, and never asked for its assignment",
    "member epoch fenced": "it must give up its partitions and join again",
}
"""What the events mean that point to trouble in a client."""


class HistoryEvent(NamedTuple):
    """One event.  `at` is in milliseconds since 1970, by the clock of the coordinator."""

    at: int
    event: str
    member: str | None
    details: dict[str, Any]

    @property
    def text(self) -> str:
        """The details in words."""
        said = [f"{name.replace('_', ' ')}: {it}" for name, it in self.details.items() if it not in (None, "")]
        return "; ".join(filter(None, [ADVICE.get(self.event), *said]))


class PartitionStandstills(NamedTuple):
    """`still_ms`: for how long the partition has stood still now; None if it is being read.  The next four are of
    standstills that have ended.  `cause` and `previous_owner` are of the latest one, ended or not."""

    topic: str
    partition: int
    owner: str | None
    still_ms: int | None
    standstills: int
    last_ms: int
    longest_ms: int
    total_ms: int
    cause: str | None
    previous_owner: str | None

    @property
    def place(self) -> TopicPartition:
        """Its topic and its number."""
        return TopicPartition(self.topic, self.partition)


class Explanation(NamedTuple):
    """Events are oldest first; `dropped` counts earlier ones.  `partial`: the group has more partitions than these.
    `type` is None for a group that no longer exists."""

    group: str
    type: str | None
    state: str
    members: int
    coordinator: str
    now: int
    dropped: int
    partial: bool
    events: list[HistoryEvent]
    partitions: list[PartitionStandstills]
    hidden_partitions: int = 0
    """How many partitions are left out because the user may not describe their topics."""


def explain_group(client: Client, name: str) -> Explanation:
    """Needs DESCRIBE on the group.  Raises `ServerError` if there is neither a group nor a history of this name, and
    `Unsupported` if the coordinator is Apache Kafka or an older Odradek."""

    def ask() -> tuple[DescribedGroup, str]:
        link = client.coordinator(name)
        with link.named(HISTORY_QUERY):
            rows = link.ask(DescribeGroupsRequest(groups=(name,))).groups
        if len(rows) != 1:
            raise ClientError(f"{link.address} described {len(rows)} groups in place of one")
        if rows[0].error_code != ErrorCode.GROUP_ID_NOT_FOUND:
            check(rows[0].error_code, f"group {name}")
        return rows[0], str(link.address)

    row, address = client.retry(ask)
    if row.error_code:
        describe_group(client, name)  # Another broker also answers so for a group that is not classic.
    if row.protocol_type != HISTORY_QUERY:
        raise Unsupported(f"the broker at {address} keeps no history of groups: it is not Odradek, or an older release")
    try:
        return _read(row, address)
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ClientError(f"{address} sent a history of group {name} that cannot be read: {error}") from None


def _read(row: DescribedGroup, address: str) -> Explanation:
    said = json.loads(bytes(row.members[0].member_metadata))
    events = [HistoryEvent(at, text, fields.pop("member", None), fields) for at, text, fields, *_ in said["events"]]
    partitions = sorted([PartitionStandstills(*one[: len(PartitionStandstills._fields)]) for one in said["partitions"]])
    head = row.group_id, said["type"], row.group_state, said["members"], address
    hidden_partitions = int(said.get("hidden_partitions", 0))
    return Explanation(*head, said["now"], said["dropped"], said["partial"], events, partitions, hidden_partitions)
