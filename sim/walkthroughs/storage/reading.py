"""These walkthroughs check the reads of a log: how much they cost, and what happens if the log changes meanwhile."""

from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from itertools import product
from typing import Any, Final

from odradek.core.effects import Read, Remove, Replace
from odradek.core.errors import ErrorCode
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, TRUST_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import FILE_DAMAGE
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, MAX_TIMESTAMP, LogModel, StoredBatch, new_log

SEGMENT_BATCHES: Final = 20
READ_BYTES: Final = 5 * BATCH_BYTES
SEARCH_BYTES_MAX: Final = 4 * BATCH_BYTES
"""Every second batch has an index entry. So this suffices to find a batch, and to read it."""
INDEX_MEMORY_BYTES: Final = 24 * SEGMENT_BATCHES // 2
"""The memory for the index of one segment."""


def reads_stay_cheap(sandbox: Sandbox) -> None:
    """Records are checked at most once a second, in reads of bounded size. With an index, a search reads only the
    batches near its goal. Indexes stay in memory up to their bound. A damaged index changes no result."""
    limits = {"recovery_read_bytes": READ_BYTES, "recent_batches": 4, "index_bytes_total": 2 * INDEX_MEMORY_BYTES}
    cluster = StorageCluster(sandbox, {"log.index.interval.bytes": BATCH_BYTES}, limits | {"direct_sync_files": 10})
    log = new_log(cluster, "events", SEGMENT_BATCHES)
    log.fill(3 * SEGMENT_BATCHES)
    cluster.rest()
    log.fill(SEGMENT_BATCHES)
    cluster.rest()
    stored = [call.file.replace(".index", ".log") for call in cluster.device.calls(Replace, "*.index")]
    sandbox.expect("the segments whose index was written", sorted(stored), list(log.files())[:-1])
    _check_once_a_second(log)
    loads = [_search_cheaply(log, segment[9], by_time=True) for segment in log.segments[:3]]
    sandbox.require(any(loads), "the indexes of three segments stay in the memory for two")
    cluster.rest()
    _search_with_indexes(log)
    _search_with_damaged_indexes(log)
    _keep_a_large_active_index(new_log(cluster, "dense", 100, {"index.interval.bytes": 0}))


def _bytes_read(log: LogModel, act: Callable[[], object]) -> int:
    """Return how many bytes of the log's segments the node reads for an act."""
    log.cluster.device.history.clear()
    act()
    sizes = [read.size for read in log.cluster.device.calls(Read, f"{log.folder}/*.log")]
    log.sandbox.require(max(sizes, default=0) <= READ_BYTES, f"the reads of {log.label} have {sizes} bytes")
    return sum(sizes)


def _check_once_a_second(log: LogModel) -> None:
    expect = log.sandbox.expect
    first = log.segments[-1][0].header.base_offset
    fetch_segment = partial(log.check_fetch, first)
    for back, max_batches in product((1, 3, 4), (1, 2)):
        log.cluster.device.history.clear()
        size = log.check_fetch(log.end - 2 * back + 1, max_batches * BATCH_BYTES)
        expect("the size of a fetch near the end", size, min(back, max_batches) * BATCH_BYTES)
        expect("the reads for new records near the end", log.cluster.device.calls(Read), [])
    expect("the size of a fetch up to an index entry", log.check_fetch(first, 4 * BATCH_BYTES), 4 * BATCH_BYTES)
    for pause_ms, promised in ((0, 0), (TRUST_MS, log.segment_bytes), (TRUST_MS - 100, 0), (200, log.segment_bytes)):
        log.sandbox.sleep(pause_ms)
        expect(f"the checked bytes after {pause_ms} ms", _bytes_read(log, fetch_segment), promised)
    log.sandbox.sleep(TRUST_MS + 10)
    for batches in (2, 4, 6):
        checked = _bytes_read(log, partial(log.check_fetch, first, batches * BATCH_BYTES))
        expect("the checked bytes of a fetch that reaches two batches further", checked, 2 * BATCH_BYTES)
    log.append()
    expect("the checked bytes of a new batch", _bytes_read(log, partial(log.check_fetch, log.end - 2)), 0)


