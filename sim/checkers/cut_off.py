"""This checker verifies that a leader which hears from no other node stops acknowledging records alone.

    CutOffLeaderWaits  after a session without a frame from another node, no record with acks=1 is acknowledged before
                       its commit, unless its partition has one replica or the cluster emulates Kafka

The silence is measured from the frames that the world delivers, and not from what the node has noted. The only voter of
a quorum is never cut off from it.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Offset
from odradek.core.wire.frames import UnsupportedApi, decode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.primitives import WireError
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

PRODUCE: Final = ApiKey.PRODUCE.to_bytes(2, "big")
"""The first bytes of a Produce request."""
SLACK_MS: Final = 100
"""A node may handle a fetch some turns after it has arrived."""
JUDGED: Final = "requests with acks=1 to a broker that is cut off"


class CutOffLeaders:
    """This `Watcher` follows when each node last received a frame from another one."""

    def __init__(self) -> None:
        self._heard_at: dict[str, Instant] = {}
        self._acked_ends: dict[str, dict[Leader, Offset]] = {}
        """For each node that is cut off, the `early_acked_end` of its leaders with followers after its last step."""

    def is_losing_session(self, host: Host) -> bool:
        """Return whether a running node had heard from no other one for half a session at its last step."""
        assert host.node is not None
        silent_ns = host.mono - self._heard_at.get(host.name, host.mono)
        return 2 * silent_ns > host.node.broker.config.broker_session_timeout_ms * MS

    def began(self, host: Host) -> None:
        self._heard_at.pop(host.name, None)
        self._acked_ends.pop(host.name, None)

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if type(event) is ev.Received and (event.conn < 0 or host.sent is not None):
            self._heard_at[host.name] = host.mono
        if host.node is None or not (broker := host.node.broker).ready:
            return
        silent_ns = host.mono - self._heard_at.setdefault(host.name, host.mono)
        before = self._acked_ends.pop(host.name, {})
        if silent_ns <= (broker.config.broker_session_timeout_ms + SLACK_MS) * MS:
            return
        assert host.raft is not None
        if broker.metadata.image.emulation.is_on or host.raft.voters.ids == (broker.config.node_id,):
            return
        ends = {leader: leader.early_acked_end for leader in broker.replicas.leaders if len(leader.replicas) > 1}
        self._acked_ends[host.name] = ends
        if before and _may_have_acks_1(event):
            host.world.count(JUDGED, type(event) is ev.Received)
            for leader, end in ends.items():
                if end > before.get(leader, end):
                    what = f"{host.name} acknowledges {leader.name} up to {end} alone"
                    raise Violation("CutOffLeaderWaits", f"{what}, {silent_ns // MS} ms after it heard from a node")


def _may_have_acks_1(event: ev.Event) -> bool:
    """Whether a step has no Produce with acks=0, which raises `early_acked_end` too, and may have one with acks=1."""
    if type(event) is ev.Received and event.frame[:2] == PRODUCE:
        try:
            return bool(decode_request(event.frame).body.acks == 1)
        except WireError, UnsupportedApi:  # Some clients send invalid frames on purpose.
            return False
    return type(event) is ev.Offered  # The fast path takes no request with acks=0.
