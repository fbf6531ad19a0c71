"""These walkthroughs fail each kind of request of the mirror and of a promotion in turn
(`docs/operating/moving-from-kafka.md`)."""

from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.comparison import Verification
from odradek.core.features.mirroring.client.interface import NoResponse, ScriptRequest
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.build import build
from odradek.core.wire import mirrors as wire
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.client import SandboxClient, share_reset
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.mirror.batches import PlacedTopic, with_header
from odradek.sim.walkthroughs.mirror.migration import (
    ORDERS,
    REPORT_MS,
    ROUND_MS,
    SETTINGS_MS,
    TOPIC,
    Migration,
    has_warned,
    warnings_of,
)
from odradek.sim.walkthroughs.mirror.proxy import LOST, Proxy, kind_of, with_batches, with_fields
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

ERROR: Final = ErrorCode.UNKNOWN_SERVER_ERROR
TRANSIENT_MS: Final = 5000
"""A problem is reported only when it has lasted this long."""

WARNINGS: Final = {
    "target topics Metadata": "the target: ",
    "target topics DescribeMirrors": "the target: ",
    "source topics Metadata": "the source: ",
    "target topics DescribeCluster": "the target: ",
    "source topics DescribeConfigs": "topic orders is not copied: its settings cannot be read: ",
    "target topics AlterMirrors": "topic orders is not copied: the target: ",
    "target topics DescribeConfigs": "the settings of topic orders are not copied: ",
    "target groups ListGroups": "the groups of broker 1 of the target cannot be listed: ",
    "source groups ListGroups": "the groups of broker 1 of the source cannot be listed: ",
    "source groups OffsetFetch": "group billing of the source: ",
    "source groups DescribeShareGroupOffsets": "group workers of the source: ",
    "target groups OffsetCommit": "the offsets of group billing cannot be written: ",
    "target groups AlterShareGroupOffsets": "the offsets of group workers cannot be written: ",
    "target topics CreatePartitions": "topic orders does not get its new partitions: ",
    "target topics IncrementalAlterConfigs": "the settings of topic orders are not copied: ",
}
"""The warning for each kind of request that is refused, in the order in which a new mirror needs these requests."""

PROBLEMS: Final = {
    "source join ListOffsets": "the source: ",
    "source join OffsetForLeaderEpoch": "the source: ",
    "source join Fetch": "the source: ",
    "target join Fetch": "the target: ",
    "source fetch Fetch": "the source: ",
    "target join AlterMirrors": "the target does not reset it: ",
    "target append AppendMirrors": "the target: ",
}
"""The problem of a partition for each kind of request that fails, in the order in which a copy needs these requests if
the source has deleted records that it lacks."""


PARTITION_PROBLEMS: Final[tuple[tuple[str, dict[str, Any], str], ...]] = (
    ("source topics Metadata", {"leader_id": -1}, "the source has no leader"),
    ("source join ListOffsets", {"partition_index": 7}, "does not name the partition"),
    ("target join AppendMirrors", {"source_epoch": 99}, "the copy has records of leader epoch 99"),
    ("target join AppendMirrors", {"high_watermark": 12}, "the last batch is not committed yet"),
    ("target join Fetch", {"error_code": ERROR, "records": None}, f"orders-0 at the target: {ERROR.name}"),
    ("source join Fetch", {"records": None}, "does not return the last batch"),
)
"""A kind of request, the values that its response gets for each partition, and words of the resulting problem."""

PARTITION_OBSTACLES: Final[tuple[tuple[str, dict[str, Any], str], ...]] = (
    ("source promotion Metadata", {"leader_id": -1}, "has no leader at the source"),
    ("target promotion DescribeMirrors", {"error_code": ERROR}, "no leader of the target answers"),
    ("source promotion OffsetForLeaderEpoch", {"leader_epoch": -1}, "has records that the source has lost"),
    ("source groups DescribeShareGroupOffsets", {"error_code": ERROR}, "group workers of the source"),
    ("source promotion OffsetForLeaderEpoch", {"end_offset": 0}, "has records that the source has lost"),
    ("source promotion Fetch", {"error_code": ERROR, "records": None}, "orders-0 at the source"),
)
"""A kind of request, the values that its response gets for each partition, and what a promotion then waits for."""


def _with_groups(migration: Migration) -> None:
    migration.source.commit("billing", ORDERS, 3)
    migration.source.succeed(share_reset("workers", ORDERS, 2), GROUP_COORDINATOR)


def _group_offsets(client: SandboxClient) -> tuple[int, int]:
    return client.committed("billing", ORDERS), client.share_position("workers", ORDERS)[0]


