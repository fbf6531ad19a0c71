"""This module reads topics as a queue, in a share group (KIP-932).

Invariant: a record is accepted only if the caller acknowledges it so.  One poll acquires records at one leader, and no
more than the caller wants, because each delivery counts against the record's delivery limit.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from types import TracebackType

from odradek.core.records.batch import check_crc, scan
from odradek.core.records.read import Record
from odradek.core.wire.share import ShareFetchResponsePartitionData
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, error_of
from odradek.io.client.retries import Backoff
from odradek.io.client.share_member import EARLY_S, ShareMember
from odradek.io.client.share_session import ShareSession
from odradek.io.client.tasks import sleep
from odradek.io.client.unpack import unpacked

GAP, ACCEPT, RELEASE, REJECT = range(4)
RECORDS_MAX = 500
"""The most records of one poll, as in Java's consumer."""

EMPTY_ROUNDS = 2
"""How many empty fetches from each leader are needed to conclude that no records are available. One is not enough,
because the first fetch from a partition may only make the leader load the share partition's state."""


class Delivery(Record):
    """A record of a share group.  `deliveries` is 1 when it is delivered for the first time."""

    deliveries: int


class ShareConsumer:
    """A `ShareConsumer` acquires records with `poll`; the caller gives the outcome of each with `acknowledge`.

    Records that are not acknowledged are released by the next poll, or by `close`.
    """

    def __init__(self, client: Client, group: str, topics: Iterable[str], *, wait_ms: int = 500) -> None:
        self.failed: list[tuple[TopicPartition, int, ClientError]] = []
        """The acknowledgements that the broker did not confirm, as (partition, number of records, error). These records
        may be delivered again."""
        self._client = client
        self._member = ShareMember(client, group, topics)
        self._wait_ms = wait_ms
        self._sessions: dict[int, ShareSession] = {}
        self._holders: dict[TopicPartition, ShareSession] = {}
        """The session that holds the locks on the acquired records of each partition."""
        self._outcomes: dict[TopicPartition, dict[int, int]] = {}
        self._round_robin = 0
        self._empty_polls = 0
        self._leader_count = 0
        self._backoff: Backoff | None = None

    def __enter__(self) -> ShareConsumer:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    @property
    def assigned(self) -> tuple[TopicPartition, ...]:
        return tuple(self._member.assigned)

    def at_end(self) -> bool:
        """Whether no record is available to this member now. Other members may still hold acquired records, or be
        assigned other partitions.

        Raises `ClientError` if a partition remains assigned to no member.
        """
        if not self._member.settled or self._empty_polls < EMPTY_ROUNDS * max(1, self._leader_count):
            return False
        if not self._member.group_has_all():
            self._empty_polls = 0
        return self._empty_polls > 0

    def poll(self, most: int = RECORDS_MAX, *, hold: bool = False) -> Iterator[tuple[TopicPartition, Delivery]]:
        """Send the pending acknowledgements, and acquire new records, waiting at most `wait_ms` for them. With
        `hold`, nothing is sent, and the earlier records stay acquired as if they were of this poll.

        The records are decoded as the caller iterates, which it may do until the next poll. Raises `ClientError` if
        they cannot be fetched.
        """
        if not hold:
            self.commit()
        try:
            responses = self._fetch(min(most, RECORDS_MAX))
        except ClientError as error:
            self._empty_polls = 0
            self._backoff = self._backoff or self._client.backoff()
            self._backoff.wait(error)
            self._client.forget()
            return iter(())
        self._backoff = None
        return (
            delivery for partition, response in responses.items() for delivery in self._deliveries(partition, response)
        )

    def acknowledge(self, place: TopicPartition, offset: int, outcome: int = ACCEPT) -> None:
        """ACCEPT, RELEASE or REJECT a record of the last poll.  The next `commit`, `poll` or `close` sends it."""
        if offset not in self._outcomes.get(place, ()):
            raise ValueError(f"the record at offset {offset} of {place} is not from the last poll")
        self._outcomes[place][offset] = outcome

    def commit(self, close: bool = False) -> None:
        """Send the acknowledgements of the last poll, and wait until the broker has stored them."""
        outcomes, self._outcomes = self._outcomes, {}
        holders, self._holders = self._holders, {}
        for session in dict.fromkeys(holders.values()):
            held = {partition: outcomes[partition] for partition, holder in holders.items() if holder is session}
            for partition, error in session.acknowledge(held, close).items():
                if count := sum(kind in (ACCEPT, REJECT) for kind in held[partition].values()):
                    self.failed.append((partition, count, error))

    def keep_alive(self) -> bool:
        """Send a heartbeat if one is due, for a caller that takes long between two polls. Returns True, because a
        rebalance of a share group never waits for a member."""
        with suppress(ClientError):  # The next poll retries it, or reports the error.
            self._member.beat()
        return True

    def close(self) -> None:
        """Send the acknowledgements, end the sessions, and leave the group."""
        self.commit(close=True)
        while self._sessions:
            self._sessions.popitem()[1].acknowledge({}, close=True)
        self._member.leave()

    def _fetch(self, max_records: int) -> dict[TopicPartition, ShareFetchResponsePartitionData]:
        assigned_before = self.assigned
        self._member.beat()
        if self._member.assigned.keys() - assigned_before:
            self._empty_polls = 0
        by_leader = self._client.by_leader(self._member.assigned)
        for node in [node for node in self._sessions if node not in by_leader]:
            self._sessions.pop(node).acknowledge({}, close=True)
        self._leader_count = len(by_leader)
        if not by_leader:
            sleep(self._client.deadline.bound(EARLY_S, "the share group assigned a partition"))
            self._empty_polls = self._empty_polls + 1 if self._member.settled else 0
            return {}
        self._round_robin += 1
        node = sorted(by_leader)[self._round_robin % len(by_leader)]
        if node not in self._sessions or not self._sessions[node].is_open:
            self._sessions[node] = ShareSession(self._client.node(node), self._member.group, self._member.id)
        # While one leader has records, no other one may let the member wait.
        wait_ms = self._wait_ms // len(by_leader) if self._empty_polls >= len(by_leader) - 1 else 0
        topic_ids = {partition: self._member.assigned[partition] for partition in by_leader[node]}
        return self._acquired(self._sessions[node], self._sessions[node].fetch(topic_ids, max_records, wait_ms))

    def _acquired(
        self, session: ShareSession, responses: dict[TopicPartition, ShareFetchResponsePartitionData]
    ) -> dict[TopicPartition, ShareFetchResponsePartitionData]:
        acquired = {key: entry for key, entry in responses.items() if entry.acquired_records}
        for partition, response in acquired.items():
            self._outcomes.setdefault(partition, {}).update(dict.fromkeys(_counts(response), RELEASE))
            self._holders[partition] = session
        self._empty_polls = 0 if acquired or session.link.throttled_s else self._empty_polls + 1
        errors = [
            error_of(result.error_code, f"fetch from {source}", result.error_message)
            for source, result in responses.items()
        ]
        for error in filter(None, errors):
            if not acquired:
                raise error
            self._client.forget()
        return acquired

    def _deliveries(
        self, partition: TopicPartition, response: ShareFetchResponsePartitionData
    ) -> Iterator[tuple[TopicPartition, Delivery]]:
        """Yield the acquired records of one partition; its batches may have others too. An acquired offset without a
        record is acknowledged as a gap."""
        outcomes = self._outcomes[partition]
        counts = _counts(response)
        assert not isinstance(response.records, tuple), "only a broker's own responses are in pieces"
        data, first, last = memoryview(response.records or b""), min(counts), max(counts)
        for batch in scan(data):
            header = batch.header
            if header.is_control or header.last_offset < first or header.base_offset > last:
                continue
            if not check_crc(data, batch.at):
                raise ClientError(
                    f"the batch at offset {header.base_offset} of {partition} is damaged: its CRC is wrong"
                )
            for record in unpacked(partition, data[batch.at : batch.at + header.size], first):
                if record.offset > last:
                    break
                if record.offset in counts:
                    delivery = Delivery(*record)
                    delivery.deliveries = counts.pop(record.offset)
                    yield partition, delivery
        outcomes.update(dict.fromkeys(counts, GAP))


def _counts(response: ShareFetchResponsePartitionData) -> dict[int, int]:
    """The delivery count of each acquired offset."""
    spans = response.acquired_records
    return {offset: span.delivery_count for span in spans for offset in range(span.first_offset, span.last_offset + 1)}
