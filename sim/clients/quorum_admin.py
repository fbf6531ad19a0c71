"""This module simulates an admin client that adds and removes voters of the quorum, and replaces voters that have lost
their disks.

A change may take effect long after its request timed out. So until the last disk is lost (the option `free_ms`), only
lost voters are removed. For the same reason, a voter whose addition was requested and whose disk is lost counts as one
that may still be added.

The client sends its requests to brokers, which forward them, or to the controllers (the option `direct`, KIP-919).
With the option `converts`, the voters are fixed until the client has raised `kraft.version`.

Invariant: whatever the outcome of requests without a response, the live voters are a majority. At the end every node is
a voter.
"""

from collections.abc import Callable, Generator, Mapping
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.core.wire.quorum import (
    AddRaftVoterRequest,
    AddRaftVoterRequestListener,
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    RemoveRaftVoterRequest,
)
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

EXPECTED_ERRORS: Final = RETRIABLE | {ErrorCode.DUPLICATE_VOTER, ErrorCode.VOTER_NOT_FOUND}
"""The expected errors of a change of voters: the request must go to another node, or the change was already made."""
NOT_THE_LEADER: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_CONTROLLER)

DESCRIBE_QUORUM: Final = DescribeQuorumRequest(
    topics=(
        DescribeQuorumRequestTopicData(
            topic_name="__cluster_metadata", partitions=(DescribeQuorumRequestPartitionData(),)
        ),
    )
)

CONVERSION: Final = UpdateFeaturesRequest(
    feature_updates=(FeatureUpdateKey(feature="kraft.version", max_version_level=1),)
)

DESCRIBE_MS: Final = 1500
CHANGE_MS: Final = 5000
"""The timeout of a request."""

Voters = dict[int, bytes]
"""The directory id of each voter, by its node id."""


