"""These walkthroughs check what a mirrored topic refuses, and its promotion (`docs/operating/moving-from-kafka.md`)."""

from typing import Any, Final

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.build import build
from odradek.core.wire import mirrors as wire
from odradek.core.wire.configs import AlterConfigsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.client import OpenTransaction, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.members import ConsumerMember
from odradek.sim.walkthroughs.mirror.batches import mirror_append, mirror_change
from odradek.sim.walkthroughs.mirror.migration import ORDERS, TOPIC, Migration
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world.bucket import SimulatedBucket, damaged

GUARDED: Final = {
    "cleanup.policy": "compact",
    "delete.retention.ms": "5",
    "min.compaction.lag.ms": "5",
    "remote.storage.enable": "true",
}
"""A change of each setting that only the mirror may change."""
PAYMENTS: Final = ("payments", 0)


def copy_refuses_changes(sandbox: Sandbox) -> None:
    """Until its promotion, a copy refuses the requests that would change it, and its own retention is not applied."""
    bucket = SimulatedBucket(sandbox.world)
    uploads = {"remote.log.manager.task.interval.ms": 500, "remote.storage.upload.interval.ms": 500}
    migration = Migration(sandbox, {"bucket": bucket}, {"bucket": bucket, "settings": uploads})
    target = migration.target
    migration.copy_orders({"remote.storage.enable": "true"} if sandbox.happens() else {})
    migration.kill_mirrors()
    target.cluster.maybe_crash()

    violation = ErrorCode.POLICY_VIOLATION
    target.refused(
        violation, messages.produce(ORDERS, bytes(build(target.new_records(1))), -1), ORDERS, messages.BY_NAME
    )
    target.refused(violation, messages.delete_records(ORDERS, 2), ORDERS)
    target.refused(violation, topic_growth(TOPIC, 2))
    for name, value in GUARDED.items():
        target.refused(violation, alteration(TOPIC_RESOURCE, TOPIC, {name: sandbox.rng.choice((value, None))}))
    target.refused(
        violation, filled(AlterConfigsRequest, 0, resource_type=TOPIC_RESOURCE, resource_name=TOPIC, configs=())
    )
    target.commit("trial", ORDERS, 1)
    target.configure(TOPIC, {"retention.ms": 1})
    sandbox.sleep(3000)
    sandbox.expect("the offsets of a copy whose retention has passed", target.span(ORDERS), (0, 10))

    migration.promote(force=True)
    sandbox.eventually("the offsets when retention applies", lambda: target.span(ORDERS), (10, 10))
    target.change(topic_growth(TOPIC, 2))
    target.configure(TOPIC, {"delete.retention.ms": 5})
    target.produce((TOPIC, 1))


def promotion_waits(sandbox: Sandbox) -> None:
    """A planned promotion changes nothing while the copy is behind, a transaction is open, or the source changes."""
    migration = Migration(sandbox, target={"nodes": 1})
    source = migration.source
    source.create_topic(PAYMENTS[0])
    only_orders = NameFilter([TOPIC])
    migration.copy_orders(topics=only_orders)
    source.commit("billing", ORDERS, 0)

    transaction = OpenTransaction(source, ORDERS)
    migration.promotion_is_refused("open transaction at the source")
    transaction.end(commit=sandbox.happens())
    transaction = OpenTransaction(source, PAYMENTS)
    transaction.commit_offset("billing", ORDERS, 1)
    migration.promotion_is_refused("offsets in an open transaction")
    transaction.end(commit=True)
    migration.kill_mirrors()
    source.produce(ORDERS)
    migration.promotion_is_refused("1 offsets behind")

    mirror = migration.start_mirror(topics=only_orders)
    promotion = Promotion(PromotionPlan())
    migration.start(promotion)
    produces = sandbox.happens()
    for offset in range(2, 6):
        if produces:
            source.produce(ORDERS)
        else:
            source.commit("billing", ORDERS, offset)
        sandbox.sleep(sandbox.rng.randint(1000, 1800))
        sandbox.expect("the state within two seconds of a change", migration.described().state, wire.MIRRORING)
    migration.await_exit(promotion)
    migration.await_exit(mirror)
    sandbox.expect("the failures of the promotion and of the mirror", (promotion.failure, mirror.failure), ("", ""))
    sandbox.expect("the warnings", promotion.warnings, ["these topics of the source were not mirrored: payments"])
    migration.await_copy()


