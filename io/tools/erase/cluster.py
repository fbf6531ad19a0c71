"""This module searches the logs of a cluster, has the brokers erase the matches, and waits for their confirmation.

Invariant: `ClusterErasure.problems` is empty after `execute` only if every broker has confirmed every erasure of the
searched partitions, including those that earlier runs have requested.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from odradek.core.records.batch import parse
from odradek.core.records.read import Record
from odradek.core.wire.erasure import RANGES_MAX, DescribeErasuresRequest
from odradek.io.base.errors import Failed
from odradek.io.base.notices import REPEAT_S, notify
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.base.runtime import monotonic, time
from odradek.io.base.text import plural
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin import trash
from odradek.io.client.admin.configs import TOPIC, read_configs
from odradek.io.client.admin.erasure import ErasedRange, Erasure, ErasureStatus, ObstacleKind
from odradek.io.client.admin.offsets import EARLIEST, LATEST, list_offsets
from odradek.io.client.errors import ClientError, is_denied
from odradek.io.client.fetcher import fetch_batches
from odradek.io.client.producer import Delivery, Producer
from odradek.io.client.results import Results
from odradek.io.tools.backup.copying import read_logs
from odradek.io.tools.destructive.steps import listed, named
from odradek.io.tools.erase.matchers import KEY_SCHEMA_HEADER, Matcher
from odradek.io.tools.erase.search import Batches, Found, LastOfKey, Search

ROUND_RANGES_MAX = 25_000
"""The most ranges that are unconfirmed at a time. It is half of the cluster's limit, so that others can erase too."""
PARTITION_WEIGHT_MIN = 10
"""The controller counts a partition with a pending erasure as at least this many ranges."""


@dataclass
class _Reader:
    """The position of the search in one partition. It implements `LogReader`."""

    partition: TopicPartition
    position: int
    end: int
    unread: list[str]

    def reach(self, position: int, error: ClientError | None) -> None:
        self.position = position
        if error is not None:
            self.unread.append(f"{self.partition} was not searched from offset {position} on: {error}")


