"""This module has the client with which walkthroughs manage topics, produce and read records, and commit offsets.

Invariant: when a method that changes the metadata returns, every running node has applied the change.
"""

from typing import Any, Final

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.records.build import Record, build
from odradek.core.wire import commits, configs, placement, share_offsets
from odradek.core.wire.groups import ListGroupsRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.requests import (
    end_request,
    init_request,
    offset_commit,
    topic_creation,
    topic_deletion,
)
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, Connections
from odradek.sim.walkthroughs.sandbox import WAIT_MS

OFFSETS_BY_NAME: Final = 9
"""The highest version of OffsetCommit and OffsetFetch that names topics by their names."""
DIALECT: Final = txn_messages.DIALECTS["v2"]


def share_reset(group: str, partition: NamedPartition, offset: int) -> Any:
    name, index = partition
    kind = share_offsets.AlterShareGroupOffsetsRequest
    return filled(kind, 0, group_id=group, topic_name=name, partition_index=index, start_offset=offset)


class SandboxClient(Connections):
    """An admin client, a producer and a consumer in one. Every request of its methods must succeed."""

    # Topics and settings -----------------------------------------------------------------------------------------

    def change(self, body: Any) -> None:
        """Send a request that changes the metadata."""
        self.succeed(body)
        self.cluster.settle()

    def create_topic(self, name: str, partitions: int = 1, settings: Settings | None = None) -> None:
        self.change(topic_creation(name, partitions, settings or {}))

    def delete_topic(self, name: str) -> None:
        self.change(topic_deletion(name))

    def move(self, partition: NamedPartition, *replicas: int) -> None:
        """Reassign a partition to the brokers with these ids, and wait until that is complete."""
        name, index = partition
        kind = placement.AlterPartitionReassignmentsRequest
        self.succeed(filled(kind, 0, name=name, partition_index=index, replicas=replicas, timeout_ms=5000))
        self.sandbox.eventually(
            f"the replicas of {partition}", lambda: self.cluster.image.topics[name].partitions[index].replicas, replicas
        )
        self.cluster.settle()

    def topics(self) -> dict[str, int]:
        """Return the number of partitions of each topic."""
        return {name: len(topic.partitions) for name, topic in self.cluster.image.topics.items()}

    def configure(self, name: str, settings: Settings, resource_type: int = TOPIC_RESOURCE) -> None:
        self.change(alteration(resource_type, name, {key: str(value) for key, value in settings.items()}))

    def settings(self, topic: str, *names: str) -> dict[str, str]:
        """Return the effective values of these settings of a topic."""
        resource = configs.DescribeConfigsResource(
            resource_type=TOPIC_RESOURCE, resource_name=topic, configuration_keys=names
        )
        response = self.succeed(configs.DescribeConfigsRequest(resources=(resource,)))
        return {config.name: config.value for config in response.results[0].configs}

    # Records -----------------------------------------------------------------------------------------------------

    def new_records(self, count: int, value_bytes: int = 20) -> list[Record]:
        """Draw the records of one batch."""
        draw, now_ms = self.sandbox.rng.randbytes, self.sandbox.now_ms
        return [Record(at, now_ms, draw(6), draw(value_bytes), ((b"h", draw(2)),)) for at in range(count)]

    def produce(self, partition: NamedPartition, count: int = 1, value_bytes: int = 20) -> list[Record]:
        """Produce one batch of random records, and return them with their offsets."""
        return self.append(partition, self.new_records(count, value_bytes))

    def append(
        self, partition: NamedPartition, records: list[Record], transactional_id: str | None = None, **header: Any
    ) -> list[Record]:
        """Produce these records as one batch, and return them with their offsets. `header` is passed to `build`."""
        batch = build(records, transactional=transactional_id is not None, **header)
        request = messages.produce(partition, bytes(batch), -1)
        request.transactional_id = transactional_id
        base_offset = messages.produced(self.succeed(request, partition, messages.BY_NAME)).base_offset
        return [record._replace(offset=base_offset + record.offset) for record in records]

    def new_producer_id(self) -> int:
        return int(self.succeed(InitProducerIdRequest(transactional_id=None), version=DIALECT.init).producer_id)

    def delete_records(self, partition: NamedPartition, before: int) -> None:
        self.succeed(messages.delete_records(partition, before), partition)

    def offset(self, partition: NamedPartition, timestamp: int = messages.LATEST, *, committed: bool = False) -> int:
        """Return the result of ListOffsets: by default the high watermark, with `committed` the last stable offset."""
        request = messages.list_offsets([partition], timestamp)
        request.isolation_level = int(committed)
        request.timeout_ms = 5000
        return int(self.succeed(request, partition).topics[0].partitions[0].offset)

    def span(self, partition: NamedPartition) -> tuple[int, int]:
        """Return the log start offset and the high watermark."""
        return self.offset(partition, messages.EARLIEST), self.offset(partition)

    def fetch(self, partition: NamedPartition, offset: int, *, committed: bool = False) -> Any:
        """Fetch once, and return the partition's part of the response, which may have an error."""
        request = messages.fetch([(partition, messages.FetchPosition(offset))], messages.FetchLimits(500, 1, 1 << 20))
        request.isolation_level = int(committed)
        self.send(request, partition, messages.BY_NAME)
        return self.receive().responses[0].partitions[0]

    def read(self, partition: NamedPartition, start: int = 0, *, committed: bool = False) -> list[Record]:
        """Return the records that a consumer gets from `start` on, with `committed` as under `read_committed`."""
        position = start or self.offset(partition, messages.EARLIEST)
        end = self.offset(partition, committed=committed)
        end_ms = self.sandbox.now_ms + WAIT_MS
        records: list[Record] = []
        while position < end:
            self.sandbox.require(self.sandbox.now_ms < end_ms, f"{partition} is not served from offset {position} on")
            fetched = self.fetch(partition, position, committed=committed)
            self.sandbox.expect(f"the error of a fetch from offset {position} of {partition}", fetched.error_code, 0)
            more, position = txn_messages.committed(fetched, position)
            records += more
        return records

    # Groups ------------------------------------------------------------------------------------------------------

    def commit(self, group: str, partition: NamedPartition, offset: int, metadata: str = "") -> None:
        """Commit an offset for a group that has no members."""
        request = offset_commit(group, partition, offset, metadata=metadata)
        self.succeed(request, GROUP_COORDINATOR, OFFSETS_BY_NAME)

    def last_commit(self, group: str, partition: NamedPartition) -> commits.OffsetFetchResponsePartitions:
        response = self.succeed(messages.fetch_offsets(group, [partition]), GROUP_COORDINATOR, OFFSETS_BY_NAME)
        result: commits.OffsetFetchResponsePartitions = response.groups[0].topics[0].partitions[0]
        return result

    def committed(self, group: str, partition: NamedPartition) -> int:
        """Return a committed offset, or -1."""
        return self.last_commit(group, partition).committed_offset

    def share_position(self, group: str, partition: NamedPartition) -> tuple[int, int]:
        """Return the start offset and the lag of a share group. Each is -1 if it is not known."""
        kind = share_offsets.DescribeShareGroupOffsetsRequest
        request = filled(kind, 0, group_id=group, topic_name=partition[0], partitions=(partition[1],))
        result = self.succeed(request, GROUP_COORDINATOR).groups[0].topics[0].partitions[0]
        return result.start_offset, result.lag

    def groups(self) -> dict[str, str]:
        """Return the type and the state of each group, such as "consumer Stable"."""
        listed = self.succeed(ListGroupsRequest(), GROUP_COORDINATOR).groups
        return {group.group_id: f"{group.group_type.lower()} {group.group_state}" for group in listed}