def promotion_compares(sandbox: Sandbox) -> None:
    """`promote` and `verify` notice another log start, other partitions, and another last batch."""
    migration = Migration(sandbox, target={"nodes": 1})
    source = migration.source
    operator = SandboxClient(migration.target.cluster, "odradek-cli")
    migration.copy_orders()
    migration.kill_mirrors()
    generation = migration.described().generation
    match sandbox.rng.randrange(5):
        case 0:
            source.delete_records(ORDERS, 1)
            reason, difference = "which the source has deleted", (f"{TOPIC}-0", "STALE")
        case 1:
            operator.succeed(mirror_append(TOPIC, generation, expected_end=10, source_start=1), ORDERS)
            reason, difference = "lacks the offsets 0 to 0", (f"{TOPIC}-0", "HEAD_MISSING")
        case 2:
            source.change(topic_growth(TOPIC, 2))
            reason, difference = "and 2 at the source", (f"topic {TOPIC}", "STALE")
        case 3:
            operator.change(topic_growth(TOPIC, 2))
            reason, difference = "2 partitions at the target", (f"topic {TOPIC}", "DIVERGED")
        case _:
            source.produce(ORDERS)
            operator.succeed(mirror_append(TOPIC, generation, expected_end=10, records=_batch(operator, 10)), ORDERS)
            reason, difference = "another record at offset 10", (f"{TOPIC}-0", "DIVERGED")
    migration.promotion_is_refused(reason, timeout_ms=5000)
    sandbox.expect("the differences", migration.differences(), {difference})


def promotion_copies_the_rest(sandbox: Sandbox) -> None:
    """`promote` copies settings and offsets a last time, warns of what differs, and opens only the selected topics."""
    migration = Migration(sandbox)
    source, target = migration.source, migration.target
    source.create_topic(PAYMENTS[0])
    migration.copy_orders()
    migration.kill_mirrors()
    source.configure(TOPIC, {"retention.ms": 777_000})
    source.commit("billing", ORDERS, 7)
    source.commit("tried", ORDERS, 2)
    target.commit("tried", ORDERS, 9)
    member = ConsumerMember(target.cluster, "tried", "trial", [TOPIC])
    member.heartbeat()
    if sandbox.happens():
        member.leave()
    if sandbox.happens(0.3):
        promised = {(f"topic {TOPIC}", "STALE"), ("group billing", "BEHIND"), ("group tried", "GROUP")}
        sandbox.expect("the differences", migration.differences(), promised)

    promotion = migration.promote(topics=NameFilter([TOPIC]))
    sandbox.expect("the first offset after the promotion", target.produce(ORDERS)[0].offset, 10)
    for words in ("no mirror reported", "group tried has offset 9"):
        sandbox.require(words in " ".join(promotion.warnings), f"{promotion.warnings} lack {words!r}")
    sandbox.expect("the groups that have moved", promotion.moved_groups, ["billing"])
    target.cluster.maybe_crash()
    sandbox.expect("the offsets", [target.committed(group, ORDERS) for group in ("billing", "tried")], [7, 9])
    sandbox.expect("a changed setting", target.settings(TOPIC, "retention.ms"), {"retention.ms": "777000"})
    sandbox.expect("the state of a topic that was not selected", migration.described(PAYMENTS).state, wire.MIRRORING)


def promotion_renews_offsets(sandbox: Sandbox) -> None:
    """The retention of copied offsets begins anew with a promotion, planned or forced."""
    retention = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 2000}
    migration = Migration(sandbox, target={"nodes": 1, "settings": retention})
    migration.copy_orders()
    migration.source.commit("billing", ORDERS, 7)
    sandbox.eventually("the copied offset", lambda: migration.target.committed("billing", ORDERS), 7)
    migration.kill_mirrors()
    sandbox.sleep(20_000)
    migration.promote(force=sandbox.happens())
    sandbox.sleep(55_000)
    sandbox.expect("the offset 55 s after the promotion", migration.target.committed("billing", ORDERS), 7)


