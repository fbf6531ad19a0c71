"""The recounts of the totals of logs, of the trash and of the metadata."""

from collections.abc import Iterator

from odradek.core.controller.state.image import Image
from odradek.core.kernel.broker import Broker
from odradek.core.log.commit.commit import Committer
from odradek.core.log.journal.deferred_removals import DeferredRemovals
from odradek.core.log.segments.index_cache import IndexCache
from odradek.core.security.access import AccessRules
from odradek.core.security.acl import PatternType
from odradek.core.trash.trash import Trash
from odradek.sim.checkers.totals.recount import Instances, Total, recounts, tally, without_zeros


@recounts(
    "log/partition/log.size",
    "log/segments/index_cache.size",
    "log/segments/index_cache.active_size",
    "log/journal/deferred_removals._counts",
)
def logs(instances: Instances) -> Iterator[Total]:
    for broker in instances.of(Broker):
        for name, log in broker.store.logs.items():
            yield Total(f"the bytes of {name}", log.size, sum(segment.size for segment in log.segments))
    for cache in instances.of(IndexCache):
        active = sum(cache._active.values())
        yield Total("the bytes of active indexes", cache.active_size, active)
        yield Total("the bytes of indexes", cache.size, active + sum(size for _, size in cache._entries.values()))
    for removals in instances.of(DeferredRemovals):
        queues = [removals._unrecorded, removals._ready, *removals._frames.values()]
        queued = tally([removal.name for queue in queues for removal in queue])
        yield Total("the deferred removals by log", removals._counts, queued)


@recounts(
    "log/commit/commit.removing",
    "log/commit/commit.deleted_log_removals",
    "log/commit/commit.cutting",
    "log/journal/recorder.cutting",
    "log/commit/resume_points.writing",
    needs_rest=True,
)
def disk_effects(instances: Instances) -> Iterator[Total]:
    for committer in instances.of(Committer):
        yield Total("the removals in flight", committer.removing, 0)
        yield Total("the removals in flight of deleted logs", committer.deleted_log_removals, {})
        yield Total("the writes of resume points in flight", committer.resume_points.writing, 0)
        for name, log in committer.logs.items():
            yield Total(f"the truncations of {name} that wait for the journal", log.cutting, 0)


@recounts("trash/trash.sizes", "trash/trash.counts")
def trash_entries(instances: Instances) -> Iterator[Total]:
    for trash in instances.of(Trash):
        for reason, size in trash.sizes.items():
            sizes = [entry.size for entry in trash.entries.values() if entry.origin.reason is reason]
            yield Total(f"the bytes in the trash as {reason.name}", size, sum(sizes))
            yield Total(f"the entries in the trash as {reason.name}", trash.counts[reason], len(sizes))


@recounts("controller/state/image.partition_count", "controller/state/image.counts", "security/access._prefixes")
def metadata(instances: Instances) -> Iterator[Total]:
    for image in instances.of(Image):
        replicas = [state.replicas for _, _, state in image.partitions()]
        preferred_leaders = tally([nodes[0] for nodes in replicas if nodes])
        yield Total("the partitions of the cluster", image.partition_count, len(replicas))
        yield Total("the replicas by broker", image.replica_counts, tally(node for nodes in replicas for node in nodes))
        yield Total("the preferred leaders by broker", image.preferred_leader_counts, preferred_leaders)
    for rules in instances.of(AccessRules):
        lengths = [len(acl.name) for acl in rules.acls if acl.pattern_type == PatternType.PREFIXED]
        yield Total("the prefixed ACLs by length", without_zeros(rules._prefixes), tally(lengths))
