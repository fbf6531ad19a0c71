"""These walkthroughs check what a running mirror copies, and when it stops (`docs/operating/moving-from-kafka.md`)."""

from copy import deepcopy
from functools import partial

from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.build import Record
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.mirrors import DescribeMirrorsRequest
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.client import OpenTransaction, SandboxClient, share_reset
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ConsumerMember, ShareMember
from odradek.sim.walkthroughs.mirror.migration import (
    ORDERS,
    REPORT_MS,
    ROUND_MS,
    SETTINGS_MS,
    TOPIC,
    Migration,
    has_warned,
)
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.world.bucket import SimulatedBucket


def mirror_copies_records(sandbox: Sandbox) -> None:
    """A copy gets the records, transactions and log start of its source, through crashes, and is never emptied."""
    rng = sandbox.rng
    migration = Migration(sandbox, {"nodes": 0}, {"limits": {"work_per_turn": 1} if sandbox.happens(0.3) else {}})
    source, target = migration.source, migration.target
    partitions = [ORDERS, (TOPIC, 1)]
    source.create_topic(TOPIC, len(partitions), {"segment.bytes": 2048})
    source.produce(ORDERS, 5)
    source.delete_records(ORDERS, rng.choice((0, 2, 5)))
    source.produce(ORDERS, 2)
    buffer_bytes = rng.choice((600, 1 << 25))
    migration.start_mirror(buffer_bytes=buffer_bytes)
    migration.await_copy()
    resets = migration.status().resets

    for _ in range(4):
        transaction = OpenTransaction(source, rng.choice(partitions))
        for _ in range(rng.randint(1, 4)):
            source.append(rng.choice(partitions), source.new_records(3, 100), compression=rng.choice((0, 1, 3, 4)))
        sandbox.sleep(rng.randrange(25))
        rng.choice((source, target)).cluster.maybe_crash()
        if sandbox.happens(0.3):
            migration.kill_mirrors()
            migration.start_mirror(buffer_bytes=buffer_bytes)
        transaction.end(commit=sandbox.happens())
    for partition in partitions:
        migration.await_copy(partition)
    start, end = source.span(ORDERS)
    source.delete_records(ORDERS, rng.randint(start + 1, end))
    migration.await_copy()
    sandbox.expect("how often the copy was emptied", migration.status().resets, resets)
    fewer_replicas = {(f"topic {TOPIC}", "NOT_COPIED")} if target.cluster.size < source.cluster.size else set()
    sandbox.expect("the differences after catching up", migration.differences(), fewer_replicas)


def mirror_reports_progress(sandbox: Sandbox) -> None:
    """The status shows the end of the source, when the copy was last complete, and a source that is down."""
    migration = Migration(sandbox)
    mirror = migration.copy_orders()
    migration.source.produce(ORDERS, 3)
    sandbox.sleep(2 * REPORT_MS)
    status = migration.status()
    sandbox.expect("END, SOURCE-END and PROBLEM", (status.end_offset, status.source_end, status.problem), (13, 13, ""))
    sandbox.require(0 <= sandbox.now_ms - status.reported_ms <= REPORT_MS, f"the last report is old: {status}")
    sandbox.require(0 <= status.reported_ms - status.current_ms <= ROUND_MS, f"a complete copy seems to lag: {status}")
    sandbox.expect("the offsets copied, and the bytes still held", (mirror.copied_offsets, mirror.held_bytes), (13, 0))

    migration.source.cluster.hosts["old1"].kill()
    killed_ms = sandbox.now_ms
    migration.await_problem("the source")
    sandbox.require(migration.status().current_ms <= killed_ms, "the copy counts as complete while its source is down")
    migration.source.cluster.start()
    if sandbox.happens():
        migration.source.produce(ORDERS)
    migration.await_copy()
    sandbox.eventually("the problem when the source is back", lambda: migration.status().problem, "")


