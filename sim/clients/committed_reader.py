"""The reader of the transactional pipeline, which fetches one partition at a time at `read_committed`.

Invariant: every record, last stable offset and committed offset that it receives is reported to the checker
`Atomicity`.
"""

from collections.abc import Generator
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.sim.checkers.atomicity import GROUP, SIDE, Atomicity
from odradek.sim.checkers.model import NamedPartition, read_payload
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.client import COORDINATOR_MOVED, RETRIABLE, Client, ClientOperation
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.txn_messages import READ_COMMITTED
from odradek.sim.world import Violation


class CommittedReader(Consumer):
    """A consumer of the pipeline's topics, with a position in each partition that it has sought."""

    def __init__(self, client: Client, atomicity: Atomicity) -> None:
        super().__init__(client, ClientOptions(read_committed=True, request_timeout_ms=3000))
        self.atomicity = atomicity
        self.positions: dict[NamedPartition, int] = {}
        self.process = client.history.process()

    def seek(self, partition: NamedPartition, offset: int) -> None:
        self.positions[partition] = offset
        for kind in ("invoke", "ok"):
            self._record(partition, kind, "seek", {str(self.client.history.key(*partition)): offset})

    def poll(
        self, partition: NamedPartition, limits: messages.FetchLimits
    ) -> Generator[ClientOperation, Any, list[str]]:
        """Fetch once, and return the texts of the committed records."""
        client = self.client
        node = yield from self.node_for(partition)
        self._record(partition, "invoke", "poll", [["poll"]])
        part = yield from self.fetch_one(partition, self.positions[partition], limits, node)
        client.world.count("client operations")
        records = self._take(partition, part) if part is not None and not part.error_code else []
        client.has_read(partition, self.positions[partition])
        self._record(partition, "ok", "poll", [["poll", {str(client.history.key(*partition)): records}]])
        code = 0 if part is None else part.error_code
        if code == ErrorCode.OFFSET_OUT_OF_RANGE and partition[0] == SIDE:
            self.seek(partition, max(0, (yield from self.listed(partition, messages.EARLIEST))))
        elif code and code not in RETRIABLE:
            self.atomicity.refused("FetchAnswers", f"{client.name}: {ErrorCode(code).name} for {partition}")
        return [text for _, text in records]

    def _take(self, partition: NamedPartition, part: Any) -> list[tuple[int, str]]:
        atomicity, before = self.atomicity, self.positions[partition]
        try:
            records, self.positions[partition] = txn_messages.committed(part, before)
        except messages.CorruptBatch as torn:
            atomicity.broken("NeverWrongData", f"{self.client.name} read from {partition}: {torn}", partition)
            return []
        if self.positions[partition] > max(before, part.last_stable_offset):
            what = (
                f"{partition} was served up to {self.positions[partition]}, "
                f"it is stable up to {part.last_stable_offset}"
            )
            atomicity.broken("ReadCommitted", what, partition)
        atomicity.stable(partition, part.last_stable_offset)
        self.client.world.count("operations acknowledged")
        self.client.world.count("aborted transactions skipped", len(part.aborted_transactions or ()))
        texts = []
        for record in records:
            payload = read_payload(record.value)
            if payload is None:
                raise Violation(
                    "NeverWrongData", f"{partition} at {record.offset}: {record.value!r:.80} was never sent"
                )
            atomicity.read(partition, record.offset, payload.text)
            texts.append((record.offset, payload.text))
        return texts

    def listed(self, partition: NamedPartition, timestamp: int) -> Generator[ClientOperation, Any, int]:
        """Return the offset that ListOffsets gives for a timestamp, or -1 if the request fails."""
        node = yield from self.client.leader(partition)
        request = messages.list_offsets([partition], timestamp)
        request.isolation_level = READ_COMMITTED
        response = yield from self.client.request(request, 3000, at=node)
        ((_, code, offset),) = messages.listed(response) if response is not None else [(partition, -1, -1)]
        if code:
            self.client.metadata.forget(partition)
            return -1
        self.atomicity.stable(partition, offset if timestamp in (messages.LATEST, messages.EARLIEST) else offset + 1)
        return offset

    def offsets(
        self, partitions: list[NamedPartition], stable: bool = True
    ) -> Generator[ClientOperation, Any, dict[NamedPartition, int] | None]:
        """Fetch the committed offsets of the group. Returns None if the caller must retry."""
        client = self.client
        node = yield from client.coordinator(GROUP)
        request = messages.fetch_offsets(GROUP, partitions, grouped=client.combines())
        request.require_stable = stable
        earlier = self.atomicity.with_offsets() if stable else []
        response = yield from client.request(request, 3000, 9, node)
        code, offsets = messages.offsets_fetched(response) if response is not None else (ErrorCode.NOT_COORDINATOR, {})
        code = code or max(error for error, _ in offsets.values())
        if code in COORDINATOR_MOVED:
            client.coordinators.pop(GROUP, None)
        if code:
            client.activity = f"fetching the offsets of {GROUP}: {ErrorCode(code).name}"
            client.world.count("unstable offsets withheld", code == ErrorCode.UNSTABLE_OFFSET_COMMIT)
            return None
        for partition, (_, offset) in offsets.items():
            self.atomicity.fetched(partition, offset, earlier)
        return {partition: max(0, offset) for partition, (_, offset) in offsets.items()}

    def _record(self, partition: NamedPartition, kind: str, f: str, value: Any) -> None:
        """Write an entry for the history checker."""
        if partition[0] != SIDE and self.atomicity.in_history:
            self.client.history.add(kind, self.process, f, value)
