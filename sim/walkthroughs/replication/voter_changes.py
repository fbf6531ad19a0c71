"""This walkthrough adds, removes and updates scripted voters at a real leader of the metadata quorum (KIP-853)."""

from typing import Any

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
from odradek.sim.walkthroughs.replication.quorum_leader import ModelledLeader
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, controller_registration
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    NO_DIRECTORY,
    acknowledge,
    cast_vote,
    directory_of,
    message,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox


def _voter_change(kind: type, node: int, **changes: Any) -> Any:
    fields = {
        "voter_id": node,
        "voter_directory_id": directory_of(node),
        "name": "CONTROLLER",
        "host": host_of(node),
        "port": QUORUM_PORT,
        "k_raft_version_feature": quorum.KRaftVersionFeature(max_supported_version=1),
    }
    return message(kind, **fields | changes)


class Newcomer(Peer):
    """A controller that wants to become a voter. `versions` is its response to the leader's check."""

    def __init__(self, sandbox: Sandbox, node: int) -> None:
        super().__init__(sandbox, node)
        self.versions = api_versions()
        self.supports(0, 1)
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
    add, remove, update = quorum.AddRaftVoterRequest, quorum.RemoveRaftVoterRequest, quorum.UpdateRaftVoterRequest
    too_new = quorum.KRaftVersionFeature(min_supported_version=2, max_supported_version=2)
    mistakes: list[tuple[tuple[type, ...], dict[str, Any], ErrorCode]] = [
        ((add, remove, update), {"cluster_id": "other"}, ErrorCode.INCONSISTENT_CLUSTER_ID),
        ((add, remove, update), {"voter_id": -1}, ErrorCode.INVALID_REQUEST),
        ((add, remove, update), {"voter_directory_id": NO_DIRECTORY}, ErrorCode.INVALID_REQUEST),
        ((add, update), {"listeners": ()}, ErrorCode.INVALID_REQUEST),
        ((add,), {"voter_directory_id": directory_of(9)}, ErrorCode.DUPLICATE_VOTER),
        ((remove, update), {"voter_directory_id": directory_of(9)}, ErrorCode.VOTER_NOT_FOUND),
        ((remove, update), {"voter_id": 9}, ErrorCode.VOTER_NOT_FOUND),
        ((update,), {"current_leader_epoch": leader.epoch - 1}, ErrorCode.FENCED_LEADER_EPOCH),
        ((update,), {"k_raft_version_feature": quorum.KRaftVersionFeature()}, ErrorCode.INVALID_REQUEST),
        ((update,), {"k_raft_version_feature": too_new}, ErrorCode.INVALID_REQUEST),
        ((update,), {}, ErrorCode.NONE),
    ]
    for kinds, changes, error in mistakes:
        for kind in kinds:
            leader.caller.expect(_voter_change(kind, 0, **{"current_leader_epoch": leader.epoch} | changes), error)
    leader.compare()


def _refuse_unfit_newcomer(leader: ModelledLeader, newcomer: Newcomer, addition: Any) -> None:
    expect = leader.caller.expect
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)  # It has never fetched.
    leader.fetch(2, 0)
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)  # It has not caught up.
    leader.catch_up(2)
    for lowest, highest, feature in ((0, 0, "kraft.version"), (2, 2, "kraft.version"), (0, 1, "other.version")):
        newcomer.supports(lowest, highest, feature)
        expect(addition, ErrorCode.INVALID_REQUEST)
    newcomer.supports(1, 1)
    newcomer.versions.error_code = ErrorCode.UNKNOWN_SERVER_ERROR
    expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    newcomer.versions.error_code = ErrorCode.NONE
    expect(_voter_change(quorum.AddRaftVoterRequest, 2, host="nowhere"), ErrorCode.REQUEST_TIMED_OUT)
    for impostor in ({"node_id": 0}, {"directory_id": directory_of(9)}, {"is_broker_listener": True}):
        newcomer.responds_as(2, **impostor)
        expect(addition, ErrorCode.REQUEST_TIMED_OUT)
        leader.compare()
    newcomer.responds_as(2)
    leader.sandbox.sleep(BACKOFF_MS)
    leader.compare()


