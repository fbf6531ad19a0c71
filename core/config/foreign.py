"""This module decides whether a broker setting that is not implemented here is rejected or ignored.

It is imported only when such a setting occurs.  The rules are the same for a file, an environment variable and an
option.

Invariant: a setting is rejected only if ignoring it would break a guarantee of security or durability.  Every other
setting is ignored: with a warning, unless it tunes a part that this broker does not have.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.config.authentication import PREFIX, unprefixed
from odradek.core.config.broker import BROKER
from odradek.core.config.groups import GROUP
from odradek.core.config.kafka import UNIMPLEMENTED
from odradek.core.config.node import protocols_named
from odradek.core.config.remote import URL
from odradek.core.config.setting import ConfigError, ConfigType, Setting, read, shown, similar

_PLUGIN: Final = "it names a class to load, and this broker loads none"
_POLICY: Final = f"{_PLUGIN}: use the settings topic.policy.*"
_SECURITY: Final = "an unknown setting of security cannot be ignored"
_QUOTA: Final = "it was removed in Kafka 3.0; use 'odradek quota set --default-client'"
_NO_REPORTERS: Final = "no reporter is loaded; http.listener serves the metrics"
_TIERING: Final = "remote.log.storage.system.enable"

REFUSED: Final = {
    "alter.config.policy.class.name": _POLICY,
    "client.quota.callback.class": _PLUGIN,
    "create.topic.policy.class.name": _POLICY,
    "principal.builder.class": _PLUGIN,
    _TIERING: "tiered storage loads no plug-in here: name the bucket in remote.storage.url",
    "security.providers": _PLUGIN,
}
"""Unimplemented Kafka settings that protect something, each with the reason for rejecting it. They are accepted only
with Kafka's default value."""

WITH_WARNING: Final = {
    "config.providers": "providers are asked only for the settings with which a node starts",
    "cordoned.log.dirs": "there is only one data directory, and it gets every new partition",
    "kafka.metrics.reporters": _NO_REPORTERS,
    "metadata.log.dir": "the metadata log is in the data directory, beside the topics",
    "metric.reporters": _NO_REPORTERS,
    "offsets.topic.compression.codec": "__consumer_offsets is not compressed",
    "transaction.two.phase.commit.enable": "two-phase commit is not supported",
}
"""Unimplemented Kafka settings whose effect a user would miss if the value differs from Kafka's default, each with an
explanation."""

WITH_WARNING_AT_START: Final = {
    "group.share.dlq.manager.class.name": _PLUGIN,
    "group.share.persister.class.name": _PLUGIN,
    "group.streams.topology.description.plugin.class": _PLUGIN,
    "initial.broker.registration.timeout.ms": "a broker keeps trying to register, and does not exit",
    "server.max.startup.time.ms": "a node keeps waiting for its cluster, and does not exit",
    "share.coordinator.state.topic.compression.codec": "__share_group_state is not compressed",
    "transaction.partition.verification.enable": "the partitions of transactions are always verified",
}
"""Unimplemented Kafka settings whose effect a user would miss, each with an explanation. They cause a warning when a
node starts. Unlike with `WITH_WARNING`, a client may still change those that are dynamic."""

REMOVED: Final = {
    "advertised.host.name": "it was removed from Kafka; use advertised.listeners",
    "advertised.port": "it was removed from Kafka; use advertised.listeners",
    "control.plane.listener.name": "it was removed from Kafka with ZooKeeper; use controller.listener.names",
    "host.name": "it was removed from Kafka; use listeners",
    "log.message.timestamp.difference.max.ms": "it was removed in Kafka 4.0; use "
    "log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    "offsets.commit.required.acks": "it was removed in Kafka 4.0",
    "port": "it was removed from Kafka; use listeners",
    "quota.consumer.default": _QUOTA,
    "quota.producer.default": _QUOTA,
    "zookeeper.connect": "there is no ZooKeeper here, as in Kafka 4, so brokers cannot find each other through it. If "
    "this is the only broker, set single.broker=true (as a variable, KAFKA_SINGLE_BROKER=true). Several brokers need "
    "the same controller.quorum.voters, which lists all of them as ID@HOST:PORT",
}
"""Settings of earlier releases of Kafka, which Kafka 4 ignores."""

