"""The recounts of the totals of tiered storage and of a mirror."""

from collections.abc import Iterator
from functools import partial

from odradek.core.features.mirroring.client.copies import PartitionCopy
from odradek.core.features.mirroring.client.state import MirrorState
from odradek.core.features.tiering.backup.copies import CompactedLogCopies, LogCopy
from odradek.core.features.tiering.caching.cache import ChunkCache
from odradek.core.features.tiering.caching.downloads import ChunkDownload, DownloadQueue
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.evidence.evidence import ReplicaEvidence
from odradek.core.features.tiering.service import Tiering
from odradek.core.features.tiering.uploading.leader import TierLeader
from odradek.sim.checkers.totals.recount import Instances, Total, recounts, tally, without_zeros


@recounts(
    "features/tiering/caching/cache.bytes",
    "features/tiering/caching/cache._memory",
    "features/tiering/caching/cache._read_to_end_bytes",
    "features/tiering/caching/pages.bytes",
)
def bucket_caches(instances: Instances) -> Iterator[Total]:
    for cache in instances.of(ChunkCache):
        chunks = [*cache._chunks.values(), *[chunk for _, chunk in cache._writing.values()]]
        read_bytes = sum(chunk.entry.size for chunk in chunks if chunk in cache._read_to_end)
        yield Total("the bytes of cached chunks", cache.bytes, sum(chunk.entry.size for chunk in chunks))
        yield Total("the memory of cached chunks", cache._memory, sum(chunk.memory for chunk in chunks))
        yield Total("the bytes of chunks that were read to their end", cache._read_to_end_bytes, read_bytes)
    for pages in instances.of(TierPages):
        yield Total("the memory of cached indexes", pages.bytes, sum(size for _, size in pages._kept.values()))


@recounts("features/tiering/backup/janitor._busy", "features/tiering/backup/cluster_backup._deleting")
def bucket_deletions(instances: Instances) -> Iterator[Total]:
    for tiering in instances.of(Tiering):
        callbacks = [then for then, _, _ in tiering.store_requests.waiting.values()]
        janitor, backup_writer = tiering.janitor, tiering.backup_writer
        of_janitor = callbacks.count(janitor._deleted) + callbacks.count(janitor._got_list)
        yield Total("the requests of the janitor", janitor._busy, of_janitor)
        if backup_writer is not None:
            yield Total(
                "the deletions of old backups", backup_writer._deleting, callbacks.count(backup_writer._deleted)
            )


@recounts(
    "features/tiering/service.uploads",
    "features/tiering/backup/copies.busy",
    "features/tiering/evidence/evidence._running",
    "features/tiering/caching/downloads._running",
    "features/tiering/caching/downloads._running_bytes",
    needs_rest=True,
)
def bucket_slots(instances: Instances) -> Iterator[Total]:
    """A download keeps its slot for a moment after its request, until its bytes are checked and stored."""
    for tiering in instances.of(Tiering):
        inspections = tally(kind for evidence in instances.of(ReplicaEvidence) for kind in evidence.running)
        yield Total("the uploads", tiering.uploads, sum(led.upload is not None for led in instances.of(TierLeader)))
        yield Total("the inspections of the bucket", without_zeros(tiering.checks._running), inspections)
        bound = [then.args for then, _, _ in tiering.store_requests.waiting.values() if isinstance(then, partial)]
        downloads = [argument for arguments in bound for argument in arguments if type(argument) is ChunkDownload]
        for queue in instances.of(DownloadQueue):
            sizes = [download.key[2] for download in downloads if download.owner.queue is queue]
            yield Total("the downloads", queue._running, len(sizes))
            yield Total("the bytes of the downloads", queue._running_bytes, sum(sizes))
    for copies in instances.of(CompactedLogCopies):
        running = [copy for copy in instances.of(LogCopy) if copy._copies is copies and copy.running]
        yield Total("the backups of compacted logs", copies.busy, sum(copy not in copies.waiting for copy in running))


@recounts("features/mirroring/client/state.held_bytes", "features/mirroring/client/state.references")
def mirror_buffer(instances: Instances) -> Iterator[Total]:
    for state in instances.of(MirrorState):
        frames = tally(held.frame for copy in instances.of(PartitionCopy) for held in (*copy.in_flight, *copy.waiting))
        yield Total("the bytes in the buffer of a mirror", state.held_bytes, sum(frame.size for frame in frames))
        for frame, count in frames.items():
            yield Total("the parts of a fetched response that a mirror holds", frame.references, count)
