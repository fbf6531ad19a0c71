"""These walkthroughs give a mirror the metadata and the settings that other brokers report, or that a cluster reports
while it changes (`docs/operating/moving-from-kafka.md`)."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.interface import ScriptRequest, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.wire.configs import DescribeConfigsResponse
from odradek.sim.walkthroughs.mirror.migration import (
    ORDERS,
    ROUND_MS,
    SETTINGS_MS,
    TOPIC,
    Migration,
    has_warned,
    warnings_of,
)
from odradek.sim.walkthroughs.mirror.proxy import LOST, Proxy, with_fields
from odradek.sim.walkthroughs.sandbox import Sandbox

NO_GROUPS: Final = NameFilter([], ["*"])
SOURCE_METADATA: Final = "source topics Metadata"
SETTINGS_CHANGE: Final = "target topics IncrementalAlterConfigs"
MIN_ISR: Final = "min.insync.replicas"
DYNAMIC_TOPIC_CONFIG: Final = 1
FOREIGN_SETTINGS: Final = {
    "cleanup.policy": "compact, delete",
    "min.cleanable.dirty.ratio": "0.250",
    "internal.segment.bytes": "5000",
    "vendor.placement": "eu.west",
    "vendor.secret": None,
}
"""The settings of a topic as a broker of another vendor reports them."""


def _await_warning(sandbox: Sandbox, mirror: Mirror, words: str) -> None:
    sandbox.eventually(f"the warning {words!r}", partial(has_warned, mirror, words))


def _with_foreign_settings(request: ScriptRequest, response: Any) -> Any:
    if request.side is Side.TARGET or not isinstance(response, DescribeConfigsResponse):
        return response
    (result,) = response.results
    configs = [config for config in result.configs if config.name not in FOREIGN_SETTINGS]
    for name, value in FOREIGN_SETTINGS.items():
        configs.append(with_fields(configs[0], name=name, value=value, config_source=DYNAMIC_TOPIC_CONFIG))
    return with_fields(response, results=(with_fields(result, configs=tuple(configs)),))


def mirror_reads_foreign_settings(sandbox: Sandbox) -> None:
    """Another spelling of a value is no difference, and a setting that Odradek lacks is only a warning. An interrupted
    copy does not continue on settings that the mirror could not read for a long time."""
    proxy = Proxy()
    proxy.rewrite = _with_foreign_settings
    proxy.errors["target topics AlterMirrors"] = ErrorCode.INVALID_CONFIG
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source, target = migration.source, migration.target
    source.create_topic(TOPIC)
    source.produce(ORDERS, 3)
    mirror = migration.start_mirror(groups=NO_GROUPS)
    _await_warning(sandbox, mirror, "topic orders is not copied: the target: INVALID_CONFIG")
    proxy.errors.clear()
    migration.await_copy()
    _await_warning(sandbox, mirror, "these settings are not copied: vendor.placement, vendor.secret")
    promised = {"cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0.25"}
    sandbox.expect("the settings of the copy", target.settings(TOPIC, *promised), promised)

    proxy.rewrite = None
    proxy.errors["source topics DescribeConfigs"] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    sandbox.sleep(2 * SETTINGS_MS)
    _await_warning(sandbox, mirror, "the settings of topic orders are not copied: TOPIC_AUTHORIZATION_FAILED")
    source.cluster.restart()
    source.produce(ORDERS)
    migration.await_problem("the settings of the topic cannot be read")
    sandbox.expect("the end of the copy while the settings are unknown", target.offset(ORDERS), 3)
    proxy.rewrite = _with_foreign_settings
    proxy.errors.clear()
    migration.await_copy()

    warning = "topic orders has vendor.placement=eu.west at the source, and no value at the target"
    sandbox.expect("the warnings of the promotion", migration.promote(quiet_ms=0).warnings, [warning])
    sandbox.expect("the requests that set a value again", proxy.counts()[SETTINGS_CHANGE], 0)


def copy_obeys_topic_rules(sandbox: Sandbox) -> None:
    """If the source's default of `min.insync.replicas` breaks a rule of the target, the copy keeps the target's
    default, and gets all other settings. Any other broken rule is logged."""
    proxy = Proxy()
    of_source = {"settings": {"message.max.bytes": 77_000}}
    of_target = {"nodes": 3, "settings": {"topic.policy.min.insync.replicas": 2}}
    migration = Migration(sandbox, of_source, of_target, proxy.connect)
    source, target = migration.source, migration.target
    mirror = migration.copy_orders(replicas=3, groups=NO_GROUPS)
    promised = {MIN_ISR: "2", "max.message.bytes": "77000"}
    sandbox.eventually("the settings of the copy", lambda: target.settings(TOPIC, *promised), promised)
    sandbox.expect("the warnings about the rule", [text for text in warnings_of(mirror) if "POLICY" in text], [])
    sandbox.expect("the differences", migration.differences(), {(f"topic {TOPIC}", "NOT_COPIED")})
    series = [len(target.cluster.metrics(node).series("odradek_mirror_stopped")) for node in target.cluster.hosts]
    sandbox.expect("the number of series that each replica has for the copy", sorted(series), [0, 0, 1])

    migration.kill_mirrors()
    source.configure(TOPIC, {MIN_ISR: 2, "retention.ms": 777_000})
    proxy.errors[SETTINGS_CHANGE] = ErrorCode.POLICY_VIOLATION
    mirror = migration.start_mirror(groups=NO_GROUPS)
    _await_warning(sandbox, mirror, "the settings of topic orders are not copied: POLICY_VIOLATION")
    migration.kill_mirrors()
    target.configure(TOPIC, {"retention.ms": 777_000})
    source.configure(TOPIC, {MIN_ISR: 3})
    proxy.delay_ms = 200  # The comparison is repeated for 8 s, and a slow one is repeated less often.
    sandbox.expect("the differences with a higher minimum", migration.differences(), {(f"topic {TOPIC}", "STALE")})


def _with_topic(change: Callable[[Any], Any], metadata: Any) -> Any:
    """Return a Metadata response in which `change` was applied to the entry of `TOPIC`."""
    topics = tuple(change(topic) if topic.name == TOPIC else topic for topic in metadata.topics)
    return with_fields(metadata, topics=topics)


def _with_unusable_topics(metadata: Any) -> Any:
    """Add internal topics to a Metadata response, a topic without a name, and one that is still being created."""
    model = metadata.topics[0]
    added = (
        with_fields(model, name="__remote_log_metadata"),
        with_fields(model, name="vendor-state", is_internal=True),
        with_fields(model, name=None),
        with_fields(model, name="unborn", error_code=ErrorCode.LEADER_NOT_AVAILABLE, partitions=()),
    )
    return with_fields(metadata, topics=(*metadata.topics, *added))


def _check_copy_stops(migration: Migration, proxy: Proxy, what: str) -> None:
    """Check that no record is copied while the proxy changes the metadata, and that all are copied afterwards."""
    sandbox = migration.sandbox
    sandbox.sleep(ROUND_MS)
    (record,) = migration.source.produce(ORDERS)
    sandbox.sleep(600)
    sandbox.expect(f"the end of the copy while {what}", migration.target.offset(ORDERS), record.offset)
    proxy.rewrite = None
    migration.await_copy()


def mirror_heeds_the_metadata(sandbox: Sandbox) -> None:
    """The mirror leaves out internal topics. If only the metadata shows that a topic was replaced or has a new leader,
    while the old leader still responds, the mirror stops using that leader."""
    proxy = Proxy()
    proxy.change(SOURCE_METADATA, _with_unusable_topics)
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    migration.source.create_topic(TOPIC, 2)
    migration.source.produce(ORDERS)
    mirror = migration.start_mirror(topics=NameFilter(["*", "__*"]), groups=NO_GROUPS)
    migration.await_copy()
    sandbox.expect("the log of the mirror", list(mirror.notices), [("topic orders was created", False)])

    proxy.change(SOURCE_METADATA, partial(with_fields, brokers=()))
    _await_warning(sandbox, mirror, "the source lists no broker")
    proxy.change(
        SOURCE_METADATA, partial(_with_topic, lambda topic: with_fields(topic, partitions=topic.partitions[:1]))
    )
    _await_warning(sandbox, mirror, "2 partitions at the target, and 1 at the source")
    proxy.change(SOURCE_METADATA, partial(_with_topic, partial(with_fields, topic_id=b"x" * 16)))
    _check_copy_stops(migration, proxy, "the source has another topic of this name")
    proxy.change_partitions(SOURCE_METADATA, leader_epoch=5)
    _check_copy_stops(migration, proxy, "the source has a newer leader")

    proxy.change_partitions("target topics Metadata", leader_id=-1)
    sandbox.sleep(ROUND_MS)
    sandbox.expect("the problems", [copy.problem for copy in mirror.copies()], ["the target has no leader"] * 2)
    _check_copy_stops(migration, proxy, "the target has no leader")
    _check_mirror_stays(migration, proxy, mirror)


def _check_mirror_stays(migration: Migration, proxy: Proxy, mirror: Mirror) -> None:
    """A mirror exits only when all its own topics are promoted: not while it cannot create one, and not because of
    the topics of another mirror."""
    sandbox = migration.sandbox
    proxy.errors["target topics AlterMirrors"] = LOST
    migration.source.create_topic("payments")
    sandbox.sleep(ROUND_MS)
    migration.run(Promotion(PromotionPlan(force=True)))
    early = migration.start_mirror(topics=NameFilter(["refunds"]), groups=NO_GROUPS)
    sandbox.sleep(ROUND_MS)
    sandbox.expect("which mirrors have exited", [mirror.ended, early.ended], [False, False])
    proxy.errors.clear()
    migration.await_copy(("payments", 0))
