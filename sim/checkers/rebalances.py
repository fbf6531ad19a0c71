"""This checker verifies that each rebalance ends within the timeouts of its members.

It only reads, and measures time by the coordinator's own clock.
"""

from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.feature import GROUPS
from odradek.core.node import Node
from odradek.core.types import MS, Instant
from odradek.sim.world import Violation

SLACK_MS = 15_000
"""The extra time that the join phase may take beyond the rebalance and session timeouts. It covers the initial
rebalance delay and a pause of the node."""

SYNC_SLACK_MS = 7_000
"""The extra time that the sync phase may take beyond the rebalance timeout. It covers a pause of the node, which lasts
at most six seconds."""

RebalanceState = tuple[GroupState, int, tuple[str, ...]]


class Rebalances:
    """This class tracks, by node and group, how long a rebalance has had the same state, generation and members."""

    def __init__(self) -> None:
        self.since: dict[tuple[str, str], tuple[RebalanceState, Instant]] = {}

    def forget(self, node_name: str) -> None:
        """Reset the state for a new process."""
        for key in [key for key in self.since if key[0] == node_name]:
            del self.since[key]

    def check(self, node_name: str, node: Node, now: Instant) -> None:
        """Check that no classic group of this node has been rebalancing for longer than its timeouts allow."""
        for host in GROUPS.of(node.broker).hosts.values():
            if host.loading:
                continue
            for name, group in host.shard.groups.items():
                if isinstance(group, Group):
                    self._check_group(node_name, name, group, now)

    def _check_group(self, node_name: str, name: str, group: Group, now: Instant) -> None:
        key = (node_name, name)
        # Only new members restart the timeout.
        rebalance_state = (group.state, group.generation, tuple(group.members))
        unsynced = group.state is GroupState.STABLE and bool(group.unsynced)
        if group.state not in (GroupState.PREPARING, GroupState.COMPLETING) and not unsynced:
            self.since.pop(key, None)
            return
        before = self.since.get(key)
        if before is None or before[0] != rebalance_state:
            self.since[key] = (rebalance_state, now)
            return
        allowed_ms = group.rebalance_timeout_ms + SYNC_SLACK_MS
        if group.state is GroupState.PREPARING:
            sessions = max((member.session_timeout_ms for member in group.members.values()), default=0)
            allowed_ms = group.rebalance_timeout_ms + sessions + SLACK_MS
        if now - before[1] > allowed_ms * MS:
            waited = (now - before[1]) // MS
            raise Violation(
                "RebalanceCompletes", f"{name} has been {group.state.name} for {waited} ms: {rebalance_state}"
            )
