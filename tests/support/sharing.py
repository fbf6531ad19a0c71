"""This module has members of share groups, for tests with a `Lab`."""

from typing import Any

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.wire import share as wire
from odradek.core.wire import share_offsets
from odradek.sim.clients.scripted.share_session import Acknowledgement, ScriptedShareSession
from tests.support.exchanges import alter, batch, booted, create, fetched_records, find, produce
from tests.support.lab import Client, Lab

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)

SMALL = {"share.coordinator.state.topic.num.partitions": "2", "offsets.topic.num.partitions": "2"}

Ack = tuple[int, ...]
"""An acknowledgement batch: the first offset, the last offset, and either one type or one type for each offset."""


class Sharer(ScriptedShareSession):
    """This is one member of a share group, with its own connection. It fetches the partitions `indexes` of one
    topic."""

    def __init__(self, lab: Lab, topic_id: bytes, name: str = "a", group: str = "g", indexes: tuple[int, ...] = (0,)):
        super().__init__(group, name, topic_id)
        self.lab = lab
        self.client = lab.connect()
        self.indexes = indexes
        self.epoch = 0
        self.assigned: dict[bytes, tuple[int, ...]] = {}

    def beat(self, *topics: str, epoch: int | None = None) -> Any:
        request = wire.ShareGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self.name,
            member_epoch=self.epoch if epoch is None else epoch,
            subscribed_topic_names=topics or None,
        )
        response = self.client.request(request, 1)
        if not response.error_code:
            self.epoch = max(0, response.member_epoch)
        if response.assignment is not None:
            self.assigned = {bytes(item.topic_id): item.partitions for item in response.assignment.topic_partitions}
        return response

    def join(self, *topics: str) -> Sharer:
        """Join, and wait for an assignment."""
        response = self.beat(*topics or ("t",), epoch=0)
        for _ in range(5):
            assert response.error_code == 0, response
            if self.assigned:
                return self
            self.lab.sleep(response.heartbeat_interval_ms)
            response = self.beat()
        raise AssertionError(self.lab.notes[-5:])

    def leave(self) -> None:
        if self.session_epoch:
            assert self.ack(epoch=-1) == 0
        assert self.beat(epoch=-1).error_code == 0

    def fetching(self, *acks: Ack, epoch: int | None = None, **fields: Any) -> wire.ShareFetchRequest:
        """Build a ShareFetch request. Its acknowledgements are for the first partition."""
        if epoch is not None:
            self.session_epoch = epoch
        return self.fetch_request(dict.fromkeys(self.indexes, ()) | {self.indexes[0]: _batches(acks)}, **fields)

    def fetch(self, *acks: Ack, **fields: Any) -> Any:
        """Send a ShareFetch request, and return the first partition of the response."""
        response = self.client.request(self.fetching(*acks, **fields), 2)
        assert response.error_code == 0, response
        return response.responses[0].partitions[0]

    def take(self, *acks: Ack, **fields: Any) -> list[tuple[int, int, int]]:
        """Fetch without errors: the first and last offset and the delivery count of each acquired range."""
        data = self.fetch(*acks, **fields)
        assert (data.error_code, data.acknowledge_error_code) == (0, 0), data
        return acquired(data)

    def acking(self, *acks: Ack, epoch: int | None = None) -> wire.ShareAcknowledgeRequest:
        if epoch is not None:
            self.session_epoch = epoch
        renews = any(RENEW in ack[2:] for ack in acks)
        return self.acknowledge_request({self.indexes[0]: _batches(acks)}, is_renew_ack=renews)

    def ack(self, *acks: Ack, epoch: int | None = None) -> int:
        """Send a ShareAcknowledge request. Returns the error code of the response, or else that of its partition."""
        response = self.client.request(self.acking(*acks, epoch=epoch), 2)
        return response.error_code or response.responses[0].partitions[0].error_code


def _batches(acks: tuple[Ack, ...]) -> list[Acknowledgement]:
    return [Acknowledgement(first, last, tuple(types)) for first, last, *types in acks]


def acquired(data: Any) -> list[tuple[int, int, int]]:
    return [(item.first_offset, item.last_offset, item.delivery_count) for item in data.acquired_records]


def delivered(data: Any) -> list[bytes | None]:
    """Return the values of the acquired records, which a client passes to the application."""
    return [
        item.value
        for item in fetched_records(data)
        if any(first <= item.offset <= last for first, last, _ in acquired(data))
    ]


def configure(client: Client, group: str = "g", **settings: str | None) -> None:
    response = alter(client, GROUP_RESOURCE, group, **settings)
    assert response.error_code == 0, response


def fill(client: Client, *sizes: int, index: int = 0) -> None:
    """Write batches of these numbers of records to topic t."""
    for size in sizes:
        assert produce(client, "t", batch(*[b"v%d" % n for n in range(size)]), index).error_code == 0


def queue(
    *sizes: int, config: dict[str, str] | None = None, limits: Any = None, **settings: str
) -> tuple[Lab, Client, Sharer]:
    """A node with batches in topic t, a client, and a member of group g, which has these settings and begins at the
    earliest record."""
    lab, client = booted(config=SMALL | (config or {}), **({} if limits is None else {"limits": limits}))
    topic_id = create(client, "t")
    find(client, "g")
    configure(client, **{"share_auto_offset_reset": "earliest", **settings})
    fill(client, *sizes)
    return lab, client, Sharer(lab, topic_id).join()


def positions(client: Client, group: str = "g") -> dict[tuple[str, int], tuple[int, int]]:
    """The start offset and the lag of each partition."""
    groups = (share_offsets.DescribeShareGroupOffsetsRequestGroup(group_id=group),)
    (described,) = client.request(share_offsets.DescribeShareGroupOffsetsRequest(groups=groups), 1).groups
    assert described.error_code == 0, described
    return {
        (item.topic_name, partition.partition_index): (partition.start_offset, partition.lag)
        for item in described.topics
        for partition in item.partitions
    }