class ClusterErasure:
    """The erasure of the records that `matcher` chooses in these partitions. Without a matcher, only the bytes left
    before the start of each log are erased. Call `search` for a preview, and then `execute` to erase.

    All methods raise `Failed` and `ClientError`. The constructor does so if a topic does not allow an erasure.
    """

    def __init__(self, client: Client, partitions: Sequence[TopicPartition], matcher: Matcher | None) -> None:
        self.found: dict[TopicPartition, Found] = {}
        self.problems: list[str] = []
        """A sentence for each reason why a copy may be left."""
        self.confirmed: set[TopicPartition] = set()
        """The partitions whose matches are all gone."""
        self.held_back: list[str] = []
        """A sentence for each partition with matches behind an open transaction. `execute` adds them to `problems`."""
        self._client = client
        self._matcher = matcher
        self._topics = sorted({partition.topic for partition in partitions})
        self._compacted = self._check_topics()
        # The counters are read before the search, so that a broker can refuse offsets that have since come to mean
        # other records.
        counters = client.erasure_counters(self._topics)
        self._counters = self._available(Results({at: counters[at] for at in partitions}))
        self._stable_ends: dict[TopicPartition, int] = {}
        self._failed: set[TopicPartition] = set()

    def _check_topics(self) -> set[str]:
        """Raise `Failed` if a topic does not allow this erasure, and return the compacted topics. A topic whose
        settings this user may not read is skipped, because the brokers make the same checks."""
        require_erasures(self._client)
        for name, topic in self._client.topics(self._topics).items():
            if topic.internal:
                raise Failed(f"topic {name} is internal, so it cannot be erased from")
        compacted = set()
        configs = read_configs(self._client, TOPIC, self._topics, keys=("cleanup.policy", "deletion.protection"))
        for name, entries in configs.items():
            if isinstance(entries, ClientError):
                if is_denied(entries):
                    continue
                raise entries
            settings = {entry.name: entry.value or "" for entry in entries}
            if settings.get("deletion.protection") == "true":
                raise Failed(f"topic {name} has deletion.protection: turn that off while you erase")
            if "compact" in settings.get("cleanup.policy", ""):
                if self._matcher is not None and not self._matcher.allows_compaction:
                    raise Failed(f"topic {name} is compacted, so its replicas may have other values: erase by --key")
                compacted.add(name)
        return compacted

    def _available[T](self, results: Results[TopicPartition, T]) -> dict[TopicPartition, T]:
        """Return the results that have succeeded, and note a problem for each other partition."""
        self.problems += [f"{at} was not searched: {error}" for at, error in results.errors.items()]
        return results.succeeded

    def _offsets(
        self, partitions: Collection[TopicPartition], when: int, *, committed: bool = False
    ) -> dict[TopicPartition, int]:
        return self._available(list_offsets(self._client, dict.fromkeys(partitions, when), committed=committed))

    def search(self, progress: Tally, reporter: Reporter) -> None:
        """Fill `found`. The search includes aborted records, and those behind an open transaction."""
        starts = self._offsets(self._counters, EARLIEST)
        logs = {at: range(starts[at], end) for at, end in self._offsets(starts, LATEST).items()}
        if self._matcher is None:
            self.found = {at: Found(log) for at, log in logs.items()}
            return
        found = {at: Found(self._matcher.span(log), at.topic in self._compacted) for at, log in logs.items()}

        def read(unread: list[str]) -> Batches:
            readers = {at: _Reader(at, each.span.start, each.span.stop, unread) for at, each in found.items()}
            for fetched in read_logs(self._client, readers, reporter, committed=False):
                yield from ((reader.partition, batches) for reader, batches in fetched)

        search = Search(self._matcher, found)
        search.run(read, progress)
        self.problems += search.problems
        self._stable_ends = self._offsets(found, LATEST, committed=True)
        self.found = {at: search.found[at] for at in self._stable_ends}
        for at, end in self._stable_ends.items():
            if any(span.end > end for span in self.found[at].ranges):
                self._failed.add(at)
                self.held_back.append(
                    f"records of {at} match behind the transaction that is open at offset {end}, and cannot be erased "
                    "until it ends: `odradek txn list` shows it"
                )

    def execute(self, timeout_s: float) -> None:
        """Erase what `search` has found, and wait for at most `timeout_s` until that is confirmed."""
        deadline = monotonic() + timeout_s
        self.problems += self.held_back
        # Retention may have deleted matches before the search reached them. Their bytes need a purge, so the start
        # offsets are read again.
        starts = self._offsets(self.found, EARLIEST)
        remaining = {}
        for at, start in starts.items():
            erasure = Erasure(self._counters[at], self._stable_ranges(at), purges=True)
            if erasure.ranges or start > 0:
                remaining[at] = erasure
        remaining |= self._compactions([at for at in starts if self.found[at].is_compacted])
        statuses = self._client.retry(lambda: self._client.erasure_statuses(self._topics))
        numbers = {at: statuses[at].counter.number for at in starts if statuses[at].is_pending}
        while True:
            taken = _take_round(remaining, statuses)
            # Pending erasures in other partitions may fill a whole round, and this run does not wait for those.
            is_blocked = not taken and not any(statuses[at].is_pending for at in numbers)
            numbers |= self._request(taken)
            statuses |= self._wait(numbers, deadline)
            unconfirmed = {at: statuses[at] for at in numbers if not self._is_confirmed(at, statuses[at], numbers[at])}
            if unconfirmed or is_blocked or not remaining:
                break
        self.problems += _why_unconfirmed(unconfirmed)
        if remaining:
            self.problems.append(f"some matches in {named('partition', remaining)} have to wait: repeat the command")
        self.problems += remains(self._client, self._topics, {at: statuses[at] for at in starts})
        self.confirmed = starts.keys() - unconfirmed.keys() - remaining.keys() - self._failed

    def _stable_ranges(self, partition: TopicPartition) -> list[ErasedRange]:
        """Return the matches below the last stable offset. A compacted log has none: tombstones erase its matches."""
        found, end = self.found[partition], self._stable_ends.get(partition, 0)
        ranges = [] if found.is_compacted else found.ranges
        return [span._replace(end=min(span.end, end)) for span in ranges if span.first < end]

    def _request(self, erasures: Mapping[TopicPartition, Erasure]) -> dict[TopicPartition, int]:
        results = self._client.erase_records(erasures)
        self._failed.update(results.errors)
        self.problems += map(str, results.errors.values())
        return results.succeeded

    def _compactions(self, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, Erasure]:
        """Write the tombstones of these compacted logs, and return the erasures that make all replicas compact them."""
        # A tombstone deletes its key at once, even if the erasure is then refused. So a mere purge, which removes no
        # readable record, first tests whether the broker accepts an erasure.
        trials = {at: Erasure(self._counters[at], purges=True) for at in partitions if self.found[at].keys}
        refused = trials.keys() - self._request(trials).keys()
        erasures = {}
        for at in partitions:
            found = self.found[at]
            # Followers may still have values of the key at offsets that the leader has compacted away.
            goals = [found.after_last_gap] if found.after_last_gap else []
            goals = [goal for goal in goals if goal[0] < self._stable_ends[at]]
            if at not in refused and at not in self._failed:
                goals += [self._tombstone(at, last) for last in found.keys.values()]
                if goals:
                    erasures[at] = Erasure(self._counters[at], purges=True, tombstone=max(goals))
        return erasures

    def _tombstone(self, partition: TopicPartition, last: LastOfKey) -> tuple[int, int]:
        """Return the offset and the leader epoch of a tombstone for this key, and write it unless `last` is one."""
        headers = tuple(header for header in last.record.headers if header[0] == KEY_SCHEMA_HEADER)
        # An existing tombstone is not reused if its transaction may have been aborted, or if it has other headers than
        # the key's schema id, which may hold personal data.
        if last.record.value is None and last.record.headers == headers and not last.header.is_transactional:
            return last.record.offset, last.header.leader_epoch
        deliveries: list[Delivery] = []
        producer = Producer(self._client, told=deliveries.append)
        producer.creates_topics = False
        producer.put(*partition, Record(0, int(time() * 1000), last.record.key, None, headers))
        producer.flush()
        offset, client = deliveries[0].base_offset, self._client
        batches = client.retry(lambda: fetch_batches(client.node(client.leader(partition)), partition, offset, 1))
        if not batches or parse(batches[0]).base_offset != offset:
            raise Failed(f"the tombstone at offset {offset} of {partition} cannot be read: repeat the command")
        return offset, parse(batches[0]).leader_epoch

    def _wait(self, numbers: Mapping[TopicPartition, int], deadline: float) -> dict[TopicPartition, ErasureStatus]:
        """Wait until these erasures are settled or the deadline has passed, and say now and then what they wait for."""
        while numbers:
            pause_ends = min(monotonic() + REPEAT_S, deadline)
            statuses = self._client.wait_for_erasures(numbers, pause_ends - monotonic())
            # An early return means that each is confirmed, is abandoned, or waits for the trash to be emptied.
            if not pause_ends <= monotonic() < deadline:
                return statuses
            obstacles = sorted({obstacle for status in statuses.values() for obstacle in status.obstacles})
            notify("erasure", f"waiting for the confirmation: {listed(obstacles) or 'it is due'}")
        return {}

    def _is_confirmed(self, partition: TopicPartition, status: ErasureStatus, number: int) -> bool:
        # In a new topic of this name, or in a new era, the number may be that of another erasure.
        before, now = self._counters[partition], status.counter
        return (before.topic_id, before.era) == (now.topic_id, now.era) and status.is_confirmed(number)


