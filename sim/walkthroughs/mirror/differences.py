"""These walkthroughs give two clusters every kind of difference at once, and check how `verify`, `promote` and the
mirror judge each (`docs/operating/moving-from-kafka.md`)."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.features.mirroring.client.comparison import Verification
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan, NameFilter
from odradek.core.records.build import Record, build
from odradek.core.wire.commits import OffsetFetchRequest
from odradek.core.wire.offsets import OffsetForLeaderEpochRequest
from odradek.sim.clients.scripted.requests import offset_commit
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ConsumerMember
from odradek.sim.walkthroughs.mirror.batches import FOREIGN_PRODUCER, PlacedTopic, marker_at
from odradek.sim.walkthroughs.mirror.migration import (
    ORDERS,
    REPORT_MS,
    ROUND_MS,
    SETTINGS_MS,
    TOPIC,
    Migration,
    warnings_of,
)
from odradek.sim.walkthroughs.mirror.proxy import Proxy, kind_of
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox
from odradek.sim.world.bucket import SimulatedBucket

SLOW_MS: Final = 200
"""The delay of each response to a comparison, so that it repeats itself only a few times while it waits."""


class LogPair(NamedTuple):
    """The batches of a partition in both clusters, and what follows from them."""

    at_source: list[bytes]
    at_target: list[bytes]
    difference: str = ""
    """The kind of difference that the comparison must find."""
    problem: str = ""
    """Words of the problem at which a mirror must stop. Without any, the mirror must catch up."""
    source_start: int = 0
    target_start: int = 0


def _log_pairs(client: SandboxClient) -> dict[str, LogPair]:
    records, others = client.new_records(6), client.new_records(6)

    def batch(base: int, kept: Sequence[Record] | None = None, **header: Any) -> bytes:
        rows = records[base : base + 2] if kept is None else kept
        return bytes(build(rows, base_offset=base, **{"last_offset": base + 1, "leader_epoch": 0, **header}))

    first, second, third = batch(0), batch(2), batch(4)
    producer: dict[str, Any] = {"producer_id": FOREIGN_PRODUCER, "producer_epoch": 0, "base_sequence": 0}
    opened = batch(0, transactional=True, **producer)
    marker = marker_at(2, FOREIGN_PRODUCER, client.sandbox.now_ms, commit=True)
    return {
        "equal": LogPair([first, second], [first, second]),
        "empty": LogPair([], []),
        "emptied": LogPair([first], [first], source_start=2, target_start=2),
        "compacted": LogPair([batch(0, records[1:2])], [first]),
        "compacted-away": LogPair([batch(0, [])], [batch(0, **producer)]),
        "copy-compacted-away": LogPair([batch(0, **producer)], [batch(0, [])]),
        "behind": LogPair([first, second], [first], "BEHIND"),
        "open": LogPair([opened], [opened], "BEHIND"),
        "old-start": LogPair([first, second], [first, second], "STALE", source_start=4),
        "late-start": LogPair(
            [first, second], [first, second], "HEAD_MISSING", "lacks the offsets 0 to 0", target_start=1
        ),
        "shorter": LogPair([first], [first, second], "DIVERGED", "lost its records from offset 2"),
        "shorter-without-epochs": LogPair(
            [first], [first, batch(2, leader_epoch=-1)], "DIVERGED", "lost its records from offset 2"
        ),
        "other-record": LogPair([first], [batch(0, others[:2])], "DIVERGED", "offset 1, so it has lost records"),
        "other-producer": LogPair([first], [batch(0, **producer)], "DIVERGED", "another record at offset 1"),
        "other-kind": LogPair(
            [opened, marker],
            [opened, batch(2, records[2:3], last_offset=2, **producer)],
            "DIVERGED",
            "another record at offset 2",
        ),
        "other-batches": LogPair(
            [batch(0, records[:4], last_offset=3)], [first], "BEHIND", "another batch at offset 0"
        ),
        "missed-marker": LogPair([opened, marker, third], [opened, third], "DIVERGED"),
    }


def _place_copy(migration: Migration, name: str, settings: Settings | None = None, partitions: int = 1) -> PlacedTopic:
    """Create the copy of a topic of the source, as an earlier mirror would have."""
    image = migration.source.cluster.image
    origin = {"source_cluster_id": image.cluster_id, "source_topic_id": image.topics[name].topic_id}
    return PlacedTopic(migration.target, name, settings, num_partitions=partitions, **origin)


def topic_differences_are_judged(sandbox: Sandbox) -> None:
    """The comparison finds exactly the differences of logs and topics. A mirror stops exactly at those that it cannot
    remove, and changes no stopped copy. A promotion gives up after 5 s if a difference is lasting."""
    proxy = Proxy()
    migration = Migration(
        sandbox, target={"nodes": 1, "bucket": SimulatedBucket(sandbox.world)}, lane_type=proxy.connect
    )
    source, target = migration.source, migration.target
    pairs = _log_pairs(source)
    for name, pair in pairs.items():
        sides = (
            (PlacedTopic(source, name), pair.at_source, pair.source_start),
            (_place_copy(migration, name), pair.at_target, pair.target_start),
        )
        for topic, batches, start in sides:
            topic.append(batches)
            topic.append([], start)
    for name, partitions in {"fewer": 1, "more": 3, "deleted": 2, "recreated": 2, "promoted": 3}.items():
        source.create_topic(name, 2)
        copy = _place_copy(migration, name, partitions=partitions)
    copy.promote()
    source.delete_topic("deleted")
    source.delete_topic("recreated")
    source.create_topic("recreated", 3)
    PlacedTopic(target, "foreign")
    promised = {(f"{name}-0", pair.difference) for name, pair in pairs.items() if pair.difference}
    promised |= {
        ("topic fewer", "STALE"),
        *((f"topic {name}", "DIVERGED") for name in ("more", "deleted", "recreated")),
    }
    proxy.delay_ms = SLOW_MS
    sandbox.expect("the differences", sorted(migration.differences()), sorted(promised))

    promotion = Promotion(PromotionPlan(topics=NameFilter(["behind", "shorter"])))
    took_ms = migration.run(promotion)
    reason = "shorter-0 has records that the source has lost: only --force promotes it (behind-0 also differs)"
    sandbox.expect(
        "the failure of the promotion, and whether it came in time",
        (promotion.failure, 5000 < took_ms < 10_000),
        (reason, True),
    )

    proxy.delay_ms = 30
    spans = {name: (target if pair.problem else source).span((name, 0)) for name, pair in pairs.items()}
    mirror = migration.start_mirror()
    sandbox.sleep(2 * REPORT_MS)
    problems = {name: pair.problem for name, pair in pairs.items()} | {
        "deleted": "or hides it",
        "recreated": "made it anew",
        "more": "",
    }
    for name, words in problems.items():
        problem = migration.status((name, 0)).problem
        sandbox.require(
            words in problem if words else not problem, f"the problem of {name} is {problem!r}, not {words!r}"
        )
    sandbox.expect("the offsets of the copies", [(name, target.span((name, 0))) for name in pairs], list(spans.items()))
    sandbox.expect("the partitions of two copies", [target.topics()[name] for name in ("fewer", "recreated")], [2, 2])
    sandbox.expect(
        "the warnings", warnings_of(mirror), ["topic more has 3 partitions at the target, and 2 at the source"]
    )
    sandbox.expect(
        "the requests that attach or reset",
        proxy.counts()["target topics AlterMirrors"] + proxy.counts()["target join AlterMirrors"],
        1,
    )
    _check_settings(migration, proxy)


class GroupPair(NamedTuple):
    """The offsets of a group in a partition of ten records; -1 stands for none."""

    at_source: int
    at_target: int
    use: str
    """How the offset at the target came about: `copied`, `assigned` (by a consumer without membership), `left` (by a
    former member) or `member`."""
    difference: str
    promoted: int
    """The offset at the target after a promotion."""
    source_metadata: str = ""


GROUP_PAIRS: Final = {
    "equal": GroupPair(4, 4, "copied", "", 4),
    "new": GroupPair(0, -1, "copied", "BEHIND", 0),
    "only-here": GroupPair(-1, 3, "copied", "GROUP", 3),
    "beyond": GroupPair(11, 10, "copied", "BEHIND", 10),
    "both-beyond": GroupPair(13, 12, "copied", "BEHIND", 12),
    "reset": GroupPair(2, 6, "copied", "BEHIND", 2),
    "annotated": GroupPair(4, 4, "copied", "", 4, "text"),
    "assigned": GroupPair(2, 6, "assigned", "GROUP", 6),
    "tried": GroupPair(2, 6, "left", "GROUP", 6),
    "overtaken": GroupPair(7, 6, "left", "BEHIND", 7),
    "tried-annotated": GroupPair(4, 4, "left", "NOT_COPIED", 4, "text"),
    "busy": GroupPair(10, 6, "member", "GROUP", 6),
    "busy-equal": GroupPair(6, 6, "member", "", 6),
}


def _commit_pairs(migration: Migration) -> list[ConsumerMember]:
    """Commit the offsets of `GROUP_PAIRS`, and return the members that stay at the target."""
    members = []
    migration.source.commit("elsewhere", ORDERS, -1)
    for group, pair in GROUP_PAIRS.items():
        if pair.at_source >= 0:
            migration.source.commit(group, ORDERS, pair.at_source, pair.source_metadata)
            migration.source.commit(group, ("left-out", 0), 1)
        if pair.at_target >= 0:
            request = offset_commit(group, ORDERS, pair.at_target)
            request.topics[0].partitions[0].committed_leader_epoch = 0 if pair.use == "assigned" else -1
            request.topics[0].partitions[0].committed_metadata = ""
            migration.target.succeed(request, GROUP_COORDINATOR, OFFSETS_BY_NAME)
        if pair.use in ("left", "member"):
            members.append(ConsumerMember(migration.target.cluster, group, "trial", [TOPIC]))
            members[-1].heartbeat()
        if pair.use == "left":
            members.pop().leave()
    return members


def group_differences_are_judged(sandbox: Sandbox) -> None:
    """The comparison finds exactly the groups that would resume elsewhere, also with the OffsetFetch of an old source.
    A promotion moves exactly those that it may, warns of the others, and leaves a restored topic alone."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    nothing = Promotion(PromotionPlan())
    migration.run(nothing)
    sandbox.expect(
        "the results without copies",
        (nothing.failure, migration.differences()),
        ("this cluster has no mirrored topic", set()),
    )
    source.create_topic("left-out")
    source.commit("elsewhere", ("left-out", 0), 1)
    migration.copy_orders(topics=NameFilter([TOPIC]), groups=NameFilter([], ["*"]))
    sandbox.sleep(ROUND_MS)
    migration.kill_mirrors()
    members = _commit_pairs(migration)
    narrow = Verification(NameFilter([TOPIC]), NameFilter([], ["*"]), WAIT_MS)
    sandbox.require(
        migration.run(narrow) < 1000 and not narrow.differences,
        f"without groups, verify waits or finds {narrow.differences}",
    )
    sandbox.expect(
        "the requests for groups if all are excluded", [kind for kind in proxy.counts() if "groups" in kind], []
    )

    PlacedTopic(target, "restored", source_cluster_id="backup/1")
    proxy.delay_ms = SLOW_MS
    proxy.versions = {OffsetFetchRequest: sandbox.rng.choice((5, 7)), OffsetForLeaderEpochRequest: 2}
    promised = [(f"group {name}", pair.difference) for name, pair in GROUP_PAIRS.items() if pair.difference]
    began_ms = sandbox.now_ms
    sandbox.expect("the differences", sorted(migration.differences()), sorted([*promised, ("topics", "NOT_COPIED")]))
    sandbox.require(sandbox.now_ms - began_ms >= 8000, "verify does not wait for the next round of a mirror")

    proxy.delay_ms = 30
    promotion = migration.promote(quiet_ms=300)
    offsets = [(group, target.committed(group, ORDERS)) for group in GROUP_PAIRS]
    sandbox.expect("the offsets", offsets, [(group, pair.promoted) for group, pair in GROUP_PAIRS.items()])
    sandbox.expect("the copied metadata", target.last_commit("annotated", ORDERS).metadata, "text")
    sandbox.expect(
        "the moved groups",
        sorted(promotion.moved_groups),
        sorted(group for group, pair in GROUP_PAIRS.items() if pair.difference != "GROUP"),
    )
    named = sorted(warning.split()[1] for warning in promotion.warnings if warning.startswith("group "))
    sandbox.expect(
        "the groups in warnings",
        named,
        ["assigned", "beyond", "both-beyond", "busy", "busy", "only-here", "tried", "tried-annotated"],
    )
    sandbox.expect("the warnings with advice", sum("reset-offsets" in warning for warning in promotion.warnings), 4)
    sandbox.expect(
        "the promoted, earlier and grown ones",
        (list(promotion.topics), promotion.earlier, promotion.grown),
        ([TOPIC], [], []),
    )
    again = migration.promote(topics=NameFilter(["*"]), force=True)
    sandbox.expect(
        "the topics of a second promotion", (list(again.topics), again.earlier), ([TOPIC, "restored"], [TOPIC])
    )
    late = Mirror(MirrorPlan(bytes(16), NameFilter([TOPIC])))
    sandbox.require(
        migration.run(late) < 1000 and not late.failure, "a mirror of promoted topics does not exit at once"
    )
    for member in members:
        member.leave()


