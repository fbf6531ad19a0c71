"""This walkthrough checks what the backup of a cluster keeps in the bucket, and what it costs
(`docs/operating/tiered-storage.md`)."""

from collections import Counter
from typing import Final

from odradek.core.events import DENIED
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.records.build import Record
from odradek.core.types import TopicPartition
from odradek.sim.checkers.backups import BackupChecker
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox
from odradek.sim.walkthroughs.tiering.bucket import most_at_once
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    FOR_EVER_MS,
    TASK_INTERVAL,
    TASKS_MS,
    TieredClient,
)

ROUNDS_MS: Final = 12_000
"""The time within which the backup has followed a change, and the objects that it replaces are gone."""
COMPACTED: Final = {"cleanup.policy": "compact", "segment.bytes": 1024}
CLEANED_AT_ONCE: Final = {"min.compaction.lag.ms": 0, "min.cleanable.dirty.ratio": 0}
PART_BYTES: Final = 4000


def _write_key(client: TieredClient, name: str) -> None:
    client.append((name, 0), [Record(0, client.sandbox.now_ms, b"key", client.sandbox.rng.randbytes(340))])


def _create_table(client: TieredClient, name: str, records: int) -> None:
    """Create a compacted topic whose compaction is put off, and write values of one key."""
    client.create_topic(name, 1, {**COMPACTED, "cleanup.policy": "compact,delete", "min.compaction.lag.ms": 10**8})
    for _ in range(records):
        _write_key(client, name)


def _copies(client: TieredClient) -> dict[str, list[Record] | str]:
    """Return the records in each folder with the copy of a log, or a text if it has objects of several copies."""
    objects = client.bucket.objects
    folders: dict[str, list[backup_objects.BackupObjectName]] = {}
    for name in filter(None, map(backup_objects.parse_name, sorted(objects))):
        if name.kind in (backup_objects.COPY, backup_objects.PART):
            folders.setdefault(name.subject, []).append(name)
    copies: dict[str, list[Record] | str] = dict.fromkeys(folders, "an unfinished or replaced copy")
    for subject, (*parts, newest) in folders.items():
        if newest.kind != backup_objects.COPY:
            continue
        copy = backup_objects.decode_copy(objects[newest.text])
        if [part.stamp for part in copy.parts if part.next > copy.start] == [part.stamp for part in parts]:
            data = b"".join(objects[part.text] for part in parts)
            copies[subject] = [record for record, _ in messages.fetched(data, copy.start)]
    return copies


def _await_copies(client: TieredClient, topics: list[str], ms: int = ROUNDS_MS) -> None:
    """Wait until the bucket has one copy of each of these logs, and no other."""
    image = client.cluster.image
    logs = {
        backup_objects.subject_of(TopicPartition(image.topics[name].topic_id, 0)): client.read((name, 0))
        for name in topics
    }
    client.sandbox.eventually("the copies of compacted logs", lambda: _copies(client), logs, ms)


def _check_growth_is_cheap(client: TieredClient, name: str) -> None:
    """Let a large log grow in many rounds. Its old records are not uploaded again, and its small parts are merged."""
    sandbox = client.sandbox
    began_ms = sandbox.now_ms
    parts_before = sum(text.endswith(".log") for text in client.bucket.objects)
    for _ in range(8):
        client.produce((name, 0))
        sandbox.sleep(1500)
    sandbox.sleep(2 * TASKS_MS)
    uploaded = sum(chunk.size for put in client.bucket.sent("put", ".log", began_ms) for chunk in put.effect.chunks)
    sandbox.require(uploaded < PART_BYTES, f"eight small records cause the upload of {uploaded} bytes")
    more_parts = sum(text.endswith(".log") for text in client.bucket.objects) - parts_before
    sandbox.require(more_parts <= 4, f"eight small records leave {more_parts} further parts")


def _check_changes_during_copies(client: TieredClient, others: list[str]) -> None:
    """Compact, trim and delete logs while their first parts are on the way. Even the first list of each copy has the
    newest value."""
    sandbox, bucket = client.sandbox, client.bucket
    topics = ["busy-cleaned", "busy-trimmed", "busy-deleted"]
    bucket.hold("put", ".log")
    for name in topics:
        _create_table(client, name, 12)
    sandbox.eventually("the copies that have begun", lambda: len(bucket.held), len(topics))
    for name in topics * 3:
        _write_key(client, name)
    client.configure(topics[0], {**CLEANED_AT_ONCE, "delete.retention.ms": sandbox.rng.choice((1, 10**8))})
    client.delete_records((topics[1], 0), 13)
    client.delete_topic(topics[2])
    sandbox.eventually("the records after the compaction", lambda: len(client.read((topics[0], 0))), 2)
    released_ms = sandbox.now_ms
    bucket.release()
    _await_copies(client, others + topics[:2], WAIT_MS)
    lists = [
        backup_objects.decode_copy(put.effect.chunks[0]) for put in bucket.sent("put", backup_objects.COPY, released_ms)
    ]
    sandbox.expect("the ends of the stored copies", {copy.end for copy in lists}, {15})


