"""This module undoes a mistaken retention. A log cannot grow at its start, so the result is a new topic: a copy of the
original at the same offsets, which begins with the records that the brokers have kept in their trash.

The copy goes on through what the original still has. The marker of a transaction may be there, and without it the
restored records of that transaction would count as aborted. Consumer groups get their offsets in the copy too.

Invariant: the original and the trash are only read. Each offset from the first one in the trash on is copied, or is
reported in a gap.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from odradek.core.controller.topics.restore import FORGOTTEN_SETTINGS
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import check_crc, parse, scan
from odradek.core.types import Buffer
from odradek.core.wire.mirrors import MIRRORING
from odradek.core.wire.trash import DescribeTrashRequest, RestoredPartition, TrashEntry
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Tally
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown
from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin import trash
from odradek.io.client.admin.configs import TOPIC, describe_configs
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import Committed, commit, list_groups, read_commits
from odradek.io.client.admin.mirrors import describe_mirrors
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError, check, is_denied
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.tasks import together
from odradek.io.tools.backup.appending import LogToPlace
from odradek.io.tools.backup.placing import NewTopic, id_of, place_topics

UNCOPIED_SETTINGS = ("local.retention.", "remote.", "leader.replication.", "follower.replication.")
"""The prefixes of the settings that the copy does not get: it is not tiered, and has other replicas."""


class PartitionSource:
    """The records of one partition: in the trash of any broker, and at the offsets `live` of the original."""

    def __init__(
        self, client: Client, partition: TopicPartition, entries: list[tuple[int, TrashEntry]], live: range
    ) -> None:
        self._client = client
        self._partition = partition
        self._entries = entries
        """The entries that have not failed, each with the id of its broker."""
        self._live = live
        self._trash_end = max((entry.end_offset for _, entry in entries), default=0)
        spans = [range(entry.first_offset, entry.end_offset) for _, entry in entries]
        spans += [live] if live.stop else []
        self.start = min((span.start for span in spans), default=0)
        self.end = max((span.stop for span in spans), default=0)
        self.gaps: dict[int, str] = {}
        """By offset, what is missing there. A gap that damage causes is known only once the records were read."""
        reached = self.start
        for span in sorted(spans, key=lambda span: span.start):
            self._note_gap(reached, span.start)
            reached = max(reached, span.stop)

    def _note_gap(self, first: int, end: int) -> None:
        if first < end:
            self.gaps[first] = f"offsets {first} to {end - 1} are missing"

    def batches(self, offset: int) -> Iterator[Buffer]:
        """Yield the batches from `offset` on. The trash goes first, because the original may have been compacted."""
        offset = max(offset, self.start)
        while offset < self.end:
            holders = [held for held in self._entries if held[1].first_offset <= offset < held[1].end_offset]
            starts = [self._live.start, *(entry.first_offset for _, entry in self._entries)]
            until = min((start for start in starts if start > offset), default=self.end)
            if holders:
                for next_offset, batch in self._from_entry(*holders[0]):
                    if next_offset > offset:
                        offset = next_offset
                        yield batch
                if offset < holders[0][1].end_offset:
                    self._entries.remove(holders[0])
            else:
                if offset not in self._live:
                    self._note_gap(offset, until)
                elif offset < self._trash_end:
                    self.gaps[offset] = f"from offset {offset} on, what compaction has removed may be missing"
                if offset in self._live:
                    yield from self._from_original(offset, until)
                offset = until

    def _from_entry(self, node: int, entry: TrashEntry) -> Iterator[tuple[int, Buffer]]:
        """Yield the batches of an entry, each after its end offset, as far as they are intact and can be read."""
        position, unread, reached = 0, b"", entry.first_offset
        while content := self._read(node, DescribeTrashRequest(read_path=entry.path, read_position=position)):
            position += len(content)
            data = unread + content
            scanned = scan(data)
            for at, header in scanned:
                if not check_crc(data, at) or header.base_offset > reached:
                    return
                reached = max(reached, header.next_offset)
                yield header.next_offset, data[at : at + header.size]
            unread = data[scanned.end :]

    def _read(self, node: int, request: DescribeTrashRequest) -> bytes:
        """Return the requested bytes, or none if this broker cannot serve them."""
        try:
            response = self._client.retry(lambda: self._client.node(node).ask(request))
            check(response.error_code, f"the records of topic {self._partition.topic}", response.error_message)
        except ClientError as error:
            if is_denied(error):
                raise
            return b""
        return bytes(response.content)

    def _from_original(self, offset: int, end: int) -> Iterator[Buffer]:
        client, partition = self._client, self._partition
        positions, fetched = {partition: offset}, list[memoryview]()
        fetcher = Fetcher(client, positions, committed=False, raw=lambda _, some: fetched.extend(some), markers=True)
        moved_at = monotonic()
        while (before := positions[partition]) < end:
            fetcher.poll()
            if positions[partition] > before or fetcher.throttled:
                moved_at = monotonic()
            if fetcher.skipped or monotonic() - moved_at > client.patience_s:
                raise Failed(f"{partition} has no offset {before} any more: raise its retention, and restore it again")
            yield from (batch for batch in fetched if parse(batch).base_offset < end)
            fetched.clear()


def restore_expired(
    client: Client,
    reports: Sequence[trash.BrokerTrash],
    item: trash.Item,
    name: str,
    progress: Tally | None,
    warn_harmless: Callable[[str], None],
) -> list[RestoredPartition]:
    """Restore an item with the reason `retention` as the topic `name`, which has no limit of retention. Without
    `progress`, only check and plan. An interrupted restore continues. Raises `Failed` and `ClientError`."""
    original = client.metadata().topics.get(item.summary.topic)
    if original is not None and original.id != bytes(item.summary.topic_id):
        original = None
    # The offsets are read before the ends of the logs, so that none lies beyond the copy.
    offsets = _offsets_of_stopped_groups(client, original, name, warn_harmless) if original else {}
    sources = _sources(client, reports, item, original)
    origin = f"trash/{item.topic_id_text}/{sum(source.start for source in sources)}"
    replicas = min(len(partition.replicas) for partition in original.partitions) if original else -1
    settings = {**(_copied_settings(client, original.name) if original else {}), **FORGOTTEN_SETTINGS}

    error = client.create_topics([name], partitions=len(sources), replicas=replicas, configs=settings, dry=True)[name]
    if error is not None and not (error.code == ErrorCode.TOPIC_ALREADY_EXISTS and _is_begun(client, name, origin)):
        raise error
    if progress is not None:
        logs = [LogToPlace(TopicPartition(name, n), log.start, log.end, log.batches) for n, log in enumerate(sources)]
        place_topics(client, [NewTopic(name, replicas, settings, logs, origin)], progress)
        progress.end()
        _commit_all(client, offsets)
    return [
        RestoredPartition(
            partition_index=number,
            first_offset=source.start,
            end_offset=source.end,
            gap="; ".join(text for _, text in sorted(source.gaps.items())),
        )
        for number, source in enumerate(sources)
    ]


def _offsets_of_stopped_groups(
    client: Client, original: Topic, name: str, warn_harmless: Callable[[str], None]
) -> dict[str, dict[TopicPartition, Committed]]:
    """Return the offsets of consumer groups in the original, as offsets in the topic `name`. A group with members takes
    no commit from outside, and goes on reading the original."""
    partitions = [TopicPartition(original.name, state.number) for state in original.partitions]
    states = {group.name: group.state for group in list_groups(client) if group.type.lower() != SHARE}
    commits = together(states, lambda group: read_commits(client, group, partitions))
    offsets = {}
    for group, committed in commits.available("the offsets of group {}").items():
        if committed and states[group] == "Empty":
            offsets[group] = {TopicPartition(name, at.partition): value for at, value in committed.items()}
        elif committed:
            warn_harmless(f"group {shown(group)} has members, so it has offsets only in {original.name}")
    return offsets


def _commit_all(client: Client, offsets: Mapping[str, Mapping[TopicPartition, Committed]]) -> None:
    def write(group: str) -> None:
        positions = {at: committed.offset for at, committed in offsets[group].items()}
        commit(client, group, positions, metadata={at: committed.metadata for at, committed in offsets[group].items()})

    together(offsets, write).available("the restored offsets of group {}")


def _sources(
    client: Client, reports: Sequence[trash.BrokerTrash], item: trash.Item, original: Topic | None
) -> list[PartitionSource]:
    """Return the source of each partition. `original` is None if that topic was deleted."""
    entries: dict[int, list[tuple[int, TrashEntry]]] = {}
    for node, entry in item.entries:
        entries.setdefault(entry.partition_index, []).append((node, entry))
    states = original.partitions if original else ()
    partitions = [TopicPartition(item.summary.topic, state.number) for state in states]
    starts, ends = (offsets_at(client, dict.fromkeys(partitions, which)) for which in (EARLIEST, LATEST))
    sources = []
    for number in range(max(len(states), max(entries) + 1)):
        partition = TopicPartition(item.summary.topic, number)
        live = range(starts.get(partition, 0), ends.get(partition, 0))
        sources.append(PartitionSource(client, partition, entries.get(number, []), live))
    reporters = {report.node for report in reports}
    for state in states:
        source, absent = sources[state.number], sorted(set(state.replicas) - reporters)
        if absent and source.start and state.number not in entries:
            source.gaps[0] = f"broker {absent[0]} is down, and may have records before offset {source.start}"
    return sources


def _copied_settings(client: Client, topic: str) -> Mapping[str, str]:
    own = [entry for entry in describe_configs(client, TOPIC, [topic])[topic] if entry.own]
    return {entry.name: entry.value or "" for entry in own if not entry.name.startswith(UNCOPIED_SETTINGS)}


def _is_begun(client: Client, name: str, origin: str) -> bool:
    """Whether the topic `name` is the unfinished work of an earlier restore of the same records."""
    known = describe_mirrors(client, [name], partitions=False).get(name)
    return known is not None and known.state == MIRRORING and known.source_topic_id == id_of(origin)