def forced_promotion_aborts(sandbox: Sandbox) -> None:
    """A forced promotion needs no source. It aborts open transactions, and no copied producer shadows a new one."""
    migration = Migration(sandbox)
    source, target = migration.source, migration.target
    first_batch = {"producer_epoch": 0, "base_sequence": 0}
    early_ids = [target.new_producer_id()] if sandbox.happens(0.7) else []
    mirror = migration.copy_orders(replicas=target.cluster.size)
    source.append(ORDERS, source.new_records(1), None, producer_id=source.new_producer_id(), **first_batch)
    committed = source.read(ORDERS)
    for _ in range(sandbox.rng.choice((1, 2, 2, 22))):
        OpenTransaction(source, ORDERS)
    committed += source.produce(ORDERS)
    migration.await_copy()
    source.cluster.hosts["old1"].kill()

    if sandbox.happens():
        migration.start(Promotion(PromotionPlan(force=True)))
        sandbox.run_until(lambda: target.cluster.logged("copied transaction aborted"))
        sandbox.sleep(sandbox.rng.randrange(10))
        target.cluster.crash(target.cluster.leader(ORDERS))
    migration.promote(force=True)
    target.cluster.maybe_crash()
    for producer_id in (*early_ids, target.new_producer_id()):
        committed += target.append(ORDERS, target.new_records(1), None, producer_id=producer_id, **first_batch)
    sandbox.expect("the committed records", target.read(ORDERS, committed=True), committed)
    migration.await_exit(mirror)


def late_mirror_is_fenced(sandbox: Sandbox) -> None:
    """A request of a mirror changes nothing if it arrives after a take-over, another append, a reset or a promotion."""
    client = SandboxClient(SandboxCluster(sandbox), "odradek-mirror")
    fenced, out_of_order = ErrorCode.PRODUCER_FENCED, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    old = client.succeed(_change(wire.ATTACH, 0, owner=b"a" * 16)).topics[0].generation
    new = client.succeed(_change(wire.ATTACH, old)).topics[0].generation
    client.cluster.settle()
    client.cluster.maybe_crash()
    client.refused(fenced, _change(wire.ATTACH, 0, owner=b"a" * 16))
    client.refused(ErrorCode.INCONSISTENT_CLUSTER_ID, _change(wire.ATTACH, new, source_cluster_id="another"))
    client.refused(ErrorCode.INCONSISTENT_TOPIC_ID, _change(wire.ATTACH, new, source_topic_id=b"x" * 16))
    first = mirror_append(TOPIC, new, expected_end=0, records=_batch(client, 0))
    client.refused(fenced, mirror_append(TOPIC, old, expected_end=0, records=_batch(client, 0)), ORDERS)
    client.succeed(first, ORDERS)
    sandbox.expect("the offsets after an acknowledged append", client.span(ORDERS), (0, 1))
    client.refused(out_of_order, first, ORDERS)
    client.refused(out_of_order, mirror_append(TOPIC, new, expected_end=2, records=_batch(client, 2)), ORDERS)
    client.refused(ErrorCode.OFFSET_OUT_OF_RANGE, mirror_append(TOPIC, new, expected_end=1, source_start=2), ORDERS)
    corrupt = mirror_append(TOPIC, new, expected_end=1, records=damaged(_batch(client, 1)))
    client.refused(ErrorCode.CORRUPT_MESSAGE, corrupt, ORDERS)

    never_reset = (wire.MirrorStart(resets=0, start_offset=0),)
    client.refused(fenced, _change(wire.RESET, old, partitions=never_reset))
    client.change(_change(wire.RESET, new, partitions=never_reset))
    client.cluster.maybe_crash()
    client.refused(out_of_order, first, ORDERS)
    client.succeed(mirror_append(TOPIC, new, resets=1, expected_end=0, records=_batch(client, 5)), ORDERS)
    client.change(_change(wire.RESET, new, partitions=never_reset))

    client.refused(fenced, _change(wire.PROMOTE, old))
    client.refused(out_of_order, _change(wire.PROMOTE, new, partitions=never_reset))
    client.change(_change(wire.PROMOTE, new))
    client.refused(fenced, mirror_append(TOPIC, new, resets=1, expected_end=6, records=_batch(client, 6)), ORDERS)
    client.refused(fenced, _change(wire.RESET, new, partitions=(wire.MirrorStart(resets=1),)))
    client.refused(ErrorCode.TOPIC_ALREADY_EXISTS, _change(wire.ATTACH, wire.ANY))
    client.produce(ORDERS)
    sandbox.expect("the offsets that have records", [record.offset for record in client.read(ORDERS)], [5, 6])