def _check_old_backups(client: TieredClient) -> None:
    """Old objects on the second page of the listing are deleted, also those of a removed broker. Objects with foreign
    names stay. The mark of a dispute stops the deletions for as long as it exists."""
    sandbox, objects = client.sandbox, client.bucket.objects
    incarnation = client.cluster.image.incarnation
    folder, mark = backup_objects.folder_of(incarnation), backup_objects.mark_of(incarnation)
    foreign = {f"{folder}/m{number}": b"foreign" for number in range(500)}
    old = [
        backup_objects.BackupObjectName(
            incarnation, node, backup_objects.WriterStamp(1, 1, 1), backup_objects.ENDS
        ).text
        for node in ("node-1", "node-9")
    ]
    objects |= dict.fromkeys([mark, *old], b"old")
    sandbox.sleep(TASKS_MS)
    sandbox.require(objects.keys() >= set(old), "an object is deleted from a disputed bucket")
    del objects[mark]
    sandbox.eventually("the old objects after the dispute", lambda: objects.keys() & old, set(), ROUNDS_MS)
    objects |= foreign | dict.fromkeys(old, b"old")
    sandbox.eventually("the old objects on the second page", lambda: objects.keys() & old, set(), ROUNDS_MS)
    sandbox.require(foreign.keys() <= objects.keys(), "an object with a foreign name is deleted")
    lines = [len(client.cluster.logged(line)) for line in ("a copy of this", "the folder in the bucket")]
    sandbox.expect("the log lines at the beginning and the end of the dispute", lines, [1, 1])
    for name in foreign:
        del objects[name]


def _check_idle_rounds(client: TieredClient) -> None:
    """An idle round costs three requests, and only a complete round counts as a backup."""
    sandbox, bucket = client.sandbox, client.bucket

    def age_ms() -> float:
        return sandbox.now_ms - 1000 * client.cluster.metric("odradek_bucket_described_timestamp_seconds")

    began_ms = sandbox.now_ms
    sandbox.sleep(4000)
    recent = [request for request in bucket.requests if request.sent_ms >= began_ms]
    kinds = Counter((request.operation, request.name.replace("/", ".").rpartition(".")[2]) for request in recent)
    sandbox.expect(
        "the requests of idle rounds", sorted(kinds), [("delete", "ends"), ("list", "description"), ("put", "ends")]
    )
    sandbox.require(
        max(kinds.values()) <= 4 and age_ms() < 3500, f"4 s have {kinds}, and the last ended {age_ms()} ms ago"
    )
    for kind in (backup_objects.CLUSTER, backup_objects.ENDS):
        bucket.fail("put", kind)
        client.create_topic(f"without-{kind}")
        sandbox.sleep(4500)
        sandbox.require(age_ms() >= 4000, f"a backup counts although its object .{kind} was not stored")
        sandbox.require(any(name.endswith(kind) for name in bucket.objects), f"the last object .{kind} was deleted")
    bucket.fail("list", why=DENIED)
    sandbox.eventually(
        "an idle broker reports the denial", lambda: ["list", DENIED, ""] in client.health("failing"), ms=TASKS_MS
    )
    bucket.heal()


def description_keeps_one_copy(sandbox: Sandbox) -> None:
    """Through failures, compaction and deletions, the bucket keeps one current copy of each compacted log and nothing
    else. Unchanged records are not uploaded again, and the state of transactions is left out."""
    settings = {BACKUP_INTERVAL: 1000, TASK_INTERVAL: 2000}
    client = TieredClient(sandbox, None, settings, 1, {"tier_part_bytes": PART_BYTES, "tier_scan_ms": FOR_EVER_MS})
    bucket = client.bucket
    BackupChecker(bucket)
    bucket.fail_first(1)
    tables = ["growing", "cleaned", "trimmed", "deleted", "switched"]
    client.create_topic("empty", 1, COMPACTED)
    client.create_topic("plain")
    OpenTransaction(client, ("plain", 0)).end(commit=True)
    for name in tables:
        _create_table(client, name, 18 if name in ("growing", "trimmed") else 3)
    _await_copies(client, tables, WAIT_MS)
    puts = bucket.sent("put", ".log")
    sandbox.require(most_at_once(puts) <= 4, "more than four logs are copied at once")
    sandbox.require(
        max(sum(chunk.size for chunk in put.effect.chunks) for put in puts) <= PART_BYTES, "a part is too large"
    )
    _check_growth_is_cheap(client, "growing")

    client.configure("cleaned", CLEANED_AT_ONCE)
    client.delete_records(("trimmed", 0), sandbox.rng.choice((9, 9, 12, 18)))
    client.delete_topic("deleted")
    client.configure("switched", {"cleanup.policy": "delete"})
    sandbox.eventually("the records after the compaction", lambda: len(client.read(("cleaned", 0))), 2)
    _await_copies(client, tables[:3], WAIT_MS)
    client.configure("switched", COMPACTED)
    client.cluster.crash()
    sandbox.sleep(3 * TASKS_MS)
    _await_copies(client, [*tables[:3], "switched"])
    sandbox.expect(
        "the backups of the metadata", sum(name.endswith(backup_objects.CLUSTER) for name in bucket.objects), 1
    )
    sandbox.require(most_at_once(bucket.sent("delete")) <= 4, "more than four old backups are deleted at once")
    _check_idle_rounds(client)
    _check_changes_during_copies(client, [*tables[:3], "switched"])
    _check_old_backups(client)
