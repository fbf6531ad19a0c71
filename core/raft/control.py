"""Control records are the records that Raft itself writes to the metadata log, in Kafka's formats (KIP-595, 630, 853).

The key of a control record is an int16 version (0) and an int16 type; its value begins with an int16 version.

Invariant: `read_control` returns what `build_control` wrote.  Unknown types are skipped, as in Kafka.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, VoterSet, voter_set
from odradek.core.records.build import Record, build
from odradek.core.records.read import records
from odradek.core.types import Buffer, NodeId, Offset, WallMs
from odradek.core.wire.schema import array, int16, int32, int64, nested, record, string, struct, uint16, uuid
from odradek.core.wire.structs import decode_versioned, encode_versioned

LEADER_CHANGE: Final = 2
SNAPSHOT_HEADER: Final = 3
SNAPSHOT_FOOTER: Final = 4
KRAFT_VERSION: Final = 5
KRAFT_VOTERS: Final = 6


@struct
class LeaderChangeVoter:
    voter_id: int = int32()
    voter_directory_id: bytes = uuid(since=1)


@record(versions=(0, 1), flexible=0)
class LeaderChangeMessage:
    """The first record of a leader's epoch.  Version 0 is written, because Kafka's tools read no other."""

    leader_id: int = int32()
    voters: tuple[LeaderChangeVoter, ...] = array(LeaderChangeVoter)
    granting_voters: tuple[LeaderChangeVoter, ...] = array(LeaderChangeVoter)


@record(versions=(0, 0), flexible=0)
class SnapshotHeaderRecord:
    """The first record of a snapshot."""

    last_contained_log_timestamp: int = int64()


@record(versions=(0, 0), flexible=0)
class SnapshotFooterRecord:
    """The last record of a snapshot."""


@record(versions=(0, 0), flexible=0)
class KRaftVersionRecord:
    """Sets `kraft.version`, the version of the quorum's protocol. From version 1 on, the voter set can change."""

    k_raft_version: int = int16()


@struct
class VotersEndpoint:
    name: str = string()
    host: str = string()
    port: int = uint16()


@struct
class VotersVersions:
    min_supported_version: int = int16()
    max_supported_version: int = int16()


@struct
class VotersVoter:
    voter_id: int = int32()
    voter_directory_id: bytes = uuid()
    endpoints: tuple[VotersEndpoint, ...] = array(VotersEndpoint)
    k_raft_version_feature: VotersVersions = nested(VotersVersions)


@record(versions=(0, 0), flexible=0)
class VotersRecord:
    """Holds the complete voter set that is in force from this record on."""

    voters: tuple[VotersVoter, ...] = array(VotersVoter)


Control = LeaderChangeMessage | SnapshotHeaderRecord | SnapshotFooterRecord | KRaftVersionRecord | VotersRecord

_KINDS: Final[dict[int, type[Any]]] = {
    LEADER_CHANGE: LeaderChangeMessage,
    SNAPSHOT_HEADER: SnapshotHeaderRecord,
    SNAPSHOT_FOOTER: SnapshotFooterRecord,
    KRAFT_VERSION: KRaftVersionRecord,
    KRAFT_VOTERS: VotersRecord,
}
_TYPES: Final = {kind: number for number, kind in _KINDS.items()}


class ControlRecord(NamedTuple):
    """One control record of the log."""

    offset: Offset
    body: Control


def build_control(bodies: tuple[Control, ...], base: Offset, epoch: int, wall: WallMs) -> bytearray:
    """Build one control batch with these records, the first at offset `base`."""
    entries = []
    for index, body in enumerate(bodies):
        kind = _TYPES[type(body)]
        value = encode_versioned(body, 0)
        entries.append(Record(base + index, wall, bytes(2) + kind.to_bytes(2, "big"), value))
    return build(entries, base_offset=base, leader_epoch=epoch, control=True)


def read_control(batch: Buffer) -> Iterator[ControlRecord]:
    """Yield the control records of a batch, skipping those of unknown types. Raises `WireError` or `Refused` for
    damaged records."""
    for entry in records(batch):
        if entry.key is None or entry.value is None or len(entry.key) < 4:
            continue
        kind = _KINDS.get(int.from_bytes(entry.key[2:4], "big"))
        if kind is not None:
            yield ControlRecord(entry.offset, decode_versioned(kind, entry.value)[0])


def voters_record(voters: VoterSet) -> VotersRecord:
    """Convert a `VoterSet` to a `VotersRecord`."""
    return VotersRecord(
        voters=tuple(
            VotersVoter(
                voter_id=voter.key.id,
                voter_directory_id=voter.key.directory,
                endpoints=tuple(VotersEndpoint(name=e.name, host=e.host, port=e.port) for e in voter.endpoints),
                k_raft_version_feature=VotersVersions(
                    min_supported_version=voter.versions[0], max_supported_version=voter.versions[1]
                ),
            )
            for voter in voters.voters
        )
    )


def voters_of(body: VotersRecord) -> VoterSet:
    """Convert a `VotersRecord` to a `VoterSet`."""
    return voter_set(
        *(
            Voter(
                ReplicaKey(NodeId(voter.voter_id), bytes(voter.voter_directory_id)),
                tuple(Endpoint(e.name, e.host, e.port) for e in voter.endpoints),
                (
                    voter.k_raft_version_feature.min_supported_version,
                    voter.k_raft_version_feature.max_supported_version,
                ),
            )
            for voter in body.voters
        )
    )


def leader_change(leader: NodeId, voters: VoterSet, granting: tuple[ReplicaKey, ...]) -> LeaderChangeMessage:
    """Build the first record of a leader's epoch. `granting` are the voters that voted for the leader."""
    return LeaderChangeMessage(
        leader_id=leader,
        voters=tuple(LeaderChangeVoter(voter_id=voter.key.id) for voter in voters.voters),
        granting_voters=tuple(LeaderChangeVoter(voter_id=key.id) for key in granting),
    )