class OpenTransaction:
    """A transaction of a new producer, which has written one batch of `records` to a partition."""

    def __init__(self, client: SandboxClient, partition: NamedPartition, count: int = 2) -> None:
        self.client = client
        self.partition = partition
        name = client.sandbox.rng.randbytes(4).hex()
        request = init_request(txn_messages.ProducerIdentity(name))
        issued = client.succeed(request, TRANSACTION_COORDINATOR, DIALECT.init)
        self.producer = txn_messages.ProducerIdentity(name, issued.producer_id, issued.producer_epoch)
        self.records = client.append(partition, client.new_records(count), base_sequence=0, **self.producer._asdict())

    def commit_offset(self, group: str, partition: NamedPartition, offset: int) -> None:
        request = txn_messages.commit(self.producer, messages.Membership(group, "", -1), {partition: offset})
        self.client.succeed(request, GROUP_COORDINATOR, DIALECT.offsets)

    def end(self, *, commit: bool) -> None:
        """Commit or abort, and wait until the partition has the marker."""
        client = self.client
        end = client.offset(self.partition)
        client.succeed(end_request(self.producer, commit=commit), TRANSACTION_COORDINATOR, DIALECT.end)
        client.sandbox.eventually("the log has grown by a marker", lambda: client.offset(self.partition) > end)