def mirror_follows_topics(sandbox: Sandbox) -> None:
    """The mirror copies exactly the selected topics, also new ones, and leaves other topics of the target alone."""
    migration = Migration(sandbox, {"nodes": 0})
    source, target = migration.source, migration.target
    for name in ("excluded", "__vendor", "taken"):
        source.create_topic(name)
    source.produce(("taken", 0), 3)
    source.commit("billing", ("taken", 0), 1)
    target.create_topic("taken")
    own_records = target.produce(("taken", 0))
    included = sandbox.rng.choice(([], ["*"], ["*", "__*"], ["o*", "t*", "__v*"]))
    replicas = sandbox.rng.choice((None, target.cluster.size))
    mirror = migration.copy_orders(topics=NameFilter(included, ["ex*"]), replicas=replicas)

    source.create_topic("offers", 2)
    source.change(topic_growth(TOPIC, 3))
    source.produce((TOPIC, 2), 2)
    promised = {TOPIC: 3, "offers": 2, "taken": 1} | ({"__vendor": 1} if len(included) > 1 else {})
    sandbox.eventually("the topics of the target", target.topics, promised, ROUND_MS)
    migration.await_copy((TOPIC, 2))
    actual = len(target.cluster.image.topics[TOPIC].partitions[0].replicas)
    sandbox.expect("the replicas of a copy", actual, replicas or min(source.cluster.size, target.cluster.size))
    minimum = {"min.insync.replicas": str(min(2, source.cluster.size, actual))}
    sandbox.eventually("the minimum ISR of a copy", partial(target.settings, TOPIC, *minimum), minimum, SETTINGS_MS)
    own_records += target.produce(("taken", 0))
    sandbox.expect("the records of the target's own topic", target.read(("taken", 0)), own_records)
    sandbox.expect("an offset in the target's own topic", target.committed("billing", ("taken", 0)), -1)
    sandbox.require(has_warned(mirror, "topic taken is not copied"), "the log does not name a topic that is left out")

    def refused_topics() -> list[str]:
        return [topic.name for topic in target.succeed(DescribeMirrorsRequest()).refused_topics]

    if target.cluster.size == 1:
        migration.start_mirror(topics=NameFilter(["excluded"]), replicas=2)
        sandbox.eventually("the topics that cannot be created", refused_topics, ["excluded"])


def mirror_copies_settings(sandbox: Sandbox) -> None:
    """A copy gets the effective settings of its source, except throttles and inherited settings of the disk."""
    inherited = {"log.retention.ms": 777_000, "message.max.bytes": 500_000, "log.index.interval.bytes": 999}
    bucket = SimulatedBucket(sandbox.world)
    has_bucket = sandbox.happens()
    migration = Migration(
        sandbox, {"settings": inherited, "bucket": bucket}, {"nodes": 1, "bucket": bucket if has_bucket else None}
    )
    source, target = migration.source, migration.target
    throttle = "leader.replication.throttled.replicas"
    tiered = {"remote.storage.enable": "true", "local.retention.ms": "600000"}
    migration.copy_orders({"flush.messages": 7, "segment.ms": 888_000, throttle: "*", **tiered})

    promised = {"retention.ms": "777000", "max.message.bytes": "500000", "segment.ms": "888000", "flush.messages": "7"}
    promised |= {"index.interval.bytes": "4096", throttle: ""}
    promised |= tiered if has_bucket else {"remote.storage.enable": "false"}
    sandbox.eventually("the settings of a new copy", partial(target.settings, TOPIC, *promised), promised, ROUND_MS)

    target.configure(TOPIC, {"segment.ms": 999_000})
    source.configure(TOPIC, {"retention.ms": 500_000, "local.retention.ms": 400_000})
    promised = {"retention.ms": "500000", "segment.ms": "888000"}
    sandbox.eventually("the changed settings", partial(target.settings, TOPIC, *promised), promised, SETTINGS_MS)