def mirror_warns_of_each_failure(sandbox: Sandbox) -> None:
    """Each kind of request about topics and groups is first lost, and then refused. The mirror logs the error once,
    and continues when the request succeeds. It copies nothing before it has compared the settings."""
    proxy = Proxy()
    proxy.errors = dict.fromkeys(WARNINGS, LOST)
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    source.create_topic(TOPIC)
    source.produce(ORDERS, 5)
    _with_groups(migration)
    mirror = migration.start_mirror()
    for kind, beginning in WARNINGS.items():
        if kind.endswith("CreatePartitions"):
            source.change(topic_growth(TOPIC, 2))
        elif kind.endswith("AlterConfigs"):
            source.configure(TOPIC, {"retention.ms": 777_000})
        sandbox.eventually(f"the mirror sends a {kind}", partial(proxy.has_seen, kind), ms=SETTINGS_MS)
        mirror.notices.clear()
        proxy.errors[kind] = ERROR
        warning = beginning + ERROR.name
        sandbox.eventually(f"the warning {warning!r}", partial(has_warned, mirror, warning), ms=SETTINGS_MS)
        sandbox.sleep(600)
        sandbox.expect(f"how often {warning!r} is logged", warnings_of(mirror).count(warning), 1)
        if "groups" in kind:
            sandbox.expect(f"when all groups were copied, while {kind} fails", mirror.groups_ms, -1)
        elif kind.endswith("DescribeConfigs"):
            sandbox.expect("the offsets that were copied without the settings", mirror.copied_offsets, 0)
        del proxy.errors[kind]
    migration.await_copy()
    sandbox.expect(
        "the offsets of the groups, and their writes", (_group_offsets(target), mirror.group_writes), ((3, 2), 2)
    )
    sandbox.require(sandbox.now_ms - mirror.groups_ms < ROUND_MS, "the time at which groups were copied is old")

    def other_cluster(request: ScriptRequest, response: Any) -> Any:
        return with_fields(response, cluster_id="another") if kind_of(request) == "source topics Metadata" else response

    proxy.rewrite = other_cluster
    migration.await_exit(mirror)
    sandbox.require(
        "is now cluster another" in mirror.failure, f"the mirror of a replaced source ends with {mirror.failure!r}"
    )


def _check_slow_copy(migration: Migration, proxy: Proxy) -> None:
    """A log with gaps that cannot be copied within `delete.retention.ms` is begun anew three times. The status then
    says what to do, and with a longer retention the copy completes."""
    proxy.delay_ms = 20
    sandbox, source = migration.sandbox, migration.source
    migration.begin_anew()
    batches = [
        bytes(build([record], base_offset=record.offset, last_offset=record.offset + 1))
        for record in source.new_records(8)[::2]
    ]
    topic = PlacedTopic(source, TOPIC, {"delete.retention.ms": 10})
    topic.append(batches)
    topic.append([], source_start=2)
    topic.promote()
    mirror = migration.start_mirror(buffer_bytes=100, groups=NameFilter([], ["*"]))
    sandbox.sleep(ROUND_MS)
    migration.await_problem("cannot be copied within delete.retention.ms")
    sandbox.expect("the counted and the logged resets", (mirror.resets, len(warnings_of(mirror))), (3, 3))
    sandbox.expect("the resets, with that of the empty copy", migration.status().resets, 4)
    source.configure(TOPIC, {"delete.retention.ms": 600_000})
    migration.await_copy()


def _check_partition_errors(migration: Migration, proxy: Proxy) -> None:
    """Change what a response says about the partition, while the copy looks for its position."""
    proxy.errors["source fetch Fetch"] = LOST
    for kind, fields, words in PARTITION_PROBLEMS:
        proxy.change_partitions(kind, **fields)
        migration.await_problem(words)
    proxy.rewrite = None
    proxy.errors.clear()
    migration.sandbox.eventually("the problem without a cause", lambda: migration.status().problem, "")


