"""This walkthrough adds, removes and updates scripted voters at a real leader of the metadata quorum (KIP-853)."""

from typing import Any, Final

from odradek.core.cluster.introduction import Introduction
from odradek.core.controller.state.era import EraRecord
from odradek.core.errors import ErrorCode
from odradek.core.wire import quorum
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.features import UpdateFeaturesRequest
from odradek.core.wire.structs import encode_struct
from odradek.core.wire.versions import ApiVersionsRequest, SupportedFeatureKey
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.kafka_numbers import CONTROLLER_ENDPOINTS
from odradek.sim.walkthroughs.replication.peers import (
    CLUSTER_ID,
    NODE,
    SOON_MS,
    Caller,
    Incoming,
    Peer,
    api_versions,
    expect_delay,
    expect_error,
    host_of,
    in_turn,
)
from odradek.sim.walkthroughs.replication.quorum_leader import ELECTION_MS, ModelledLeader
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, controller_registration
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    DYNAMIC_VOTERS,
    NO_DIRECTORY,
    acknowledge,
    cast_vote,
    directory_of,
    message,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

OLD_VOTER: Final = 0
"""The scripted voter that is in the quorum from the start."""
NEWCOMER, SECOND_NEWCOMER, THIRD_NEWCOMER = 2, 3, 4
STRANGER: Final = 9
"""A node that never becomes a voter."""
CAUGHT_UP_MS: Final = 3_600_000
"""A newcomer must have caught up within this time."""
FULL_RETRY_MS: Final = 5000
"""The interval at which a node tries a full disk again."""
ADD_TIMEOUT_MS: Final = 400


def _voter_change(kind: type, node: int, **changes: Any) -> Any:
    fields = {
        "voter_id": node,
        "voter_directory_id": directory_of(node),
        "name": "CONTROLLER",
        "host": host_of(node),
        "port": QUORUM_PORT,
        "k_raft_version_feature": quorum.KRaftVersionFeature(max_supported_version=DYNAMIC_VOTERS),
    }
    return message(kind, **fields | changes)


class Newcomer(Peer):
    """A controller that wants to become a voter. `versions` is its response to the leader's check."""

    def __init__(self, sandbox: Sandbox, node: int) -> None:
        super().__init__(sandbox, node)
        self.versions = api_versions()
        self.supports(lowest=0, highest=DYNAMIC_VOTERS)
        self.responds_as(node)
        self.handlers[ApiVersionsRequest] = self._report_versions
        self.handlers[quorum.BeginQuorumEpochRequest] = acknowledge

    def supports(self, lowest: int, highest: int, feature: str = "kraft.version") -> None:
        self.versions.supported_features = (SupportedFeatureKey(name=feature, min_version=lowest, max_version=highest),)

    def responds_as(self, node: int, **changes: Any) -> None:
        fields: dict[str, Any] = {"cluster_id": CLUSTER_ID, "node_id": node, "directory_id": directory_of(node)}
        self.versions.introduction = encode_struct(Introduction(era=EraRecord(), **fields | changes), 0)

    def _report_versions(self, request: Incoming) -> None:
        request.respond(self.versions)


def _refuse_invalid_changes(leader: ModelledLeader) -> None:
    """A change with a wrong cluster, voter, directory, listener, epoch or version leaves the voters as they are."""
    add, remove, update = quorum.AddRaftVoterRequest, quorum.RemoveRaftVoterRequest, quorum.UpdateRaftVoterRequest
    too_new = quorum.KRaftVersionFeature(
        min_supported_version=DYNAMIC_VOTERS + 1, max_supported_version=DYNAMIC_VOTERS + 1
    )
    mistakes: list[tuple[tuple[type, ...], dict[str, Any], ErrorCode]] = [
        ((add, remove, update), {"cluster_id": "other"}, ErrorCode.INCONSISTENT_CLUSTER_ID),
        ((add, remove, update), {"voter_id": -1}, ErrorCode.INVALID_REQUEST),
        ((add, remove, update), {"voter_directory_id": NO_DIRECTORY}, ErrorCode.INVALID_REQUEST),
        ((add, update), {"listeners": ()}, ErrorCode.INVALID_REQUEST),
        ((add,), {"voter_directory_id": directory_of(STRANGER)}, ErrorCode.DUPLICATE_VOTER),
        ((remove, update), {"voter_directory_id": directory_of(STRANGER)}, ErrorCode.VOTER_NOT_FOUND),
        ((remove, update), {"voter_id": STRANGER}, ErrorCode.VOTER_NOT_FOUND),
        ((update,), {"current_leader_epoch": leader.epoch - 1}, ErrorCode.FENCED_LEADER_EPOCH),
        ((update,), {"k_raft_version_feature": quorum.KRaftVersionFeature()}, ErrorCode.INVALID_REQUEST),
        ((update,), {"k_raft_version_feature": too_new}, ErrorCode.INVALID_REQUEST),
        ((update,), {}, ErrorCode.NONE),
    ]
    for kinds, changes, error in mistakes:
        for kind in kinds:
            leader.caller.expect(
                _voter_change(kind, OLD_VOTER, **{"current_leader_epoch": leader.epoch} | changes), error
            )
    leader.compare()


