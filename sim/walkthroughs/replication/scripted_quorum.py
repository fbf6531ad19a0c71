"""This module builds the messages and the logs of scripted voters and leaders, and a quorum with one real voter."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.core.base.notes import QUORUM_ROLE
from odradek.core.controller.state import records as metadata
from odradek.core.errors import ErrorCode
from odradek.core.metadata import snapshots
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, VoterSet, voter_set
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.types import NodeId
from odradek.core.wire import fetch, quorum
from odradek.core.wire.brokers import ControllerRegistrationRequest, ControllerRegistrationResponse
from odradek.sim.clients.contents import filled
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER
from odradek.sim.walkthroughs.replication.peers import (
    CLUSTER_ID,
    NEVER_MS,
    NODE,
    ONLY_CONTROLLER,
    SOON_MS,
    Caller,
    Incoming,
    Peer,
    RealNode,
    host_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

METADATA_TOPIC: Final = "__cluster_metadata"
METADATA_TOPIC_ID: Final = (1).to_bytes(16, "big")
NO_DIRECTORY: Final = bytes(16)
BACKOFF_MS: Final = 100
"""The pause of the real voter after a request that has failed."""
DYNAMIC_VOTERS: Final = 1
"""The level of `kraft.version` from which on the voters can change (KIP-853)."""
ELECTION_TIMEOUT: Final = "controller.quorum.election.timeout.ms"
ELECTION_BACKOFF: Final = "controller.quorum.election.backoff.max.ms"
FETCH_TIMEOUT: Final = "controller.quorum.fetch.timeout.ms"
PATIENT: Final[Settings] = {
    ELECTION_TIMEOUT: NEVER_MS,
    ELECTION_BACKOFF: NEVER_MS,
    FETCH_TIMEOUT: NEVER_MS,
    "controller.quorum.request.timeout.ms": NEVER_MS,
    "controller.quorum.retry.backoff.ms": BACKOFF_MS,
}
"""With these settings, a node changes its role only when a message makes it."""


def message(kind: type[Any], version: int | None = None, /, **changes: Any) -> Any:
    """Build a request or a response about the metadata partition. `changes` replace fields at any depth."""
    fields = {
        "cluster_id": CLUSTER_ID,
        "topic_name": METADATA_TOPIC,
        "topic": METADATA_TOPIC,
        "name": METADATA_TOPIC,
        "topic_id": METADATA_TOPIC_ID,
        "partition_max_bytes": 1 << 20,
        "rack_id": "",
        "records": b"",
        **dict.fromkeys(("node_endpoints", "leader_endpoints", "forgotten_topics_data", "aborted_transactions"), ()),
    }
    return filled(kind, kind.__wire__.versions[1] if version is None else version, **fields | changes)


def result_of(response: Any) -> Any:
    """Return the entry of the first partition in a response."""
    return (response.responses if isinstance(response, fetch.FetchResponse) else response.topics)[0].partitions[0]


def directory_of(node: int) -> bytes:
    """Return the directory id of a scripted node."""
    return bytes([100 + node]) * 16


def metadata_fetch(node: int, epoch: int, offset: int, last_epoch: int, **changes: Any) -> Any:
    fields = {
        "replica_state": fetch.ReplicaState(replica_id=node),
        "replica_directory_id": directory_of(node),
        "current_leader_epoch": epoch,
        "fetch_offset": offset,
        "last_fetched_epoch": last_epoch,
    }
    return message(fetch.FetchRequest, **fields | changes)


def fetch_response(leader: int, epoch: int, **changes: Any) -> Any:
    current_leader = fetch.LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
    return with_error(message(fetch.FetchResponse, **{"current_leader": current_leader} | changes))


def with_error(response: Any) -> Any:
    """Leave the error of a response from `message` only in its partition."""
    response.error_code = 0
    return response


class Batch(NamedTuple):
    first: int
    end: int
    epoch: int
    data: bytes


class ScriptedLog:
    """The log of a scripted node: a list of batches without gaps, which follows a record of the epoch `start_epoch`."""

    def __init__(self, start: int = 0, start_epoch: int = 0) -> None:
        self.start = start
        self.start_epoch = start_epoch
        self.batches: list[Batch] = []

    @property
    def end(self) -> int:
        return self.batches[-1].end if self.batches else self.start

    @property
    def last_epoch(self) -> int:
        return self.epoch_before(self.end)

    def epoch_before(self, offset: int) -> int:
        return max((batch.epoch for batch in self.batches if batch.first < offset), default=self.start_epoch)

    def boundaries(self, least: int = 0) -> list[int]:
        """Return the offsets from `least` on at which a batch begins or ends."""
        return [offset for offset in (self.start, *(batch.end for batch in self.batches)) if offset >= least]

    def end_of_epoch(self, epoch: int) -> fetch.EpochEndOffset:
        """Return the last epoch with records up to this one, and its end offset (KIP-279)."""
        end = max((batch.end for batch in self.batches if batch.epoch <= epoch), default=self.start)
        return fetch.EpochEndOffset(epoch=self.epoch_before(end) if end > self.start else epoch, end_offset=end)

    def read(self, start: int, end: int | None = None) -> bytes:
        end = self.end if end is None else end
        return b"".join(batch.data for batch in self.batches if start < batch.end <= end)

    def extend(self, data: bytes) -> None:
        """Append whole batches."""
        while data:
            header = parse(data)
            self.batches.append(Batch(header.base_offset, header.next_offset, header.leader_epoch, data[: header.size]))
            data = data[header.size :]

    def truncate(self, end: int) -> None:
        self.batches = [batch for batch in self.batches if batch.end <= end]


def batch_of(values: Sequence[bytes], offset: int, epoch: int, now_ms: int = 0) -> bytes:
    entries = [Record(at, now_ms, None, value) for at, value in enumerate(values, offset)]
    return bytes(build(entries, base_offset=offset, leader_epoch=epoch))


def metadata_batch(offset: int, epoch: int, *records: metadata.MetadataRecord) -> bytes:
    return batch_of([metadata.encode(record) for record in records or (metadata.NoOpRecord(),)], offset, epoch)


def voters_with(directory_id: bytes, others: Sequence[int], port: int = QUORUM_PORT) -> VoterSet:
    """Return the voter set of the real node, which has this directory id and port, and of scripted voters."""
    voters = [Voter(ReplicaKey(NodeId(NODE), directory_id), (Endpoint("CONTROLLER", host_of(NODE), port),))]
    for node in others:
        endpoint = Endpoint("CONTROLLER", host_of(node), QUORUM_PORT)
        voters.append(Voter(ReplicaKey(NodeId(node), directory_of(node)), (endpoint,)))
    return voter_set(*voters)


def know_no_leader(request: Incoming) -> None:
    """Respond to a Fetch as a voter that is in the same epoch, and knows no leader."""
    epoch = result_of(request.body).current_leader_epoch
    request.respond(fetch_response(NO_LEADER, epoch, error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER))


def cast_vote(request: Incoming, **changes: Any) -> None:
    """Respond to a Vote request, by default by granting the vote."""
    fields = {"leader_id": NO_LEADER, "leader_epoch": result_of(request.body).replica_epoch, "vote_granted": True}
    request.respond(with_error(message(quorum.VoteResponse, **fields | changes)))


def acknowledge(request: Incoming, **changes: Any) -> None:
    """Respond to a BeginQuorumEpoch or an EndQuorumEpoch request."""
    begins = isinstance(request.body, quorum.BeginQuorumEpochRequest)
    kind = quorum.BeginQuorumEpochResponse if begins else quorum.EndQuorumEpochResponse
    fields = {"leader_id": NODE, "leader_epoch": result_of(request.body).leader_epoch}
    request.respond(with_error(message(kind, **fields | changes)))


class ScriptedQuorum:
    """A quorum of the real node and the scripted voters `others`. With `elects`, these vote for the real node whenever
    it runs. Unless it `is_static`, its voters can change (KIP-853)."""

    def __init__(
        self,
        sandbox: Sandbox,
        others: Sequence[int],
        settings: Settings | None = None,
        limits: dict[str, int] | None = None,
        elects: bool = False,
        is_static: bool = False,
    ) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        self.peers = {node: Peer(sandbox, node) for node in others}
        for peer in self.peers.values():
            peer.handlers[ControllerRegistrationRequest] = lambda request: request.respond(
                ControllerRegistrationResponse()
            )
            if elects:
                peer.handlers[fetch.FetchRequest] = know_no_leader
                peer.handlers[quorum.VoteRequest] = cast_vote
                peer.handlers[quorum.BeginQuorumEpochRequest] = acknowledge
                peer.handlers[quorum.EndQuorumEpochRequest] = acknowledge

        def formatted(directory_id: bytes) -> dict[str, bytes]:
            if is_static:
                return {}
            first = SnapshotId(end=0, epoch=0)
            return {
                snapshots.file_of(first): snapshots.encode(first, voters_with(directory_id, others), DYNAMIC_VOTERS, ())
            }

        voters = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": f"peer0:{QUORUM_PORT}"}
        if is_static:
            addresses = [f"{node}@{host_of(node)}:{QUORUM_PORT}" for node in (NODE, *others)]
            voters = {"controller.quorum.voters": ",".join(addresses)}
        self.node = RealNode(sandbox, {**ONLY_CONTROLLER, **PATIENT, **voters, **(settings or {})}, limits, formatted)
        self.directory_id = self.node.host.identity.directory_id
        self.caller = Caller(self.node)

    @property
    def role(self) -> str:
        """The last role that the real node has logged."""
        return str(self.node.logged(QUORUM_ROLE)[-1]["role"])

    def expect_role(self, role: str, after: str) -> None:
        self.sandbox.sleep(SOON_MS)
        self.sandbox.expect(f"the role after {after}", self.role, role)

    def describe(self) -> Any:
        return result_of(self.caller.call(message(quorum.DescribeQuorumRequest)))

    def announce(self, leader: int, epoch: int) -> None:
        self.caller.expect(message(quorum.BeginQuorumEpochRequest, leader_id=leader, leader_epoch=epoch))

    def crash(self) -> None:
        """Crash and restart the real node. The peers forget its requests."""
        self.node.host.pause(NEVER_MS)
        self.sandbox.sleep(SOON_MS)
        for peer in self.peers.values():
            peer.disconnect()
        self.node.crash()
