"""These facts are what replicas, and requests that a node sends to itself, report to the rest of the node.

A fact is a notification within one step: a machine emits it with `Out.emit`, and `Node` routes it to the machines that
it concerns.  The facts of logs are in `log.facts`.

Invariant: a fact states what is already true for the machine that emits it.
"""

from collections.abc import Callable
from typing import Any, NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.types import NodeId, Now, Offset, TopicPartition


class HighWatermarkMoved(NamedTuple):
    """The high watermark of this partition has advanced: records below it may be read and acknowledged."""

    partition: TopicPartition
    high_watermark: Offset


class IsrMember(NamedTuple):
    """This is one member of a proposed ISR."""

    node: NodeId
    broker_epoch: int
    """The replica's broker epoch as the leader last learned it; -1 if it has not fetched yet (KIP-903)."""


class IsrProposed(NamedTuple):
    """The leader proposes a new ISR, which is to be sent to the controller in an AlterPartition request.

    Report the result with `Leader.isr_settled` or `Leader.isr_refused`, and pass this value back.  Until then, or until
    newer metadata arrives, the leader proposes no other change.
    """

    partition: TopicPartition
    leader_epoch: int
    partition_epoch: int
    isr: tuple[IsrMember, ...]
    successor: NodeId | None = None
    """If set, the ISR stays as it is, and the leader hands over to this replica. Only metadata reports the result."""


class LeaderDisputed(NamedTuple):
    """This fact reports that the leader of `leader_epoch` lacks records that the follower here knows as committed."""

    partition: TopicPartition
    leader_epoch: int


class ReplicaDamaged(NamedTuple):
    """This fact reports that the log of this node's replica is quarantined: it is known to be damaged, and is not
    served.

    While it stays so, the fact is emitted again with each change of the partition's metadata. A follower also emits it
    if it was away for so long that compaction removed tombstones which it never fetched, until the controller knows
    that the follower will empty its log.
    """

    partition: TopicPartition


class CallSoon(NamedTuple):
    """This fact asks the node to call `action` later in the same step (the handling of one event), after the code that
    is running now has returned."""

    action: Callable[[Now, Out], None]
    """The function to call. Its arguments are the current time and the `Out` that collects the effects and facts of the
    step."""


class ResultReceiver(Protocol):
    """A machine that waits for a result, which it gets through `LocalResponse`."""

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        """Receive the result. Each machine names the class of the results that it waits for."""


class LocalResponse(NamedTuple):
    """This fact delivers a result to `requester`: the response to a request that this node sent to itself, or a result
    that one of the node's state machines passes to another."""

    requester: Any
    """The machine that sent the request. Its method `on_response` or `on_no_response` is called."""
    body: object
    """The response, or a `links.RequestFailure` if there is none."""