def _refuse_unfit_newcomer(leader: ModelledLeader, newcomer: Newcomer, addition: Any) -> None:
    """A newcomer is not added while it lags, lacks the quorum's version, or does not respond as itself."""
    expect = leader.caller.expect
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)  # It has never fetched.
    leader.fetch(NEWCOMER, offset=0)
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)  # It has not caught up.
    leader.catch_up(NEWCOMER)
    for lowest, highest, feature in ((0, 0, "kraft.version"), (2, 2, "kraft.version"), (0, 1, "other.version")):
        newcomer.supports(lowest, highest, feature)
        expect(addition, ErrorCode.INVALID_REQUEST)
    newcomer.supports(lowest=1, highest=1)
    newcomer.versions.error_code = ErrorCode.UNKNOWN_SERVER_ERROR
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    newcomer.versions.error_code = ErrorCode.NONE
    expect(_voter_change(quorum.AddRaftVoterRequest, NEWCOMER, host="nowhere"), ErrorCode.REQUEST_TIMED_OUT)
    for impostor in ({"node_id": OLD_VOTER}, {"directory_id": directory_of(STRANGER)}, {"is_broker_listener": True}):
        newcomer.responds_as(NEWCOMER, **impostor)
        expect(addition, ErrorCode.REQUEST_TIMED_OUT)
        leader.compare()
    newcomer.responds_as(NEWCOMER)
    leader.sandbox.sleep(BACKOFF_MS)
    leader.compare()


def _follow_a_moved_voter(leader: ModelledLeader, admin: Caller, node: int) -> None:
    """The voter reports a new address, where first another node responds, and then the voter itself."""
    sandbox = leader.sandbox
    new_machine = Newcomer(sandbox, STRANGER)
    update = _voter_change(
        quorum.UpdateRaftVoterRequest, node, current_leader_epoch=leader.epoch, host=host_of(STRANGER)
    )
    for responder, expected_host in ((OLD_VOTER, host_of(node)), (node, host_of(STRANGER))):
        new_machine.responds_as(responder)
        response = admin.expect(update, ErrorCode.REQUEST_TIMED_OUT)
        sandbox.expect("the leader's host in an UpdateRaftVoter response", response.current_leader.host, host_of(NODE))
        sandbox.sleep(SOON_MS)
        hosts = [
            voter.host for voter in admin.expect(DescribeClusterRequest(endpoint_type=CONTROLLER_ENDPOINTS)).brokers
        ]
        sandbox.expect("the addresses of the voters", hosts, [*map(host_of, range(node)), expected_host])
    leader.read_log()
    leader.compare()