_CHECKS: Final = re.compile(r"(^|\.)(crl|ocsp|revoc|verif|auth|requir|expect|allow|assertion|class)")
"""Matches the words which show that an unknown TLS or SASL setting enables a security check, or another way to log
in."""

_CUSTOM_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,255}")
_CLASSES: Final = (".class", ".classes", ".class.name")
_BITNAMI: Final = "cfg."


class SettingTreatment(NamedTuple):
    """The decision about one setting that is not implemented: reject it, warn about it, or ignore it."""

    why: str = ""
    """The reason for the rejection or the warning; empty for a setting that is ignored silently."""
    refused: bool = False


def treatment_of(name: str, properties: Mapping[str, str]) -> SettingTreatment:
    """Decide about one unimplemented setting with which a node starts. An empty value is ignored silently."""
    text, setting = properties[name].strip(), kafka_definition(name)
    if not text or (setting is not None and _is_default(setting, text)):
        return SettingTreatment()
    if name == _TIERING and text.lower() == "true" and properties.get(URL, "").strip():
        return SettingTreatment()
    if setting is not None:
        return _of_kafka(setting, text, properties)
    if name == "zookeeper.connect":
        return _of_zookeeper(properties)
    if name.startswith("zookeeper."):
        return SettingTreatment()
    if name in REMOVED:
        return SettingTreatment(REMOVED[name])
    if name in GROUP and f"group.{name}" not in BROKER:
        return SettingTreatment(f"it is a setting of one group; use 'odradek group alter GROUP -c {name}=VALUE'")
    if name == "-----END":
        return SettingTreatment("it ends a PEM block: each earlier line of that block needs a backslash at its end")
    unknown = _unknown(name, text, properties)
    return unknown._replace(why=_lost_underscore(name, properties) or unknown.why)


def _of_zookeeper(properties: Mapping[str, str]) -> SettingTreatment:
    """Each broker of a cluster with ZooKeeper would become a cluster of its own, unless the settings name a quorum."""
    if properties.get("single.broker", "").strip().lower() == "true":
        return SettingTreatment()
    if any(properties.get(f"controller.quorum.{name}", "").strip() for name in ("voters", "bootstrap.servers")):
        return SettingTreatment("there is no ZooKeeper here: controller.quorum.* decides which nodes form the cluster")
    return SettingTreatment(REMOVED["zookeeper.connect"], refused=True)


def _lost_underscore(name: str, properties: Mapping[str, str]) -> str:
    """Return advice if a listener's name has a dot in place of its underscore, which a variable causes; else ""."""
    for listener in protocols_named(properties):
        garbled = f"{PREFIX}{listener.lower().replace('_', '.')}."
        if "_" in listener and name.startswith(garbled):
            meant = f"{PREFIX}{listener.lower()}.{name.removeprefix(garbled)}"
            return f"did you mean {meant}? A variable needs the underscore of {listener} twice: {variable_for(meant)}"
    return ""


def variable_for(name: str) -> str:
    """Return the environment variable that stands for a setting in the container image."""
    return "KAFKA_" + name.upper().replace("_", "__").replace("-", "___").replace(".", "_")


def refusal(name: str, why: str) -> ConfigError:
    """The error for a setting that cannot be ignored."""
    return ConfigError(name, f"Configuration {shown(name)} is not supported: {why}", why)


def changeable(name: str, text: str | None = None) -> Setting | None:
    """Return the definition with which to check a client's change of a broker setting that is not implemented here;
    None if the setting is read-only.

    A response cannot carry a warning, so a value that would cause a warning at startup raises `ConfigError` here. A
    name that resembles no known setting is a custom setting, as in Kafka.
    """
    setting, base = kafka_definition(name), unprefixed(name)
    if setting is not None:
        why = REFUSED.get(base) or WITH_WARNING.get(base) or (_PLUGIN if setting.type is ConfigType.CLASS else "")
        if setting.dynamic and why and (text is None or (text.strip() and not _is_default(setting, text.strip()))):
            raise refusal(name, why)
        return setting if setting.dynamic else None
    if name in REMOVED or name.startswith((PREFIX, "ssl.", "sasl.", "delegation.token.")):
        raise refusal(name, REMOVED.get(name, _SECURITY))
    meant = similar(name, BROKER)
    if meant or not _CUSTOM_NAME.fullmatch(name) or name.endswith(_CLASSES):
        raise ConfigError(name, f"Unknown configuration {shown(name)}{f'; did you mean {meant}?' if meant else ''}")
    return custom(name)