class QuorumAdmin:
    """This client changes the set of voters, and tracks the changes whose outcome is unknown."""

    def __init__(self, client: Client, disks: Callable[[], Mapping[str, bytes]]) -> None:
        self.client = client
        self.disks = disks
        """Returns the current directory id of each machine, by its name."""
        self.ids = {name: number for number, name in enumerate(client.nodes, 1)}
        self.requested_voters: dict[tuple[int, bytes], None] = {}
        """All voters whose addition was ever requested."""
        self.leader = ""
        """The reported leader, if the client talks to controllers directly."""
        self.removals_in_doubt = 0
        """The number of removals of voters that were not confirmed, and may still take effect."""

    @property
    def living(self) -> Voters:
        """The current directory id of each node, by node id."""
        return {self.ids[name]: disk for name, disk in self.disks().items()}

    def request(self, body: Any, timeout_ms: int) -> Generator[ClientOperation, Any, Any]:
        """Send a request to a broker or, with `direct`, to a controller. Returns the response, or None if none came."""
        client = self.client
        if not client.plan.options["direct"]:
            return (yield from client.request(body, timeout_ms))
        node, self.leader = self.leader or chosen(client.rng, client.nodes), ""
        if not (yield from client.reached(node)):
            yield client.pause()
            return None
        response = yield from client.request(body, timeout_ms, at=node)
        if response is not None and response.error_code not in NOT_THE_LEADER:
            self.leader = node
        return response

    def describe(self) -> Generator[ClientOperation, Any, Voters | None]:
        """Return the current voters, or None if the node does not report them."""
        response = yield from self.request(DESCRIBE_QUORUM, DESCRIBE_MS)
        part = None if response is None or response.error_code else response.topics[0].partitions[0]
        if part is not None and part.error_code:
            self.leader = dict(enumerate(self.client.nodes, 1)).get(part.leader_id, "")
        if part is None or part.error_code:
            return None
        return {voter.replica_id: bytes(voter.replica_directory_id) for voter in part.current_voters}

    def convert(self) -> Generator[ClientOperation, Any]:
        """Request the conversion of the fixed voters until it is confirmed. It is refused while a voter is down."""
        self.client.activity = "converting the fixed voters"
        while (response := (yield from self.request(CONVERSION, CHANGE_MS))) is None or response.error_code:
            if response is not None and response.error_code not in RETRIABLE | {ErrorCode.INVALID_UPDATE_VERSION}:
                raise Violation("VoterChangeGranted", f"the conversion: {ErrorCode(response.error_code).name}")
            yield self.client.pause()
        self.client.world.count("voters converted")

    def change(self, voters: Voters) -> Generator[ClientOperation, Any]:
        """Make one change of the quorum's voters: remove a voter that has lost its disk, add a node that is not a
        voter, or else remove a voter that the quorum can spare."""
        living, rng = self.living, self.client.rng
        lost = [node for node, disk in voters.items() if living[node] != disk]
        missing = [node for node in living if node not in voters]
        if lost:
            yield from self.remove(lost[0], voters[lost[0]])
        elif missing and (self.client.final or rng.random() < 0.6):
            yield from self.add(chosen(rng, missing))
        elif not self.client.final and self.dispensable(voters):
            node = chosen(rng, sorted(voters))
            yield from self.remove(node, voters[node])

    def complete(self, voters: Voters) -> Generator[ClientOperation, Any]:
        """Make one change towards a quorum in which every node votes with its present disk."""
        node = next(node for node, disk in self.living.items() if voters.get(node) != disk)
        yield from self.remove(node, voters[node]) if node in voters else self.add(node)

    def dispensable(self, voters: Voters) -> bool:
        """Return whether the quorum would keep a live majority if any one of these voters, which all have their disks,
        were removed. It is always False before the time in the option `free_ms`, until which disks may be lost."""
        if self.client.world.plan_clock.now < self.client.plan.options["free_ms"] * MS:
            return False
        living = self.living
        lost_voters = {node for node, disk in self.requested_voters if living[node] != disk}
        if self.client.plan.options.get("converts") and len(voters) - self.removals_in_doubt <= 2:
            return False  # The only voter does not start while its settings still name fixed ones.
        return len(voters) > 1 and (not lost_voters or len(voters) - 1 - self.removals_in_doubt > len(lost_voters))

    def add(self, node: int) -> Generator[ClientOperation, Any]:
        name = self.client.net.names.address_of(self.client.nodes[node - 1])
        disk = self.living[node]
        self.requested_voters[node, disk] = None
        listeners = [AddRaftVoterRequestListener(name="CONTROLLER", host=name, port=QUORUM_PORT)]
        if self.client.rng.random() < 0.5:  # Its address changed: the voter will report that (UpdateRaftVoter).
            listeners.append(AddRaftVoterRequestListener(name="FORMER", host=name, port=QUORUM_PORT + 1))
        request = AddRaftVoterRequest(
            timeout_ms=CHANGE_MS,
            voter_id=node,
            voter_directory_id=disk,
            listeners=tuple(listeners),
            ack_when_committed=self.client.rng.random() < 0.5,
        )
        yield from self.request_change(request, f"node {node} is to vote", "voters added")

    def remove(self, node: int, disk: bytes) -> Generator[ClientOperation, Any]:
        request = RemoveRaftVoterRequest(cluster_id=None, voter_id=node, voter_directory_id=disk)
        confirmed = yield from self.request_change(request, f"node {node} is to vote no more", "voters removed")
        self.removals_in_doubt += not confirmed

    def request_change(self, request: Any, what: str, done: str) -> Generator[ClientOperation, Any, bool]:
        """Request a change of the voters, and return whether it was confirmed. `what` describes the change, and `done`
        names the counter of successes."""
        self.client.activity = what
        response = yield from self.request(request, CHANGE_MS)
        if response is None:
            return False
        self.client.world.count(done, response.error_code == 0)
        if response.error_code and response.error_code not in EXPECTED_ERRORS:
            why = f"{ErrorCode(response.error_code).name} {response.error_message}"
            raise Violation("VoterChangeGranted", f"{what}: {why}")
        return bool(response.error_code == 0)


def change_voters(client: Client, disks: Callable[[], Mapping[str, bytes]]) -> Program:
    """Describe the quorum `ops` times, mostly followed by a change; then make every node a voter."""
    admin = QuorumAdmin(client, disks)
    if client.plan.options.get("converts"):
        yield from admin.convert()
    while client.more() and not client.final:
        voters = yield from admin.describe()
        if voters is not None:
            yield from admin.change(voters)
        client.world.count("client operations")
        yield client.gap()
    while True:
        voters = yield from admin.describe()
        if voters == admin.living:
            return
        if voters is not None:
            yield from admin.change(voters)
        client.activity = f"waiting for all nodes to vote: {sorted(voters or ())} do"
        yield client.pause()
