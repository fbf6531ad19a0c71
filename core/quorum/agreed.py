"""This module keeps `durability` and `min.insync.replicas` equal on all brokers, or acknowledged records could be lost.

The controller keeps a replica eligible while the ISR is smaller than min.insync.replicas, because the leader's high
watermark does not move then.  It also assumes that a broker that died has a complete log where durability is 'sync'.
Both are wrong if the leader has another value in its own configuration file (KIP-966 does the same for
min.insync.replicas).

Invariant: from the registration of the second broker on, each of these settings has one value for the cluster and no
value for a single broker.
"""

from collections.abc import Mapping
from typing import Final

from odradek.core.config.setting import as_text
from odradek.core.config.topic import OWN
from odradek.core.configs import BROKER
from odradek.core.errors import ErrorCode, Refused
from odradek.core.quorum import records as r
from odradek.core.quorum.image import BROKER_RESOURCE
from odradek.core.quorum.view import View
from odradek.core.types import NodeId

AGREED: Final = ("durability", "min.insync.replicas")


def agree(view: View, newcomer: NodeId) -> list[r.Metadata]:
    """Return the config records that make this controller's values of the `AGREED` settings the cluster-wide values, so
    that all brokers use the same ones. There are no records if `newcomer`, the registering broker, is the only
    broker."""
    image = view.image
    others = [node_id for node_id in sorted(image.brokers) if node_id != newcomer]
    if not others:
        return []
    cluster_settings = image.settings(BROKER_RESOURCE, "")
    records: list[r.Metadata] = []
    for name in AGREED:
        if name not in cluster_settings:
            value = as_text(getattr(view.config, BROKER[name].field))
            records.append(r.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name="", name=name, value=value))
        records += [
            r.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name=str(node_id), name=name, value=None)
            for node_id in (*others, newcomer)
            if name in image.settings(BROKER_RESOURCE, str(node_id))
        ]
    return records


def kept_when_replaced(view: View) -> dict[str, str]:
    """Return the cluster-wide settings of Odradek's own that an AlterConfigs request keeps even if it omits them. That
    request replaces all settings, and a tool written for Kafka does not know these."""
    cluster_settings = view.image.settings(BROKER_RESOURCE, "")
    return {name: cluster_settings[name] for name in OWN if name in cluster_settings and len(view.image.brokers) > 1}


def check_agreed(view: View, broker: str, overrides: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG if `overrides` would let brokers differ in `durability` or `min.insync.replicas`. `broker`
    is a node id, or '' for the defaults of the cluster."""
    if len(view.image.brokers) < 2:
        return
    old = view.image.settings(BROKER_RESOURCE, broker)
    for name in AGREED:
        if broker and name in overrides:
            raise Refused(
                ErrorCode.INVALID_CONFIG, f"{name} cannot be set for one broker: set it for all, or for a topic."
            )
        if not broker and name in old and name not in overrides:
            raise Refused(ErrorCode.INVALID_CONFIG, f"{name} cannot be removed: give it the value that you want.")
