"""This module keeps `durability` and `min.insync.replicas` equal on all brokers, or acknowledged records could be lost.

The controller keeps a replica eligible while the ISR is smaller than min.insync.replicas, because the leader's high
watermark does not move then.  It also assumes that a broker that died has a complete log where durability is 'sync'.
Both are wrong if the leader has another value in its own configuration file (KIP-966 does the same for
min.insync.replicas).

Invariant: from the registration of the second broker on, none of these settings has a value for a single broker, and
each has one for the cluster. Only `min.insync.replicas` may have none, and then every node derives it.
"""

from collections.abc import Mapping
from typing import Final

from odradek.core.config.broker import BROKER
from odradek.core.config.derived import MIN_ISR
from odradek.core.config.setting import Scope, Setting, as_text, safest
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.brokers.features import Ranges
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.controller.state.view import View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId

_AGREED: Final = [BROKER[name] for name in sorted(BROKER) if BROKER[name].scope is Scope.AGREED]

MIN_ISR_IN_FILE: Final = "odradek.min.insync.replicas"
"""A broker whose file sets `min.insync.replicas` registers with that value as the level of this feature."""
LEVEL_MAX: Final = 32_767


def min_isr_feature(config: BrokerConfig) -> Ranges:
    """Return the features that a broker adds to its registration, to report the `min.insync.replicas` of its file."""
    if MIN_ISR not in config.properties:
        return ()
    value = min(int(config.properties[MIN_ISR]), LEVEL_MAX)
    return ((MIN_ISR_IN_FILE, value, value),)


def agree(view: View, newcomer: NodeId, features: Ranges) -> list[r.MetadataRecord]:
    """Return the config records that give each agreed setting one value for the cluster, and none for single brokers.

    That value is the cluster's, or else that of the files, unless a client has set a safer one for a broker. There are
    no records if `newcomer`, which registers with these `features`, is the only broker.
    """
    image = view.image
    others = [node_id for node_id in sorted(image.brokers) if node_id != newcomer]
    if not others:
        return []
    cluster_settings = image.settings(BROKER_RESOURCE, "")
    records: list[r.MetadataRecord] = []
    of_brokers = {str(node_id): image.settings(BROKER_RESOURCE, str(node_id)) for node_id in (*others, newcomer)}
    for setting in _AGREED:
        name = setting.name
        replaced = {broker: texts[name] for broker, texts in of_brokers.items() if name in texts}
        registered = [features, *(image.brokers[node_id].features for node_id in others)]
        defaults = [cluster_settings[name]] if name in cluster_settings else _in_files(view, setting, registered)
        if not defaults and not replaced:
            continue
        value = safest(setting, [*defaults, *replaced.values()])
        if value != cluster_settings.get(name):
            records.append(r.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name="", name=name, value=value))
        records += [
            r.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name=broker, name=name, value=None)
            for broker in replaced
        ]
    return records


def _in_files(view: View, setting: Setting, brokers: list[Ranges]) -> list[str]:
    """Return the values from which a cluster that has not stored this setting takes it. `brokers` has their features.

    That is this controller's value. If its file has no `min.insync.replicas`, the files of the brokers count, but only
    if all of them have it: one added broker must not change the minimum of the whole cluster.
    """
    if setting.name != MIN_ISR or MIN_ISR in view.config.properties:
        return [as_text(getattr(view.config, setting.field)) or ""]
    values = [str(value) for features in brokers for name, value, _ in features if name == MIN_ISR_IN_FILE]
    return values if len(values) == len(brokers) else []


def check_scopes(view: View, broker: str, overrides: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG if `overrides` would let brokers differ in a setting whose `Scope` forbids that. `broker` is
    a node id, or '' for the defaults of the cluster."""
    old = view.image.settings(BROKER_RESOURCE, broker)
    for name, text in overrides.items():
        if broker and name in BROKER and BROKER[name].scope is Scope.CLUSTER and text != old.get(name):
            raise Refused(ErrorCode.INVALID_CONFIG, f"{name} cannot be set for one broker: set it for all.")
    is_alone = len(view.image.brokers) < 2
    for setting in _AGREED:
        name = setting.name
        if is_alone and not (name == MIN_ISR and view.image.emulation.refuses_min_isr_for_one_broker):
            continue
        if broker and name in overrides:
            raise Refused(
                ErrorCode.INVALID_CONFIG, f"{name} cannot be set for one broker: set it for all, or for a topic."
            )
        if not broker and name in old and name not in overrides:
            raise Refused(ErrorCode.INVALID_CONFIG, f"{name} cannot be removed: give it the value that you want.")
