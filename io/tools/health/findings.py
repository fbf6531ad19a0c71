"""This module defines the kinds of health findings, each with its severity and its page of the manual, and the result
of a judgement.

Invariant: the names of the kinds are stable: scripts, metrics and alert rules use them.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from types import MappingProxyType
from typing import NamedTuple

from odradek.io.client import Partition, TopicPartition
from odradek.io.tools.health.evidence import Gap, NodeEvidence


class Status(Enum):
    """The overall health of a cluster. The values are the exit codes of `odradek cluster health`; 2 is reserved for an
    invalid command line."""

    HEALTHY = 0
    UNKNOWN = 1
    WARNING = 3
    CRITICAL = 4

    def __str__(self) -> str:
        return self.name.lower()


class Kind(NamedTuple):
    """A kind of finding. `page` is the page in `docs/operating/` that has the steps to take."""

    name: str
    severity: Status
    page: str


NO_QUORUM = Kind("no-quorum", Status.CRITICAL, "no-quorum.md")
OFFLINE = Kind("partitions-offline", Status.CRITICAL, "health.md#partitions")
BELOW_MIN_ISR = Kind("partitions-below-min-isr", Status.CRITICAL, "health.md#partitions")
STALLED = Kind("partitions-stalled", Status.CRITICAL, "health.md#partitions")
DISK_FULL = Kind("disk-full", Status.CRITICAL, "disk-full.md")
DISK_FAILED = Kind("disk-failed", Status.CRITICAL, "replace-disk.md")
BUCKET_LOST = Kind("bucket-lost", Status.CRITICAL, "tiered-storage.md#when-objects-are-lost")
CERTIFICATE_EXPIRED = Kind("certificate-expired", Status.CRITICAL, "tls.md")
ELECTION_WAITS = Kind("election-waits", Status.CRITICAL, "lost-records.md#a-partition-waits")
DATA_LOSS = Kind("data-loss", Status.WARNING, "lost-records.md")
RECORDS_HELD = Kind("records-held", Status.WARNING, "lost-records.md#records-are-held")
COMPACTION_BEHIND = Kind("compaction-behind", Status.WARNING, "health.md#compaction-is-behind")
INVALID_DEFAULTS = Kind("invalid-defaults", Status.WARNING, "configuration.md#defaults-of-topics-and-groups")
MACHINE_FAULT = Kind("machine-fault", Status.WARNING, "health.md#a-machine-has-a-fault")
NODE_DOWN = Kind("node-down", Status.WARNING, "health.md#a-node-is-down")
VOTER_LOST = Kind("voter-lost", Status.WARNING, "replace-disk.md")
QUORUM_AT_RISK = Kind("quorum-at-risk", Status.WARNING, "add-remove-nodes.md")
NOT_A_VOTER = Kind("controller-not-voter", Status.WARNING, "add-remove-nodes.md")
UNDER_REPLICATED = Kind("partitions-under-replicated", Status.WARNING, "health.md#partitions")
QUARANTINE = Kind("quarantine", Status.WARNING, "damage.md")
INTERNAL_TOPIC = Kind("internal-topic-replicas", Status.WARNING, "cluster.md#too-few-replicas-of-an-internal-topic")
BUCKET_FAILING = Kind("bucket-failing", Status.WARNING, "tiered-storage.md#when-the-bucket-fails")
BUCKET_UNCONFIRMED = Kind("bucket-unconfirmed", Status.WARNING, "tiered-storage.md#when-records-stay-on-the-disks")
BUCKET_HELD = Kind("bucket-held", Status.WARNING, "tiered-storage.md#when-deletions-are-held")
BUCKET_BEHIND = Kind("bucket-behind", Status.WARNING, "tiered-storage.md#when-the-bucket-fails")
DISK_NEARLY_FULL = Kind("disk-nearly-full", Status.WARNING, "disk-full.md")
HANGING_TRANSACTION = Kind("hanging-transaction", Status.WARNING, "health.md#a-transaction-hangs")
MIRROR_STOPPED = Kind("mirror-stopped", Status.WARNING, "moving-from-kafka.md#a-partition-is-stalled")
CERTIFICATE_EXPIRING = Kind("certificate-expiring", Status.WARNING, "tls.md")
RESTART_WOULD_FAIL = Kind("restart-would-fail", Status.WARNING, "tls.md")
DEFAULTS_DIFFER = Kind("defaults-differ", Status.WARNING, "health.md#defaults-differ")
UPGRADE = Kind("upgrade-unfinished", Status.WARNING, "upgrades.md")

KINDS = (
    *(NO_QUORUM, OFFLINE, ELECTION_WAITS, BELOW_MIN_ISR, DISK_FULL, DISK_FAILED, BUCKET_LOST, CERTIFICATE_EXPIRED),
    STALLED,
    DATA_LOSS,
    RECORDS_HELD,
    MACHINE_FAULT,
    COMPACTION_BEHIND,
    INVALID_DEFAULTS,
    *(NODE_DOWN, VOTER_LOST, QUORUM_AT_RISK, NOT_A_VOTER, UNDER_REPLICATED, QUARANTINE, INTERNAL_TOPIC),
    *(
        BUCKET_FAILING,
        BUCKET_UNCONFIRMED,
        BUCKET_BEHIND,
        BUCKET_HELD,
        DISK_NEARLY_FULL,
        HANGING_TRANSACTION,
        MIRROR_STOPPED,
        RESTART_WOULD_FAIL,
        CERTIFICATE_EXPIRING,
        DEFAULTS_DIFFER,
        UPGRADE,
    ),
)
"""All kinds of findings, the most urgent first."""


class Finding(NamedTuple):
    """One problem of a cluster. `text` says what is wrong."""

    kind: Kind
    text: str
    advice: str
    """What to do. Each command stands between backticks, without the options for the cluster's address and the login,
    which `HealthWatch` adds."""
    nodes: Sequence[int] = ()
    amount: int = 1
    """The number of partitions, for a finding about several."""


class TroubledPartition(NamedTuple):
    """A partition that is offline or under-replicated, and so is counted in a health finding."""

    kind: Kind
    state: Partition
    """Its metadata, without the leader and the in-sync replicas that are known not to serve it."""


class Health(NamedTuple):
    """The result of a health check of a cluster: the problems that were found, and the checks that could not be
    made."""

    at: float
    """When the examination began, in seconds since 1970."""
    cluster_id: str | None = None
    findings: Sequence[Finding] = ()
    """The findings, in the order of `KINDS`."""
    gaps: Sequence[Gap] = ()
    nodes: Sequence[NodeEvidence] = ()
    summary: str = ""
    troubled: Mapping[TopicPartition, TroubledPartition] = MappingProxyType({})

    def has(self, kind: Kind) -> bool:
        """Whether there is a finding of this kind."""
        return any(finding.kind is kind for finding in self.findings)

    def nodes_with(self, kind: Kind) -> set[int]:
        """The nodes that the findings of this kind name."""
        return {node for finding in self.findings if finding.kind is kind for node in finding.nodes}

    @property
    def status(self) -> Status:
        """The severity of the worst finding. Without findings a cluster is healthy only if no essential check is
        missing."""
        if self.findings:
            return self.findings[0].kind.severity
        return Status.UNKNOWN if any(gap.essential for gap in self.gaps) else Status.HEALTHY
