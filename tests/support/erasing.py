"""This module has a cluster for the tests of erasures, which can search all files and the bucket for a record."""

from typing import Any

from odradek.core.records.build import Record
from odradek.core.wire.erasure import DescribeErasuresRequest, EpochSpan, EraseRecordsRequest
from odradek.core.wire.trash import EmptyTrashRequest
from tests.support import exchanges as x
from tests.support.gated import GatedCluster

SECRET = b"12 Lantern Lane"
CONFIRMATION_MS = 15_000


class ErasingCluster(GatedCluster):
    """A cluster with the topic `t`, whose methods erase records from its one partition."""

    def write(self, *values: bytes | None, acks: int = -1, **more: Any) -> int:
        """Produce one batch, and return its base offset."""
        leader = self.leader
        data = x.batch(*values, ts=self.labs[leader].wall, **more)
        result = x.produced(self.request(leader, x.production("t", data, acks=acks), 12))
        assert result.error_code == 0, result
        return result.base_offset

    def described(self, node: int | None = None) -> Any:
        (partition,) = self.request(node or self.leader, DescribeErasuresRequest(topic="t")).partitions
        return partition

    def erasure(self, *offsets: int, **more: Any) -> EraseRecordsRequest:
        """Return the request that erases the records which the leader has at these offsets."""
        epochs = self.log(self.leader).epochs
        ranges = tuple(EpochSpan(first=offset, end=offset + 1, leader_epoch=epochs.at(offset)) for offset in offsets)
        fields = {"topic": "t", "topic_id": self.partition.topic_id, "era": self.described().era, "ranges": ranges}
        return EraseRecordsRequest(**fields | more)

    def erase(self, *offsets: int, **more: Any) -> int:
        """Request an erasure, and return its number."""
        response = self.request(self.leader, self.erasure(*offsets, **more))
        assert response.error_code == 0, response
        return response.number

    def erase_key(self, key: bytes) -> int:
        """Write a tombstone, and request the compaction beyond it."""
        offset = self.write(None, key=key)
        return self.erase(tombstone_offset=offset, tombstone_epoch=self.state.leader_epoch)

    def is_confirmed(self, number: int, ms: int = CONFIRMATION_MS) -> bool:
        return self.run(ms, lambda: self.image.erasures[self.partition].confirmed.number >= number)

    def copies(self, value: bytes = SECRET) -> list[tuple[int | str, str]]:
        """Return the files of all nodes, running or not, and the objects of the bucket that contain these bytes."""
        places = {**self.files, "bucket": self.objects}
        return [(place, name) for place, files in places.items() for name, data in files.items() if value in data]

    def read(self, offset: int = 0) -> list[tuple[int, bytes | None]]:
        """Return the offset and the value of each record from `offset` on, fetched as a consumer does."""
        records: list[Record] = []
        for position in range(offset, self.log(self.leader).end):
            if not records or position > records[-1].offset:
                data = x.fetched(self.request(self.leader, x.fetching("t", (0, position), wait_ms=10), 12))
                records += [record for record in x.fetched_records(data) if record.offset >= position]
        return [(record.offset, record.value) for record in records]

    def empty_trash(self, *nodes: int) -> None:
        """Erase the entries of the trash that these brokers name as obstacles."""
        for node in nodes:
            assert self.request(node, EmptyTrashRequest(paths=self.described(node).trash_entries)).error_code == 0

    def snapshot(self, node: int) -> dict[str, bytearray]:
        return {name: bytearray(data) for name, data in self.files[node].items()}


def with_secret(*args: Any, **more: Any) -> ErasingCluster:
    """Return a cluster whose partition has `SECRET` at offset 1, in one batch with the values `a` and `b`."""
    cluster = ErasingCluster(*args, **more)
    cluster.write(b"a", SECRET, b"b")
    cluster.run(1000)
    return cluster


OTHERS = [(0, b"a"), (2, b"b")]
"""The other records of `with_secret`."""
