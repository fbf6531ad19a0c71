"""The client's side of a scripted share session (KIP-932)."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from odradek.core.wire import share

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
"""The acknowledge types of KIP-932 and KIP-1222."""
OPENING, CLOSING = 0, -1
"""The epochs with which a request opens and closes a share session."""


class Acknowledgement(NamedTuple):
    """An acknowledgement batch. It has one type for all its offsets, or one for each."""

    first_offset: int
    last_offset: int
    acknowledge_types: tuple[int, ...] = (ACCEPT,)


Acknowledgements = Mapping[int, Sequence[Acknowledgement]]
"""The indexes of the partitions that a request names, each with its acknowledgement batches."""


class ScriptedShareSession:
    """The share session of the member `name` for partitions of one topic. Each request takes the next epoch."""

    def __init__(self, group: str, name: str, topic_id: bytes, **fetch_fields: Any) -> None:
        self.group = group
        self.name = name
        self.topic_id = topic_id
        self.session_epoch = OPENING
        """The session epoch of the next request."""
        self._fetch_fields = {"min_bytes": 1, "max_records": 500} | fetch_fields

    def fetch_request(
        self, named: Acknowledgements, forgotten: Iterable[int] = (), **fields: Any
    ) -> share.ShareFetchRequest:
        """Build the next ShareFetch. By default it does not wait, and has a limit of 500 records."""
        entries = _entries(share.FetchPartition, share.ShareFetchRequestAcknowledgementBatch, named)
        usual: dict[str, Any] = self._next_in_session() | self._fetch_fields
        usual["topics"] = (share.FetchTopic(topic_id=self.topic_id, partitions=entries),)
        if indexes := tuple(forgotten):
            usual["forgotten_topics_data"] = (share.ForgottenTopic(topic_id=self.topic_id, partitions=indexes),)
        return share.ShareFetchRequest(**usual | fields)

    def acknowledge_request(self, named: Acknowledgements, **fields: Any) -> share.ShareAcknowledgeRequest:
        entries = _entries(share.AcknowledgePartition, share.ShareAcknowledgeRequestAcknowledgementBatch, named)
        topic = share.AcknowledgeTopic(topic_id=self.topic_id, partitions=entries)
        return share.ShareAcknowledgeRequest(topics=(topic,), **self._next_in_session() | fields)

    def _next_in_session(self) -> dict[str, Any]:
        self.session_epoch += 1
        return {"group_id": self.group, "member_id": self.name, "share_session_epoch": self.session_epoch - 1}


def _entries(entry_class: type[Any], batch_class: type[Any], named: Acknowledgements) -> tuple[Any, ...]:
    entries = []
    for index, batches in named.items():
        converted = tuple(batch_class(**batch._asdict()) for batch in batches)
        entries.append(entry_class(partition_index=index, acknowledgement_batches=converted))
    return tuple(entries)
