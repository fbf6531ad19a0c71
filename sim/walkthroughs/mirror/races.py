"""These walkthroughs change a cluster between two requests of the mirror, of `promote` or of `verify`
(`docs/operating/moving-from-kafka.md`)."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.comparison import Verification
from odradek.core.features.mirroring.client.interface import ScriptRequest
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.batch import CONTROL_BIT
from odradek.core.records.build import build
from odradek.core.wire import mirrors as wire
from odradek.sim.walkthroughs.client import OpenTransaction, share_reset
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ConsumerMember
from odradek.sim.walkthroughs.mirror.batches import mirror_append, with_header
from odradek.sim.walkthroughs.mirror.migration import ORDERS, ROUND_MS, TOPIC, Migration, has_warned, warnings_of
from odradek.sim.walkthroughs.mirror.proxy import Proxy, kind_of, with_fields
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox

LATE_MS: Final = 500
SHARE_OFFSETS: Final = "source groups DescribeShareGroupOffsets"
NO_OFFSETS: Final[tuple[tuple[str, dict[str, Any]], ...]] = (
    (SHARE_OFFSETS, {"start_offset": -1, "lag": 0}),
    (SHARE_OFFSETS, {"start_offset": 9, "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}),
    (SHARE_OFFSETS, {"start_offset": 9, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}),
    ("source groups OffsetFetch", {"committed_offset": 9, "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}),
    ("source groups OffsetFetch", {"metadata": None}),
)
"""A kind of request, and values for each partition of its response that give the mirror no new offset to copy."""


@contextmanager
def _before_response(sandbox: Sandbox, proxy: Proxy, kind: str) -> Iterator[None]:
    """Run the block after a broker has responded to the next request of this kind, and before that response arrives."""

    def delay(request: ScriptRequest, response: Any) -> Any:
        proxy.delay_ms = LATE_MS if kind_of(request) == kind else 0
        return response

    proxy.rewrite = delay
    sandbox.require(sandbox.run_until(lambda: proxy.delay_ms), f"no request {kind} is sent")
    proxy.rewrite = None
    proxy.delay_ms = 0
    yield


def mirror_copies_only_real_offsets(sandbox: Sandbox) -> None:
    """The mirror copies a group's offset in a further partition, and none that is absent or hidden. It reports a
    missing coordinator, and a member that joins at the target just before the commit."""
    proxy = Proxy()
    proxy.errors["target groups FindCoordinator"] = ErrorCode.COORDINATOR_NOT_AVAILABLE
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    payments = ("payments", 0)
    source.create_topic(payments[0])
    mirror = migration.copy_orders()
    source.commit("billing", ORDERS, 3)
    source.succeed(share_reset("workers", ORDERS, 2), GROUP_COORDINATOR)
    sandbox.eventually("a warning about the coordinator", partial(has_warned, mirror, "has no coordinator of groups"))
    proxy.errors.clear()
    sandbox.eventually("the groups that were written", lambda: mirror.group_writes, 2)
    mirror.notices.clear()
    for kind, fields in NO_OFFSETS:
        proxy.change_partitions(kind, **fields)
        sandbox.sleep(ROUND_MS)
        sandbox.expect(
            f"the writes and the warnings with {fields}", (mirror.group_writes, warnings_of(mirror)), (2, [])
        )
    source.commit("billing", payments, 0)
    sandbox.eventually("the offset in a further partition", lambda: target.committed("billing", payments), 0)

    with _before_response(sandbox, proxy, "source groups ListGroups"):
        source.commit("billing", ORDERS, 5)
    member = ConsumerMember(target.cluster, "billing", "member", [TOPIC])
    with _before_response(sandbox, proxy, "target groups ListGroups"):
        member.heartbeat()
    sandbox.sleep(LATE_MS + 100)
    warning = "the offsets of group billing are not copied: it has members at the target"
    sandbox.expect("the warnings", warnings_of(mirror), [warning])
    sandbox.expect("the offset of the group that has a member", target.committed("billing", ORDERS), 3)
    member.leave()

    migration.kill_mirrors()
    proxy.requests.clear()
    proxy.change_partitions("target groups DescribeShareGroupOffsets", lag=0)
    migration.promote(force=True)
    sandbox.expect("the share group after a forced promotion", target.share_position("workers", ORDERS), (2, 8))


def _failure_of(migration: Migration, **options: Any) -> str:
    promotion = Promotion(PromotionPlan(quiet_ms=0, timeout_ms=1, **options))
    migration.run(promotion)
    return promotion.failure


def _one_partition_per_page(request: ScriptRequest, response: Any) -> Any:
    """End a DescribeMirrors response after its first partition, as a broker does after a thousand."""
    if not isinstance(response, wire.DescribeMirrorsResponse) or len(response.topics[0].partitions) < 2:
        return response
    topic = response.topics[0]
    page = with_fields(topic, partitions=topic.partitions[:1])
    next_partition = topic.partitions[1].partition_index
    return with_fields(response, topics=(page,), next_topic=topic.name, next_partition=next_partition)


def promotion_sees_late_changes(sandbox: Sandbox) -> None:
    """`promote` waits again if a record arrives during its last comparison, even if that record is copied in time. It
    does not report success for a topic that is deleted meanwhile, and it names the partitions that hold it up."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    sandbox.expect("the failure without copies", _failure_of(migration), "this cluster has no mirrored topic")
    source.create_topic(TOPIC, 7)
    migration.start_mirror()
    migration.await_copy()
    migration.kill_mirrors()
    failure = _failure_of(migration, topics=NameFilter(["other"]))
    sandbox.expect("the failure for another topic", failure, "no mirrored topic matches")

    proxy.rewrite = _one_partition_per_page
    target.succeed(mirror_append(TOPIC, migration.described().generation, problem="the link is down"))
    for indexes, ending in ((range(6), "orders-5 also differ)"), ([6], "orders-5 and 1 more also differ)")):
        for index in indexes:
            source.produce((TOPIC, index))
        failure = _failure_of(migration)
        is_explained = "orders-0 is 1 offsets behind: the link is down" in failure and ending in failure
        sandbox.require(is_explained, f"promote fails with {failure!r}")

    migration.start_mirror()
    promotion = Promotion(PromotionPlan(quiet_ms=300, timeout_ms=5000))
    migration.start(promotion)
    with _before_response(sandbox, proxy, "source promotion DescribeConfigs"):
        source.produce(ORDERS)
    sandbox.sleep(LATE_MS + 150)
    sandbox.expect("the state just after a late record", migration.described().state, wire.MIRRORING)
    with _before_response(sandbox, proxy, "target promotion AlterMirrors"):
        migration.processes[-2].kill()
        target.delete_topic(TOPIC)
    migration.await_exit(promotion)
    sandbox.require(TOPIC in promotion.failure, f"the promotion of a deleted topic ends with {promotion.failure!r}")