def require_erasures(client: Client) -> None:
    """Raise `Failed` unless the brokers can erase records."""
    if not client.retry(client.any).has(DescribeErasuresRequest):
        raise Failed("these brokers cannot erase single records: that needs Odradek 0.12 or later")


def _take_round(
    remaining: dict[TopicPartition, Erasure], statuses: Mapping[TopicPartition, ErasureStatus]
) -> dict[TopicPartition, Erasure]:
    """Remove from `remaining` as much as the cluster accepts beside the pending erasures, and return it."""
    pending = [status for status in statuses.values() if status.is_pending]
    budget = ROUND_RANGES_MAX - sum(max(status.pending_ranges, PARTITION_WEIGHT_MIN) for status in pending)
    taken = {}
    for at, erasure in list(remaining.items()):
        count = min(budget, RANGES_MAX - statuses[at].pending_ranges)
        if count < PARTITION_WEIGHT_MIN:
            continue
        ranges = list(erasure.ranges)
        taken[at] = erasure._replace(ranges=ranges[:count])
        budget -= max(len(taken[at].ranges), PARTITION_WEIGHT_MIN)
        if ranges[count:]:
            remaining[at] = erasure._replace(ranges=ranges[count:])
        else:
            del remaining[at]
    return taken


def _why_unconfirmed(statuses: Mapping[TopicPartition, ErasureStatus]) -> Iterator[str]:
    by_reason: dict[str, list[TopicPartition]] = {}
    for at, status in statuses.items():
        # Leave out the brokers that go on by themselves, so that the one that needs the operator stands out.
        obstacles = [obstacle for obstacle in status.obstacles if obstacle.kind != ObstacleKind.WORKING]
        if status.is_pending:
            reason = f"yet: {listed(obstacles or status.obstacles) or 'the brokers have not all reported'}"
        else:
            reason = "and was given up, because the log has changed: repeat the command"
        by_reason.setdefault(reason, []).append(at)
    for reason, partitions in by_reason.items():
        yield f"the erasure in {named('partition', partitions)} is not confirmed {reason}"
    if any(status.is_pending for status in statuses.values()):
        yield "the cluster goes on by itself: `odradek erase --status` shows when it has finished"


def remains(client: Client, topics: Collection[str], statuses: Mapping[TopicPartition, ErasureStatus]) -> list[str]:
    """Return a sentence for each place outside the searched logs that may have records of these topics: the trash, a
    log restored from a disk snapshot, and a broker that does not respond. A search sees none of them, so they are
    problems even if nothing has matched."""
    with missing.collecting():
        items = trash.items_of(trash.describe_trash(client))
        sentences = [str(part) for part in missing.noted() if part.impact is missing.Impact.ESSENTIAL]
    paths = {path for status in statuses.values() for some in status.trash_entries.values() for path in some}
    items = [
        item for item in items if item.summary.topic in topics or any(entry.path in paths for _, entry in item.entries)
    ]
    paths -= {entry.path for item in items for _, entry in item.entries}
    if names := sorted({*paths, *(item.id for item in items)}):
        sentences.append(
            f"the trash has {plural(len(names), 'entry', 'entries')} that may hold the records: "
            f"`odradek trash empty {' '.join(names)} --execute` erases all their records for good"
        )
    for at, status in statuses.items():
        sentences += [f"{at}: {obstacle}" for obstacle in status.obstacles if obstacle.kind == ObstacleKind.RESTORED]
    return sentences
