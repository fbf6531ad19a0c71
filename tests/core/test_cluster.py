"""Three nodes: one controller, replicas in sync, and what still works when one of them has stopped."""

from functools import partial
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.broker import RACK_AWARE
from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.log.commit.fullness import SPACE_AVAILABLE
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.types import MS
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.membership import FindCoordinatorRequest, HeartbeatRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.core.wire.quorum import (
    AddRaftVoterRequest,
    AddRaftVoterRequestListener,
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    RemoveRaftVoterRequest,
)
from tests.support.exchanges import (
    batch,
    committing,
    creation,
    fetch,
    fetched,
    fetching,
    offset_fetching,
    produced,
    production,
    read_all,
    values,
)
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster

SESSION_MS = 9_000


@pytest.fixture
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def create(cluster: LabCluster, name: str, partitions: int = 1, by: int = 1, **settings: str) -> None:
    request = creation(name, partitions, **settings)
    request.topics[0].replication_factor = 3
    assert cluster.request(by, request).topics[0].error_code == 0


def partitions(cluster: LabCluster, name: str, lab: Lab | None = None) -> list[PartitionImage]:
    """What the committed metadata says of a topic, on any node that is up."""
    lab = lab or next(iter(cluster.labs.values()))
    return lab.node.broker.metadata.image.topics[name].partitions


def state(cluster: LabCluster, name: str, lab: Lab | None = None) -> PartitionImage:
    return partitions(cluster, name, lab)[0]


def write(cluster: LabCluster, name: str, value: bytes) -> Any:
    return produced(cluster.request(state(cluster, name).leader, production(name, batch(value)), 12))


def coordinator(cluster: LabCluster, group: str) -> int:
    answer = cluster.request(next(iter(cluster.labs)), FindCoordinatorRequest(coordinator_keys=(group,)))
    assert answer.coordinators[0].error_code == 0, answer
    return int(answer.coordinators[0].node_id)


def test_a_topic_that_any_node_was_asked_for_can_be_used_on_all(cluster: LabCluster) -> None:
    for node in cluster.labs:
        create(cluster, f"t{node}", 3, by=node)
        for lab in cluster.labs.values():
            assert f"t{node}" in lab.node.broker.topics


def test_an_acked_record_is_on_every_replica(cluster: LabCluster) -> None:
    create(cluster, "t")
    assert write(cluster, "t", b"a").error_code == 0
    logs = [lab.node.broker.replicas.by_partition for lab in cluster.labs.values()]
    assert [replica.log.durable for replicas in logs for replica in replicas.values()] == [1, 1, 1]


def test_no_replica_keeps_what_a_cut_of_committed_records_would_need(cluster: LabCluster) -> None:
    create(cluster, "t")
    for sequence in range(30):
        data = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=sequence)
        assert produced(cluster.request(state(cluster, "t").leader, production("t", data), 12)).error_code == 0
    logs = [lab.node.broker.replicas.by_partition.popitem()[1].log for lab in cluster.labs.values()]
    assert [log.end for log in logs] == [30, 30, 30]
    assert all(len(log.producers._undo) <= 2 for log in logs)


@pytest.mark.parametrize("which", ["leader", "follower"])
def test_acked_records_outlive_any_one_node_and_it_comes_back_in_sync(cluster: LabCluster, which: str) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    dead = state(cluster, "t").leader if which == "leader" else state(cluster, "t").isr[-1]
    cluster.kill(dead)
    assert cluster.run(4 * SESSION_MS, lambda: dead not in state(cluster, "t").isr)
    assert state(cluster, "t").leader in cluster.labs
    assert write(cluster, "t", b"b").error_code == 0

    cluster.up(dead)

    assert cluster.run(SESSION_MS, lambda: len(state(cluster, "t").isr) == 3)
    assert read_all(cluster.client(state(cluster, "t").leader), "t") == [b"a", b"b"]
    cluster.run(1_000)
    ends = {lab.node.broker.replicas.by_log.popitem()[1].log.end for lab in cluster.labs.values()}
    assert ends == {2}


