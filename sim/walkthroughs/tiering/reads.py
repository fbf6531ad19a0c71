"""These walkthroughs check how records are read from the bucket (`docs/operating/tiered-storage.md`)."""

from collections.abc import Iterable
from itertools import pairwise
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.records.batch import parse, scan
from odradek.core.wire.offsets import OffsetForLeaderEpochRequest
from odradek.core.wire.tiers import DescribedTier
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.walkthroughs.client import share_reset
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.mirror.batches import PlacedTopic
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox
from odradek.sim.walkthroughs.tiering.bucket import BucketRequest, cache_files, most_at_once
from odradek.sim.walkthroughs.tiering.client import (
    BATCH_BYTES,
    CACHE_SIZE,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    MAX_TIMESTAMP,
    OF_TOPIC,
    TASK_INTERVAL,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)
from odradek.sim.walkthroughs.tiering.history import draw_batches, transactions_in

LONG_WAIT_MS: Final = 15_000
"""The `max_wait_ms` of a fetch that must return as soon as its records are downloaded."""
PASSED_CHUNKS: Final = 16
"""The number of chunks in the 64 MiB that the cache keeps of records that were read once."""
CLEANING_MS: Final = 60_000


def _waiting_fetch(offset: int, max_bytes: int = 1 << 20) -> Any:
    request = messages.fetch([(EVENTS, messages.FetchPosition(offset))], messages.FetchLimits(LONG_WAIT_MS, 1, 1 << 20))
    request.topics[0].partitions[0].partition_max_bytes = max_bytes
    request.isolation_level = 1
    return request


def _fetch_promptly(client: TieredClient, offset: int, max_bytes: int = 1 << 20) -> Any:
    began_ms = client.sandbox.now_ms
    client.send(_waiting_fetch(offset, max_bytes), EVENTS, messages.BY_NAME)
    fetched = client.receive().responses[0].partitions[0]
    is_prompt = fetched.records and client.sandbox.now_ms - began_ms < LONG_WAIT_MS
    client.sandbox.require(is_prompt, f"a fetch from offset {offset} does not end with its download: {fetched}")
    return fetched


def _check_fetch(client: TieredClient, batches: list[bytes], offset: int, local_start: int) -> None:
    """Fetch from an offset in the bucket, with a limit at or just below the size of one or two batches."""
    sandbox = client.sandbox
    following = [header for header in map(parse, batches) if header.next_offset > offset and header.count]
    max_bytes = sum(header.size for header in following[: sandbox.rng.choice((1, 2, 9))]) - sandbox.rng.randint(0, 1)
    fetched = _fetch_promptly(client, offset, max_bytes)
    headers = [header for _, header in scan(bytes(fetched.records))]
    what = f"a fetch of {max_bytes} bytes from offset {offset}"
    sandbox.require(len(headers) == 1 or len(fetched.records) <= max_bytes, f"{what} returns too much")
    if not following or following[0].base_offset >= local_start:
        sandbox.expect(f"the end of the gap that {what} returns", headers[0].next_offset, local_start)
        return
    sandbox.expect(what, [header.crc for header in headers], [header.crc for header in following[: len(headers)]])
    promised = [
        (transaction.batches[0].producer_id, transaction.batches[0].base_offset)
        for transaction in transactions_in(batches)
        if not transaction.commits and (transaction.marker or 0) >= offset
        if transaction.batches[0].base_offset < headers[-1].next_offset
    ]
    aborted = [(entry.producer_id, entry.first_offset) for entry in fetched.aborted_transactions or ()]
    sandbox.expect(f"the aborted transactions for {what}", sorted(aborted), sorted(promised))


