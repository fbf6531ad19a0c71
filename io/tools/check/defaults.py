"""These checks judge the topics that do not exist yet, by the settings with which the cluster will create them.

A cluster is checked before its applications start.  The internal topics appear only with the first group, transaction
or share group.  The resource of a finding is the name of the setting.
"""

from collections.abc import Iterator
from typing import NamedTuple

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.io.base.text import plural
from odradek.io.tools.check.evidence import DEFAULT_FACTOR, Evidence
from odradek.io.tools.check.findings import Command, Findings, Gap, Unchecked, on_nodes
from odradek.io.tools.check.storage import IN_SYNC_REPLICAS_MIN, REPLICAS_MIN, UNCLEAN, UNCLEAN_RISK, min_insync_remedy

MIN_ISR = "min.insync.replicas"
OFFSETS_FACTOR = "offsets.topic.replication.factor"


class FutureTopic(NamedTuple):
    """A topic that the cluster may create, with the broker settings that decide how it is replicated."""

    name: str
    factor_setting: str
    min_isr_setting: str


FUTURE_TOPICS = (
    FutureTopic("a new topic", DEFAULT_FACTOR, MIN_ISR),
    FutureTopic(OFFSETS_TOPIC, OFFSETS_FACTOR, MIN_ISR),
    FutureTopic(TRANSACTIONS_TOPIC, "transaction.state.log.replication.factor", "transaction.state.log.min.isr"),
    FutureTopic(
        SHARE_STATE_TOPIC, "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"
    ),
)


def replication_factor(evidence: Evidence) -> Findings:
    for topic in _future_topics(evidence):
        setting = topic.factor_setting
        advice = f"Set {setting}={REPLICAS_MIN} in each node's file, and restart the nodes one at a time."
        for factor, nodes in _factors(evidence, topic).items():
            cause = f"{setting}={factor} {on_nodes(nodes)}"
            if factor < REPLICAS_MIN:
                yield Gap(setting, f"{topic.name} will have {plural(factor, 'replica')}: {cause}", advice)
            elif factor > max(REPLICAS_MIN, len(evidence.racks) + len(evidence.offline_brokers)):
                yield Gap(setting, f"{topic.name} needs more brokers than the cluster has: {cause}", advice)
    yield from _unread(evidence, DEFAULT_FACTOR)
    yield from evidence.unread_controllers()


def min_insync_replicas(evidence: Evidence) -> Findings:
    for topic in _future_topics(evidence):
        setting = topic.min_isr_setting
        replicas = min(_factors(evidence, topic), default=REPLICAS_MIN)
        for configured, nodes in evidence.numbers(setting).items():
            if IN_SYNC_REPLICAS_MIN <= configured < max(replicas, REPLICAS_MIN):
                continue
            risk, wanted = min_insync_remedy(configured, replicas)
            text = f"{topic.name} will have {plural(replicas, 'replica')}, and {setting}={configured} {on_nodes(nodes)}"
            if setting != MIN_ISR:
                advice = f"Set {setting}={wanted} in each node's file, and restart the nodes one at a time."
                yield Gap(setting, text, f"{risk} {advice}")
            elif wanted < configured or (replicas > wanted and _all_have_more_in_sync(evidence, wanted)):
                yield Gap(setting, text, risk, [_set_default(f"{setting}={IN_SYNC_REPLICAS_MIN}")])
            else:  # The existing topics inherit this setting.
                yield Gap(setting, text, f"{risk} Give all topics {REPLICAS_MIN} replicas first, and check again.")
    yield from _unread(evidence, MIN_ISR)


def unclean_election(evidence: Evidence) -> Findings:
    controllers = evidence.controller_settings.ignoring_errors(because="`replication_factor` reports them")
    all_settings = evidence.broker_settings | controllers
    if nodes := [node for node, settings in all_settings.items() if (settings.get(UNCLEAN) or "").lower() == "true"]:
        text = f"a new topic will have {UNCLEAN}=true, the default {on_nodes(nodes)}"
        yield Gap(UNCLEAN, text, UNCLEAN_RISK, [_set_default(f"{UNCLEAN}=false")])
    yield from _unread(evidence, UNCLEAN)


def emulation(evidence: Evidence) -> Findings:
    """One broker that asks for emulation is a gap too: it comes into force if the others are replaced by its like."""
    if nodes := evidence.emulating_brokers:
        text = f"{EMULATE_KAFKA.name}=true {on_nodes(nodes)}"
        advice = (
            "This setting is for tests: groups may skip records or get aborted ones, as on Kafka. Set "
            f"{EMULATE_KAFKA.name}=false in each node's file, and restart the nodes one at a time."
        )
        yield Gap(EMULATE_KAFKA.name, text, advice)
    yield from evidence.unread_brokers()


def _future_topics(evidence: Evidence) -> list[FutureTopic]:
    return [topic for topic in FUTURE_TOPICS if topic.name not in evidence.topics]


def _factors(evidence: Evidence, topic: FutureTopic) -> dict[int, list[str]]:
    """Return the replication factors that the topic may get, each with the nodes that would choose it."""
    if topic.factor_setting == DEFAULT_FACTOR:
        return evidence.numbers(DEFAULT_FACTOR, with_controllers=True)
    if not evidence.numbers(topic.min_isr_setting):  # This release of Kafka has no such topic.
        return {}
    # Without a setting of its own, an internal topic of Odradek gets as many replicas as the offsets.
    return evidence.numbers(topic.factor_setting, fallback=OFFSETS_FACTOR)


def _all_have_more_in_sync(evidence: Evidence, count: int) -> bool:
    partitions = [partition for topic in evidence.topics.values() for partition in topic.partitions]
    return not evidence.hidden_topics and all(len(partition.isr) > count for partition in partitions)


def _unread(evidence: Evidence, setting: str) -> Iterator[Unchecked]:
    if any(settings.get(setting) is None for settings in evidence.broker_settings.values()):
        yield Unchecked(setting, "the brokers do not report this setting")
    yield from evidence.unread_brokers()


def _set_default(setting: str) -> Command:
    return Command("broker alter", options=["--defaults", "-c", setting])
