"""What was learnt about a cluster in one examination.

Knows: the form of these facts.  Does not know: how they are read, what they mean.
Invariant: what was not learnt is None or empty, and has a `Gap`.
"""

import json
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from odradek.core.cluster.internal_topics import ReplicaShortfall
from odradek.core.config.address import Address, parse_address
from odradek.core.log.losses import Loss
from odradek.io.client import Topic, TopicPartition
from odradek.io.client.admin.cluster import Feature, Quorum
from odradek.io.client.admin.txns import PartitionProducer
from odradek.io.tools.mirror.status import Standing


class Gap(NamedTuple):
    """Something that could not be checked.  `essential`: without it the cluster is not called healthy."""

    what: str
    why: str
    essential: bool = True


class Disk(NamedTuple):
    """A data directory; the bytes of its file system are -1 if unknown.  `full`: the node refuses records."""

    path: str
    total: int
    usable: int
    full: bool = False
    failed: bool = False


class Certificate(NamedTuple):
    """Times are seconds since 1970.  `listener` is its name, or its address."""

    listener: str
    begins: int
    expires: int


class UnreadableOffsets(NamedTuple):
    """Uploaded offsets, from `first` to before `end`, that a broker cannot read from its bucket."""

    topic: str
    partition: int
    first: int
    end: int
    why: str
    """A reason of `core.events.ObjectFailed`."""
    name: str
    """The first object that is missing, damaged or archived; empty if the requests for it fail."""
    is_local: bool
    """Whether the broker still has these records on its disk."""


class BucketState(NamedTuple):
    """A broker's view of its bucket.  `failing` has operation, reason and detail; `pending` bytes are not uploaded.
    `behind_ms` is None while uploads keep up.  `disputed`: a copy of the cluster has written there.  The objects of
    `stranded` partitions do not join their logs."""

    incarnation: str = ""
    failing: Sequence[tuple[str, str, str]] = ()
    pending: int = 0
    behind_ms: int | None = None
    disputed: bool = False
    stranded: Sequence[TopicPartition] = ()
    unreadable: Sequence[UnreadableOffsets] = ()
    url: str | None = None
    """Its `remote.storage.url`; None from a release that does not report it."""


class NodeState(NamedTuple):
    """What only Odradek's nodes report.  `leader` is -1 unless the node is in contact with a leader of the quorum."""

    node: int
    directory: bytes
    controller: bool
    machine: str | None
    leader: int
    voters: Mapping[int, Address | None]
    disk: Disk
    quarantined: Sequence[TopicPartition] = ()
    certificates: Sequence[Certificate] = ()
    shortfalls: Sequence[ReplicaShortfall] = ()
    bucket: BucketState | None = None
    losses: Sequence[Loss] = ()
    unlisted_losses: int = 0
    waiting: Sequence[tuple[TopicPartition, Sequence[int]]] = ()
    """The partitions that have a running replica and no leader, each with the brokers that it waits for."""


def parse_state(text: str) -> NodeState | None:
    """The state that `core.requests.node_state` has written; None for any other text."""
    try:
        found = json.loads(text)
        path, total, usable = found["disk"]
        return NodeState(
            int(found["node"]),
            bytes.fromhex(found["directory"]),
            bool(found["controller"]),
            None if found["machine"] is None else str(found["machine"]),
            int(found["leader"]),
            {int(node): parse_address(str(address)) if address else None for node, address in found["voters"]},
            Disk(str(path), int(total), int(usable), bool(found["disk_full"])),
            [TopicPartition(str(topic), int(number)) for topic, number in found["quarantined"]],
            [Certificate(str(name), int(begins), int(expires)) for name, begins, expires in found["certificates"]],
            [ReplicaShortfall(str(topic), int(has), int(wanted)) for topic, has, wanted in found["shortfalls"]],
            _bucket(found["bucket"]) if found.get("bucket") else None,
            losses=[Loss._make(row[: len(Loss._fields)]) for row in found.get("losses", ())],
            unlisted_losses=int(found.get("unlisted_losses", 0)),
            waiting=[(TopicPartition(topic, number), nodes) for topic, number, nodes in found.get("waiting", ())],
        )
    except (ValueError, TypeError, LookupError, OverflowError, RecursionError):
        return None


def _bucket(found: Any) -> BucketState:
    failing = [(str(operation), str(why), str(detail)) for operation, why, detail in found["failing"]]
    behind_ms = None if found["behind_ms"] is None else int(found["behind_ms"])
    stranded = [TopicPartition(str(topic), int(number)) for topic, number in found.get("stranded", ())]
    disputed = bool(found.get("disputed"))
    unreadable = [
        UnreadableOffsets(str(topic), int(number), int(first), int(end), str(why), str(name), bool(is_local))
        for topic, number, first, end, why, name, is_local in found.get("unreadable", ())
    ]
    url = str(found["url"]) if "url" in found else None
    incarnation, pending = str(found["incarnation"]), int(found["pending"])
    return BucketState(incarnation, failing, pending, behind_ms, disputed, stranded, unreadable, url)


class NodeEvidence(NamedTuple):
    """One node.  `failure` says why it did not answer.  `fenced`: the controller has no heartbeats from this broker."""

    id: int
    address: Address | None
    broker: bool = True
    fenced: bool = False
    failure: str = ""
    release: str | None = None
    features: Sequence[Feature] = ()
    state: NodeState | None = None
    disks: Sequence[Disk] = ()
    certificates: Sequence[Certificate] = ()
    gaps: Sequence[Gap] = ()


class Evidence(NamedTuple):
    """`at` is in seconds since 1970.  `leaderless`: no controller leads, as far as the nodes that answered know.
    `isr_min` has only topics with a replica out of sync; `adding` has the new replicas of reassignments."""

    at: float
    cluster_id: str | None = None
    nodes: Mapping[int, NodeEvidence] = MappingProxyType({})
    quorum: Quorum | None = None
    leaderless: bool = False
    topics: Mapping[str, Topic] | None = None
    isr_min: Mapping[str, int] = MappingProxyType({})
    adding: Mapping[TopicPartition, Sequence[int]] = MappingProxyType({})
    shortfalls: Sequence[ReplicaShortfall] = ()
    hanging: Sequence[PartitionProducer] = ()
    gaps: Sequence[Gap] = ()
    mirrors: Sequence[Standing] = ()
