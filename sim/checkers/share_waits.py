"""This module checks when a share group gets its records, given its retry backoff and its delivery delay.

    RetryAfterPause     A record is not acquired again before its pause is over, also by another leader.
    PauseEnds           A leader pauses a record no longer than the settings say.
    DeliveryAfterDelay  A record is not acquired before it is old enough, by its timestamp or by the time of its append.

The checker observes when records change their states, and computes all times itself.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.shares import DELIVERY_DELAY, RETRY_BACKOFF, RETRY_BACKOFF_MAX
from odradek.core.features.share_partitions.in_flight import InFlightRecords
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.states import ACQUIRED, AVAILABLE
from odradek.core.log.files.tokens import Appended
from odradek.core.records.batch import scan
from odradek.core.types import MS, Instant, Offset, WallMs
from odradek.sim.checkers.obligations.deadlines import count_fulfilled
from odradek.sim.world import Violation
from odradek.sim.world.host import MILLION, Host

EARLY_RETRY: Final = "RetryAfterPause"
LONG_PAUSE: Final = "PauseEnds"
EARLY_DELIVERY: Final = "DeliveryAfterDelay"

RETRIES_CHECKED: Final = "retries after a pause"
DELAYS_CHECKED: Final = "deliveries after a delay"

DEFAULT_PAUSES_MS: Final = (0, 3_000, 6_000, 12_000)
"""The pauses between the five deliveries of a group that sets no backoff, as the manual states them."""


class RecordState(NamedTuple):
    """The state of a record that is acquired, or available for a retry."""

    offset: Offset
    deliveries: int
    acquired: bool
    paused: bool


class ShareWaits:
    """This `Watcher` checks the rules above for one group and one topic."""

    def __init__(
        self, group: str, topic: str, settings: Mapping[str, str], drift_ppm: int, *, emulates_kafka: bool
    ) -> None:
        self.group = group
        self.topic = topic
        self.has_default_backoff = RETRY_BACKOFF not in settings and not emulates_kafka
        self.backoff_ms = int(settings.get(RETRY_BACKOFF, 0))
        self.backoff_max_ms = int(settings.get(RETRY_BACKOFF_MAX, 0))
        self.delay_ms = int(settings.get(DELIVERY_DELAY, 0))
        self.drift_ppm = drift_ppm
        """The most by which the clock of any node runs fast."""
        self.released: dict[tuple[int, Offset, int], Instant] = {}
        """By partition, offset and delivery count: the true time at which a leader first ended that delivery."""
        self.appended: dict[tuple[int, Offset], tuple[Instant, WallMs]] = {}
        """By partition and offset: the true time of the first append, and the oldest timestamp of a batch there."""
        self.states: dict[str, dict[InFlightRecords, dict[RecordState, Instant]]] = {}
        """For each node and each of its share partitions: since when, by its clock, each record has had its state."""
        self.spans: dict[str, object] = {}
        """For each node, a copy of its records in flight, by which a step that changes none of them is recognised."""
        self.skews: dict[str, int] = {}
        """For each node, the most by which its wall clock has been ahead, in milliseconds."""

    def began(self, host: Host) -> None:
        self.states[host.name] = {}
        self.skews[host.name] = host.skew_ms

    def dies(self, host: Host, power: bool) -> None:
        pass

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        if self.delay_ms:
            self.skews[host.name] = max(self.skews[host.name], host.skew_ms)
            self._note_appends(host, effects)
        shares = SHARE_PARTITIONS.if_loaded(host.node.broker)
        if shares is None:
            return
        loaded_partitions = {
            partition.in_flight_records: key.partition
            for key, partition in shares.partitions.items()
            if key.group == self.group and partition.in_flight_records is not None
        }
        spans = [
            (in_flight, span.first, span.after, span.state, span.due)
            for in_flight in loaded_partitions
            for span in in_flight.spans
        ]
        if spans != self.spans.get(host.name):
            self.spans[host.name] = spans
            self.states[host.name] = {
                in_flight: self._follow(host, index, in_flight) for in_flight, index in loaded_partitions.items()
            }
        if type(event) is ev.Woke:  # Such a step runs all timers that are due.
            self._check_pauses_end(host)

    def _note_appends(self, host: Host, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        for effect in effects:
            if type(effect) is not ef.Append or type(effect.then) is not Appended:
                continue
            replica = host.node.broker.replicas.by_log.get(effect.file.partition("/")[0])
            if replica is None or replica.name != self.topic:
                continue
            for _, header in scan(b"".join(effect.chunks)):
                for offset in range(header.base_offset, header.next_offset):
                    key = (replica.partition.partition, offset)
                    first_append, timestamp = self.appended.get(key, (host.world.now, header.max_timestamp))
                    self.appended[key] = (first_append, min(timestamp, header.max_timestamp))

    def _follow(self, host: Host, index: int, in_flight: InFlightRecords) -> dict[RecordState, Instant]:
        """Check the records of partition `index` whose states have changed, and return its new entry for `states`."""
        before = self.states[host.name].get(in_flight, {})
        records = [
            RecordState(offset, span.delivery_count, span.state == ACQUIRED, span.state == AVAILABLE and span.due > 0)
            for span in in_flight.spans
            if span.delivery_count and span.state in (AVAILABLE, ACQUIRED)
            for offset in range(span.first, span.after)
        ]
        if any(record.paused and record not in records for record in before):
            count_fulfilled(host.world, LONG_PAUSE)
        for record in records:
            if record in before:
                continue
            if not record.acquired:
                self.released.setdefault((index, record.offset, record.deliveries), host.world.now)
            elif record.deliveries > 1:
                self._check_retry(host, index, record)
            elif self.delay_ms:
                self._check_age(host, index, record.offset)
        return {record: before.get(record, host.mono) for record in records}

    def _pause_ms(self, deliveries: int) -> int:
        if self.has_default_backoff:
            return DEFAULT_PAUSES_MS[deliveries - 1]
        return min(self.backoff_ms * (1 << deliveries) // 2, self.backoff_max_ms)

    def _elapsed_ms(self, host: Host, since: Instant) -> int:
        """Return the most milliseconds that any node can have measured since a true time."""
        return (host.world.now - since) * (MILLION + self.drift_ppm) // MILLION // MS + 1

    def _check_retry(self, host: Host, index: int, record: RecordState) -> None:
        released = self.released.get((index, record.offset, record.deliveries - 1), host.world.now)
        waited_ms = self._elapsed_ms(host, released)
        pause_ms = self._pause_ms(record.deliveries - 1)
        if waited_ms < pause_ms:
            what = f"delivery {record.deliveries} of offset {record.offset} in partition {index}"
            raise Violation(EARLY_RETRY, f"{host.name} began {what} after {waited_ms} of {pause_ms} ms")
        host.world.count(RETRIES_CHECKED)

    def _check_age(self, host: Host, index: int, offset: Offset) -> None:
        first_append, timestamp = self.appended[index, offset]
        latest_wall = host.now.wall - host.skew_ms + self.skews[host.name]
        age_ms = max(latest_wall - timestamp, self._elapsed_ms(host, first_append))
        if age_ms < self.delay_ms:
            what = f"offset {offset} of partition {index}"
            raise Violation(EARLY_DELIVERY, f"{host.name} delivered {what} after {age_ms} of {self.delay_ms} ms")
        host.world.count(DELAYS_CHECKED)

    def _check_pauses_end(self, host: Host) -> None:
        for records in self.states[host.name].values():
            for record, since in records.items():
                if record.paused and (paused_ms := (host.mono - since) // MS) > self._pause_ms(record.deliveries):
                    raise Violation(LONG_PAUSE, f"{host.name} has kept {record} for {paused_ms} ms")