class SettingPair(NamedTuple):
    """The own settings of a topic in both clusters, the kinds of their difference, and what a mirror must write."""

    at_source: Settings
    at_target: Settings
    difference: str
    written: dict[str, str]


TIERED_COPY: Final = {"remote.storage.enable": "true"}
SETTING_PAIRS: Final = {
    "spelling": SettingPair({"min.cleanable.dirty.ratio": "0.250"}, {"min.cleanable.dirty.ratio": "0.25"}, "", {}),
    "ratio": SettingPair({"min.cleanable.dirty.ratio": "0.25"}, {}, "STALE", {"min.cleanable.dirty.ratio": "0.25"}),
    "large": SettingPair(
        {"retention.ms": 2**60 + 1}, {"retention.ms": 2**60}, "STALE", {"retention.ms": str(2**60 + 1)}
    ),
    "throttled": SettingPair({"leader.replication.throttled.replicas": "*"}, {}, "", {}),
    "own-disk": SettingPair({"flush.ms": 5}, {"flush.messages": 9}, "STALE", {"flush.ms": "5"}),
    "store": SettingPair({"local.retention.ms": 5}, {}, "NOT_COPIED", {}),
    "replicas": SettingPair({"min.insync.replicas": 2}, {}, "NOT_COPIED", {}),
    "higher-minimum": SettingPair({}, {"min.insync.replicas": 2}, "NOT_COPIED", {"min.insync.replicas": "1"}),
    "local-fits": SettingPair(
        {"retention.bytes": 7}, {**TIERED_COPY, "local.retention.bytes": 7}, "STALE", {"retention.bytes": "7"}
    ),
    "local-longer": SettingPair(
        {"retention.ms": 7},
        {**TIERED_COPY, "local.retention.ms": 8},
        "STALE",
        {"retention.ms": "7", "local.retention.ms": "-2"},
    ),
    "local-unlimited": SettingPair(
        {"retention.bytes": 0},
        {**TIERED_COPY, "local.retention.bytes": -1},
        "STALE",
        {"retention.bytes": "0", "local.retention.bytes": "-2"},
    ),
    "untiered": SettingPair({"retention.ms": 7}, {"local.retention.ms": 8}, "STALE", {"retention.ms": "7"}),
}