@pytest.mark.parametrize("boot_id", ["boot", ""])
def test_after_all_were_killed_two_of_three_lead_all_if_they_know_that_they_lost_nothing(boot_id: str) -> None:
    """Where a machine cannot tell a kill from a power cut, the last leader has to return."""
    cluster = LabCluster(3, boot_id=boot_id)
    assert cluster.run(10_000, lambda: cluster.ready)
    create(cluster, "t", 3, durability="replicated", min_insync_replicas="2")
    last = partitions(cluster, "t")[0].leader
    for node in (1, 2, 3):
        cluster.kill(node)

    for node in (1, 2, 3):
        if node != last:
            cluster.up(node)

    assert cluster.run(2 * SESSION_MS, lambda: cluster.ready)
    led = cluster.run(
        2 * SESSION_MS, lambda: all(partition.leader in cluster.labs for partition in partitions(cluster, "t"))
    )
    assert led is bool(boot_id)


def test_a_follower_that_stops_fetching_is_given_up_though_its_broker_lives(cluster: LabCluster) -> None:
    create(cluster, "t", 3)
    leader, lost = [node for node in cluster.labs if node != cluster.controller]
    (index,) = [at for at, partition in enumerate(partitions(cluster, "t")) if partition.leader == leader]
    cluster.cut |= {(leader, lost), (lost, leader)}
    client = cluster.client(leader)
    client.send(production("t", batch(b"a"), index, timeout_ms=60_000), 12)

    assert cluster.run(50_000, client.responses_waiting)

    assert produced(client.take()).error_code == 0
    assert lost not in partitions(cluster, "t")[index].isr
    assert lost in cluster.labs[cluster.controller].node.broker.metadata.image.live_brokers()


def test_a_leader_whose_log_is_damaged_hands_over(cluster: LabCluster) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    damaged = state(cluster, "t").leader
    lab = cluster.labs[damaged]
    log = lab.node.broker.topics["t"].leaders[0].log
    lab.feed(ev.Unreadable(log.segments[0].file, 0, "EIO"))

    assert cluster.run(1_000, lambda: state(cluster, "t").leader != damaged)

    assert damaged not in state(cluster, "t").isr
    assert write(cluster, "t", b"b").error_code == 0
    assert read_all(cluster.client(state(cluster, "t").leader), "t") == [b"a", b"b"]


def test_a_new_controller_does_not_fence_its_own_broker(cluster: LabCluster) -> None:
    """It sends no heartbeats to itself, and so must have no session that could end."""
    first = cluster.controller
    cluster.kill(first)
    assert cluster.run(2 * SESSION_MS, lambda: cluster.controller not in (0, first))
    notes = cluster.labs[cluster.controller].notes
    cluster.run(3 * SESSION_MS)
    fenced = [note.fields["broker"] for note in notes if note.text.startswith("broker fenced")]
    assert fenced == [first]


def test_a_killed_broker_is_fenced_before_its_session_ends(cluster: LabCluster) -> None:
    create(cluster, "t", 3)
    dead = next(node for node in cluster.labs if node != cluster.controller)
    cluster.kill(dead)
    parts = cluster.labs[cluster.controller].node.broker.metadata.image.topics["t"].partitions
    assert cluster.run(300, lambda: all(part.leader in cluster.labs and dead not in part.isr for part in parts))


def test_a_running_broker_whose_connections_break_is_not_fenced(cluster: LabCluster) -> None:
    far = next(node for node in cluster.labs if node != cluster.controller)
    cluster.disconnect(far)
    assert not cluster.run(
        2 * SESSION_MS, lambda: any(lab.noted("a node no longer runs") for lab in cluster.labs.values())
    )
    assert len(cluster.labs[far].node.broker.metadata.image.live_brokers()) == 3


