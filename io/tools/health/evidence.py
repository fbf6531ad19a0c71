"""This module defines the evidence that one examination collects about a cluster. `examination.py` reads it, and
`judgement.py` interprets it.

Invariant: what was not learnt is None or empty, and has a `Gap`.
"""

import json
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from odradek.core.cluster.internal_topics import ReplicaShortfall
from odradek.core.config.address import Address, parse_address
from odradek.core.log.files.losses import Loss
from odradek.io.client import Topic, TopicPartition
from odradek.io.client.admin.cluster import Feature, Quorum
from odradek.io.client.admin.txns import PartitionProducer
from odradek.io.tools.lag import observation
from odradek.io.tools.mirror.status import Standing


class Gap(NamedTuple):
    """Something that could not be checked."""

    what: str
    why: str
    essential: bool = True
    """Whether the cluster cannot be called healthy without this check."""


class Disk(NamedTuple):
    """A data directory. `total` and `usable` are bytes of its file system, or -1 if unknown."""

    path: str
    total: int
    usable: int
    full: bool = False
    """Whether the node rejects records for lack of space."""
    failed: bool = False


class Certificate(NamedTuple):
    """The validity of a listener's TLS certificate, in seconds since 1970. `listener` is a name or an address."""

    listener: str
    begins: int
    expires: int
    issuer: str | None = None
    """The subject, if this is the certificate of an issuer on the path of trust, and not the listener's own."""


class UnreadableOffsets(NamedTuple):
    """Uploaded offsets, from `first` to before `end`, that a broker cannot read from its bucket."""

    topic: str
    partition: int
    first: int
    end: int
    why: str
    """Why the offsets cannot be read: one of the values of `why` in `core.events.ObjectFailed`, such as that the object
    is missing."""
    name: str
    """The name of the first object in the bucket that is missing, damaged or archived. It is empty if the cause is that
    requests to the object store fail."""
    is_local: bool
    """Whether the broker still has these records on its disk."""


class OverdueOffsets(NamedTuple):
    """Uploaded offsets, from `first` to before `end`, that a broker has yet to read back from its bucket, although
    something has waited long for that."""

    topic: str
    partition: int
    purpose: str
    """What waits: a value of `core.features.tiering.evidence.read_backs.Purpose`."""
    first: int
    end: int
    waited_ms: int


class BucketState(NamedTuple):
    """A broker's view of its bucket."""

    incarnation: str = ""
    failing: Sequence[tuple[str, str, str]] = ()
    """The operation, the reason and the detail of each failure."""
    pending: int = 0
    """The bytes that are not uploaded yet."""
    behind_ms: int | None = None
    """By how many milliseconds the broker's uploads are behind; None while they keep up."""
    disputed: bool = False
    """Whether a copy of the cluster has written to the bucket."""
    stranded: Sequence[TopicPartition] = ()
    """The partitions that the broker leads, and that are held because they conflict with the bucket."""
    unreadable: Sequence[UnreadableOffsets] = ()
    url: str = ""
    """The broker's setting `remote.storage.url`; empty if it has none."""
    hold_reasons: Sequence[str] = ()
    """The reason for each entry of `stranded`; empty if the broker runs a release that does not report them."""
    unreconciled: Sequence[TopicPartition] = ()
    """The partitions whose bucket has been ahead of the metadata for some time."""
    unserved: Sequence[str] = ()
    """The folders with uploads that the metadata does not know."""
    starts: Sequence[tuple[str, int, int]] = ()
    """The topic, the number and the log start offset of each partition in `unreadable`."""
    overdue: Sequence[OverdueOffsets] = ()
    """The readings from the bucket that have been waited for longest, in that order."""
    overdue_count: int = 0
    """The number of all such readings, of which `overdue` may have only a part."""


class HeldRecords(NamedTuple):
    """Offsets, from `first` to before `end`, that a broker's gate does not let go (see `core.log.partition.gate`)."""

    topic: str
    partition: int
    kind: str
    """Why the records are held: a value of `core.features.gate.watch.HoldKind`."""
    first: int
    end: int
    nodes: Sequence[int]
    """The brokers that may have the records."""
    leader: int
    replicas: Sequence[int]
    log: str
    """The folder of the broker's log in its data directory."""


class Observation(NamedTuple):
    """A fault of the machine of `node`, which that node or another has observed (see `core.base.observations`)."""

    node: int
    kind: str
    detail: str
    advice: str


class NodeState(NamedTuple):
    """The state that an Odradek node reports about itself; other brokers have no such report. `leader` is -1 unless the
    node is in contact with a leader of the quorum."""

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
    observations: Sequence[Observation] = ()
    stalled: Sequence[tuple[TopicPartition, int]] = ()
    """The partitions that this node leads and that commit nothing, each with the node that it waits for."""
    stalled_leaders: Sequence[int] = ()
    """The leaders from which this node has been unable to replicate for some seconds."""
    holds: Sequence[HeldRecords] = ()
    invalid_defaults: Sequence[str] = ()
    """A sentence for each rule of topics or groups that the node's defaults break."""
    load_failures: Sequence[tuple[str, str, str]] = ()
    """The listener, the setting and the reason for each file with which the node could not start again."""
    topic_defaults: Mapping[str, str] = MappingProxyType({})
    """The defaults that the node applies to topics, by their broker setting."""


