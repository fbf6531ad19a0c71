"""The creation of the repartition and changelog topics of one streams group.

Knows: what to ask of the controller, when it may be asked again, and why it refused.  Does not know: rights.
Invariant: a group has at most one request on its way.
"""

from typing import Final

from odradek.core.coordinator.streams.topology import TopicLayout
from odradek.core.errors import ErrorCode
from odradek.core.machine import Out
from odradek.core.types import MS, Now
from odradek.core.wire.topics import CreatableTopic, CreatableTopicConfig, CreateTopicsResponse

PATIENCE_MS: Final = 10_000
"""How long the controller's answer is awaited."""

RETRY_MS: Final = 3_000
"""The pause after a failure."""

FAILURE_CHARS_MAX: Final = 500

NOT_CREATED: Final = "internal topics of a streams group not created"


class TopicCreation:
    """An `Asker`.  `failure` is why the last attempt failed; empty if it did not."""

    __slots__ = ("failure", "group_id", "not_before", "obstacle_logged")

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.failure = ""
        self.not_before = 0
        self.obstacle_logged = False
        """Whether the log has said, since the last success, that a member lacks the right or the quota."""

    def begin(self, layout: TopicLayout, most: int, now: Now) -> tuple[CreatableTopic, ...]:
        """The topics to ask for now, at most `most`.  If there are any, an answer or `failed` must follow."""
        if not layout.missing or now.mono < self.not_before:
            return ()
        self.not_before = now.mono + PATIENCE_MS * MS
        topics = [
            CreatableTopic(
                name=topic.name,
                num_partitions=layout.partitions[topic.name],
                replication_factor=topic.replication_factor or -1,
                configs=tuple([CreatableTopicConfig(name=it.key, value=it.value) for it in topic.topic_configs]),
            )
            for topic in layout.missing[:most]
        ]
        return tuple(topics)

    def answered(self, body: CreateTopicsResponse, now: Now, out: Out) -> None:
        """The controller has decided.  A topic that exists already is no error."""
        for result in body.topics:
            if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                why = result.error_message or ErrorCode(result.error_code).name
                self.failed(f"Creation failed: {result.name} ({why}).", now, out)
                return
        self.failure, self.not_before = "", 0
        self.obstacle_logged = False

    def not_attempted(self, why: str, out: Out) -> None:
        """One member lacks the right or the quota.  That does not delay the attempt of another."""
        if not self.obstacle_logged:
            out.note(NOT_CREATED, level="warning", group=self.group_id, why=why[:FAILURE_CHARS_MAX])
        self.obstacle_logged = True

    def unanswered(self, why: object, now: Now, out: Out) -> None:
        """There is no active controller now."""
        self.failed("Creation failed: no controller has answered.", now, out)

    def failed(self, why: str, now: Now, out: Out) -> None:
        """The members read `why` in their statuses.  The log has it once."""
        why = why[:FAILURE_CHARS_MAX]
        if why != self.failure:
            out.note(NOT_CREATED, level="warning", group=self.group_id, why=why)
        self.failure, self.not_before = why, now.mono + RETRY_MS * MS