def test_offsets_outlive_their_coordinator(cluster: LabCluster) -> None:
    create(cluster, "t")
    first = coordinator(cluster, "g")
    commit = committing("g", "t", 5)
    assert cluster.request(first, commit, 8).topics[0].partitions[0].error_code == 0
    others = [node for node in cluster.labs if node != first]
    assert cluster.request(others[0], commit, 8).topics[0].partitions[0].error_code == ErrorCode.NOT_COORDINATOR

    cluster.kill(first)
    cluster.run(3 * SESSION_MS)

    second = coordinator(cluster, "g")
    assert second != first
    answer = cluster.request(second, offset_fetching("g", "t"), 8)
    assert answer.groups[0].topics[0].partitions[0].committed_offset == 5


def cut_off(cluster: LabCluster, node: int) -> None:
    """From now on a node reaches no other, and clients reach it."""
    cluster.cut |= {pair for other in cluster.labs for pair in ((node, other), (other, node))}


def test_a_coordinator_that_was_replaced_tells_no_old_offsets(cluster: LabCluster) -> None:
    create(cluster, "t")
    first = coordinator(cluster, "g")
    assert cluster.request(first, committing("g", "t", 5), 8).topics[0].partitions[0].error_code == 0
    client = cluster.labs[first].connect()
    cut_off(cluster, first)
    client.send(offset_fetching("g", "t"), 8)
    cluster.run(5_000)
    assert client.responses_waiting() == 0, "it cannot know whether it is still the coordinator"
    assert cluster.run(20_000, client.responses_waiting)
    assert client.take().groups[0].error_code == ErrorCode.NOT_COORDINATOR

    cluster.cut.clear()
    assert cluster.run(2 * SESSION_MS, lambda: len(partitions(cluster, "__consumer_offsets")[0].isr) == 3)
    answer = cluster.request(coordinator(cluster, "g"), offset_fetching("g", "t"), 8)
    assert answer.groups[0].topics[0].partitions[0].committed_offset == 5


def test_a_member_is_not_refused_for_good_by_a_coordinator_that_was_replaced(cluster: LabCluster) -> None:
    first = coordinator(cluster, "g")
    unknown = HeartbeatRequest(group_id="g", generation_id=3, member_id="joined elsewhere")
    assert cluster.request(first, unknown).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    client = cluster.labs[first].connect()
    cut_off(cluster, first)
    client.send(unknown)
    assert cluster.run(20_000, client.responses_waiting)
    assert client.take().error_code == ErrorCode.NOT_COORDINATOR