def _check_searches(client: TieredClient, batches: list[bytes], start: int) -> None:
    """Search for the largest timestamp, and at and just after each timestamp that exceeds all earlier ones."""
    records = [record for record, _ in messages.fetched(b"".join(batches), start)]
    newest = max(records, key=lambda record: record.timestamp)
    where = f"in the log from offset {start} on"
    client.sandbox.expect(
        f"the offset of the largest time {where}", client.offset(EVENTS, MAX_TIMESTAMP), newest.offset
    )
    time = 0
    while True:
        found = next((record for record in records if record.timestamp >= time), None)
        client.sandbox.expect(
            f"the offset of {time} {where}", client.offset(EVENTS, time), found.offset if found else -1
        )
        if found is None:
            return
        time = max(time + 1, found.timestamp)


def _epoch_ends(client: TieredClient) -> list[int]:
    """Return the end offset of each leader epoch."""
    ends = []
    for epoch in range(client.cluster.image.topics[TOPIC].partitions[0].leader_epoch + 1):
        request = filled(OffsetForLeaderEpochRequest, 3, replica_id=-1, topic=TOPIC, leader_epoch=epoch)

        def result(request: Any = request) -> Any:
            return client.request(request, EVENTS).topics[0].partitions[0]

        client.sandbox.eventually(f"the error for the end of epoch {epoch}", lambda: result().error_code, 0)
        ends.append(result().end_offset)
    return ends


def remote_reads_follow_model(sandbox: Sandbox) -> None:
    """Fetches, searches by time and ends of epochs are those of the log that was written, from whichever tier they are
    served, and wherever DeleteRecords has moved the log start. The bucket keeps exactly the objects that are needed."""
    rng = sandbox.rng
    limits = {"tier_page_entries": rng.choice((2, 3)), "tier_chunk_bytes": 500, "tier_part_bytes": 600}
    limits |= {"work_per_turn": rng.choice((5, 10_000)), "tier_memory_bytes": rng.choice((20_000, 1 << 25))}
    client = TieredClient(sandbox, None, nodes=1, limits=limits)
    batches = draw_batches(client, 60, gap_share=0.15)
    topic = PlacedTopic(client, TOPIC, {"segment.bytes": 1024})
    for end in (rng.randint(5, 20), rng.randint(25, 45)):
        topic.append(batches[:end])
        client.cluster.hosts["w1"].boots += 1  # After a reboot the node begins a new leader epoch.
        client.cluster.crash()
    topic.append(batches)
    topic.promote()
    epoch_ends = _epoch_ends(client)
    sandbox.sleep(TASKS_MS)

    client.configure(TOPIC, {ENABLE: "true", "local.retention.bytes": rng.choice((1, 1500))})
    sandbox.eventually("records have left the disk", lambda: client.local_starts() != [0])
    sandbox.sleep(2 * TASKS_MS)
    (local_start,) = client.local_starts()
    began_ms = sandbox.now_ms
    client.offset(EVENTS, MAX_TIMESTAMP)
    downloads = [len(client.bucket.sent("get", kind, began_ms)) for kind in (names.INDEX, ".log")]
    sandbox.require(max(downloads) <= 1, f"one search by time downloads {downloads} indexes and chunks")
    sandbox.expect("the ends of the leader epochs", _epoch_ends(client), epoch_ends)
    _check_searches(client, batches, 0)
    for offset in rng.sample(range(local_start), local_start):
        _check_fetch(client, batches, offset, local_start)

    starts = sorted({*rng.sample(range(1, local_start), 8), *rng.sample(list(client.parts())[1:], 2)})
    for number, start in enumerate(starts):
        client.delete_records(EVENTS, start)
        _check_searches(client, batches, start)
        if number % 4 == 0:
            sandbox.expect(
                "the ends of the leader epochs", _epoch_ends(client), [max(start, end) for end in epoch_ends]
            )
            client.check_no_leftovers()
    logged = [(line["first_offset"], line["last_offset"] + 1) for line in client.cluster.logged("retention or Delete")]
    sandbox.expect("the logged deletions", logged, list(pairwise([0, *starts])))
    sandbox.expect("the log lines about a damaged cache", client.cluster.logged("a cached copy"), [])
    client.refused(ErrorCode.OFFSET_OUT_OF_RANGE, messages.delete_records(EVENTS, topic.end + 1), EVENTS)
    client.delete_records(EVENTS, 0)
    client.delete_records(EVENTS, client.tier().end)
    client.await_empty_bucket()
    client.delete_records(EVENTS, topic.end)
    sandbox.expect("the tier of an empty log", client.tier(), DescribedTier(start=topic.end, end=topic.end))
    client.check_healthy()