def status_names_each_failure(sandbox: Sandbox) -> None:
    """Each kind of request for records fails in turn, and then the source sends unusable batches. After 5 s the status
    names the cluster and the error. The mirror keeps trying, with pauses, and the problem ends with its cause."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source = migration.source
    mirror = migration.copy_orders(groups=NameFilter([], ["*"]))
    codes = (ERROR, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    errors = {
        kind: LOST if number in (3, 5) and sandbox.happens() else codes[number % 2]
        for number, kind in enumerate(PROBLEMS)
    }
    proxy.errors = dict(errors)
    proxy.requests.clear()
    sandbox.sleep(TRANSIENT_MS - MARGIN_MS)
    sandbox.expect("the problem before 5 s", migration.status().problem, "")
    attempts = proxy.counts()["target join AppendMirrors"]
    sandbox.require(4 <= attempts <= 7, f"doubling pauses from 50 ms on give {attempts} attempts in 5 s")
    source.produce(ORDERS, 2)
    source.produce(ORDERS, 3)
    source.delete_records(ORDERS, 12)
    for kind, error in errors.items():
        migration.await_problem(PROBLEMS[kind] + (error.why if isinstance(error, NoResponse) else error.name))
        del proxy.errors[kind]
    sandbox.expect("the counted resets, and the lag", (mirror.resets, [copy.lag for copy in mirror.copies()]), (1, [3]))

    unusable: list[tuple[dict[str, Any], str]] = [
        ({"length": 48}, "a damaged batch after offset 11"),
        ({"magic": 1}, "the format of Kafka 0.10"),
        ({"last_offset_delta": -1}, "a damaged batch after offset 11"),
        ({"magic": 3}, "sent no batch"),
    ]
    for header, words in unusable:
        proxy.rewrite = lambda request, response: with_batches(response, partial(with_header, **header))  # noqa: B023
        migration.await_problem(words)
    proxy.rewrite = None
    migration.await_copy()
    sandbox.eventually("the problem without a cause", lambda: migration.status().problem, "", REPORT_MS)
    _check_partition_errors(migration, proxy)
    _check_slow_copy(migration, proxy)


def _await_obstacle(sandbox: Sandbox, promotion: Promotion, words: str) -> None:
    sandbox.run_until(lambda: words in promotion.waits_for or promotion.ended)
    sandbox.require(words in promotion.waits_for, f"promote waits for {promotion.waits_for!r}, and not for {words!r}")


def promotion_needs_each_response(sandbox: Sandbox) -> None:
    """While any request of its comparison fails, a promotion says why and changes nothing, and `verify` fails too. A
    failure after the promotion is a warning."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    migration.copy_orders()
    migration.kill_mirrors()
    _with_groups(migration)
    target.commit("billing", ORDERS, 1)
    source.configure(TOPIC, {"retention.ms": 777_000})
    kinds = [f"source promotion {api}" for api in ("Metadata", "ListOffsets", "OffsetForLeaderEpoch")]
    kinds += [f"source groups {api}" for api in ("ListGroups", "OffsetFetch", "DescribeShareGroupOffsets")]
    kinds += [
        "source promotion DescribeConfigs",
        "target promotion DescribeConfigs",
        "target promotion IncrementalAlterConfigs",
    ]
    kinds += [f"target groups {api}" for api in ("ListGroups", "OffsetFetch", "OffsetCommit", "AlterShareGroupOffsets")]
    kinds += ["source promotion Fetch", "target promotion Fetch", "target promotion AlterMirrors"]
    proxy.errors = {**dict.fromkeys(kinds, ErrorCode.INVALID_REQUEST), kinds[0]: LOST}
    verification = Verification(NameFilter(), NameFilter(), 500)
    took_ms = migration.run(verification)
    sandbox.expect(
        "the failure of verify, and whether it waited",
        (verification.failure, took_ms >= 500),
        (f"the source: {LOST.why}", True),
    )

    promotion = Promotion(PromotionPlan(quiet_ms=0))
    migration.start(promotion)
    for kind in kinds:
        for error, text in ((LOST, LOST.why), (ERROR, ERROR.name)):
            proxy.errors[kind] = error
            _await_obstacle(sandbox, promotion, text)
        sandbox.expect(f"the state while {kind} fails", migration.described().state, wire.MIRRORING)
        del proxy.errors[kind]
    proxy.errors[kinds[-1]] = LOST
    for kind, fields, words in PARTITION_OBSTACLES:
        proxy.change_partitions(kind, **fields)
        _await_obstacle(sandbox, promotion, words)
    proxy.errors.clear()
    (change,) = [request for request in proxy.requests if kind_of(request) == kinds[-1]][-1].body.topics
    sandbox.expect(
        "the conditions of a planned promotion",
        (change.generation, change.partitions),
        (migration.described().generation, (wire.MirrorStart(),)),
    )

    def lose_after_promotion(request: ScriptRequest, response: Any) -> Any:
        if kind_of(request) != kinds[-1]:
            return response
        proxy.errors["source promotion ListOffsets"] = LOST
        return LOST

    proxy.rewrite = lose_after_promotion
    migration.await_exit(promotion)
    sandbox.expect(
        "the failure, the earlier topics and the offsets",
        (promotion.failure, promotion.earlier, _group_offsets(target)),
        ("", [], (3, 2)),
    )
    sandbox.require(
        "the last check after the promotion failed" in promotion.warnings[-1], f"the warnings are {promotion.warnings}"
    )