def _check_settings(migration: Migration, proxy: Proxy) -> None:
    """The comparison finds exactly the settings that differ in meaning, and the mirror writes exactly those that it
    copies. A new copy pins the settings that decide about its records, and the log names those that are left out."""
    sandbox = migration.sandbox
    migration.begin_anew()
    for name, pair in SETTING_PAIRS.items():
        migration.source.create_topic(name, 1, pair.at_source)
        _place_copy(migration, name, pair.at_target)
    proxy.delay_ms = 2 * SLOW_MS
    promised = sorted((f"topic {name}", pair.difference) for name, pair in SETTING_PAIRS.items() if pair.difference)
    sandbox.expect("the differences", sorted(migration.differences()), promised)

    proxy.delay_ms = 0
    mirror = migration.copy_orders(
        {"segment.ms": 888_000, "local.retention.ms": 5, "leader.replication.throttled.replicas": "*"}
    )
    sandbox.sleep(SETTINGS_MS)
    written = [
        (resource.resource_name, sorted((config.name, config.value) for config in resource.configs))
        for request in proxy.requests
        if kind_of(request) == "target topics IncrementalAlterConfigs"
        for resource in request.body.resources
    ]
    sandbox.expect(
        "the written settings",
        sorted(written),
        sorted((name, sorted(pair.written.items())) for name, pair in SETTING_PAIRS.items() if pair.written),
    )
    pinned = ["cleanup.policy", "message.timestamp.type", "retention.bytes", "retention.ms", "segment.ms"]
    sandbox.expect(
        "the own settings of a new copy", sorted(migration.target.cluster.image.settings(TOPIC_RESOURCE, TOPIC)), pinned
    )
    sandbox.expect(
        "the warnings", warnings_of(mirror), [f"topic {TOPIC}: these settings are not copied: local.retention.ms"]
    )
