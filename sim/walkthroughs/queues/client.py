"""This module has the clients of the walkthroughs about share groups.

Invariant: when a walkthrough is over and its sessions are closed, the nodes keep nothing of them in memory.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple

from odradek.core.config.shares import RETRY_BACKOFF
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire import share, share_offsets
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.scripted.share_session import (
    ACCEPT,
    Acknowledgement,
)
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ShareConnections, ShareMember
from odradek.sim.walkthroughs.sandbox import Sandbox

GROUP, TOPIC = "workers", "jobs"
JOBS: Final = (TOPIC, 0)
SHARE_COORDINATOR: Final = ("__share_group_state", 0)
RESET, LIMIT = "share.auto.offset.reset", "share.delivery.count.limit"
LOCK: Final = "share.record.lock.duration.ms"
NOT_HELD: Final = ErrorCode.INVALID_RECORD_STATE
NO_RECORDS: Final[dict[str, Any]] = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "max_records": 0}
"""The fields of a ShareFetch that only acknowledges."""


class PartitionResult(NamedTuple):
    """The entry of one partition in a response to ShareFetch or ShareAcknowledge."""

    acquired: Mapping[int, int] = {}
    """The delivery count of each acquired offset."""
    error: ErrorCode = ErrorCode.NONE
    acknowledge_error: ErrorCode = ErrorCode.NONE


def offsets_reset(group: str, starts: Mapping[NamedPartition, int]) -> share_offsets.AlterShareGroupOffsetsRequest:
    """Build a request that sets start offsets, with a topic entry for each partition."""
    topics = []
    for (name, index), start in starts.items():
        entry = share_offsets.AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=start)
        topics.append(share_offsets.AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=(entry,)))
    return share_offsets.AlterShareGroupOffsetsRequest(group_id=group, topics=tuple(topics))


def offsets_deletion(group: str, *names: str) -> share_offsets.DeleteShareGroupOffsetsRequest:
    topics = tuple(share_offsets.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names)
    return share_offsets.DeleteShareGroupOffsetsRequest(group_id=group, topics=topics)


class QueueClient(SandboxClient):
    """A client of a new cluster that has the topic `TOPIC`, and these settings for the group `GROUP`.

    With `partitions`, the topic has that many, and the group already has the start offset 0 in each. Otherwise the
    topic has one partition, perhaps with small segments, and the group does not exist yet. Unless the settings say
    otherwise, the group has no backoff.
    """

    def __init__(
        self,
        sandbox: Sandbox,
        of_group: Settings,
        of_brokers: Settings | None = None,
        nodes: int = 0,
        *,
        partitions: int = 0,
        limits: dict[str, int] | None = None,
        cluster_type: Callable[..., SandboxCluster] = SandboxCluster,
    ) -> None:
        settings = {"group.share.min.record.lock.duration.ms": 1000, **(of_brokers or {})}
        super().__init__(cluster_type(sandbox, settings, nodes=nodes, limits=limits))
        if partitions:
            self.create_topic(TOPIC, partitions)
            self.succeed(offsets_reset(GROUP, {(TOPIC, index): 0 for index in range(partitions)}), GROUP_COORDINATOR)
        else:
            self.create_topic(TOPIC, 1, {"segment.bytes": sandbox.rng.choice((4096, 1 << 20))})
        self.configure_group({RESET: "earliest", RETRY_BACKOFF: 0, **of_group})
        sandbox.at_end.insert(0, self._check_memory_is_freed)  # It runs when the work of the cluster has ended.

    @property
    def topic_id(self) -> bytes:
        return self.cluster.image.topics[TOPIC].topic_id

    def configure_group(self, settings: Settings) -> None:
        self.configure(GROUP, settings, GROUP_RESOURCE)

    def worker(self, name: str, partition: NamedPartition = JOBS) -> ShareMember:
        """Return a new member of the group that has this partition."""
        worker = ShareMember(self.cluster, GROUP, name, partition)
        self.sandbox.at_end.append(worker.close)
        return worker.join()

    def expect_metrics(self, **promised: int) -> None:
        """Check metrics of the leader of `JOBS`, which are named without their prefix `odradek_share_`."""
        metrics = self.cluster.metrics(self.cluster.leader(JOBS))
        for name, value in promised.items():
            self.sandbox.expect(f"odradek_share_{name}", metrics.value(f"odradek_share_{name}"), value)

    def expect_no_waiters(self) -> None:
        """Check that no share partition still refers to a request, now that all have their responses."""
        for partition in SHARE_PARTITIONS.of(
            self.cluster.running[self.cluster.leader(JOBS)].broker
        ).partitions.values():
            self.sandbox.expect(
                "the waiting requests", len(partition.awaiting_records) + len(partition.awaiting_completion), 0
            )

    def _check_memory_is_freed(self) -> None:
        def leftovers() -> list[str]:
            names = []
            for node in self.cluster.running.values():
                if shares := SHARE_PARTITIONS.if_loaded(node.broker):
                    sizes = {
                        "share partitions": len(shares.partitions),
                        "bytes of records in flight": shares.memory_budget.used,
                        "connections with sessions": len(shares.sessions.by_conn),
                        "partitions of sessions": shares.sessions.entries,
                    }
                    names += [f"{size} {name}" for name, size in sizes.items() if size]
            return names

        self.sandbox.eventually("what the nodes keep without share sessions", leftovers, [])


class SessionClient(ShareConnections):
    """The client of one share session for partitions of `TOPIC`, at the leader of `JOBS`.

    It sends no heartbeats, because the leader of a partition does not know the members of a group.
    """

    def __init__(self, client: QueueClient, member: str, group: str = GROUP) -> None:
        super().__init__(client.cluster, group, member, client.topic_id)
        self.received: dict[int, list[int]] = {}
        """By partition index, the offsets of all records in the last response, acquired or not."""
        self.sandbox.at_end.append(self.close)

    def send_fetch(self, *indexes: int, **fields: Any) -> None:
        """Send a ShareFetch that adds these partitions to the session."""
        self.send(self.fetch_request(dict.fromkeys(indexes, ()), **fields), JOBS)

    def results(self) -> dict[int, PartitionResult]:
        """Wait for a response, which must not fail as a whole, and return its entries by partition index."""
        response = self.receive()
        self.sandbox.expect(f"the error of the request of {self.name}", ErrorCode(response.error_code), ErrorCode.NONE)
        self.received = {}
        results = {}
        for data in [data for topic in response.responses for data in topic.partitions]:
            error = ErrorCode(data.error_code)
            if isinstance(response, share.ShareAcknowledgeResponse):
                results[data.partition_index] = PartitionResult(acknowledge_error=error)
                continue
            if data.records:
                self.received[data.partition_index] = [record.offset for record, _ in messages.fetched(data.records, 0)]
            acquired = self._counts(data.acquired_records)
            results[data.partition_index] = PartitionResult(acquired, error, ErrorCode(data.acknowledge_error_code))
        return results

    def expect(self, what: str, promised: Mapping[int, Iterable[int] | ErrorCode]) -> None:
        """Wait for a response, and check the acquired offsets or the error of each partition that has either."""
        outcomes = {
            index: result.error or result.acknowledge_error or list(result.acquired)
            for index, result in self.results().items()
            if result != PartitionResult()
        }
        listed = {index: entry if isinstance(entry, ErrorCode) else list(entry) for index, entry in promised.items()}
        self.sandbox.expect(what, sorted(outcomes.items()), sorted(listed.items()))

    def fetch(self, index: int = 0, **fields: Any) -> Mapping[int, int]:
        """Fetch once, and return the delivery count of each offset that is acquired in one partition."""
        self.send_fetch(index, **fields)
        result = self.results()[index]
        self.sandbox.expect(f"the error of the fetch of {self.name}", result.error, ErrorCode.NONE)
        return result.acquired

    def acknowledge(self, offsets: Iterable[int], kind: int = ACCEPT, index: int = 0) -> None:
        """Acknowledge ascending offsets of one partition, which must succeed."""
        batches = [Acknowledgement(offset, offset, (kind,)) for offset in offsets]
        self.send(self.acknowledge_request({index: batches}), JOBS)
        self.expect(f"the errors of the acknowledgement of {self.name}", {})

    def _counts(self, ranges: Iterable[share.AcquiredRecords]) -> dict[int, int]:
        counts: dict[int, int] = {}
        for acquired in ranges:
            offsets = range(acquired.first_offset, acquired.last_offset + 1)
            is_whole = offsets and counts.get(acquired.first_offset - 1) != acquired.delivery_count
            self.sandbox.require(is_whole, f"{acquired} is empty, or continues the range before it")
            counts |= dict.fromkeys(offsets, acquired.delivery_count)
        return counts