def copy_waits_for_its_replicas(sandbox: Sandbox) -> None:
    """Neither an append of the mirror nor a promotion completes while too few replicas have the records."""
    cluster = SandboxCluster(sandbox, {"min.insync.replicas": 3}, nodes=3)
    client = SandboxClient(cluster, "odradek-mirror")
    generation = client.succeed(_change(wire.ATTACH, 0)).topics[0].generation
    cluster.settle()
    client.succeed(mirror_append(TOPIC, generation, expected_end=0, records=_batch(client, 0)), ORDERS)
    follower = cluster.hosts[sandbox.rng.choice([name for name in cluster.hosts if name != cluster.leader(ORDERS)])]
    follower.pause(200)
    request = mirror_append(TOPIC, generation, expected_end=1, records=_batch(client, 1))
    request.timeout_ms = 100
    sandbox.expect("the error while a replica stalls", errors_in(client.once(request, ORDERS)), "REQUEST_TIMED_OUT")
    sandbox.eventually("the end when the replica goes on", lambda: client.offset(ORDERS), 2)
    follower.kill()
    for offset in (2, 3):
        request = mirror_append(TOPIC, generation, expected_end=offset, records=_batch(client, offset))
        request.timeout_ms = 1000
        client.send(request, ORDERS)
        sandbox.require(errors_in(client.receive()), "an append is acknowledged although a required replica is down")
        sandbox.sleep(3000)
    cluster.settle()

    def state() -> int:
        return int(client.succeed(wire.DescribeMirrorsRequest(), ORDERS).topics[0].state)

    client.change(_change(wire.PROMOTE, generation))
    sandbox.sleep(1000)
    sandbox.expect("the state while a required replica is down", state(), wire.PROMOTING)
    client.send(messages.produce(ORDERS, _batch(client, 0), 1), ORDERS, messages.BY_NAME)
    sandbox.expect("the error for a producer during a promotion", errors_in(client.receive()), "LEADER_NOT_AVAILABLE")
    cluster.start()
    sandbox.eventually("the state when the replica is back", state, wire.PROMOTED)


def mirror_keeps_gaps(sandbox: Sandbox) -> None:
    """Records keep their offsets across gaps, also one that is wider than a segment, and one at the end of the log."""
    migration = Migration(sandbox)
    source = migration.source
    generation = source.succeed(_change(wire.ATTACH, 0)).topics[0].generation  # Only a copy can have any gap.
    offsets = [sandbox.rng.randint(0, 3), 9, 2**31 + sandbox.rng.randint(-2, 20)]
    batches = b"".join(_batch(source, offset) for offset in offsets)
    end = offsets[-1] + sandbox.rng.randint(1, 3)
    for _ in range(2):  # One append covers at most 2^31 offsets.
        source.succeed(
            mirror_append(TOPIC, generation, expected_end=source.offset(ORDERS), records=batches, fill_to=end), ORDERS
        )
    migration.start_mirror()
    migration.await_copy()
    migration.promote(quiet_ms=300)
    migration.target.cluster.maybe_crash()
    migration.target.produce(ORDERS)
    sandbox.expect(
        "the offsets of the copy", [record.offset for record in migration.target.read(ORDERS)], [*offsets, end]
    )


def promotion_warns(sandbox: Sandbox) -> None:
    """`promote` names a copy that the target has compacted, members at the source, and records that came too late."""
    migration = Migration(sandbox, target={"nodes": 1})
    source, target = migration.source, migration.target
    migration.copy_orders({"segment.bytes": 1024, "min.cleanable.dirty.ratio": 0})
    first = source.read(ORDERS)[0]
    source.append(ORDERS, [first])
    for _ in range(2):
        source.produce(ORDERS, 1, 800)
    migration.await_copy()
    migration.kill_mirrors()
    SandboxClient(target.cluster, "odradek-cli").configure(TOPIC, {"cleanup.policy": "compact"})
    sandbox.eventually("the copy is compacted", lambda: first not in target.read(ORDERS), ms=60_000)
    source.commit("billing", ORDERS, 3)
    member = ConsumerMember(source.cluster, "billing", "member", [TOPIC])
    member.heartbeat()

    promotion = Promotion(PromotionPlan())
    migration.start(promotion)
    sandbox.run_until(lambda: promotion.may_have_begun)
    target.cluster.hosts["new1"].pause(100)
    source.produce(ORDERS)
    migration.await_exit(promotion)
    member.leave()
    sandbox.expect("the partitions that have grown during the promotion", promotion.grown, [ORDERS])
    for words in ("the target has compacted", "still has members at the source"):
        sandbox.require(words in " ".join(promotion.warnings), f"{promotion.warnings} lack {words!r}")


def _change(operation: int, generation: int, **fields: Any) -> wire.AlterMirrorsRequest:
    return wire.AlterMirrorsRequest(topics=(mirror_change(TOPIC, operation, generation, **fields),))


def _batch(client: SandboxClient, offset: int) -> bytes:
    """Build a batch with one new record at this offset."""
    return bytes(build([client.new_records(1)[0]._replace(offset=offset)], base_offset=offset, leader_epoch=0))
