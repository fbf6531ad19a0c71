"""This walkthrough reads a bucket as `odradek restore --from-bucket` does, once for each way to spoil each object
(`docs/operating/backup.md`). The batches are compared with those that were written; no second cluster takes them."""

from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from typing import Final, NamedTuple

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.features.tiering.layout import backup_objects, formats, names
from odradek.core.offline.restore.damage import DamageReport, OffsetRange
from odradek.core.offline.restore.lost_logs import COPIED, NOTHING, TIERED, LostLog, LostLogs, newest_backup
from odradek.core.offline.restore.remains import Remains
from odradek.core.records.batch import Header, parse
from odradek.core.types import TopicPartition
from odradek.sim.operating.bucket_copy import BucketCopy
from odradek.sim.walkthroughs.mirror.batches import PlacedTopic
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import needed_objects
from odradek.sim.walkthroughs.tiering.client import BACKUP_INTERVAL, TASKS_MS, TIERED_TOPIC, TOPIC, TieredClient
from odradek.sim.walkthroughs.tiering.history import draw_batches, split, transactions_in
from odradek.sim.world import Violation
from odradek.sim.world.bucket import damaged

TABLE: Final = "table"
Changes = dict[str, bytes | None]
"""The new content of some objects; None for one that is removed."""


class Spoiling(NamedTuple):
    """Damage to a bucket, and the batches that it destroys."""

    changes: Changes
    destroyed: list[bytes]
    shows_in_listing: bool = True


def _spoilings(name: str, data: bytes) -> Iterator[Spoiling]:
    """Yield the ways to spoil one object."""
    batches = split(data) if name.endswith(".log") else []
    yield Spoiling({name: None}, batches)
    yield Spoiling({name: data[:-1]}, batches[-1:])
    if len(batches) > 1:
        yield Spoiling({name: b"".join(batches[:-1])}, batches[-1:])
    for batch in batches:
        yield Spoiling({name: data.replace(batch, damaged(batch))}, [batch], shows_in_listing=False)


def _offsets(spans: Iterable[OffsetRange]) -> list[int]:
    return [offset for span in spans for offset in range(span.first_offset, span.last_offset + 1)]


def _outcomes(batches: list[bytes]) -> dict[int, bool | None]:
    """Return whether each batch of a transaction is committed, by its base offset; None if the transaction is open."""
    return {
        header.base_offset: None if transaction.marker is None else transaction.commits
        for transaction in transactions_in(batches)
        for header in transaction.batches
    }