def _follow_a_moved_voter(leader: ModelledLeader, admin: Caller, node: int) -> None:
    """The voter reports a new address, where first another node responds, and then the voter itself."""
    sandbox = leader.sandbox
    new_machine = Newcomer(sandbox, 9)
    update = _voter_change(quorum.UpdateRaftVoterRequest, node, current_leader_epoch=leader.epoch, host=host_of(9))
    for responder, expected_host in ((0, host_of(node)), (node, host_of(9))):
        new_machine.responds_as(responder)
        response = admin.expect(update, ErrorCode.REQUEST_TIMED_OUT)
        sandbox.expect("the leader's host in an UpdateRaftVoter response", response.current_leader.host, host_of(NODE))
        sandbox.sleep(SOON_MS)
        hosts = [voter.host for voter in admin.expect(DescribeClusterRequest(endpoint_type=2)).brokers]
        sandbox.expect("the addresses of the voters", hosts, [*map(host_of, range(node)), expected_host])
    leader.read_log()
    leader.compare()


def _voters_come_and_go(sandbox: Sandbox) -> None:
    """A controller becomes a voter only if it responds at its address, supports the quorum's version and has caught
    up. A new voter set counts at once, and no other change begins before it is committed. A leader that removes itself
    leads until then, without counting itself (KIP-853)."""
    leader = ModelledLeader(sandbox, (0,))
    admin = Caller(leader.node)
    removal = _voter_change(quorum.RemoveRaftVoterRequest, 0)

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
        expect_error(sandbox, "a committed change of the voters", admin.receive(0), ErrorCode.NONE)

    leader.catch_up(0, 0)
    leader.crash()
    leader.begin_epoch()
    first_batches = [batch for batch in leader.log.batches if batch.first in (0, leader.epoch_start)]
    sizes = [batch.end - batch.first for batch in first_batches]
    sandbox.expect("the records that begin two epochs, the first with the version and the voters", sizes, [3, 1])
    admin.expect(removal, ErrorCode.REQUEST_TIMED_OUT)
    leader.catch_up(0, 0)
    _refuse_invalid_changes(leader)
    addition = _voter_change(quorum.AddRaftVoterRequest, 2)
    _refuse_unfit_newcomer(leader, Newcomer(sandbox, 2), addition)
    begin(addition, [0, 1, 2])
    commit(sandbox.rng.choice((0, 2)))

    for node, waits in ((3, True), (4, False)):
        Newcomer(sandbox, node)
        leader.catch_up(node)
        sent_ms = sandbox.now_ms
        begin(
            _voter_change(quorum.AddRaftVoterRequest, node, timeout_ms=400, ack_when_committed=waits),
            [*leader.voters, node],
        )
        error = ErrorCode.REQUEST_TIMED_OUT if waits else ErrorCode.NONE
        expect_error(sandbox, "an addition that is not committed", admin.receive(), error)
        expect_delay(sandbox, "the response to AddRaftVoter", sent_ms, 400 if waits else SOON_MS)
        leader.catch_up(0, node)

    _follow_a_moved_voter(leader, admin, 4)
    leader.catch_up(0, 2)
    begin(_voter_change(quorum.RemoveRaftVoterRequest, 4), [0, 1, 2, 3])
    commit(4, 2, 3)
    begin(_voter_change(quorum.RemoveRaftVoterRequest, NODE, voter_directory_id=leader.directory_id), [0, 2, 3])
    leader.catch_up(2)
    del leader.peers[0].handlers[quorum.EndQuorumEpochRequest]
    leader.caller.call(leader.fetch_at(3, leader.log.end))
    expect_error(sandbox, "the removal of the leader", admin.receive(SOON_MS), ErrorCode.NONE)
    acknowledge(leader.peers[0].take(quorum.EndQuorumEpochRequest, SOON_MS))
    admin.expect(removal, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    del leader.peers[0].handlers[quorum.VoteRequest]
    leader.peers[0].expect_none(quorum.VoteRequest, 1000)


def _voter_changes_fail_cleanly(sandbox: Sandbox) -> None:
    """A change leaves the voters as they were if the newcomer responds too late or caught up an hour ago, or if the
    leader's disk is full. A leader that learns of a later epoch fails the change that is in progress."""
    leader = ModelledLeader(sandbox, (0,))
    newcomer = Newcomer(sandbox, 2)
    admin = Caller(leader.node)
    addition = _voter_change(quorum.AddRaftVoterRequest, 2, timeout_ms=300)
    leader.catch_up(0, 0, 0, 2)
    sandbox.sleep(3_600_000)
    admin.expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    leader.catch_up(2)
    usual = newcomer.handlers.pop(ApiVersionsRequest)
    admin.expect(addition, ErrorCode.REQUEST_TIMED_OUT)
    newcomer.handlers[ApiVersionsRequest] = usual
    usual(newcomer.take(ApiVersionsRequest))
    sandbox.sleep(SOON_MS)
    leader.compare()

    host = leader.node.host
    host.disk.capacity = 0
    for request in (addition, addition, _voter_change(quorum.RemoveRaftVoterRequest, 0)):
        admin.expect(request, ErrorCode.KAFKA_STORAGE_ERROR)
        leader.compare()
    host.disk.capacity = host.capacity
    sandbox.sleep(15_000)
    admin.send(addition)
    admin.expect_waiting("an uncommitted change of the voters")
    leader.announce(0, leader.epoch + 1)
    expect_error(sandbox, "a change under a replaced leader", admin.receive(SOON_MS), ErrorCode.NOT_LEADER_OR_FOLLOWER)


def _removed_leader_runs_again(sandbox: Sandbox) -> None:
    """A leader that crashes before its removal is committed may have the only copy of that record. So it runs again,
    and resigns when it has committed it."""
    leader = ModelledLeader(sandbox, (0,))
    leader.catch_up(0, 0)
    Caller(leader.node).send(_voter_change(quorum.RemoveRaftVoterRequest, NODE, voter_directory_id=leader.directory_id))
    leader.voters = [0]
    leader.read_log()
    leader.crash()
    leader.begin_epoch()
    leader.compare()
    leader.caller.call(leader.fetch_at(0, leader.log.end))
    leader.expect_role("Resigned", "the commit of its removal")


def _static_voters_stay(sandbox: Sandbox) -> None:
    """Voters that the settings name cannot change, and count whatever their directory ids are. No feature rises while
    one of them is not registered. A response to BeginQuorumEpoch can end the leadership."""
    leader = ModelledLeader(sandbox, (0, 2), is_static=True)
    admin = Caller(leader.node)

    def commit(request: Any) -> None:
        admin.send(request)
        leader.read_log()
        leader.catch_up(sandbox.rng.choice((0, 2)))
        expect_error(sandbox, type(request).__name__, admin.receive(), ErrorCode.NONE)
        leader.compare()

    leader.catch_up(0, 0)
    admin.expect(_voter_change(quorum.RemoveRaftVoterRequest, 0), ErrorCode.UNSUPPORTED_VERSION)
    broker = ScriptedBroker(leader.node, 0)
    for highest in (0, 1):
        broker.features["group.version"] = (0, highest)
        commit(broker.registration())
    unchanged, raised = (
        message(UpdateFeaturesRequest, feature="group.version", max_version_level=level) for level in (0, 1)
    )
    admin.expect(unchanged)
    admin.expect(raised, ErrorCode.INVALID_UPDATE_VERSION)
    commit(controller_registration(2))
    commit(raised)

    voter = leader.peers[2]
    del voter.handlers[quorum.VoteRequest], voter.handlers[quorum.BeginQuorumEpochRequest]
    leader.crash()
    for _ in range(2):
        request = voter.take(quorum.VoteRequest)
        shown = result_of(request.body)
        sandbox.expect(
            "the log of a candidate", (shown.last_offset, shown.last_offset_epoch), (leader.log.end, leader.epoch)
        )
        cast_vote(request)
    acknowledge(voter.take(quorum.BeginQuorumEpochRequest), leader_id=2, leader_epoch=99)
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
    conversion = message(UpdateFeaturesRequest, feature="kraft.version", max_version_level=1)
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