def test_a_leader_that_was_replaced_does_not_find_a_producer_out_of_order(cluster: LabCluster) -> None:
    """The batches between went to its successor: the producer must be sent there, not be stopped."""
    create(cluster, "t")
    leader = state(cluster, "t").leader
    client = cluster.labs[leader].connect()
    first, third = (batch(b"a", producer_id=7, producer_epoch=0, base_sequence=sequence) for sequence in (0, 2))
    assert produced(cluster.request(leader, production("t", first), 12)).error_code == 0
    assert (
        produced(cluster.request(leader, production("t", third), 12)).error_code
        == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    )
    cut_off(cluster, leader)
    client.send(production("t", third, timeout_ms=30_000), 12)
    assert cluster.run(20_000, client.responses_waiting)
    assert produced(client.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_node_that_stops_hands_over_first(cluster: LabCluster) -> None:
    create(cluster, "t")
    leaver = state(cluster, "t").leader
    write(cluster, "t", b"a")
    lab = cluster.labs[leaver]
    cluster.stop(leaver)
    assert cluster.run(5_000, lambda: lab.halted is not None)
    assert lab.halted == ""
    del cluster.labs[leaver]
    assert state(cluster, "t").leader in cluster.labs
    assert write(cluster, "t", b"b").error_code == 0


def test_a_node_that_stops_writes_nothing_to_what_others_lead_by_now(cluster: LabCluster) -> None:
    create(cluster, "t")
    leaver = state(cluster, "t").leader
    lab = cluster.labs[leaver]
    client = cluster.client(leaver)
    cluster.stop(leaver)
    assert cluster.run(5_000, lambda: state(cluster, "t", lab).leader != leaver)
    assert lab.halted is None
    client.send(production("t", batch(b"lost"), acks=1), 12)
    assert produced(client.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_node_that_is_not_to_hand_over_stops_at_once() -> None:
    cluster = LabCluster(3, controlled_shutdown_enable="false")
    assert cluster.run(10_000, lambda: cluster.ready)
    create(cluster, "t")
    leaver = state(cluster, "t").leader
    cluster.stop(leaver)
    assert cluster.labs.pop(leaver).halted == ""
    assert state(cluster, "t").leader == leaver


def test_without_a_majority_nothing_is_decided_and_afterwards_it_is(cluster: LabCluster) -> None:
    create(cluster, "t")
    gone = [node for node in cluster.labs if node != cluster.controller]
    for node in gone:
        cluster.kill(node)
    (left,) = cluster.labs
    client = cluster.client(left)
    client.send(creation("u"))
    assert not cluster.run(20_000, client.responses_waiting)
    assert "u" not in cluster.labs[left].node.broker.topics
    cluster.up(gone[0])
    assert cluster.run(20_000, client.responses_waiting)
    # The first try had been written, and the new controller commits it; the next one recognises its own topic.
    assert client.take().topics[0].error_code == ErrorCode.NONE
    assert "u" in cluster.labs[left].node.broker.topics


def test_clients_are_told_of_every_live_broker_and_where_partitions_are(cluster: LabCluster) -> None:
    create(cluster, "t", 3)
    answer = cluster.request(2, MetadataRequest(topics=None))
    assert [(broker.node_id, broker.port) for broker in answer.brokers] == [(1, 9091), (2, 9092), (3, 9093)]
    assert answer.controller_id == cluster.controller
    assert sorted(part.leader_id for part in answer.topics[0].partitions) == [1, 2, 3]


def test_a_fenced_broker_is_described_only_on_request(cluster: LabCluster) -> None:
    cluster.kill(3)
    assert cluster.run(4 * SESSION_MS, lambda: 3 not in cluster.labs[1].node.broker.metadata.image.live_brokers())
    assert [broker.broker_id for broker in cluster.request(1, DescribeClusterRequest()).brokers] == [1, 2]
    found = cluster.request(1, DescribeClusterRequest(include_fenced_brokers=True)).brokers
    assert [(broker.broker_id, broker.is_fenced) for broker in found] == [(1, False), (2, False), (3, True)]


def test_any_node_describes_the_quorum(cluster: LabCluster) -> None:
    part = DescribeQuorumRequestPartitionData(partition_index=0)
    request = DescribeQuorumRequest(
        topics=(DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=(part,)),)
    )
    for node in cluster.labs:
        found = cluster.request(node, request).topics[0].partitions[0]
        assert found.leader_id == cluster.controller
        assert sorted(voter.replica_id for voter in found.current_voters) == [1, 2, 3]


def test_nodes_that_all_stop_do_not_wait_for_one_another(cluster: LabCluster) -> None:
    create(cluster, "t")
    for node in list(cluster.labs):
        cluster.stop(node)
    assert cluster.run(6_000, lambda: all(lab.halted == "" for lab in cluster.labs.values()))


def test_a_node_that_missed_a_lot_begins_with_a_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.lab.Limits", partial(Limits, metadata_snapshot_bytes=2_000))
    cluster = LabCluster()
    assert cluster.run(10_000, lambda: cluster.ready)
    create(cluster, "before")
    late = next(node for node in cluster.labs if node != cluster.controller)
    cluster.kill(late)
    for number in range(30):
        create(cluster, f"t{number}", by=cluster.controller)
    starts = [lab.node.broker.metadata.log.start for lab in cluster.labs.values()]
    assert min(starts) > 0

    lab = cluster.up(late)

    assert cluster.run(SESSION_MS, lambda: lab.node.broker.ready)
    assert lab.noted("fetching a metadata snapshot")
    assert cluster.run(SESSION_MS, lambda: len(lab.node.broker.topics) == 31)
    assert len({str(list(lab.node.broker.metadata.image.records())) for lab in cluster.labs.values()}) == 1


def test_controllers_and_brokers_may_be_different_nodes() -> None:
    cluster = LabCluster(4, roles={1: "controller", 2: "broker", 3: "broker", 4: "broker"})
    assert cluster.run(10_000, lambda: cluster.ready)
    assert cluster.controller == 1
    create(cluster, "t", by=2)
    assert sorted(state(cluster, "t", cluster.labs[2]).replicas) == [2, 3, 4]
    answer = cluster.request(3, MetadataRequest(topics=None))
    assert [broker.node_id for broker in answer.brokers] == [2, 3, 4]
    assert answer.controller_id in (2, 3, 4)
    known = cluster.labs[3].node.broker.metadata.image.controllers
    assert [(broker.node_id, broker.endpoints[0].port) for broker in known.values()] == [(1, 9191)]


def voter(cluster: LabCluster, node: int) -> tuple[int, bytes]:
    return node, cluster.labs[node].node.broker.metadata.me.key.directory


def test_a_quorum_of_one_grows_to_three_and_outlives_its_first_node() -> None:
    cluster = LabCluster(3, dynamic=True)
    assert cluster.run(10_000, lambda: cluster.ready)
    create(cluster, "t")
    for node in (2, 3):
        number, directory = voter(cluster, node)
        listener = AddRaftVoterRequestListener(name="CONTROLLER", host="127.0.0.1", port=9190 + node)
        request = AddRaftVoterRequest(
            cluster_id="town", timeout_ms=5_000, voter_id=number, voter_directory_id=directory, listeners=(listener,)
        )
        answer = cluster.request(node, request)
        assert answer.error_code == 0, answer

    cluster.kill(1)

    assert cluster.run(10_000, lambda: cluster.controller in (2, 3))
    create(cluster, "u", by=2)


def test_a_voter_that_is_removed_votes_no_more(cluster: LabCluster) -> None:
    number, directory = voter(cluster, 3)
    request = RemoveRaftVoterRequest(cluster_id="town", voter_id=number, voter_directory_id=directory)
    assert cluster.request(1, request).error_code == ErrorCode.UNSUPPORTED_VERSION, (
        "the voters of this quorum are static"
    )


def test_a_consumer_reads_from_a_follower_what_is_committed_as_soon_as_it_is(cluster: LabCluster) -> None:
    create(cluster, "t")
    follower = next(node for node in cluster.labs if node != state(cluster, "t").leader)
    client = cluster.labs[follower].connect()
    for value in (b"a", b"b"):
        offset = len(read_all(client, "t")) if value == b"b" else 0
        client.send(fetching("t", (0, offset), wait_ms=400), 12)
        cluster.run(300)
        write(cluster, "t", value)
        began = cluster.mono
        assert cluster.run(5, client.responses_waiting), "the leader says at once what is committed"
        assert (values(fetched(client.take())), cluster.mono - began < 5 * MS) == ([value], True)
    assert fetch(client, "t", 0, version=10).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_client_that_is_ahead_of_a_follower_looks_for_the_leader_and_does_not_begin_anew(cluster: LabCluster) -> None:
    create(cluster, "t")
    follower = next(node for node in cluster.labs if node != state(cluster, "t").leader)
    client = cluster.labs[follower].connect()
    assert fetch(client, "t", 5).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_client_that_is_ahead_of_a_leader_that_was_cut_off_does_not_begin_anew(cluster: LabCluster) -> None:
    create(cluster, "t")
    leader = state(cluster, "t").leader
    client = cluster.labs[leader].connect()
    ahead = fetching("t", (0, 5))
    assert fetched(cluster.request(leader, ahead, 12)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE, (
        "its followers confirm it"
    )
    cut_off(cluster, leader)
    assert cluster.labs[leader].node.broker.metadata.has_active_controller
    assert fetched(cluster.request(leader, ahead, 12, ms=1_100)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    cluster.run(20_000)

    another = next(lab for node, lab in cluster.labs.items() if node != leader)
    assert state(cluster, "t", another).leader != leader
    assert fetch(client, "t", 5).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_consumer_is_sent_to_the_replica_in_its_rack() -> None:
    cluster = LabCluster(3, replica_selector_class=RACK_AWARE)
    assert cluster.run(10_000, lambda: cluster.ready)
    create(cluster, "t")
    write(cluster, "t", b"a")
    leader = state(cluster, "t").leader
    brokers = cluster.labs[leader].node.broker.metadata.image.brokers
    for node, known in brokers.items():
        brokers[node] = known._replace(rack=f"rack {node}")
    near = next(node for node in cluster.labs if node != leader)
    client = cluster.labs[leader].connect()
    for rack, sent_to, read in ((near, near, []), (leader, -1, [b"a"])):
        body = fetching("t", (0, 0))
        body.rack_id = f"rack {rack}"
        told = fetched(client.request(body, 12))
        assert (told.preferred_read_replica, values(told)) == (sent_to, read)


@pytest.mark.parametrize("needed", ["1", "3"])
@pytest.mark.parametrize("which", ["leader", "follower"])
def test_a_damaged_log_is_replicated_again(cluster: LabCluster, which: str, needed: str) -> None:
    """Even if all replicas are needed: one that leaves the ISR stays eligible then, until it reports that its log is
    lost."""
    create(cluster, "t", min_insync_replicas=needed)
    write(cluster, "t", b"a")
    known = state(cluster, "t")
    node = known.leader if which == "leader" else next(node_id for node_id in known.isr if node_id != known.leader)
    lab = cluster.labs[node]
    log = next(log for name, log in lab.node.broker.store.logs.items() if not name.startswith("00"))
    lab.feed(ev.Unreadable(log.active.file, 0, "EIO"))
    assert log.quarantined
    assert cluster.run(20_000, lambda: not log.quarantined and node in state(cluster, "t").isr)
    assert write(cluster, "t", b"b").error_code == 0
    assert log.end == 2


def deletion_of(offset: int, timeout_ms: int) -> DeleteRecordsRequest:
    part = DeleteRecordsPartition(partition_index=0, offset=offset)
    return DeleteRecordsRequest(topics=(DeleteRecordsTopic(name="t", partitions=(part,)),), timeout_ms=timeout_ms)


def test_deleted_records_are_gone_from_every_live_replica_when_that_is_told(cluster: LabCluster) -> None:
    create(cluster, "t")
    for value in (b"a", b"b", b"c"):
        write(cluster, "t", value)
    began = cluster.mono
    answer = cluster.request(state(cluster, "t").leader, deletion_of(2, 5_000)).topics[0].partitions[0]
    assert (answer.error_code, answer.low_watermark) == (0, 2)
    logs = [replica.log for lab in cluster.labs.values() for replica in lab.node.broker.replicas.by_log.values()]
    assert [log.start for log in logs] == [2, 2, 2]
    assert cluster.mono - began < 100 * MS, "nobody waits until the followers ask again"


def test_a_replica_that_does_not_delete_is_waited_for_until_its_broker_is_fenced(cluster: LabCluster) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    leader = state(cluster, "t").leader
    lost = next(node for node in cluster.labs if node != leader)
    cluster.cut |= {(leader, lost), (lost, leader)}
    late = cluster.request(leader, deletion_of(1, 300)).topics[0].partitions[0]
    assert (late.error_code, late.low_watermark) == (ErrorCode.REQUEST_TIMED_OUT, 0)
    client = cluster.client(leader)
    client.send(deletion_of(1, 30_000))
    assert not cluster.run(300, client.responses_waiting)
    cluster.kill(lost)
    assert cluster.run(2 * SESSION_MS, client.responses_waiting)
    assert client.take().topics[0].partitions[0].low_watermark == 1


def no_room(effect: ef.Effect) -> str | None:
    """The disk has some for the journal and the metadata only."""
    ordinary = isinstance(effect, ef.Append) and not effect.file.startswith(("journal/", METADATA_LOG))
    return "ENOSPC" if ordinary else None


def test_a_leader_without_room_hands_over_and_is_back_in_sync_when_there_is_some(cluster: LabCluster) -> None:
    create(cluster, "t")
    create(cluster, "alone", 3)
    write(cluster, "t", b"a")
    leader = state(cluster, "t").leader
    lab = cluster.labs[leader]
    lab.fail = no_room

    assert write(cluster, "t", b"lost").error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert cluster.run(1_000, lambda: state(cluster, "t").leader != leader)

    assert leader not in state(cluster, "t").isr
    assert write(cluster, "t", b"b").error_code == 0
    lab.fail = lambda effect: None
    assert cluster.run(7_000, lambda: len(state(cluster, "t").isr) == 3)
    assert cluster.run(30_000, lambda: lab.noted(SPACE_AVAILABLE))
    assert read_all(cluster.client(state(cluster, "t").leader), "t") == [b"a", b"b"]


def test_a_follower_with_a_full_disk_delays_no_produce(cluster: LabCluster) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    full = next(node for node in cluster.labs if node != state(cluster, "t").leader)
    lab = cluster.labs[full]
    lab.fail = no_room
    began = cluster.mono
    assert write(cluster, "t", b"b").error_code == 0
    assert cluster.mono - began < 1_000 * MS
    assert full not in state(cluster, "t").isr


def test_where_no_disk_has_room_leaders_stay_and_records_can_be_read(cluster: LabCluster) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    for lab in cluster.labs.values():
        lab.fail = no_room
        lab.act(lambda now, out, lab=lab: lab.node.store.committer.fullness.begin(now, out))
    cluster.run(3_000)
    leader = state(cluster, "t").leader
    assert leader in cluster.labs
    assert read_all(cluster.client(leader), "t") == [b"a"]


def test_a_node_with_a_full_disk_fetches_metadata_again_but_not_all_the_time(cluster: LabCluster) -> None:
    create(cluster, "t")
    lab = cluster.labs[next(node for node in cluster.labs if node != cluster.controller)]
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    cluster.client(cluster.controller).send(creation("u"))
    cluster.run(1_000)
    assert 0 < sum(note.text.startswith("appends undone") for note in lab.notes) < 100
    lab.fail = lambda effect: None
    assert cluster.run(1_000, lambda: "u" in lab.node.broker.topics)


def test_a_leader_whose_records_no_follower_takes_looks_at_them_and_hands_over(cluster: LabCluster) -> None:
    create(cluster, "t")
    write(cluster, "t", b"a")
    leader, late = state(cluster, "t").leader, state(cluster, "t").isr[-1]
    cluster.kill(late)
    assert cluster.run(SESSION_MS, lambda: late not in state(cluster, "t").isr)
    write(cluster, "t", b"b")
    write(cluster, "t", b"c")
    (file,) = [name for name in cluster.files[leader] if name.endswith(".log") and not name.startswith(METADATA_LOG)]
    cluster.files[leader][file][-1] ^= 1

    cluster.up(late)

    assert cluster.run(SESSION_MS, lambda: len(state(cluster, "t").isr) == 3 and state(cluster, "t").leader != leader)
    for node in cluster.labs:
        assert cluster.files[node][file][-1] == cluster.files[late][file][-1]
    assert read_all(cluster.client(state(cluster, "t").leader), "t") == [b"a", b"b", b"c"]
    refused = [note for note in cluster.labs[late].notes if note.text == "records of the leader not appended"]
    assert len(refused) == 1, "it is said once"
    assert cluster.labs[leader].noted("log quarantined")
