"""The writer appends the registry's changes to its topic, such that two instances that both believe they lead cannot
both succeed.

An instance announces its producer id in the topic, and reads up to that record. It then removes each earlier
announcement, writing as that producer with the next epoch. From then on the broker rejects that producer's own batches
(KIP-98).

Safety does not depend on the election, which only keeps instances from fencing one another.

Invariant: a change that is appended was decided on a state that had all changes before it in the topic.
"""

import time
from collections.abc import Callable

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.io.client import Client
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.producer import SPLITTABLE, Delivery, Producer
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.rules.call import Change
from odradek.io.web.registry.rules.records import Announcement, Entry, writer_entry
from odradek.io.web.registry.topic import Tail

FIRST_EPOCH, FENCING_EPOCH = 0, 1
READ_BACK_S = 15.0
FENCED = (
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.UNKNOWN_PRODUCER_ID,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
)
"""The errors after which this producer cannot write any more. The last two mean that the broker has forgotten a
producer that was idle."""


class Deposed(Exception):
    """The broker no longer accepts writes of this producer. The request that caused the write can be handled again from
    the start."""


class Writer:
    """The producer of the leading instance. Only `is_current` may be called from another thread. `url` is where
    other instances reach this one, and `log` logs a line."""

    def __init__(self, client: Client, tail: Tail, url: str, log: Callable[[str], None]) -> None:
        self._client = client
        self._tail = tail
        self._url = url
        self._log = log
        self._logged_failure = ""
        """Why the last change could not be stored; empty if it was stored. The same cause is logged only once."""
        self._producer: Producer | None = None
        self._producer_id = -1
        self._term = ""
        self._end: int | None = None
        """The offset after the last acknowledged batch, or None if it is not known."""

    def is_current(self, term: str) -> bool:
        """Return whether this instance has written in this term (`Term.name`), and no other instance is known to
        have written since. If so, its state is up to date."""
        announced = self._producer_id in self._tail.state.writers
        return self._producer is not None and self._term == term and announced

    def commit(self, decide: Callable[[], Change], term: str) -> object:
        """Call `decide`, append its records, and return its response once the state has the change. Raises
        `RegistryError` and `Deposed`."""
        try:
            if not self.is_current(term):
                self._take_over(term)
            assert self._producer is not None
            with self._tail.deciding:
                change = decide()
            if change.entries:
                self._append(self._producer, change.entries)
                self._log_recovery()
        except ClientError as error:
            code = error.code if isinstance(error, ServerError) else None
            if code in FENCED:
                raise Deposed from None
            if code in SPLITTABLE:
                raise RegistryError(Code.TOO_LARGE, f"Cannot store: {error}") from None
            self._log_failure(error)
            raise RegistryError(Code.STORE, f"Cannot store: {error}") from None
        return change.answer

    def _log_failure(self, error: Exception) -> None:
        if str(error) != self._logged_failure:
            self._logged_failure = str(error)
            self._log(f"cannot store changes in topic {self._tail.place.topic}: {error}")

    def _log_recovery(self) -> None:
        if self._logged_failure:
            self._logged_failure = ""
            self._log(f"changes are stored in topic {self._tail.place.topic} again")

    def _take_over(self, term: str) -> None:
        self._producer = None
        own_id, _ = self._client.retry(Producer(self._client, told=self._delivered).new_identity)
        producer = self._producing_as(own_id, FIRST_EPOCH)
        self._append(producer, [writer_entry(own_id, self._tail.state.protoc_order, Announcement(self._url, term))])
        with self._tail.glancing:
            writers = list(self._tail.state.writers)
        if own_id not in writers:
            raise Deposed
        for earlier_id in writers[: writers.index(own_id)]:
            removal = [Entry(writer_entry(earlier_id).key)]
            try:
                self._append(self._producing_as(earlier_id, FENCING_EPOCH), removal)
            except ServerError as error:
                if error.code not in FENCED:
                    raise
                self._append(producer, removal)  # The broker does not accept that producer's batches anyway.
        self._producer, self._producer_id, self._term = producer, own_id, term

    def _append(self, producer: Producer, entries: list[Entry]) -> None:
        """Append records to the topic, and wait until they have been read back into the registry's state. After a
        failure the batch may still arrive, so the producer is dropped, and the next change first fences it."""
        try:
            for entry in entries:
                producer.put(*self._tail.place, Record(0, time.time_ns() // 1_000_000, entry.key, entry.value))
            producer.flush()
            self._tail.check_intact(self._client)
            self._tail.wait_for(self._end or self._tail.end(self._client), READ_BACK_S)
        except BaseException as error:
            self._producer = None
            if isinstance(error, RegistryError):  # The records were not read back in time.
                self._log_failure(error)
            raise

    def _producing_as(self, producer_id: int, epoch: int) -> Producer:
        producer = Producer(self._client, identity=(producer_id, epoch), told=self._delivered)
        producer.creates_topics = False  # A deleted topic would come back without compaction.
        return producer

    def _delivered(self, delivery: Delivery) -> None:
        """Remember where an acknowledged batch ends. A broker may acknowledge a duplicate without its offset."""
        self._end = delivery.base_offset + len(delivery.records) if delivery.base_offset >= 0 else None