def mirror_copies_offsets(sandbox: Sandbox) -> None:
    """Committed offsets follow the source, but not beyond the copy, and not against the consumers of the target."""
    migration = Migration(sandbox)
    source, target = migration.source, migration.target
    migration.copy_orders(groups=NameFilter(["b*"], ["barred"]))

    def check_commit(when: str, at_source: int, promised: int) -> None:
        source.commit("billing", ORDERS, at_source, "text")
        sandbox.sleep(ROUND_MS)
        sandbox.expect(f"the copy of the offset {at_source}, {when}", target.committed("billing", ORDERS), promised)

    for group in ("barred", "other", "billing"):
        source.commit(group, ORDERS, 0)
    sandbox.eventually("the copy of the first offset", lambda: target.committed("billing", ORDERS), 0)
    check_commit("which is beyond the end of the copy", 25, 10)
    check_commit("to which the group was reset", 3, 3)
    copied = target.last_commit("billing", ORDERS)
    sandbox.expect("the metadata and the leader epoch", (copied.metadata, copied.committed_leader_epoch), ("text", -1))
    sandbox.expect("the groups of the target", list(target.groups()), ["billing"])

    member = ConsumerMember(target.cluster, "billing", "trial", [TOPIC])
    member.heartbeat()
    check_commit("while the group has a member at the target", 6, 3)
    member.leave()
    check_commit("after the member has left", 7, 7)
    check_commit("which would move back a group that has had members", 2, 7)
    source.succeed(DeleteGroupsRequest(groups_names=("billing",)), GROUP_COORDINATOR)
    sandbox.sleep(ROUND_MS)
    sandbox.expect("the offset of a group that the source has deleted", target.committed("billing", ORDERS), 7)


def mirror_copies_share_groups(sandbox: Sandbox) -> None:
    """The start offset of a share group follows its source in both directions, and no unfinished record is skipped."""
    migration = Migration(sandbox)
    source, target = migration.source, migration.target
    migration.copy_orders()
    for start in (8, 2):
        source.succeed(share_reset("workers", ORDERS, start), GROUP_COORDINATOR)
        sandbox.eventually("the copied start offset", lambda: target.share_position("workers", ORDERS)[0], start)
    worker = ShareMember(source.cluster, "workers", "worker", ORDERS).join()
    unfinished = sandbox.rng.randint(3, 10)
    worker.acknowledge({offset: "accept" for offset in worker.fetch() if offset != unfinished})
    worker.leave()

    warnings = migration.promote(quiet_ms=300).warnings
    warns = any("gets again" in warning for warning in warnings)
    sandbox.expect(f"whether {warnings} mention records that are delivered again", warns, unfinished < 9)
    delivered = ShareMember(target.cluster, "workers", "worker", ORDERS).join().drain()
    sandbox.expect("the deliveries at the target", delivered, list(range(unfinished, 10)))


def newer_mirror_takes_over(sandbox: Sandbox) -> None:
    """Of two mirrors of one topic the older one stops, and the newer one continues at the end of the copy."""
    migration = Migration(sandbox)
    older = migration.copy_orders()
    generation = migration.described().generation
    newer = migration.start_mirror()
    sandbox.eventually("the generation has risen", lambda: migration.described().generation > generation)
    migration.source.produce(ORDERS, 5)
    migration.await_copy()
    migration.await_exit(older)
    sandbox.require("taken over" in older.failure, f"the older mirror exits with {older.failure!r}")
    sandbox.sleep(100)
    sandbox.expect("the offsets that each mirror has copied", (older.copied_offsets, newer.copied_offsets), (10, 5))
    sandbox.require(not newer.ended, f"the newer mirror exits with {newer.failure!r}")


def mirror_stops_at_divergence(sandbox: Sandbox) -> None:
    """If the source loses records or deletes the topic, the copy keeps its records and gets no others."""
    migration = Migration(sandbox)
    source, target = migration.source, migration.target
    migration.copy_orders()
    host = source.cluster.hosts["old1"]
    older_disk = deepcopy(host.disk.files)
    source.produce(ORDERS, 3)
    migration.await_copy()
    copied = target.read(ORDERS)

    mirror_restarts = sandbox.happens()
    if mirror_restarts:
        migration.kill_mirrors()
    if sandbox.happens(0.6):
        host.kill()
        damaged_disk(host).files = older_disk
        host.boots += 1  # After a reboot the node begins a new leader epoch, as an unclean election does.
        source.cluster.start()
        problem = "lost"
    else:
        source.delete_topic(TOPIC)
        source.create_topic(TOPIC)
        source.produce(ORDERS, 10)
        problem = "deleted the topic"
    for _ in range(sandbox.rng.randint(0, 2)):  # The source ends before the copy, with it, or after it.
        source.produce(ORDERS, 3)
    target.cluster.maybe_crash()
    if mirror_restarts:
        migration.start_mirror()
    migration.await_problem(problem)
    migration.promotion_is_refused(problem)
    sandbox.expect("the records of a stopped copy", target.read(ORDERS), copied)

    if sandbox.happens():
        target.delete_topic(TOPIC)
        migration.await_copy()
    else:
        migration.promote(force=True)
        sandbox.expect("the records after a forced promotion", target.read(ORDERS), copied)