def _search(log: LogModel, batch: StoredBatch, by_time: bool) -> None:
    if by_time:
        log.check_lookup(batch.header.max_timestamp)
    else:
        log.check_fetch(batch.header.last_offset, 1)


def _search_cheaply(log: LogModel, batch: StoredBatch, by_time: bool) -> int:
    """Search for a batch, and return how many index files the node has read for it."""
    size = _bytes_read(log, partial(_search, log, batch, by_time))
    log.sandbox.require(size <= SEARCH_BYTES_MAX, f"a search for offset {batch.header.last_offset} reads {size} bytes")
    return len(log.cluster.device.calls(Read, "*.index"))


def _search_with_indexes(log: LogModel) -> None:
    sandbox = log.sandbox
    for ending, by_time in ((Ending.SHUTDOWN, sandbox.happens()), (Ending.KILL, True), (Ending.POWER_CUT, False)):
        size = _bytes_read(log, partial(log.cluster.cycle, ending))
        promised = 0 if ending is Ending.SHUTDOWN else BATCH_BYTES
        sandbox.expect(f"the bytes of an unchanged log that are read after {ending.value}", size, promised)
        visits = ((0, 9), (0, 13), (1, 11), (2, 19), (3, 12), (1, 15), (0, 17))
        loads = [_search_cheaply(log, log.segments[segment][batch], by_time) for segment, batch in visits]
        sandbox.expect("the reads of indexes, with memory for two", loads, [1, 0, 1, 1, 1, 1, 1])
        sandbox.expect("the reads of an index that was just used", _search_cheaply(log, log.segments[0][5], by_time), 0)
        log.check_fetch(log.segments[1][5].header.last_offset, 1)
        size = _bytes_read(log, partial(log.check_fetch, log.segments[1][5].header.base_offset, 1))
        sandbox.expect("the bytes that are read for another offset of the same batch", size, 0)
        log.cluster.rest()
        size = _bytes_read(log, partial(log.check_lookup, MAX_TIMESTAMP))
        sandbox.expect("the bytes that are read for the largest timestamp", size, BATCH_BYTES)
        size = _bytes_read(log, partial(log.check_lookup, log.batches[-1].header.max_timestamp + 1))
        sandbox.expect("the bytes that are read for a time after all records", size, 0)


def _search_with_damaged_indexes(log: LogModel) -> None:
    cluster = log.cluster
    sandbox = log.sandbox
    indexes = log.files(".index")
    file, other_file = sandbox.rng.sample(list(indexes), 2)
    segment = log.segments[list(indexes).index(file)]
    contents = {kind: damage(indexes[file]) for kind, damage in FILE_DAMAGE.items()}
    for kind, content in (contents | {"of another segment": indexes[other_file], "unreadable": indexes[file]}).items():
        cluster.cycle(Ending.SHUTDOWN)
        cluster.rewrite(file, content)
        if kind == "unreadable":
            cluster.host.disk.make_unreadable(file, 0, 1)
        for by_time in (kind != "unreadable" and sandbox.happens(), False, True):
            size = _bytes_read(log, partial(_search, log, segment[-2], by_time))
            sandbox.require(size <= log.segment_bytes + SEARCH_BYTES_MAX, f"a search without index reads {size} bytes")
        sandbox.expect(f"the reports of an index that is {kind}", len(cluster.new_lines("index file un")), 1)
        for at, by_time in ((4, True), (3, False), (14, True)):
            sandbox.expect("the reads of an index that was rebuilt", _search_cheaply(log, segment[at], by_time), 0)
        cluster.rewrite(file, indexes[file])


