"""CheckPeer, an API of Odradek's own: two nodes compare their clocks, and exchange how well they work."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int8, int16, int32, int64, nested, string, struct


@struct
class ReportedLink:
    """What the sender has observed of its link to another node (see `watchdog.blame.ObservedLink`)."""

    target: int = int32()
    state: int = int8()
    age_checks: int = int32()
    bytes_per_s: int = int32()


@struct
class LinkReport:
    """A running node's part in the judgement over all links (see `watchdog.network`)."""

    machine: int = int32(default=-1)
    rack: str = string()
    bytes_per_s: int = int64()
    """What all connections of the sender have recently moved."""
    links: tuple[ReportedLink, ...] = array(ReportedLink)
    suspects: tuple[int, ...] = array(int32)
    """From a voter: the nodes whose links should be tested more often."""
    slow_leaders: tuple[int, ...] = array(int32)
    """From a voter: the nodes whose speed should be tested."""
    receiver_fault: str = string()
    """From the active controller: the name of the fault for which it blames the receiver, if it does."""
    is_full: bool = boolean(tag=0)
    """Whether a limit of the sender has recently turned away a connection that may have been a node's."""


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
    """Always false. The field has no tag, so the nodes of the previous release expect its byte."""
    metadata_offset: int = int64()
    """The offset below which the sender has applied the metadata."""
    fenced_receiver_epoch: int = int64(default=-1)
    """The receiver's broker epoch if that metadata shows it as fenced; otherwise -1."""
    link_report: LinkReport | None = nested(LinkReport, default=None, nullable=True, tag=0)
    """None while the sender stops, and while it starts, unless it is a voter."""
    reached_voters: tuple[int, ...] = array(int32, tag=1)
    """Those of `silent_nodes` that did respond at their controller listeners."""


@body_of(ApiKey.CHECK_PEER)
class CheckPeerRequest:
    """Report the sender's status, and request that of the receiver. Every listener serves it, also without a quorum."""

    status: PeerStatus = nested(PeerStatus)
    wants_padding: bool = boolean(tag=0)
    """Whether this is a test of the link (see `watchdog.link_tests`), which exchanges no status."""
    padding: bytes = bytes_(tag=1)
    """In a test, bytes without a meaning."""
    response_padding_bytes: int = int32(default=1 << 20, tag=2)
    """The size of the padding in the response to a test. The default is also the maximum."""


@body_of(ApiKey.CHECK_PEER)
class CheckPeerResponse:
    """The status of the node that was checked."""

    error_code: int = int16()
    status: PeerStatus = nested(PeerStatus)
    wall_ms: int = int64()
    """The time on the machine's own clock, even if the node knows it to be wrong."""
    impaired_nodes: tuple[int, ...] = array(int32)
    """The nodes that have themselves reported to this one that they are impaired."""
    padding: bytes = bytes_(tag=0)
    """In a test, bytes without a meaning."""
    clock_wait_ms: int = int64(tag=1)
    """For how long the node still deletes nothing by age, because of a jump of its clock."""
