"""This module knows the bugs that the simulator has found in client libraries, and a way around each.

An event of the kind `DEFECT` has one of these bugs as its tag. `wire.py` recognises those of aiokafka, and
`SkippedBrokers` here that of kafkajs. The manual's section at `PAGE` describes them all.
"""

from typing import Any, Final

from odradek.core.wire.frames import Request
from odradek.sim.testing.observing.observed import Partition

PAGE: Final = "docs/using/clients.md#bugs-in-client-libraries"
STALE_LEADER: Final = "stale leader"
ERROR_AS_NO_OFFSET: Final = "error as no offset"
SKIPPED_BROKER: Final = "skipped broker"
WORKAROUNDS: Final = {
    STALE_LEADER: "Lower metadata_max_age_ms",
    ERROR_AS_NO_OFFSET: 'Set auto_offset_reset to "none"',
    SKIPPED_BROKER: "Give each send the records of one partition only",
}
KAFKAJS_ASSIGNER: Final = "RoundRobinAssigner"
"""kafkajs gives no name in ApiVersions. It is known by its default client id, or by this name in JoinGroup."""


def advice(defect: str) -> str:
    """Return the sentences that follow the description of a defect in a report."""
    return f"This is a defect of the library, not of your code. {WORKAROUNDS[defect]}: see {PAGE}"


class SkippedBrokers:
    """This class follows the requests of one process, and finds the partitions that kafkajs 2.2 may have left out.

    When kafkajs retries a `send` to several partitions, it skips each broker that has already responded. If a partition
    has meanwhile moved to such a broker, its records are never sent again, and `send` reports success. The events
    cannot show that a send had records for a partition, so a report names this bug only for a record that is lost.
    """

    def __init__(self) -> None:
        self._is_kafkajs = False
        self._leaders: dict[Partition, str] = {}
        self._sent_to: dict[Partition, str] = {}
        """The node that got the latest write to each partition."""
        self._open: dict[Partition, None] = {}
        """The partitions that have moved, or were written, since the last commit, and have no acknowledgement since."""
        self._responded: set[tuple[str, str]] = set()
        """Each topic with the nodes that have acknowledged a write to it since the last commit."""

    def identify(self, request: Request) -> None:
        """Note whether a request shows that the process uses kafkajs."""
        assigners = (protocol.name for protocol in getattr(request.body, "protocols", None) or ())
        self._is_kafkajs = self._is_kafkajs or "kafkajs" in (request.client_id or "") or KAFKAJS_ASSIGNER in assigners

    def metadata(self, response: Any) -> None:
        for topic in response.topics if self._is_kafkajs else ():
            for described in topic.partitions:
                partition = topic.name, described.partition_index
                leader = f"n{described.leader_id}"
                if self._leaders.get(partition, leader) != leader:
                    self._open[partition] = None
                self._leaders[partition] = leader

    def sent(self, partitions: list[Partition], node: str) -> None:
        self._sent_to |= dict.fromkeys(partitions, node)
        self._open |= dict.fromkeys(partitions)

    def acknowledged(self, partitions: list[Partition]) -> None:
        for partition in partitions:
            self._open.pop(partition, None)
            self._responded.add((partition[0], self._sent_to[partition]))

    def at_commit(self) -> dict[Partition, str]:
        """Return the partitions that may have been left out since the last commit, each with its new leader."""
        skipped = {
            partition: leader
            for partition in self._open
            if (leader := self._leaders.get(partition))
            and leader != self._sent_to.get(partition)
            and (partition[0], leader) in self._responded
        }
        self._open.clear()
        self._responded.clear()
        return skipped