def _keep_a_large_active_index(log: LogModel) -> None:
    """A clean shutdown stores the index of the active segment if rebuilding it would be costly. It stays valid
    through appends and a kill."""
    log.fill(70)
    log.cluster.cycle(Ending.SHUTDOWN)
    _search_cheaply(log, log.batches[50], by_time=False)
    log.fill(10)
    _search_cheaply(log, log.batches[75], by_time=True)
    log.cluster.cycle(Ending.KILL)
    _search_cheaply(log, log.batches[55], by_time=False)
    log.check()


def overtaken_reads_do_no_harm(sandbox: Sandbox) -> None:
    """If DeleteRecords, compaction or DeleteTopics removes a file while the node reads it for a fetch or for a search
    by time, the client gets the result for the changed log. A failed read of such a segment quarantines nothing."""
    cluster = StorageCluster(sandbox, {"log.index.interval.bytes": 0})
    reads = ("check", "offset", "offset index", "time", "time index", "compacted")
    cases = list(product(reads, ("deletion", "compaction", "topic deletion")))
    logs = [new_log(cluster, f"{read} {change}".replace(" ", "-")) for read, change in cases]
    for log, (read, _) in zip(logs, cases, strict=True):
        log.fill(4, key=b"key")
        if read == "compacted":
            log.configure({"cleanup.policy": "compact"})
            sandbox.sleep(2 * CHECK_MS)
            log.configure({"cleanup.policy": "delete"})
        log.fill(3, key=b"key")
    cluster.cycle(Ending.SHUTDOWN)
    for log, (read, change) in zip(logs, cases, strict=True):
        _overtake(log, read, change)
        sandbox.expect(f"the quarantined logs after {log.topic}", cluster.newly_quarantined(), [])
    sandbox.expect("the indexes that are reported as damaged", cluster.logged("index file un"), [])


def _overtake(log: LogModel, read: str, change: str) -> None:
    """Let a change of the log overtake a read of its first segment, after which offset 11 is the first record."""
    cluster = log.cluster
    file = next(iter(log.files(".index" if "index" in read else ".log")))
    reader = cluster.client
    cluster.device.history.clear()
    with cluster.device.delaying(Calls(Read, file), 2 * CHECK_MS):
        if "time" in read:
            log.send_lookup(log.records[3].timestamp)
        else:
            log.send_fetch(3 if "offset" in read else 0)
        log.sandbox.require(log.sandbox.run_until(lambda: cluster.device.calls(Read, file)), f"{file} is not read")
    cluster.client = SandboxClient(cluster)
    if change == "deletion":
        log.delete_before(11)
    elif change == "compaction":
        log.configure({"cleanup.policy": "compact"})
    else:
        cluster.client.delete_topic(log.topic)
    log.sandbox.require(log.sandbox.run_until(lambda: cluster.device.calls(Remove, file)), f"{file} is not removed")
    fails = (read, change) == ("offset", "topic deletion") or log.sandbox.happens(0.3)
    with cluster.device.failing(Calls(Read, file), "EIO") if fails else nullcontext():
        response = reader.receive()
        cluster.rest()
    reader.close()
    promised = "offset 11"
    if change == "topic deletion":
        promised = "no partition"
    elif change == "deletion" and "time" not in read:
        promised = "OFFSET_OUT_OF_RANGE"
    if fails and "time" in read:
        promised = "KAFKA_STORAGE_ERROR"
    log.sandbox.expect(f"the result of the overtaken read in {log.topic}", _result(response, "time" in read), promised)


def _result(response: Any, is_lookup: bool) -> str:
    part = (response.topics if is_lookup else response.responses)[0].partitions[0]
    if part.error_code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.NOT_LEADER_OR_FOLLOWER):
        return "no partition"
    if part.error_code:
        return ErrorCode(part.error_code).name
    offsets = [part.offset] if is_lookup else [record.offset for record, _ in messages.fetched(part.records, 0)]
    return f"offset {offsets[0]}" if offsets else "no record"
