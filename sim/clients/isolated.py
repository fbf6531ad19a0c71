"""This module simulates a consumer with the isolation level read_committed. It joins no group, and uses no fetch
session.

Invariant: every record, last stable offset and committed offset that it receives is reported to the checker
`Atomicity`.
"""

from collections.abc import Generator
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.sim.checkers.atomicity import GROUP, SIDE, Atomicity
from odradek.sim.checkers.model import NamedPartition, read_payload
from odradek.sim.clients import txn_words, words
from odradek.sim.clients.client import ELSEWHERE, RETRIABLE, Client, Wish
from odradek.sim.clients.txn_words import READ_COMMITTED
from odradek.sim.world import Violation


class Isolated:
    """This is a read_committed consumer that fetches one partition at a time."""

    def __init__(self, client: Client, atomicity: Atomicity) -> None:
        self.client = client
        self.atomicity = atomicity
        self.positions: dict[NamedPartition, int] = {}
        self.process = client.history.process()

    def seek(self, place: NamedPartition, offset: int) -> None:
        self.positions[place] = offset
        for kind in ("invoke", "ok"):
            self._record(place, kind, "seek", {str(self.client.history.key(*place)): offset})

    def poll(self, place: NamedPartition, wants: words.Wants) -> Generator[Wish, Any, list[str]]:
        """Fetch once, and return the texts of the committed records."""
        client = self.client
        node = yield from client.leader(place)
        request = words.fetch([(place, words.Stand(self.positions[place]))], wants)
        request.isolation_level = READ_COMMITTED
        self._record(place, "invoke", "poll", [["poll"]])
        response = yield from client.one(request, wants.max_wait_ms + 3000, words.BY_NAME, node)
        client.world.count("client operations")
        part = response.responses[0].partitions[0] if response is not None and response.responses else None
        records = self._take(place, part) if part is not None and not part.error_code else []
        client.has_read(place, self.positions[place])
        self._record(place, "ok", "poll", [["poll", {str(client.history.key(*place)): records}]])
        if part is None or part.error_code in RETRIABLE:
            client.guide.forget(place)
        elif part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and place[0] == SIDE:
            self.seek(place, max(0, (yield from self.listed(place, words.EARLIEST))))
        elif part.error_code:
            self.atomicity.broken("FetchAnswers", f"{client.name}: {ErrorCode(part.error_code).name} for {place}")
        return [text for _, text in records]

    def _take(self, place: NamedPartition, part: Any) -> list[tuple[int, str]]:
        atomicity, before = self.atomicity, self.positions[place]
        try:
            records, self.positions[place] = txn_words.committed(part, before)
        except words.Torn as torn:
            atomicity.broken("NeverWrongData", f"{self.client.name} read from {place}: {torn}")
            return []
        if self.positions[place] > max(before, part.last_stable_offset):
            what = f"{place} was served up to {self.positions[place]}, it is stable up to {part.last_stable_offset}"
            atomicity.broken("ReadCommitted", what)
        atomicity.stable(place, part.last_stable_offset)
        self.client.world.count("operations acknowledged")
        self.client.world.count("aborted transactions skipped", len(part.aborted_transactions or ()))
        texts = []
        for record in records:
            payload = read_payload(record.value)
            if payload is None:
                raise Violation("NeverWrongData", f"{place} at {record.offset}: {record.value!r:.80} was never sent")
            atomicity.read(place, record.offset, payload.text)
            texts.append((record.offset, payload.text))
        return texts

    def listed(self, place: NamedPartition, timestamp: int) -> Generator[Wish, Any, int]:
        """The offset that ListOffsets gives; -1 if it gives none."""
        node = yield from self.client.leader(place)
        request = words.list_offsets([place], timestamp)
        request.isolation_level = READ_COMMITTED
        response = yield from self.client.one(request, 3000, at=node)
        ((_, code, offset),) = words.listed(response) if response is not None else [(place, -1, -1)]
        if code:
            self.client.guide.forget(place)
            return -1
        self.atomicity.stable(place, offset if timestamp in (words.LATEST, words.EARLIEST) else offset + 1)
        return offset

    def offsets(
        self, places: list[NamedPartition], stable: bool = True
    ) -> Generator[Wish, Any, dict[NamedPartition, int] | None]:
        """The committed offsets of the group; None when it must be tried again."""
        client = self.client
        node = yield from client.coordinator(GROUP)
        request = words.fetch_offsets(GROUP, places)
        request.require_stable = stable
        earlier = self.atomicity.with_offsets() if stable else []
        response = yield from client.one(request, 3000, 9, node)
        code, offsets = words.offsets_fetched(response) if response is not None else (ErrorCode.NOT_COORDINATOR, {})
        code = code or max(error for error, _ in offsets.values())
        if code in ELSEWHERE:
            client.coordinators.pop(GROUP, None)
        if code:
            client.doing = f"fetching the offsets of {GROUP}: {ErrorCode(code).name}"
            client.world.count("unstable offsets withheld", code == ErrorCode.UNSTABLE_OFFSET_COMMIT)
            return None
        for place, (_, offset) in offsets.items():
            self.atomicity.fetched(place, offset, earlier)
        return {place: max(0, offset) for place, (_, offset) in offsets.items()}

    def _record(self, place: NamedPartition, kind: str, f: str, value: Any) -> None:
        """Write an entry for the history checker."""
        if place[0] != SIDE and self.atomicity.in_history:
            self.client.history.add(kind, self.process, f, value)
