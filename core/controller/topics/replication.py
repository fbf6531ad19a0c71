"""This module applies the derived defaults (`config.derived`) to the cluster as a controller or a broker sees it."""

from collections.abc import Mapping

from odradek.core.config.derived import FACTOR, derived_factor, min_isr_in_force
from odradek.core.controller.partitions.placement import machine_count
from odradek.core.controller.state.view import View


def default_factor(view: View) -> int:
    """Return the replication factor of a topic that is created without one."""
    config = view.config
    if FACTOR in config.properties or view.image.emulation.one_replica_by_default:
        return config.default_replication_factor
    return derived_factor(machine_count(view.image), view.voter_count, config.offsets_topic_replication_factor)


def topic_min_isr(view: View, overrides: Mapping[str, str], factor: int) -> int:
    """Return the `min.insync.replicas` of a topic with these settings and this replication factor."""
    chosen = view.image.chosen_min_isr(overrides)
    if chosen is None and len(view.image.brokers) < 2:
        return view.config.min_insync_replicas  # It becomes the cluster's when a second broker registers.
    return min_isr_in_force(chosen, factor)
