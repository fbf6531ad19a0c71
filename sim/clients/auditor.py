"""This module is the client that reads, at the end of a run, the acknowledged records that no final reader has fetched.

Invariant: a record is missing only if its partition's leader has served the offsets around it, or has reported that the
log starts after it or ends before it. Otherwise the partition is unreadable, which is not the same as lost.
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import check_crc, scan
from odradek.core.types import MS
from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.messages import FetchLimits, FetchPosition
from odradek.sim.world.randomness import chosen

LIMITS: Final = FetchLimits(0, 1, 1 << 18)
RETRY_MS: Final = 100


class Auditor:
    """The auditor fetches from all partitions in turn, so that one without a leader does not delay the others."""

    def __init__(self, account: Account) -> None:
        self.account = account
        self.unreadable: dict[NamedPartition, str] = {}
        """The partitions that still have records to read, each with the reason why the last attempt did not finish."""
        self._positions: dict[NamedPartition, int] = {}

    def read(self, client: Client, patience_ms: int) -> Program:
        """Read all unread records. Give up on the rest when no partition has advanced for `patience_ms`."""
        self.account.is_final = True
        self.unreadable.clear()
        for name, partition in self.account.evidence.partitions.items():
            if not (partition.forgotten or partition.deletions.is_topic_deleted):
                self._seek(name, 0)
        client.metadata.track(self.unreadable)
        advanced_at = client.world.now
        while self.unreadable and client.world.now - advanced_at < patience_ms * MS:
            client.activity = f"reading {self.unreadable}"
            before = dict(self._positions)
            yield from self._find_leaders(client)
            for name in list(self.unreadable):
                yield from self._fetch(client, name)
            if self._positions == before:
                yield Sleep(RETRY_MS)
            else:
                advanced_at = client.world.now
                client.advances += 1

    def _seek(self, name: NamedPartition, offset: int) -> None:
        """Go to the first unread record of a partition from `offset` on, or finish the partition if there is none."""
        wanted = [record.offset for record in self.account.unread(name) if record.offset >= offset]
        if wanted:
            self._positions[name] = wanted[0]
            self.unreadable[name] = "no leader"
        else:
            self._finish(name)

    def _finish(self, name: NamedPartition) -> None:
        self._positions.pop(name, None)
        self.unreadable.pop(name, None)

    def _find_leaders(self, client: Client) -> Program:
        node = chosen(client.rng, client.nodes)
        if any(name not in client.metadata.leaders for name in self.unreadable) and (yield from client.reached(node)):
            response = yield from client.request(client.metadata.request(), at=node)
            if response is not None:
                client.metadata.update(response, node)

    def _request(
        self, client: Client, name: NamedPartition, body: Any, version: int | None = None
    ) -> Generator[ClientOperation, Any, Any]:
        """Send a request to the leader of a partition, once. Return None if no response came."""
        leader = client.metadata.leaders.get(name)
        if leader is not None and (yield from client.reached(leader.node)):
            return (yield from client.request(body, version=version, at=leader.node))
        client.metadata.forget(name)
        return None

    def _fetch(self, client: Client, name: NamedPartition) -> Program:
        position = self._positions[name]
        request = messages.fetch([(name, FetchPosition(position, client.metadata.epoch(name)))], LIMITS)
        response = yield from self._request(client, name, request, messages.BY_NAME)
        if response is None or not response.responses:
            return
        part = response.responses[0].partitions[0]
        data = bytes(part.records or b"")
        end = _intact_until(data, position)
        self.unreadable[name] = ErrorCode(part.error_code).name if part.error_code else "no records are served"
        if position < end <= part.high_watermark:
            self._seek(name, end)
        elif part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            yield from self._out_of_range(client, name)
        elif part.error_code:
            client.metadata.forget(name)
        elif position >= part.high_watermark and not self.account.evidence.leader_has(
            name, self.account.unread(name), position
        ):
            self._finish(name)

    def _out_of_range(self, client: Client, name: NamedPartition) -> Program:
        response = yield from self._request(client, name, messages.list_offsets([name], messages.EARLIEST))
        if response is None:
            return
        ((_, code, start),) = messages.listed(response)
        if code == 0 and start > self._positions[name]:
            deletions = self.account.evidence.partitions[name].deletions
            deletions.start = max(deletions.start, start)
            self._seek(name, start)
        elif code == 0:
            self._finish(name)


def _intact_until(data: bytes, offset: int) -> int:
    """Return the offset up to which batches fetched at `offset` are intact. A node may send very recent damage."""
    for at, header in scan(data):
        if not check_crc(data, at):
            break
        offset = max(offset, header.next_offset)
    return offset