def copy_keeps_to_its_source(sandbox: Sandbox) -> None:
    """A mirror of another cluster adds nothing to a copy, and cannot promote it."""
    migration = Migration(sandbox, target={"nodes": 1})
    migration.copy_orders()
    migration.kill_mirrors()
    other = migration.source = SandboxClient(SandboxCluster(sandbox, name="other", nodes=1))
    other.create_topic(TOPIC)
    for _ in range(2):
        other.produce(ORDERS, 10)
    mirror = migration.start_mirror()
    migration.promotion_is_refused("it is a copy from cluster")
    sandbox.require(has_warned(mirror, "from another source"), "the log does not name the copy of another source")
    sandbox.expect("the offsets of the copy", migration.target.span(ORDERS), (0, 10))


def mirror_copies_anew(sandbox: Sandbox) -> None:
    """A partition is emptied and copied again exactly if the source has deleted records that were not copied."""
    migration = Migration(sandbox)
    source, cluster = migration.source, migration.target.cluster
    migration.copy_orders(replicas=cluster.size)
    migration.kill_mirrors()
    for count in (1, 4, 2):
        source.produce(ORDERS, count)
    start = sandbox.rng.choice((10, 11, 13, 17))
    source.delete_records(ORDERS, start)
    if cluster.size > 1:  # One replica misses the reset.
        cluster.hosts[cluster.leader(ORDERS)].kill()
        cluster.settle()

    mirror = migration.start_mirror()
    migration.await_copy()
    actual = (migration.status().resets > 0, has_warned(mirror, "begins anew"))
    sandbox.expect(f"whether the log start {start} causes a reset, and a warning", actual, (start > 10, start > 10))
    cluster.start()
    cluster.crash(cluster.leader(ORDERS))
    source.produce(ORDERS)
    migration.await_copy()


def mirror_misses_no_tombstone(sandbox: Sandbox) -> None:
    """A copy loses a key that the source deleted and compacted while no mirror ran. It is emptied for that only if
    the mirror was away for `delete.retention.ms`."""
    migration = Migration(sandbox, target={"nodes": 1})
    source, target = migration.source, migration.target
    tombstone_expires = sandbox.happens(0.6)
    compaction = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.bytes": 1024}
    migration.copy_orders(compaction | {"delete.retention.ms": 4000 if tombstone_expires else 600_000})
    sandbox.sleep(REPORT_MS)
    migration.kill_mirrors()
    deleted_key = source.read(ORDERS)[0].key
    replaced = source.append(ORDERS, [Record(0, sandbox.now_ms, deleted_key, b"replaced")])
    tombstone = source.append(ORDERS, [Record(0, sandbox.now_ms, deleted_key, None)])
    for _ in range(2):
        source.produce(ORDERS, 1, 800)
    (removed,) = tombstone if tombstone_expires else replaced
    sandbox.eventually("the source has compacted", lambda: removed not in source.read(ORDERS), ms=60_000)
    target.cluster.maybe_crash()

    def table(records: list[Record]) -> list[Record]:
        return sorted(last for last in {record.key: record for record in records}.values() if last.value is not None)

    mirror = migration.start_mirror()
    sandbox.eventually("the end of the copy", lambda: target.offset(ORDERS), source.offset(ORDERS))
    sandbox.expect("the last value of each key", table(target.read(ORDERS)), table(source.read(ORDERS)))
    sandbox.expect("whether the partition was copied anew", has_warned(mirror, "copied anew"), tombstone_expires)