class LostCluster:
    """The bucket of a cluster whose tiered topic and compacted topic have the same `batches`, from `start` on."""

    def __init__(self, client: TieredClient, batches: list[bytes], start: int) -> None:
        self.sandbox = client.sandbox
        self.objects = dict(client.bucket.objects)
        self.image = client.cluster.image
        self.headers = list(map(parse, batches))
        self.outcomes = _outcomes(batches)
        self.start = start
        self.end = self.headers[-1].next_offset
        self.saved = {TOPIC: client.tier().end, TABLE: self.end}
        """The offset before which the bucket has the records of each topic."""

    def names(self, suffix: str) -> list[str]:
        return sorted(name for name in self.objects if name.endswith(suffix))

    def remains(self, changes: Changes) -> Remains:
        objects = {name: data for name, data in {**self.objects, **changes}.items() if data is not None}
        return Remains(BucketCopy(objects), self.image.incarnation)

    def open(self, changes: Changes) -> LostLogs:
        remains = self.remains(changes)
        return LostLogs(remains, *newest_backup(remains) or self.sandbox.fail("the bucket has no backup"))

    def log(self, logs: LostLogs, name: str, committed: Iterable[int] = ()) -> LostLog:
        return logs.log(logs.image.topics_by_id[self.image.topics[name].topic_id], 0, name, committed)

    def check(self, name: str, spoiling: Spoiling, *, knows_outcomes: bool) -> DamageReport:
        """Restore a topic from a spoiled bucket. Exactly the destroyed batches must be missing and reported."""
        sandbox = self.sandbox
        lost = {
            offset
            for header in map(parse, spoiling.destroyed)
            for offset in range(max(self.start, header.base_offset), header.next_offset)
        }
        what = f"a restore of {name} past {[text[-45:] for text in spoiling.changes][:2]}, without {sorted(lost)}"
        logs = self.open(spoiling.changes)
        log, report = self.log(logs, name), logs.remains.damage
        log.check_sizes()
        if spoiling.shows_in_listing:
            sandbox.expect(f"the losses that --list shows for {what}", _offsets(report.lost_ranges()), sorted(lost))
        elif len(spoiling.changes) == 1:
            sandbox.require(not report, f"--list reads objects of the right size for {what}")
        restored = split(b"".join(log.batches(log.start)))
        headers = list(map(parse, restored))
        sandbox.require(
            all(left.next_offset <= right.base_offset for left, right in pairwise(headers)),
            f"batches overlap in {what}",
        )
        end = max(self.end, headers[-1].next_offset)  # A lost marker may be replaced after the last uploaded record.
        sandbox.expect(f"the offsets of {what}", (log.new_start, log.end), (self.start, end))

        def intact(headers: list[Header]) -> list[tuple[int, int]]:
            saved = [header for header in headers if self.start < header.next_offset <= self.saved[name]]
            return [(header.base_offset, header.crc) for header in saved if header.last_offset not in lost]

        sandbox.expect(f"the batches of {what}", intact(headers), intact(self.headers))
        spans = report.lost_ranges()
        sandbox.expect(f"the lost offsets of {what}", _offsets(spans), sorted(lost))
        sandbox.require(not any(span.last_offset + 1 in lost for span in spans), f"{what} splits a range: {spans}")
        in_doubt = _offsets(report.in_doubt | report.committed_in_doubt)
        sandbox.require(not (knows_outcomes and in_doubt), f"{what} needlessly doubts the offsets {in_doubt}")
        for offset, commits in _outcomes(restored).items():
            reported = _offsets(report.committed_in_doubt if commits else report.in_doubt)
            if commits != self.outcomes[offset] and max(offset, self.start) not in reported:
                sandbox.fail(f"in {what}, committed is {commits} for the batch at offset {offset}, without a report")

        resumed_at = sandbox.rng.choice(headers).next_offset
        resumed = {parse(batch).base_offset: batch for batch in split(b"".join(log.batches(resumed_at)))}
        rest = [batch for batch in restored if parse(batch).base_offset >= resumed_at]
        sandbox.expect(
            f"{what}, resumed at {resumed_at}", [resumed[offset] for offset in resumed if offset >= resumed_at], rest
        )
        sandbox.require(lost or 0 not in resumed or resumed_at < 20, f"{what} is read from its start to resume it")
        return report


def _check_tiered(lost: LostCluster) -> None:
    sandbox = lost.sandbox
    tier = lost.image.tiers[TopicPartition(lost.image.topics[TOPIC].topic_id, 0)]
    needed = needed_objects(lost.objects, tier)
    indexes = lost.names(names.INDEX)
    lost.check(TOPIC, Spoiling(dict.fromkeys(lost.names(names.PRODUCERS)), []), knows_outcomes=True)
    for name in [name for name, offsets in needed.items() if offsets.stop > lost.start]:
        for spoiling in _spoilings(name, lost.objects[name]):
            report = lost.check(TOPIC, spoiling, knows_outcomes=name not in indexes)
            bad = [(entry["name"], entry["last_offset"]) for entry in report.fields().get("bad_objects", [])]
            sandbox.expect("the bad objects and their last offsets", bad, [(name, needed[name][-1])])
            if spoiling.destroyed and sandbox.happens(0.3):
                also = sandbox.rng.choice((indexes, [tier.manifest], [tier.manifest, *indexes]))
                worse = spoiling._replace(changes=spoiling.changes | dict.fromkeys(also))
                report = lost.check(TOPIC, worse, knows_outcomes=also == [tier.manifest])
                sandbox.require(spoiling.shows_in_listing or name in report.bad_objects, f"{name} is not reported")


