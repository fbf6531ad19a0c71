"""This module creates the repartition and changelog topics of a streams group, through the controller.

Invariant: a group has at most one CreateTopics request in flight.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, received_code
from odradek.core.features.groups.modern.streams.topology import TopicLayout
from odradek.core.types import MS, Now
from odradek.core.wire.topics import CreatableTopic, CreatableTopicConfig, CreateTopicsResponse

CREATE_TIMEOUT_MS: Final = 10_000
"""How long to wait for the controller's response before another attempt may begin."""

RETRY_MS: Final = 3_000
"""The delay before a failed creation of internal topics is retried."""

FAILURE_CHARS_MAX: Final = 500

NOT_CREATED: Final = "internal topics of a streams group not created"


class TopicCreation:
    """The attempts of one group to create its internal topics. This object receives the controller's responses."""

    __slots__ = ("failure", "group_id", "not_before", "obstacle_logged")

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.failure = ""
        """Why the last attempt failed; empty if it did not."""
        self.not_before = 0
        """The earliest time for the next attempt."""
        self.obstacle_logged = False
        """Whether it was logged, since the last success, that a member lacks the permission or the quota."""

    def begin(self, layout: TopicLayout, max_topics: int, now: Now) -> tuple[CreatableTopic, ...]:
        """Return up to `max_topics` missing internal topics to create now. If there are any, the caller must send the
        request and report its result to this object, or call `failed`."""
        if not layout.missing or now.mono < self.not_before:
            return ()
        self.not_before = now.mono + CREATE_TIMEOUT_MS * MS
        topics = [
            CreatableTopic(
                name=topic.name,
                num_partitions=layout.partitions[topic.name],
                replication_factor=topic.replication_factor or -1,
                configs=tuple(
                    [CreatableTopicConfig(name=config.key, value=config.value) for config in topic.topic_configs]
                ),
            )
            for topic in layout.missing[:max_topics]
        ]
        return tuple(topics)

    def on_response(self, body: CreateTopicsResponse, now: Now, out: Out) -> None:
        """Handle the controller's response. A topic that exists already is no error."""
        for result in body.topics:
            if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                why = result.error_message or received_code(result.error_code).name
                self.failed(f"Creation failed: {result.name} ({why}).", now, out)
                return
        self.failure, self.not_before = "", 0
        self.obstacle_logged = False

    def not_attempted(self, why: str, out: Out) -> None:
        """Log that a member could not create the group's internal topics, because it lacks the permission or the quota.
        Unlike a failed attempt this begins no pause, so another member may try at once."""
        if not self.obstacle_logged:
            out.note(NOT_CREATED, level="warning", group=self.group_id, why=why[:FAILURE_CHARS_MAX])
        self.obstacle_logged = True

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """Count the attempt as failed, because there is no active controller."""
        self.failed("Creation failed: no controller has answered.", now, out)

    def failed(self, why: str, now: Now, out: Out) -> None:
        """Record a failure, and pause. Members get `why` in their statuses, and it is logged once."""
        why = why[:FAILURE_CHARS_MAX]
        if why != self.failure:
            out.note(NOT_CREATED, level="warning", group=self.group_id, why=why)
        self.failure, self.not_before = why, now.mono + RETRY_MS * MS
