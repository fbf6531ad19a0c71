"""CheckPeer, an API of Odradek's own: two nodes compare their clocks, and exchange how well they work."""

from __future__ import annotations

from odradek.core.wire.schema import array, boolean, bytes_, int16, int32, int64, message, nested, string, struct


@struct
class PeerStatus:
    """What the sender of a request or a response knows about itself, and about the receiver."""

    cluster_id: str = string()
    node_id: int = int32(default=-1)
    broker_epoch: int = int64(default=-1)
    """The sender's broker epoch; -1 unless it serves clients."""
    is_impaired: bool = boolean()
    slow_checks: int = int32()
    """How many of the sender's recent checks of its disk found it slow."""
    silent_nodes: tuple[int, ...] = array(int32)
    """The nodes that did not respond to the sender's last check."""
    cannot_reach_receiver: bool = boolean()
    """Whether the receiver has been among those for long, although its own requests have arrived all that time."""
    metadata_offset: int = int64()
    """The offset below which the sender has applied the metadata."""
    fenced_receiver_epoch: int = int64(default=-1)
    """The receiver's broker epoch if that metadata shows it as fenced; otherwise -1."""


@message(key=20032, versions=(0, 0), flexible=0)
class CheckPeerRequest:
    """Report the sender's status, and request that of the receiver. Every listener serves it, also without a quorum."""

    status: PeerStatus = nested(PeerStatus)
    wants_padding: bool = boolean(tag=0)
    """Whether this is a transfer test (see `cluster.stalled_leaders`), which exchanges no status."""


@message(key=20032, versions=(0, 0), flexible=0)
class CheckPeerResponse:
    """The status of the node that was checked."""

    error_code: int = int16()
    status: PeerStatus = nested(PeerStatus)
    wall_ms: int = int64()
    """The time on the machine's own clock, even if the node knows it to be wrong."""
    impaired_nodes: tuple[int, ...] = array(int32)
    """The nodes that have themselves reported to this one that they are impaired."""
    padding: bytes = bytes_(tag=0)
    """In a transfer test, 1 MiB without a meaning."""
    clock_wait_ms: int = int64(tag=1)
    """For how long the node still deletes nothing by age, because of a jump of its clock."""