def _check_compacted(lost: LostCluster) -> None:
    sandbox = lost.sandbox
    (part_list,) = lost.names(backup_objects.COPY)
    for name in [name for name in lost.objects if name.startswith(part_list.rpartition("/")[0])]:
        data = lost.objects[name]
        for spoiling in _spoilings(name, data):
            # The header of a damaged batch between intact ones shows that it was no marker.
            is_harmless = all(
                not parse(batch).is_control and batch in split(data)[1:-1] for batch in spoiling.destroyed
            )
            report = lost.check(TABLE, spoiling, knows_outcomes=is_harmless)
            is_unlisted = spoiling.changes == {part_list: None}
            sandbox.expect(
                "the bad objects", list(report.bad_objects), [name.rpartition("/")[0] + "/" if is_unlisted else name]
            )
            if spoiling.destroyed and (parse(spoiling.destroyed[-1]).next_offset == lost.end or sandbox.happens(0.2)):
                lost.check(
                    TABLE,
                    Spoiling(spoiling.changes | {part_list: None}, spoiling.destroyed, shows_in_listing=False),
                    knows_outcomes=False,
                )


def _check_metadata_backups(lost: LostCluster, older: dict[str, bytes]) -> None:
    """Check the restore without the newest metadata. `older` has a backup from before the last uploads."""
    sandbox = lost.sandbox
    (newest,) = lost.names(backup_objects.CLUSTER)
    broken: Changes = {newest: damaged(lost.objects[newest])}
    all_changes: list[Changes] = [{newest: None}, broken, {**older, **broken}]
    for changes in all_changes:
        image = lost.open(changes).image
        for name, policy in ((TOPIC, "delete"), (TABLE, "compact")):
            report = lost.check(name, Spoiling(changes, []), knows_outcomes=True)
            sandbox.expect("the number of bad backups", len(report.bad_objects), 1)
            topic = image.topics_by_id[lost.image.topics[name].topic_id]
            actual = (topic.name, len(topic.partitions), image.settings(TOPIC_RESOURCE, topic.name)["cleanup.policy"])
            is_in_backup = name == TOPIC and len(changes) > 1
            sandbox.expect(
                "a restored topic", actual, (name if is_in_backup else f"recovered-{topic.topic_id.hex()}", 2, policy)
            )
        sandbox.expect("the number of restored topics", len(image.topics), 2)
    reports = lost.names(backup_objects.ENDS)
    for kept in ([], reports):
        remains = lost.remains({name: None for name in lost.objects if name not in kept})
        sandbox.expect("the backup of a cluster that has only begun", newest_backup(remains), None)
    logs = lost.open({name: damaged(lost.objects[name]) for name in reports})
    sandbox.expect("the damaged reports of offsets", sorted(logs.remains.damage.bad_objects), reports)
    for name, saved in lost.saved.items():
        log = lost.log(logs, name)
        sandbox.require(log.start == lost.start and log.end >= log.saved == saved, f"without reports, {name} is {log}")


def _check_misplaced(lost: LostCluster) -> None:
    """Check objects that are empty, have the bytes of another one or of a later release, or were replaced."""
    sandbox, objects = lost.sandbox, lost.objects
    (part_list,) = lost.names(backup_objects.COPY)
    copy_parts = [name for name in lost.names(".log") if backup_objects.parse_name(name)]
    parts = [name for name in lost.names(".log") if name not in copy_parts]
    first_index, second_index, *_ = lost.names(names.INDEX)
    for data in (b"", objects[copy_parts[0]]):
        lost.check(
            TABLE,
            Spoiling({copy_parts[1]: data}, split(objects[copy_parts[1]]), len(data) != len(objects[copy_parts[1]])),
            knows_outcomes=False,
        )
    changes: Changes = {first_index: objects[second_index], f"{first_index}~": b"foreign"}
    report = lost.check(TOPIC, Spoiling(changes | dict.fromkeys(lost.names(names.MANIFEST)), []), knows_outcomes=True)
    sandbox.require(first_index in report.bad_objects, "the index of another segment is not reported")

    logs = lost.open(dict.fromkeys([parts[0], parts[-1], copy_parts[0]]))
    promised = []
    for topic, gone in ((TOPIC, [parts[0], parts[-1]]), (TABLE, copy_parts[:1])):
        list(lost.log(logs, topic).batches(0))
        for batches in (split(objects[name]) for name in gone):
            promised.append(
                OffsetRange(topic, 0, max(lost.start, parse(batches[0]).base_offset), parse(batches[-1]).last_offset)
            )
    sandbox.expect("the lost offsets of two topics", _offsets(logs.remains.damage.lost_ranges()), _offsets(promised))

    def why_it_stops(read: Callable[[], object]) -> str:
        try:
            read()
        except Violation as stop:
            return str(stop)
        return ""

    later_format = formats.with_crc(b"ODC9", objects[part_list][4:-4])
    why = why_it_stops(lambda: lost.log(lost.open({part_list: later_format}), TABLE))
    sandbox.require(
        "use the release of the lost cluster" in why, f"at an object of a later release, the error is {why!r}"
    )
    logs = lost.open({copy_parts[0]: None})
    log = lost.log(logs, TABLE)
    assert isinstance(logs.remains.bucket, BucketCopy)
    logs.remains.bucket[part_list] = backup_objects.encode_copy(backup_objects.CopiedLog(0, lost.end, ()))
    why = why_it_stops(lambda: list(log.batches(0)))
    sandbox.require("its cluster still runs" in why, f"at a part that was replaced, the error is {why!r}")