def parse_state(text: str) -> NodeState | None:
    """The state that `core.requests.node_state` has written; None for any other text."""
    try:
        fields = json.loads(text)
        path, total, usable = fields["disk"]
        return NodeState(
            int(fields["node"]),
            bytes.fromhex(fields["directory"]),
            bool(fields["controller"]),
            None if fields["machine"] is None else str(fields["machine"]),
            int(fields["leader"]),
            {int(node): parse_address(str(address)) if address else None for node, address in fields["voters"]},
            Disk(str(path), int(total), int(usable), bool(fields["disk_full"])),
            [TopicPartition(str(topic), int(number)) for topic, number in fields["quarantined"]],
            _certificates(fields),
            [ReplicaShortfall(str(topic), int(has), int(wanted)) for topic, has, wanted in fields["shortfalls"]],
            _bucket(fields["bucket"]) if fields.get("bucket") else None,
            losses=[Loss._make(loss[: len(Loss._fields)]) for loss in fields["losses"]],
            unlisted_losses=int(fields["unlisted_losses"]),
            waiting=[(TopicPartition(topic, number), nodes) for topic, number, nodes in fields["waiting"]],
            stalled=[(TopicPartition(str(topic), int(number)), int(node)) for topic, number, node in fields["stalled"]],
            invalid_defaults=[str(text) for text in fields["invalid_defaults"]],
            stalled_leaders=[int(node) for node in fields["stalled_leaders"]],
            holds=[_held_records(*hold[: len(HeldRecords._fields)]) for hold in fields.get("holds", ())],
            load_failures=[(str(name), str(key), str(why)) for name, key, why, *_ in fields["load_failures"]],
            topic_defaults={str(name): str(value) for name, value in dict(fields["topic_defaults"]).items()},
            observations=[
                Observation(int(node), str(kind), str(detail), str(advice))
                for node, kind, detail, advice, *_ in fields["observations"]
            ],
        )
    except ValueError, TypeError, LookupError, OverflowError, RecursionError:
        return None


def _certificates(fields: Any) -> list[Certificate]:
    own = [
        Certificate(str(listener), int(begins), int(expires)) for listener, begins, expires in fields["certificates"]
    ]
    return own + [
        Certificate(str(listener), int(begins), int(expires), str(subject))
        for listener, begins, expires, subject, *_ in fields["issuers"]
    ]


def _held_records(*fields: Any) -> HeldRecords:
    topic, number, kind, first, end, nodes, leader, replicas, log = fields
    roles = ([int(node) for node in nodes], int(leader), [int(node) for node in replicas])
    return HeldRecords(str(topic), int(number), str(kind), int(first), int(end), *roles, str(log))


def _bucket(fields: Any) -> BucketState:
    failing = [(str(operation), str(why), str(detail)) for operation, why, detail in fields["failing"]]
    behind_ms = None if fields["behind_ms"] is None else int(fields["behind_ms"])
    stranded = [TopicPartition(str(topic), int(number)) for topic, number in fields["stranded"]]
    disputed = bool(fields["disputed"])
    unreadable = [
        UnreadableOffsets(str(topic), int(number), int(first), int(end), str(why), str(name), bool(is_local))
        for topic, number, first, end, why, name, is_local in fields["unreadable"]
    ]
    url = str(fields["url"])
    incarnation, pending = str(fields["incarnation"]), int(fields["pending"])
    return BucketState(
        incarnation,
        failing,
        pending,
        behind_ms,
        disputed,
        stranded,
        unreadable,
        url,
        hold_reasons=[str(why) for why in fields["hold_reasons"]],
        unreconciled=[TopicPartition(str(topic), int(number)) for topic, number in fields["unreconciled"]],
        unserved=[str(folder) for folder in fields["unserved"]],
        starts=[(str(topic), int(number), int(start)) for topic, number, start in fields["starts"]],
        overdue=[
            OverdueOffsets(str(topic), int(number), str(purpose), int(first), int(end), int(waited_ms))
            for topic, number, purpose, first, end, waited_ms in fields["overdue"]
        ],
        overdue_count=int(fields["overdue_count"]),
    )


class NodeEvidence(NamedTuple):
    """The evidence about one node."""

    id: int
    address: Address | None
    broker: bool = True
    fenced: bool = False
    """Whether the controller has no heartbeats from this broker."""
    failure: str = ""
    """Why the node did not respond; empty if it did."""
    release: str | None = None
    features: Sequence[Feature] = ()
    state: NodeState | None = None
    disks: Sequence[Disk] = ()
    certificates: Sequence[Certificate] = ()
    gaps: Sequence[Gap] = ()


class Evidence(NamedTuple):
    """All that one examination has learnt about a cluster."""

    at: float
    """The time of the examination, in seconds since 1970."""
    cluster_id: str | None = None
    nodes: Mapping[int, NodeEvidence] = MappingProxyType({})
    quorum: Quorum | None = None
    leaderless: bool = False
    """Whether no controller leads, as far as the nodes that responded know."""
    topics: Mapping[str, Topic] | None = None
    isr_min: Mapping[str, int] = MappingProxyType({})
    """The setting `min.insync.replicas` by topic name. It is read only for topics that have a replica out of sync."""
    adding: Mapping[TopicPartition, Sequence[int]] = MappingProxyType({})
    """The new replicas of running reassignments."""
    shortfalls: Sequence[ReplicaShortfall] = ()
    hanging: Sequence[PartitionProducer] = ()
    gaps: Sequence[Gap] = ()
    mirrors: Sequence[Standing] = ()
    leftover_throttle: observation.Observation | None = None
    """The replicas that a replication throttle keeps out of sync, although they are not being reassigned."""