def kafka_definition(name: str) -> Setting | None:
    """The definition of a setting that only Kafka implements, with or without a listener prefix; else None."""
    setting = UNIMPLEMENTED.get(unprefixed(name))
    return setting if setting is None or setting.name == name else setting._replace(name=name)


def custom(name: str) -> Setting:
    """The definition of a custom setting. Its value may be a secret, so it is never shown (as in Kafka)."""
    return Setting(name, ConfigType.UNKNOWN, None, "A custom setting.", dynamic=True, sensitive=True)


def has_no_effect(name: str) -> bool:
    """Return whether this is a Kafka setting that can safely be ignored, whatever its value."""
    setting, base = kafka_definition(name), unprefixed(name)
    return setting is not None and base not in REFUSED and not (_layer(base) and _CHECKS.search(base))


def _is_default(setting: Setting, text: str) -> bool:
    return setting.default == (text.lower() if setting.type is ConfigType.BOOLEAN else text)


def _of_kafka(setting: Setting, text: str, properties: Mapping[str, str]) -> SettingTreatment:
    base = unprefixed(setting.name)
    if base in REFUSED:
        return SettingTreatment(REFUSED[base], refused=True)
    if base == "config.providers":  # The driver removes this setting when it has replaced the references.
        return SettingTreatment("its references were not resolved", any("${" in value for value in properties.values()))
    if not has_no_effect(base):
        return SettingTreatment(_PLUGIN if setting.type is ConfigType.CLASS else _SECURITY, _is_used(base, properties))
    if base == "metadata.log.dir" and text == data_directory(properties):
        return SettingTreatment()
    try:
        read(setting, text)
    except ConfigError as error:
        return SettingTreatment(error.message)
    return SettingTreatment(WITH_WARNING.get(base) or WITH_WARNING_AT_START.get(base, ""))


def data_directory(properties: Mapping[str, str]) -> str:
    """Return the data directory of a node that sets `metadata.log.dir`. It is that directory, unless the node is a
    broker and names another in `log.dirs` or `log.dir`."""
    named = properties.get("log.dirs", properties.get("log.dir", "")).strip()
    is_broker = "broker" in properties.get("process.roles", "broker")
    return named if named and is_broker else properties["metadata.log.dir"].strip()


def _unknown(name: str, text: str, properties: Mapping[str, str]) -> SettingTreatment:
    """Decide whether to reject, or only warn about, a setting that neither Kafka nor this broker knows. Its name may be
    mistyped, or have the prefix `cfg.` that comes from the variables of Bitnami's Docker image."""
    plain = name.removeprefix(_BITNAMI)
    base = unprefixed(plain)
    meant = base if base in BROKER else similar(base, BROKER)
    if not meant:
        refused = bool(_CHECKS.search(base)) and _is_used(base, properties)
        return SettingTreatment(_SECURITY if refused else "neither Kafka nor this broker knows it", refused)
    if meant == plain != name:
        why = f"CFG_ is the prefix of Bitnami's image; leave it out to set {meant}"
    elif meant == base:
        why = f"it cannot be set for a single listener; did you mean {meant}?"
    else:
        why = f"neither Kafka nor this broker knows it; did you mean {meant}?"
    if text == BROKER[meant].default or plain.removesuffix(base) + meant in properties:
        return SettingTreatment(why)
    secures = meant == "listeners" and any(
        "SSL" in protocol or "SASL" in protocol for protocol in _meant_protocols(text, properties)
    )
    return SettingTreatment(why, BROKER[meant].refuses_misspelling or secures or _is_used(meant, properties))


def _meant_protocols(listeners: str, properties: Mapping[str, str]) -> list[str]:
    plain = {name.removeprefix(_BITNAMI): text for name, text in properties.items()}
    return list(protocols_named({**plain, "listeners": listeners}).values())


def _layer(name: str) -> str:
    """Return the security layer that a setting belongs to: "SSL", "SASL", or "" for neither."""
    return {"ssl": "SSL", "sasl": "SASL", "delegation": "SASL"}.get(name.partition(".")[0], "")


def _is_used(name: str, properties: Mapping[str, str]) -> bool:
    """Return whether the setting belongs to TLS or SASL and some listener uses that layer."""
    return bool(layer := _layer(name)) and any(layer in protocol for protocol in protocols_named(properties).values())