def _check_intact(lost: LostCluster) -> None:
    sandbox = lost.sandbox
    logs = lost.open({})
    for name, source in ((TOPIC, TIERED), (TABLE, COPIED)):
        sandbox.expect(
            "the damage of an intact bucket", lost.check(name, Spoiling({}, []), knows_outcomes=True).fields(), {}
        )
        sandbox.expect(f"the log of {name}", lost.log(logs, name)[:3], (source, lost.start, lost.saved[name]))
    plain = lost.log(logs, "plain")
    sandbox.expect(
        "a log without records in the bucket",
        (plain.source, plain.new_start, plain.end, plain.at),
        (NOTHING, 5, 5, None),
    )
    sandbox.expect("an empty tiered log", logs.log(logs.image.topics[TOPIC], 1, TOPIC, ())[:4], (TIERED, 0, 0, 0))
    sandbox.expect(
        "the end that committed offsets show", lost.log(logs, "plain", [3, 5 + 2**32, 6 + 2**32]).end, 5 + 2**32
    )
    newest_ms = max(header.max_timestamp for header in lost.headers if header.base_offset < lost.saved[TOPIC])
    sandbox.expect("AS-OF of the topics", [lost.log(logs, name).at for name in lost.saved], [newest_ms, logs.at])
    sandbox.require(0 <= sandbox.now_ms - logs.at < TASKS_MS, f"AS-OF of the metadata is {logs.at}")


def restore_goes_past_damage(sandbox: Sandbox) -> None:
    """A restore returns every intact batch, and names exactly the bad objects and lost offsets. A transaction keeps its
    outcome, or is reported if no index shows it. A resumed restore returns the same batches."""
    limits = {"tier_page_entries": 3, "tier_chunk_bytes": 400, "tier_part_bytes": 900}
    client = TieredClient(sandbox, None, {BACKUP_INTERVAL: 1000}, 1, limits)
    batches = draw_batches(client, 30, gap_share=0)
    start = parse(batches[0]).last_offset
    tiered = PlacedTopic(client, TOPIC, {**TIERED_TOPIC, "cleanup.policy": "delete"}, num_partitions=2)
    tiered.append(batches[:16])
    sandbox.sleep(TASKS_MS)
    older = {name: data for name, data in client.bucket.objects.items() if name.endswith(backup_objects.CLUSTER)}
    for topic in (tiered, PlacedTopic(client, TABLE, {"cleanup.policy": "compact"}, num_partitions=2)):
        topic.append(batches)
        topic.append([], source_start=start)
    client.create_topic("plain")
    client.produce(("plain", 0), 5)
    sandbox.sleep(3 * TASKS_MS)

    lost = LostCluster(client, batches, start)
    _check_intact(lost)
    _check_metadata_backups(lost, older)
    _check_tiered(lost)
    _check_compacted(lost)
    _check_misplaced(lost)