def _voters_come_and_go(sandbox: Sandbox) -> None:
    """A controller becomes a voter only if it responds at its address, supports the quorum's version and has caught
    up. A new voter set counts at once, and no other change begins before it is committed. A leader that removes itself
    leads until then, without counting itself (KIP-853)."""
    leader = ModelledLeader(sandbox, (OLD_VOTER,))
    admin = Caller(leader.node)
    removal = _voter_change(quorum.RemoveRaftVoterRequest, OLD_VOTER)

    def begin(request: Any, voters: list[int]) -> None:
        admin.send(request)
        leader.voters = voters
        leader.read_log()
        leader.compare()
        leader.caller.expect(removal, ErrorCode.REQUEST_TIMED_OUT)

    def commit(*nodes: int) -> None:
        for node in nodes:
            admin.expect_waiting("an uncommitted change of the voters")
            leader.catch_up(node)
        expect_error(sandbox, "a committed change of the voters", admin.receive(ms=0), ErrorCode.NONE)

    # A new leader changes no voters before it has committed a record of its epoch.
    leader.catch_up(OLD_VOTER, OLD_VOTER)
    leader.crash()
    leader.begin_epoch()
    first_batches = [batch for batch in leader.log.batches if batch.first in (0, leader.epoch_start)]
    sizes = [batch.end - batch.first for batch in first_batches]
    sandbox.expect("the records that begin two epochs, the first with the version and the voters", sizes, [3, 1])
    admin.expect(removal, ErrorCode.REQUEST_TIMED_OUT)
    leader.catch_up(OLD_VOTER, OLD_VOTER)
    _refuse_invalid_changes(leader)
    addition = _voter_change(quorum.AddRaftVoterRequest, NEWCOMER)
    _refuse_unfit_newcomer(leader, Newcomer(sandbox, NEWCOMER), addition)
    # The newcomer counts at once, so either scripted voter completes the majority.
    begin(addition, [OLD_VOTER, NODE, NEWCOMER])
    commit(sandbox.rng.choice((OLD_VOTER, NEWCOMER)))

    # With `ack_when_committed`, an addition that is not committed times out. Without, it is answered at once.
    for node, waits in ((SECOND_NEWCOMER, True), (THIRD_NEWCOMER, False)):
        Newcomer(sandbox, node)
        leader.catch_up(node)
        sent_ms = sandbox.now_ms
        begin(
            _voter_change(quorum.AddRaftVoterRequest, node, timeout_ms=ADD_TIMEOUT_MS, ack_when_committed=waits),
            [*leader.voters, node],
        )
        error = ErrorCode.REQUEST_TIMED_OUT if waits else ErrorCode.NONE
        expect_error(sandbox, "an addition that is not committed", admin.receive(), error)
        expect_delay(sandbox, "the response to AddRaftVoter", sent_ms, ADD_TIMEOUT_MS if waits else SOON_MS)
        leader.catch_up(OLD_VOTER, node)

    _follow_a_moved_voter(leader, admin, THIRD_NEWCOMER)
    leader.catch_up(OLD_VOTER, NEWCOMER)
    # A removed voter no longer counts, so its fetch does not commit its removal.
    begin(_voter_change(quorum.RemoveRaftVoterRequest, THIRD_NEWCOMER), [OLD_VOTER, NODE, NEWCOMER, SECOND_NEWCOMER])
    commit(THIRD_NEWCOMER, NEWCOMER, SECOND_NEWCOMER)
    # A leader that removes itself resigns when the others have committed that, and does not run again.
    begin(
        _voter_change(quorum.RemoveRaftVoterRequest, NODE, voter_directory_id=leader.directory_id),
        [OLD_VOTER, NEWCOMER, SECOND_NEWCOMER],
    )
    leader.catch_up(NEWCOMER)
    del leader.peers[OLD_VOTER].handlers[quorum.EndQuorumEpochRequest]
    leader.caller.call(leader.fetch_at(SECOND_NEWCOMER, leader.log.end))
    expect_error(sandbox, "the removal of the leader", admin.receive(SOON_MS), ErrorCode.NONE)
    acknowledge(leader.peers[OLD_VOTER].take(quorum.EndQuorumEpochRequest, SOON_MS))
    admin.expect(removal, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    del leader.peers[OLD_VOTER].handlers[quorum.VoteRequest]
    leader.peers[OLD_VOTER].expect_none(quorum.VoteRequest, 5 * ELECTION_MS)


def _voter_changes_fail_cleanly(sandbox: Sandbox) -> None:
    """A change leaves the voters as they were if the newcomer responds too late or caught up an hour ago, or if the
    leader's disk is full. A leader that learns of a later epoch fails the change that is in progress."""
    leader = ModelledLeader(sandbox, (OLD_VOTER,))
    newcomer = Newcomer(sandbox, NEWCOMER)
    admin = Caller(leader.node)
    addition = _voter_change(quorum.AddRaftVoterRequest, NEWCOMER, timeout_ms=300)
    leader.catch_up(OLD_VOTER, OLD_VOTER, OLD_VOTER, NEWCOMER)
    # A newcomer that caught up too long ago is not added.
    sandbox.sleep(CAUGHT_UP_MS)
    admin.expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    leader.catch_up(NEWCOMER)
    # Neither is one whose ApiVersions response comes after the request's timeout.
    usual = newcomer.handlers.pop(ApiVersionsRequest)
    admin.expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    newcomer.handlers[ApiVersionsRequest] = usual
    usual(newcomer.take(ApiVersionsRequest))
    sandbox.sleep(SOON_MS)
    leader.compare()

    # A change that does not fit on the disk is taken back.
    host = leader.node.host
    host.disk.capacity = 0
    for request in (addition, addition, _voter_change(quorum.RemoveRaftVoterRequest, OLD_VOTER)):
        admin.expect(request, ErrorCode.KAFKA_STORAGE_ERROR)
        leader.compare()
    host.disk.capacity = host.capacity
    sandbox.sleep(3 * FULL_RETRY_MS)
    # A later epoch fails the change that waits for its commit.
    admin.send(addition)
    admin.expect_waiting("an uncommitted change of the voters")
    leader.announce(OLD_VOTER, leader.epoch + 1)
    expect_error(sandbox, "a change under a replaced leader", admin.receive(SOON_MS), ErrorCode.NOT_LEADER_OR_FOLLOWER)


def _removed_leader_runs_again(sandbox: Sandbox) -> None:
    """A leader that crashes before its removal is committed may have the only copy of that record. So it runs again,
    and resigns when it has committed it."""
    leader = ModelledLeader(sandbox, (OLD_VOTER,))
    leader.catch_up(OLD_VOTER, OLD_VOTER)
    Caller(leader.node).send(_voter_change(quorum.RemoveRaftVoterRequest, NODE, voter_directory_id=leader.directory_id))
    leader.voters = [OLD_VOTER]
    leader.read_log()
    leader.crash()
    leader.begin_epoch()
    leader.compare()
    leader.caller.call(leader.fetch_at(OLD_VOTER, leader.log.end))
    leader.expect_role("Resigned", "the commit of its removal")


def _static_voters_stay(sandbox: Sandbox) -> None:
    """Voters that the settings name cannot change, and count whatever their directory ids are. No feature rises while
    one of them is not registered. A response to BeginQuorumEpoch can end the leadership."""
    late_voter = 2  # This voter is the last to register.
    leader = ModelledLeader(sandbox, (OLD_VOTER, late_voter), is_static=True)
    admin = Caller(leader.node)

    def commit(request: Any) -> None:
        admin.send(request)
        leader.read_log()
        leader.catch_up(sandbox.rng.choice((OLD_VOTER, late_voter)))
        expect_error(sandbox, type(request).__name__, admin.receive(), ErrorCode.NONE)
        leader.compare()

    leader.catch_up(OLD_VOTER, OLD_VOTER)
    admin.expect(_voter_change(quorum.RemoveRaftVoterRequest, OLD_VOTER), ErrorCode.UNSUPPORTED_VERSION)
    # The only broker comes to support a feature, but its level rises only when the last voter has registered.
    broker = ScriptedBroker(leader.node, OLD_VOTER)
    for highest in (0, 1):
        broker.features["group.version"] = (0, highest)
        commit(broker.registration())
    unchanged, raised = (
        message(UpdateFeaturesRequest, feature="group.version", max_version_level=level) for level in (0, 1)
    )
    admin.expect(unchanged)
    admin.expect(raised, ErrorCode.INVALID_UPDATE_VERSION)
    commit(controller_registration(late_voter))
    commit(raised)

    # A candidate names the end of its log in the pre-vote and in the vote. A later leader deposes it.
    voter = leader.peers[late_voter]
    del voter.handlers[quorum.VoteRequest], voter.handlers[quorum.BeginQuorumEpochRequest]
    leader.crash()
    for _ in range(2):
        request = voter.take(quorum.VoteRequest)
        shown = result_of(request.body)
        sandbox.expect(
            "the log of a candidate", (shown.last_offset, shown.last_offset_epoch), (leader.log.end, leader.epoch)
        )
        cast_vote(request)
    acknowledge(voter.take(quorum.BeginQuorumEpochRequest), leader_id=late_voter, leader_epoch=99)
    leader.expect_role("Follower", "a response that names a later leader")


def _conversion_stores_tested_addresses(sandbox: Sandbox) -> None:
    """Each fixed voter has its own name as `localhost` in its list. The conversion stores the names that the other
    nodes use, so that they can still reach the leader of that time."""
    cluster = SandboxCluster(sandbox, name="fixed", nodes=3)
    cluster.stop()
    for own in cluster.hosts:
        names = ["localhost" if name == own else name for name in cluster.hosts]
        voters = ",".join(f"{node}@{name}:{QUORUM_PORT}" for node, name in enumerate(names, 1))
        cluster.reconfigure({"controller.quorum.voters": voters}, own)
    cluster.start()
    metadata = {name: node.broker.metadata for name, node in cluster.running.items()}
    leader = next(name for name in metadata if metadata[name].controller is not None)
    conversion = message(UpdateFeaturesRequest, feature="kraft.version", max_version_level=DYNAMIC_VOTERS)
    Caller(cluster, name=leader).expect(conversion)
    raft = metadata[leader].raft
    assert raft is not None
    stored = [voter.endpoints[0].host for voter in raft.voters.voters]
    sandbox.expect("the addresses of the converted voters", stored, list(cluster.hosts))


def voters_change_one_at_a_time(sandbox: Sandbox) -> None:
    """The voters change only by one committed step after another, and only in a quorum that can change."""
    in_turn(
        sandbox,
        _voters_come_and_go,
        _voter_changes_fail_cleanly,
        _removed_leader_runs_again,
        _static_voters_stay,
        _conversion_stores_tested_addresses,
    )
