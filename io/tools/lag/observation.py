"""This module has the form in which the tools say why an application suffers. `tools.causes` makes these values.

Invariant: the names of the causes are stable: scripts, metrics and alert rules use them.
"""

from enum import StrEnum
from typing import NamedTuple

from odradek.io.client import TopicPartition


class Cause(StrEnum):
    """The kinds of observations, the most important first."""

    PENDING_OFFSETS = "pending-offsets"
    OPEN_TRANSACTION = "open-transaction"
    ACCESS_DENIED = "access-denied"
    LOGIN_FAILED = "login-failed"
    RECORDS_LOST = "records-lost"
    OFFSET_BEYOND_END = "offset-beyond-end"
    OLD_TIMESTAMPS = "old-timestamps"
    DEAD_LETTERS_WAIT = "dead-letters-wait"
    QUOTA = "quota"
    REBALANCING = "rebalancing"
    SHARED_INSTANCE_ID = "shared-instance-id"
    MEMBER_REFUSED = "member-refused"
    REQUEST_REFUSED = "request-refused"
    PARTITION_KEPT = "partition-kept"
    STUCK_OFFSET = "stuck-offset"
    MEMBERS_LEAVE = "members-leave"
    COMMITS_REFUSED = "commits-refused"
    NO_COMMITS = "no-commits"
    HOT_KEY = "hot-key"
    SHARE_LIMIT = "share-limit"
    LOCKS_EXPIRED = "locks-expired"
    DELIVERY_LIMIT = "delivery-limit"
    RECORDS_SKIPPED = "records-skipped"
    OFFSETS_EXPIRED = "offsets-expired"
    OFFSETS_RESET = "offsets-reset"
    OFFSETS_DELETED = "offsets-deleted"
    RECORDS_REJECTED = "records-rejected"
    PRODUCER_FENCED = "producer-fenced"
    TRANSACTION_TIMED_OUT = "transaction-timed-out"
    REPLICATION_THROTTLE = "replication-throttle"
    FUTURE_TIMESTAMP = "future-timestamp"
    SHORT_LIVED_PRODUCERS = "short-lived-producers"
    UNIQUE_KEYS = "unique-keys"
    TOPIC_NOT_CREATED = "topic-not-created"
    SIMILAR_TOPIC = "similar-topic"
    TOPIC_CREATED = "topic-created"


HOLDS_BACK_MEMBERS = (
    Cause.PENDING_OFFSETS,
    Cause.OPEN_TRANSACTION,
    Cause.ACCESS_DENIED,
    Cause.DEAD_LETTERS_WAIT,
    Cause.QUOTA,
)
"""The causes by which the cluster keeps records from a member, so that a stall is not the member's fault."""


class Observation(NamedTuple):
    """One thing that the cluster has observed about a group or a topic, with the safe next step.

    The texts begin in lower case and have no full stop. They contain names that clients chose, with control characters
    and backticks escaped.
    """

    cause: Cause
    fact: str
    """What was observed, and when."""
    advice: str
    """The next step. Each command stands between backticks, without the options for the cluster's address. It may
    name a group, a topic or a transactional id, but no user, key or value."""
    public_fact: str
    """The fact without users, hosts, transactional ids, keys and other texts of clients. It needs no login."""
    warns: bool = False
    """Whether the group's status is at least WARN because of this."""
    partitions: tuple[TopicPartition, ...] = ()
    """The partitions that are concerned; empty if it is the whole group or topic."""
    lost: int = 0
    """The number of records that were deleted unread."""
    skipped: int = 0
    """The number of records that a reset has lately skipped, although the log had them."""
    is_recent: bool = True
    """False for something that is over, and is only kept for a later investigation."""
    public_advice: str | None = None
    """The advice without a transactional id, if it has one."""

    @property
    def text(self) -> str:
        return f"{self.fact}; {self.advice}" if self.advice else self.fact

    def public(self) -> Observation:
        return self._replace(fact=self.public_fact, advice=self.public_advice or self.advice)

    def concerns(self, partition: TopicPartition) -> bool:
        return self.is_recent and (not self.partitions or partition in self.partitions)


def by_importance(observations: list[Observation]) -> tuple[Observation, ...]:
    """Sort observations, and leave out repetitions. Those that are over come last."""
    order = list(Cause)
    return tuple(sorted(dict.fromkeys(observations), key=lambda one: (not one.is_recent, order.index(one.cause))))