def _downloads_for(client: TieredClient, offsets: Iterable[int]) -> list[BucketRequest]:
    """Fetch the records at these offsets, and return the downloads of records that this has caused."""
    began_ms = client.sandbox.now_ms
    for offset in offsets:
        record, _ = messages.fetched(_fetch_promptly(client, offset).records, offset)[0]
        client.sandbox.expect(f"the record at offset {offset}", record, client.records[offset])
    client.sandbox.sleep(600)
    return client.bucket.sent("get", ".log", began_ms)


def cache_saves_downloads(sandbox: Sandbox) -> None:
    """A reader downloads each chunk once, and ahead of its position. The cache keeps only the last chunks that were
    read once, but all that were read twice. It replaces damaged files, and drops deleted records after a minute."""
    count, at_once = 28, 3
    limits = {"tier_chunk_bytes": BATCH_BYTES, "tier_downloads": at_once}
    slow_tasks = {TASK_INTERVAL: 2000, "log.retention.check.interval.ms": 3000}
    started_ms = sandbox.now_ms
    client = TieredClient(sandbox, {**LITTLE_ON_DISK, "segment.bytes": 14 * BATCH_BYTES}, slow_tasks, 1, limits)
    cluster, host = client.cluster, client.cluster.hosts["w1"]
    client.fill(count // 2 + 1)
    client.await_local_start(count)
    sandbox.expect("the chunks that were read before the local deletion", len(client.bucket.sent("get", ".log")), count)

    sandbox.expect("the downloads for the first chunk", len(_downloads_for(client, [0])), 2)
    sandbox.expect("the downloads ahead of the second chunk", len(_downloads_for(client, [1])), 2)
    downloads = _downloads_for(client, range(2, count))
    sandbox.expect("the downloads for the other chunks", len(downloads), count - 4)
    sandbox.require(most_at_once(downloads) <= at_once, f"more than {at_once} downloads run at once")
    kept = len(cache_files(host))
    sandbox.require(
        PASSED_CHUNKS < kept <= PASSED_CHUNKS + at_once + 1, f"the cache keeps {kept} chunks that were read"
    )
    traffic = [cluster.metric(f"{OF_TOPIC}fetch{name}_total", topic=TOPIC) for name in ("requests", "bytes", "errors")]
    sandbox.expect("the counted downloads, bytes and errors", traffic, [count, count * BATCH_BYTES, 0])
    _downloads_for(client, range(count))
    sandbox.expect("the downloads for a third reading", _downloads_for(client, range(count)), [])

    for file in sandbox.rng.sample(sorted(cache_files(host)), 3):
        host.disk.flip(file, sandbox.rng.randrange(BATCH_BYTES), 1, sandbox.world.now)
    sandbox.sleep(1500)
    replaced = (len(_downloads_for(client, range(count))), len(cluster.logged("a cached copy")))
    sandbox.expect("the downloads and log lines for three damaged files", replaced, (3, 3))

    start = sandbox.rng.randint(15, count - 2)
    client.delete_records(EVENTS, start)
    sandbox.sleep(started_ms + CLEANING_MS - MARGIN_MS - sandbox.now_ms)
    sandbox.expect("the cached chunks before a minute has passed", len(cache_files(host)), count)
    sandbox.sleep(2 * TASKS_MS)
    sandbox.expect("the cached chunks after a minute", len(cache_files(host)), count - start)
    client.bucket.fail("get")
    _downloads_for(client, range(start, count))
    client.bucket.heal()
    pages = TIERING.of(cluster.running["w1"].broker).pages
    indexes = {name for name in pages.cached_names() if name.endswith(names.INDEX)}
    sandbox.expect("the deleted indexes in memory", sorted(indexes - client.bucket.objects.keys()), [])
    client.delete_topic(TOPIC)
    sandbox.sleep(CLEANING_MS)
    sandbox.expect("the files and the memory that a deleted topic takes", (cache_files(host), pages.bytes), ({}, 0))
    _check_bounds(client)


def _check_bounds(client: TieredClient) -> None:
    """Many readers are served through a short queue, a low rate and failing requests. The cache keeps to its size and
    to a quarter of the free space, and gives way when the disk is full. A share group reads from the bucket too."""
    sandbox, count = client.sandbox, 12
    limits = {"tier_downloads": 2, "tier_downloads_waiting": 3}
    client.cluster.restart(settings={TASK_INTERVAL: 500}, limits=limits)
    client.create_topic(TOPIC, 1, {**TIERED_TOPIC, **LITTLE_ON_DISK})
    client.records.clear()
    cluster, host = client.cluster, client.cluster.hosts["w1"]
    client.fill(count // 2 + 1)
    client.await_local_start(count)

    began_ms = sandbox.now_ms
    client.bucket.fail_first(1)
    readers = [Connections(cluster, f"reader{offset}") for offset in range(count)]
    for offset, reader in enumerate(readers):
        reader.send(_waiting_fetch(offset), EVENTS, messages.BY_NAME)
    fetched = b"".join(reader.receive().responses[0].partitions[0].records or b"" for reader in readers)
    sandbox.expect(
        "the readers' records", [record for record, _ in messages.fetched(fetched, 0)], client.records[:count]
    )
    sandbox.require(sandbox.now_ms - began_ms < LONG_WAIT_MS, "a reader is not woken when its download may be repeated")
    sandbox.require(most_at_once(client.bucket.sent("get", ".log", began_ms)) <= 2, "too many downloads run at once")
    sandbox.require(cluster.metric(f"{OF_TOPIC}fetcherrors_total", topic=TOPIC), "no failed download is counted")
    sandbox.expect("the log lines about lost objects", cluster.logged("an object of the bucket"), [])
    client.bucket.heal()

    rate = 2 * BATCH_BYTES
    cluster.restart(settings={CACHE_SIZE: 3 * BATCH_BYTES, "remote.log.manager.fetch.max.bytes.per.second": rate})
    sandbox.eventually("the cached files of the earlier process", lambda: cache_files(host), {}, TASKS_MS)
    sandbox.expect("the downloads if the cache has no space to read ahead", len(_downloads_for(client, [0])), 1)
    downloads = _downloads_for(client, range(1, count))
    sandbox.require(downloads[-1].sent_ms - downloads[0].sent_ms >= 3000, "downloads exceed their rate")
    sandbox.expect("the chunks in a cache for three", len(cache_files(host)), 3)
    host.deliver(SpaceMeasured(1 << 40, 6 * BATCH_BYTES))
    _downloads_for(client, [0])
    sandbox.expect("the cached chunks if the logs leave space for nine", len(cache_files(host)), 2)
    host.deliver(SpaceMeasured(1 << 40, 1 << 39))
    host.disk.capacity = host.disk.used
    _downloads_for(client, [5])
    sandbox.expect("the cached chunks after the disk was full", len(cache_files(host)), 1)
    host.disk.capacity = host.capacity

    cluster.restart(settings={CACHE_SIZE: None}, limits={"tier_memory_bytes": 5000})
    _downloads_for(client, range(count))
    sandbox.require(len(cache_files(host)) <= 5, "the cached chunks, at a KiB of memory each, exceed their limit")

    client.succeed(share_reset("workers", EVENTS, count - 3), GROUP_COORDINATOR)
    worker = ShareMember(cluster, "workers", "worker", EVENTS).join()
    delivered: list[int] = []

    def deliveries() -> list[int]:
        delivered.extend(worker.drain())
        return sorted(delivered)

    sandbox.eventually("the deliveries to a share group", deliveries, list(range(count - 3, count + 2)))
    worker.leave()
