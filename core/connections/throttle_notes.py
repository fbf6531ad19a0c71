"""This module notes which client a quota has delayed, and for which topics (see `base/client_notes.py`).

A quota belongs to a client, but people look for the cause of a delay at a topic or a group.  So a delayed request gets
one note for each topic that it has written or read, and names its group if it has one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.core.base.client_notes import NO_PARTITION, TOPICS_PER_EVENT, ClientEvent, ClientNotes, NoteKind
from odradek.core.replica.topic import Topic
from odradek.core.types import TopicId
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.connections.session import Call
    from odradek.core.wire.fetch import FetchResponse
    from odradek.core.wire.produce import ProduceRequest


class QuotaDelay(NamedTuple):
    """This is the time by which one request has prolonged the muting of its connection."""

    quota: str
    """The name of the quota, such as `producer_byte_rate`."""
    rate: float | None
    """The value of the client's quota; None if it has just been removed."""
    delay_ms: int


class ThrottleNotes(NamedTuple):
    """This adds the notes about delayed requests to a node's table."""

    notes: ClientNotes
    topics_by_id: Mapping[TopicId, Topic]

    def note_request(self, call: Call[Any], delay: QuotaDelay) -> None:
        """Note the delay of any request but a fetch."""
        self._note(call, delay, self._written(call) if call.api_key == ApiKey.PRODUCE else iter(()))

    def note_fetch(self, call: Call, delay: QuotaDelay, response: FetchResponse) -> None:
        """Note the delay of a Fetch or a ShareFetch. In a session, only its response names the topics."""
        self._note(call, delay, self._read(response))

    def _written(self, call: Call[ProduceRequest]) -> Iterator[tuple[str, int]]:
        for data in call.body.topic_data:
            partition = data.partition_data[0].index if data.partition_data else NO_PARTITION
            yield data.name or self._name_of(data.topic_id), partition

    def _read(self, response: FetchResponse) -> Iterator[tuple[str, int]]:
        for topic in response.responses:
            partition = next((part.partition_index for part in topic.partitions if part.records), None)
            if partition is not None:
                yield getattr(topic, "topic", "") or self._name_of(topic.topic_id), partition

    def _name_of(self, topic_id: TopicId) -> str:
        topic = self.topics_by_id.get(topic_id)
        return "" if topic is None else topic.name

    def _note(self, call: Call, delay: QuotaDelay, partitions: Iterator[tuple[str, int]]) -> None:
        rate = {} if delay.rate is None else {"rate": round(delay.rate)}
        event = ClientEvent(
            NoteKind.THROTTLED,
            call.identity,
            group=getattr(call.body, "group_id", None) or "",
            reason=delay.quota,
            numbers={"delay_ms": delay.delay_ms, **rate},
            amount=delay.delay_ms,
        )
        for topic, partition in (dict(islice(partitions, TOPICS_PER_EVENT)) or {"": NO_PARTITION}).items():
            is_writer = bool(topic) and call.api_key == ApiKey.PRODUCE
            self.notes.add(
                event._replace(topic=topic, partition=partition, is_visible_with_read=is_writer), call.received
            )