def _start_verification(migration: Migration, *topics: str) -> Verification:
    verification = Verification(NameFilter(topics), NameFilter(), WAIT_MS)
    migration.start(verification)
    return verification


def _kinds_found(migration: Migration, verification: Verification) -> list[str]:
    migration.await_exit(verification)
    migration.sandbox.expect("the failure of the comparison", verification.failure, "")
    return [difference.kind.name for difference in verification.differences]


def _check_other_brokers(migration: Migration, proxy: Proxy) -> None:
    """Compare a copy of ten records with a source that responds as Kafka may, or has a marker at the last offset."""
    batch = bytes(build(migration.source.new_records(1)))
    after_compaction = with_header(batch, base_offset=10, producer_id=5)
    marker = with_header(batch, base_offset=0, last_offset_delta=9, attributes=CONTROL_BIT)
    cases: tuple[tuple[str, dict[str, Any], list[str]], ...] = (
        ("OffsetForLeaderEpoch", {"leader_epoch": -1, "end_offset": -1}, []),
        ("Metadata", {"replica_nodes": (1, 2, 3)}, ["NOT_COPIED"]),
        ("Fetch", {"records": after_compaction}, []),
        ("Fetch", {"records": marker}, ["DIVERGED"]),
    )
    for api, fields, promised in cases:
        proxy.change_partitions(f"source promotion {api}", **fields)
        kinds = _kinds_found(migration, _start_verification(migration, TOPIC))
        migration.sandbox.expect(f"the differences with {fields}", kinds, promised)
    proxy.rewrite = None


def comparison_survives_deletions(sandbox: Sandbox) -> None:
    """Another last batch ends a promotion before its timeout. But records that either cluster deletes during or before
    a comparison are no divergence, and neither is a source that cannot report the end of a leader epoch."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    payments = ("payments", 0)
    source.create_topic(payments[0])
    transaction = OpenTransaction(source, payments)
    migration.copy_orders()
    migration.await_copy(payments)
    migration.kill_mirrors()
    _check_other_brokers(migration, proxy)
    transaction.end(commit=True)
    generation = migration.described().generation

    def diverge() -> int:
        """Give both logs another last record, and return their end."""
        (record,) = source.produce(ORDERS)
        batch = build([record._replace(value=b"other")], base_offset=record.offset, leader_epoch=0)
        target.succeed(mirror_append(TOPIC, generation, expected_end=record.offset, records=bytes(batch)))
        return record.offset + 1

    diverge()
    proxy.delay_ms = 50
    promotion = Promotion(PromotionPlan(NameFilter([TOPIC]), quiet_ms=0))
    sandbox.require(migration.run(promotion) < WAIT_MS, "promote waits for a difference that cannot go away")
    sandbox.expect("the obstacle", promotion.obstacle and promotion.obstacle.text, promotion.failure)
    proxy.delay_ms = 0

    for deleting in (source, target):
        end = diverge()
        deletions = {
            source: partial(source.delete_records, ORDERS, end),
            target: partial(target.succeed, mirror_append(TOPIC, generation, expected_end=end, source_start=end)),
        }
        verification = _start_verification(migration, TOPIC)
        with _before_response(sandbox, proxy, "target promotion Fetch"):
            deletions[deleting]()
        sandbox.expect("the differences in deleted records", _kinds_found(migration, verification), [])
        for delete in deletions.values():
            delete()

    target.commit("trial", ORDERS, 1)
    with sandbox.takes("a comparison that no round of a mirror would change", 0, ROUND_MS):
        sandbox.expect("the differences", _kinds_found(migration, _start_verification(migration, TOPIC)), ["GROUP"])
