"""This module enforces the operator's rules for topics: the settings `topic.policy.*` and `deletion.protection`.

They take the place of Kafka's `CreateTopicPolicy` and `AlterConfigPolicy` (KIP-108, KIP-133).  Every creation and
change of a topic is a decision of the active controller, whether a client, a broker or a mirror requests it.  So these
decisions call the checks here, after the request has proved valid.  A check raises `Refused` with POLICY_VIOLATION, and
a message that names the rule.

Invariant: no request takes a topic further from a rule than it is.  A topic that is older than a rule may stay as it
is, and the internal topics are exempt.
"""

from collections.abc import Mapping

from odradek.core.config.derived import MIN_ISR, SAFE_FACTOR
from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.config.setting import ConfigError, shown
from odradek.core.config.topic_policy import (
    DELETION_PROTECTION,
    MIN_FACTOR_RULE,
    MIN_ISR_RULE,
    NAME_RULE,
    name_pattern,
)
from odradek.core.config.values import BrokerConfig, with_dynamic
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, PartitionImage, is_true
from odradek.core.controller.state.names import INTERNAL_TOPICS, LAST_APPLIED_TOPIC
from odradek.core.controller.state.view import View
from odradek.core.controller.topics.replication import topic_min_isr
from odradek.core.errors import ErrorCode, Refused


def check_new_topic(view: View, name: str, factor: int, overrides: Mapping[str, str]) -> None:
    """Check a topic that is to be created with this replication factor and these settings."""
    if name in INTERNAL_TOPICS:
        return
    _check_name(view.config, name)
    _check_factor(view.config, f"Topic '{name}'", factor, "Use")
    _check_min_isr(view.config, f"Topic '{name}'", topic_min_isr(view, overrides, factor))


def check_restored_topic(view: View, old_name: str, name: str) -> None:
    """Check a topic that is to come back from the trash. It could have stayed as it was, so only a new name must meet
    the rules."""
    if name != old_name:
        _check_name(view.config, name)


def check_new_partitions(view: View, name: str, factor: int) -> None:
    """Check partitions that are to be added to a topic.  They get its replication factor."""
    _check_factor(view.config, f"New partitions of topic '{name}'", factor, "First give the topic")


def check_reassignment(view: View, name: str, partition: PartitionImage, factor: int) -> None:
    """Check the move of a partition of topic `name` to `factor` replicas.  A partition with too few replicas may move
    if it loses none, or its broker could never be removed."""
    if name not in INTERNAL_TOPICS and factor < partition.replication_factor:
        subject = f"A partition of topic '{name}'"
        _check_factor(view.config, subject, factor, "Use")
        overrides = view.image.settings(TOPIC_RESOURCE, name)
        after = topic_min_isr(view, overrides, factor)
        if after < topic_min_isr(view, overrides, partition.replication_factor):  # A derived value falls too.
            _check_min_isr(view.config, subject, after)


def is_registry_topic(view: View, name: str) -> bool:
    """Whether the topic is taken to hold a registry's schemas, without which no record can be decoded. It is then
    compacted and protected from deletion, unless its own settings say otherwise."""
    return name == REGISTRY_TOPIC and not view.image.emulation.registry_topic_is_ordinary


def check_deletion(view: View, name: str, act: str = "delete it") -> None:
    """Check that a topic may be deleted. `act` names the request in the advice."""
    protection = DELETION_PROTECTION.name
    value = view.image.settings(TOPIC_RESOURCE, name).get(protection)
    advice = f"Set {protection}=false before you {act}."
    if is_true(value):
        raise _violation(f"Topic '{name}' has {protection}=true. {advice}")
    if value is None and is_registry_topic(view, name):
        raise _violation(f"Topic '{name}' has the schemas without which records cannot be decoded. {advice}")


def check_topic_change(view: View, name: str, overrides: Mapping[str, str]) -> None:
    """Check the settings that an existing topic would have after a change.  A deleted setting counts with the default
    that replaces it."""
    stored = view.image.settings(TOPIC_RESOURCE, name)
    factor = view.image.topics[name].replication_factor
    before = topic_min_isr(view, stored, factor)
    after = topic_min_isr(view, overrides, factor)
    # A topic that gets its own copy of a low default would stay behind when that default is raised.
    copies_default = after == before and MIN_ISR in overrides and MIN_ISR not in stored
    if name not in INTERNAL_TOPICS and (after < before or copies_default):
        _check_min_isr(view.config, f"Topic '{name}'", after)


def check_broker_change(view: View, broker: str, overrides: Mapping[str, str]) -> None:
    """Check the dynamic settings that a broker would have after a change; `broker` is "" for the cluster's defaults.

    Topics inherit `min.insync.replicas` from these settings, and the rules themselves are among them.
    """
    stored = view.image.settings(BROKER_RESOURCE, broker)
    if overrides.get(MIN_ISR) != stored.get(MIN_ISR):
        inherited = view.image.settings(BROKER_RESOURCE, "") if broker else {}
        before = topic_min_isr(view._replace(config=with_dynamic(view.config, inherited, stored)), stored, SAFE_FACTOR)
        after = with_dynamic(view.config, inherited, overrides)
        if after.min_insync_replicas < before:
            _check_min_isr(after, "Topics without a value of their own", after.min_insync_replicas)


def _check_name(config: BrokerConfig, name: str) -> None:
    text = config.topic_policy_name_pattern
    if not text or name in (REGISTRY_TOPIC, LAST_APPLIED_TOPIC):  # No user has chosen these names.
        return
    try:
        pattern = name_pattern(text)
    except ConfigError as error:  # An earlier release has stored the text unchecked, as a custom setting.
        raise _violation(error.message) from None
    if not pattern.matches(name):
        printable = text[:1000] if text.isprintable() else shown(text)
        raise _violation(f"The topic name '{name}' does not match {NAME_RULE}={printable}")


def _check_factor(config: BrokerConfig, subject: str, factor: int, advice: str) -> None:
    """Check a replication factor against both minimums.  A leader never waits for more replicas than its partition has,
    so with fewer replicas the rule for `min.insync.replicas` would have no effect."""
    minimum, rule = max(
        (config.topic_policy_min_replication_factor, MIN_FACTOR_RULE),
        (config.topic_policy_min_insync_replicas, MIN_ISR_RULE),
    )
    if factor < minimum:
        raise _violation(
            f"{subject} would have replication factor {factor}, which breaks {rule}={minimum}. "
            f"{advice} at least {minimum} replicas."
        )


def _check_min_isr(config: BrokerConfig, subject: str, min_isr: int) -> None:
    minimum = config.topic_policy_min_insync_replicas
    if min_isr < minimum:
        raise _violation(
            f"{subject} would have {MIN_ISR}={min_isr}, which breaks {MIN_ISR_RULE}={minimum}. "
            f"Set {MIN_ISR} to at least {minimum}."
        )


def _violation(message: str) -> Refused:
    return Refused(ErrorCode.POLICY_VIOLATION, message)
