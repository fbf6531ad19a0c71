"""Three nodes: one controller, replicas in sync, and what still works when one of them has stopped."""

from functools import partial
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.broker import RACK_AWARE
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.log.fullness import SPACE_AVAILABLE
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.quorum.image import PartitionImage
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
def town() -> LabCluster:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    return town


def create(town: LabCluster, name: str, partitions: int = 1, by: int = 1, **settings: str) -> None:
    request = creation(name, partitions, **settings)
    request.topics[0].replication_factor = 3
    assert town.request(by, request).topics[0].error_code == 0


def partitions(town: LabCluster, name: str, lab: Lab | None = None) -> list[PartitionImage]:
    """What the committed metadata says of a topic, on any node that is up."""
    lab = lab or next(iter(town.labs.values()))
    return lab.node.broker.metadata.image.topics[name].partitions


def state(town: LabCluster, name: str, lab: Lab | None = None) -> PartitionImage:
    return partitions(town, name, lab)[0]


def write(town: LabCluster, name: str, value: bytes) -> Any:
    return produced(town.request(state(town, name).leader, production(name, batch(value)), 12))


def coordinator(town: LabCluster, group: str) -> int:
    answer = town.request(next(iter(town.labs)), FindCoordinatorRequest(coordinator_keys=(group,)))
    assert answer.coordinators[0].error_code == 0, answer
    return int(answer.coordinators[0].node_id)


def test_a_topic_that_any_node_was_asked_for_can_be_used_on_all(town: LabCluster) -> None:
    for node in town.labs:
        create(town, f"t{node}", 3, by=node)
        for lab in town.labs.values():
            assert f"t{node}" in lab.node.broker.topics


def test_an_acked_record_is_on_every_replica(town: LabCluster) -> None:
    create(town, "t")
    assert write(town, "t", b"a").error_code == 0
    logs = [lab.node.broker.replicas.by_partition for lab in town.labs.values()]
    assert [replica.log.durable for replicas in logs for replica in replicas.values()] == [1, 1, 1]


def test_no_replica_keeps_what_a_cut_of_committed_records_would_need(town: LabCluster) -> None:
    create(town, "t")
    for sequence in range(30):
        data = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=sequence)
        assert produced(town.request(state(town, "t").leader, production("t", data), 12)).error_code == 0
    logs = [lab.node.broker.replicas.by_partition.popitem()[1].log for lab in town.labs.values()]
    assert [log.end for log in logs] == [30, 30, 30]
    assert all(len(log.producers._undo) <= 2 for log in logs)


@pytest.mark.parametrize("which", ["leader", "follower"])
def test_acked_records_outlive_any_one_node_and_it_comes_back_in_sync(town: LabCluster, which: str) -> None:
    create(town, "t")
    write(town, "t", b"a")
    dead = state(town, "t").leader if which == "leader" else state(town, "t").isr[-1]
    town.kill(dead)
    assert town.run(4 * SESSION_MS, lambda: dead not in state(town, "t").isr)
    assert state(town, "t").leader in town.labs
    assert write(town, "t", b"b").error_code == 0

    town.up(dead)

    assert town.run(SESSION_MS, lambda: len(state(town, "t").isr) == 3)
    assert read_all(town.client(state(town, "t").leader), "t") == [b"a", b"b"]
    town.run(1_000)
    ends = {lab.node.broker.replicas.by_log.popitem()[1].log.end for lab in town.labs.values()}
    assert ends == {2}


@pytest.mark.parametrize("boot_id", ["boot", ""])
def test_after_all_were_killed_two_of_three_lead_all_if_they_know_that_they_lost_nothing(boot_id: str) -> None:
    """Where a machine cannot tell a kill from a power cut, the last leader has to return."""
    town = LabCluster(3, boot_id=boot_id)
    assert town.run(10_000, lambda: town.ready)
    create(town, "t", 3, durability="replicated", min_insync_replicas="2")
    last = partitions(town, "t")[0].leader
    for node in (1, 2, 3):
        town.kill(node)

    for node in (1, 2, 3):
        if node != last:
            town.up(node)

    assert town.run(2 * SESSION_MS, lambda: town.ready)
    led = town.run(2 * SESSION_MS, lambda: all(one.leader in town.labs for one in partitions(town, "t")))
    assert led is bool(boot_id)


def test_a_follower_that_stops_fetching_is_given_up_though_its_broker_lives(town: LabCluster) -> None:
    create(town, "t", 3)
    leader, lost = [node for node in town.labs if node != town.controller]
    (index,) = [at for at, one in enumerate(partitions(town, "t")) if one.leader == leader]
    town.cut |= {(leader, lost), (lost, leader)}
    client = town.client(leader)
    client.send(production("t", batch(b"a"), index, timeout_ms=60_000), 12)

    assert town.run(50_000, client.responses_waiting)

    assert produced(client.take()).error_code == 0
    assert lost not in partitions(town, "t")[index].isr
    assert lost in town.labs[town.controller].node.broker.metadata.image.live_brokers()


def test_a_leader_whose_log_is_damaged_hands_over(town: LabCluster) -> None:
    create(town, "t")
    write(town, "t", b"a")
    damaged = state(town, "t").leader
    lab = town.labs[damaged]
    log = lab.node.broker.topics["t"].leaders[0].log
    lab.feed(ev.Unreadable(log.segments[0].file, 0, "EIO"))

    assert town.run(1_000, lambda: state(town, "t").leader != damaged)

    assert damaged not in state(town, "t").isr
    assert write(town, "t", b"b").error_code == 0
    assert read_all(town.client(state(town, "t").leader), "t") == [b"a", b"b"]


def test_a_new_controller_does_not_fence_its_own_broker(town: LabCluster) -> None:
    """It sends no heartbeats to itself, and so must have no session that could end."""
    first = town.controller
    town.kill(first)
    assert town.run(2 * SESSION_MS, lambda: town.controller not in (0, first))
    notes = town.labs[town.controller].notes
    town.run(3 * SESSION_MS)
    fenced = [note.fields["broker"] for note in notes if note.text.startswith("broker fenced")]
    assert fenced == [first]


def test_a_killed_broker_is_fenced_before_its_session_ends(town: LabCluster) -> None:
    create(town, "t", 3)
    dead = next(node for node in town.labs if node != town.controller)
    town.kill(dead)
    parts = town.labs[town.controller].node.broker.metadata.image.topics["t"].partitions
    assert town.run(300, lambda: all(part.leader in town.labs and dead not in part.isr for part in parts))


def test_a_running_broker_whose_connections_break_is_not_fenced(town: LabCluster) -> None:
    far = next(node for node in town.labs if node != town.controller)
    town.disconnect(far)
    assert not town.run(2 * SESSION_MS, lambda: any(lab.noted("a node no longer runs") for lab in town.labs.values()))
    assert len(town.labs[far].node.broker.metadata.image.live_brokers()) == 3


def test_offsets_outlive_their_coordinator(town: LabCluster) -> None:
    create(town, "t")
    first = coordinator(town, "g")
    commit = committing("g", "t", 5)
    assert town.request(first, commit, 8).topics[0].partitions[0].error_code == 0
    others = [node for node in town.labs if node != first]
    assert town.request(others[0], commit, 8).topics[0].partitions[0].error_code == ErrorCode.NOT_COORDINATOR

    town.kill(first)
    town.run(3 * SESSION_MS)

    second = coordinator(town, "g")
    assert second != first
    answer = town.request(second, offset_fetching("g", "t"), 8)
    assert answer.groups[0].topics[0].partitions[0].committed_offset == 5


def cut_off(town: LabCluster, node: int) -> None:
    """From now on a node reaches no other, and clients reach it."""
    town.cut |= {pair for other in town.labs for pair in ((node, other), (other, node))}


def test_a_coordinator_that_was_replaced_tells_no_old_offsets(town: LabCluster) -> None:
    create(town, "t")
    first = coordinator(town, "g")
    assert town.request(first, committing("g", "t", 5), 8).topics[0].partitions[0].error_code == 0
    client = town.labs[first].connect()
    cut_off(town, first)
    client.send(offset_fetching("g", "t"), 8)
    town.run(5_000)
    assert client.responses_waiting() == 0, "it cannot know whether it is still the coordinator"
    assert town.run(20_000, client.responses_waiting)
    assert client.take().groups[0].error_code == ErrorCode.NOT_COORDINATOR

    town.cut.clear()
    assert town.run(2 * SESSION_MS, lambda: len(partitions(town, "__consumer_offsets")[0].isr) == 3)
    answer = town.request(coordinator(town, "g"), offset_fetching("g", "t"), 8)
    assert answer.groups[0].topics[0].partitions[0].committed_offset == 5


def test_a_member_is_not_refused_for_good_by_a_coordinator_that_was_replaced(town: LabCluster) -> None:
    first = coordinator(town, "g")
    unknown = HeartbeatRequest(group_id="g", generation_id=3, member_id="joined elsewhere")
    assert town.request(first, unknown).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    client = town.labs[first].connect()
    cut_off(town, first)
    client.send(unknown)
    assert town.run(20_000, client.responses_waiting)
    assert client.take().error_code == ErrorCode.NOT_COORDINATOR


def test_a_leader_that_was_replaced_does_not_find_a_producer_out_of_order(town: LabCluster) -> None:
    """The batches between went to its successor: the producer must be sent there, not be stopped."""
    create(town, "t")
    leader = state(town, "t").leader
    client = town.labs[leader].connect()
    first, third = (batch(b"a", producer_id=7, producer_epoch=0, base_sequence=sequence) for sequence in (0, 2))
    assert produced(town.request(leader, production("t", first), 12)).error_code == 0
    assert (
        produced(town.request(leader, production("t", third), 12)).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    )
    cut_off(town, leader)
    client.send(production("t", third, timeout_ms=30_000), 12)
    assert town.run(20_000, client.responses_waiting)
    assert produced(client.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_node_that_stops_hands_over_first(town: LabCluster) -> None:
    create(town, "t")
    leaver = state(town, "t").leader
    write(town, "t", b"a")
    lab = town.labs[leaver]
    town.stop(leaver)
    assert town.run(5_000, lambda: lab.halted is not None)
    assert lab.halted == ""
    del town.labs[leaver]
    assert state(town, "t").leader in town.labs
    assert write(town, "t", b"b").error_code == 0


def test_a_node_that_stops_writes_nothing_to_what_others_lead_by_now(town: LabCluster) -> None:
    create(town, "t")
    leaver = state(town, "t").leader
    lab = town.labs[leaver]
    client = town.client(leaver)
    town.stop(leaver)
    assert town.run(5_000, lambda: state(town, "t", lab).leader != leaver)
    assert lab.halted is None
    client.send(production("t", batch(b"lost"), acks=1), 12)
    assert produced(client.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_node_that_is_not_to_hand_over_stops_at_once() -> None:
    town = LabCluster(3, controlled_shutdown_enable="false")
    assert town.run(10_000, lambda: town.ready)
    create(town, "t")
    leaver = state(town, "t").leader
    town.stop(leaver)
    assert town.labs.pop(leaver).halted == ""
    assert state(town, "t").leader == leaver


def test_without_a_majority_nothing_is_decided_and_afterwards_it_is(town: LabCluster) -> None:
    create(town, "t")
    gone = [node for node in town.labs if node != town.controller]
    for node in gone:
        town.kill(node)
    (left,) = town.labs
    client = town.client(left)
    client.send(creation("u"))
    assert not town.run(20_000, client.responses_waiting)
    assert "u" not in town.labs[left].node.broker.topics
    town.up(gone[0])
    assert town.run(20_000, client.responses_waiting)
    # The first try had been written, and the new controller commits it; the next one finds it done.
    assert client.take().topics[0].error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    assert "u" in town.labs[left].node.broker.topics


def test_clients_are_told_of_every_live_broker_and_where_partitions_are(town: LabCluster) -> None:
    create(town, "t", 3)
    answer = town.request(2, MetadataRequest(topics=None))
    assert [(one.node_id, one.port) for one in answer.brokers] == [(1, 9091), (2, 9092), (3, 9093)]
    assert answer.controller_id == town.controller
    assert sorted(part.leader_id for part in answer.topics[0].partitions) == [1, 2, 3]


def test_a_fenced_broker_is_described_only_on_request(town: LabCluster) -> None:
    town.kill(3)
    assert town.run(4 * SESSION_MS, lambda: 3 not in town.labs[1].node.broker.metadata.image.live_brokers())
    assert [one.broker_id for one in town.request(1, DescribeClusterRequest()).brokers] == [1, 2]
    found = town.request(1, DescribeClusterRequest(include_fenced_brokers=True)).brokers
    assert [(one.broker_id, one.is_fenced) for one in found] == [(1, False), (2, False), (3, True)]


def test_any_node_describes_the_quorum(town: LabCluster) -> None:
    part = DescribeQuorumRequestPartitionData(partition_index=0)
    request = DescribeQuorumRequest(
        topics=(DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=(part,)),)
    )
    for node in town.labs:
        found = town.request(node, request).topics[0].partitions[0]
        assert found.leader_id == town.controller
        assert sorted(voter.replica_id for voter in found.current_voters) == [1, 2, 3]


def test_nodes_that_all_stop_do_not_wait_for_one_another(town: LabCluster) -> None:
    create(town, "t")
    for node in list(town.labs):
        town.stop(node)
    assert town.run(6_000, lambda: all(lab.halted == "" for lab in town.labs.values()))


def test_a_node_that_missed_a_lot_begins_with_a_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.lab.Limits", partial(Limits, metadata_snapshot_bytes=2_000))
    town = LabCluster()
    assert town.run(10_000, lambda: town.ready)
    create(town, "before")
    late = next(node for node in town.labs if node != town.controller)
    town.kill(late)
    for number in range(30):
        create(town, f"t{number}", by=town.controller)
    starts = [lab.node.broker.metadata.log.start for lab in town.labs.values()]
    assert min(starts) > 0

    lab = town.up(late)

    assert town.run(SESSION_MS, lambda: lab.node.broker.ready)
    assert lab.noted("fetching a metadata snapshot")
    assert town.run(SESSION_MS, lambda: len(lab.node.broker.topics) == 31)
    assert len({str(list(one.node.broker.metadata.image.records())) for one in town.labs.values()}) == 1


def test_controllers_and_brokers_may_be_different_nodes() -> None:
    town = LabCluster(4, roles={1: "controller", 2: "broker", 3: "broker", 4: "broker"})
    assert town.run(10_000, lambda: town.ready)
    assert town.controller == 1
    create(town, "t", by=2)
    assert sorted(state(town, "t", town.labs[2]).replicas) == [2, 3, 4]
    answer = town.request(3, MetadataRequest(topics=None))
    assert [one.node_id for one in answer.brokers] == [2, 3, 4]
    assert answer.controller_id in (2, 3, 4)
    known = town.labs[3].node.broker.metadata.image.controllers
    assert [(one.node_id, one.endpoints[0].port) for one in known.values()] == [(1, 9191)]


def voter(town: LabCluster, node: int) -> tuple[int, bytes]:
    return node, town.labs[node].node.broker.metadata.me.key.directory


def test_a_quorum_of_one_grows_to_three_and_outlives_its_first_node() -> None:
    town = LabCluster(3, dynamic=True)
    assert town.run(10_000, lambda: town.ready)
    create(town, "t")
    for node in (2, 3):
        number, directory = voter(town, node)
        listener = AddRaftVoterRequestListener(name="CONTROLLER", host="127.0.0.1", port=9190 + node)
        request = AddRaftVoterRequest(
            cluster_id="town", timeout_ms=5_000, voter_id=number, voter_directory_id=directory, listeners=(listener,)
        )
        answer = town.request(node, request)
        assert answer.error_code == 0, answer

    town.kill(1)

    assert town.run(10_000, lambda: town.controller in (2, 3))
    create(town, "u", by=2)


def test_a_voter_that_is_removed_votes_no_more(town: LabCluster) -> None:
    number, directory = voter(town, 3)
    request = RemoveRaftVoterRequest(cluster_id="town", voter_id=number, voter_directory_id=directory)
    assert town.request(1, request).error_code == ErrorCode.UNSUPPORTED_VERSION, "the voters of this quorum are static"


def test_a_consumer_reads_from_a_follower_what_is_committed_as_soon_as_it_is(town: LabCluster) -> None:
    create(town, "t")
    follower = next(node for node in town.labs if node != state(town, "t").leader)
    client = town.labs[follower].connect()
    for value in (b"a", b"b"):
        offset = len(read_all(client, "t")) if value == b"b" else 0
        client.send(fetching("t", (0, offset), wait_ms=400), 12)
        town.run(300)
        write(town, "t", value)
        began = town.mono
        assert town.run(5, client.responses_waiting), "the leader says at once what is committed"
        assert (values(fetched(client.take())), town.mono - began < 5 * MS) == ([value], True)
    assert fetch(client, "t", 0, version=10).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_client_that_is_ahead_of_a_follower_looks_for_the_leader_and_does_not_begin_anew(town: LabCluster) -> None:
    create(town, "t")
    follower = next(node for node in town.labs if node != state(town, "t").leader)
    client = town.labs[follower].connect()
    assert fetch(client, "t", 5).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_client_that_is_ahead_of_a_leader_that_was_cut_off_does_not_begin_anew(town: LabCluster) -> None:
    create(town, "t")
    leader = state(town, "t").leader
    client = town.labs[leader].connect()
    ahead = fetching("t", (0, 5))
    assert fetched(town.request(leader, ahead, 12)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE, (
        "its followers confirm it"
    )
    cut_off(town, leader)
    assert town.labs[leader].node.broker.metadata.has_active_controller
    assert fetched(town.request(leader, ahead, 12, ms=1_100)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    town.run(20_000)

    another = next(lab for node, lab in town.labs.items() if node != leader)
    assert state(town, "t", another).leader != leader
    assert fetch(client, "t", 5).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_consumer_is_sent_to_the_replica_in_its_rack() -> None:
    town = LabCluster(3, replica_selector_class=RACK_AWARE)
    assert town.run(10_000, lambda: town.ready)
    create(town, "t")
    write(town, "t", b"a")
    leader = state(town, "t").leader
    brokers = town.labs[leader].node.broker.metadata.image.brokers
    for node, known in brokers.items():
        brokers[node] = known._replace(rack=f"rack {node}")
    near = next(node for node in town.labs if node != leader)
    client = town.labs[leader].connect()
    for rack, sent_to, read in ((near, near, []), (leader, -1, [b"a"])):
        body = fetching("t", (0, 0))
        body.rack_id = f"rack {rack}"
        told = fetched(client.request(body, 12))
        assert (told.preferred_read_replica, values(told)) == (sent_to, read)


@pytest.mark.parametrize("needed", ["1", "3"])
@pytest.mark.parametrize("which", ["leader", "follower"])
def test_a_damaged_log_is_replicated_again(town: LabCluster, which: str, needed: str) -> None:
    """Even if all replicas are needed: one that leaves the ISR stays eligible then, until it reports that its log is
    lost."""
    create(town, "t", min_insync_replicas=needed)
    write(town, "t", b"a")
    known = state(town, "t")
    node = known.leader if which == "leader" else next(one for one in known.isr if one != known.leader)
    lab = town.labs[node]
    log = next(log for name, log in lab.node.broker.store.logs.items() if not name.startswith("00"))
    lab.feed(ev.Unreadable(log.active.file, 0, "EIO"))
    assert log.quarantined
    assert town.run(20_000, lambda: not log.quarantined and node in state(town, "t").isr)
    assert write(town, "t", b"b").error_code == 0
    assert log.end == 2


def deletion_of(offset: int, timeout_ms: int) -> DeleteRecordsRequest:
    part = DeleteRecordsPartition(partition_index=0, offset=offset)
    return DeleteRecordsRequest(topics=(DeleteRecordsTopic(name="t", partitions=(part,)),), timeout_ms=timeout_ms)


def test_deleted_records_are_gone_from_every_live_replica_when_that_is_told(town: LabCluster) -> None:
    create(town, "t")
    for value in (b"a", b"b", b"c"):
        write(town, "t", value)
    began = town.mono
    answer = town.request(state(town, "t").leader, deletion_of(2, 5_000)).topics[0].partitions[0]
    assert (answer.error_code, answer.low_watermark) == (0, 2)
    logs = [replica.log for lab in town.labs.values() for replica in lab.node.broker.replicas.by_log.values()]
    assert [log.start for log in logs] == [2, 2, 2]
    assert town.mono - began < 100 * MS, "nobody waits until the followers ask again"


def test_a_replica_that_does_not_delete_is_waited_for_until_its_broker_is_fenced(town: LabCluster) -> None:
    create(town, "t")
    write(town, "t", b"a")
    leader = state(town, "t").leader
    lost = next(node for node in town.labs if node != leader)
    town.cut |= {(leader, lost), (lost, leader)}
    late = town.request(leader, deletion_of(1, 300)).topics[0].partitions[0]
    assert (late.error_code, late.low_watermark) == (ErrorCode.REQUEST_TIMED_OUT, 0)
    client = town.client(leader)
    client.send(deletion_of(1, 30_000))
    assert not town.run(300, client.responses_waiting)
    town.kill(lost)
    assert town.run(2 * SESSION_MS, client.responses_waiting)
    assert client.take().topics[0].partitions[0].low_watermark == 1


def no_room(effect: ef.Effect) -> str | None:
    """The disk has some for the journal and the metadata only."""
    ordinary = isinstance(effect, ef.Append) and not effect.file.startswith(("journal/", METADATA_LOG))
    return "ENOSPC" if ordinary else None


def test_a_leader_without_room_hands_over_and_is_back_in_sync_when_there_is_some(town: LabCluster) -> None:
    create(town, "t")
    create(town, "alone", 3)
    write(town, "t", b"a")
    leader = state(town, "t").leader
    lab = town.labs[leader]
    lab.fail = no_room

    assert write(town, "t", b"lost").error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert town.run(1_000, lambda: state(town, "t").leader != leader)

    assert leader not in state(town, "t").isr
    assert write(town, "t", b"b").error_code == 0
    lab.fail = lambda effect: None
    assert town.run(7_000, lambda: len(state(town, "t").isr) == 3)
    assert town.run(30_000, lambda: lab.noted(SPACE_AVAILABLE))
    assert read_all(town.client(state(town, "t").leader), "t") == [b"a", b"b"]


def test_a_follower_with_a_full_disk_delays_no_produce(town: LabCluster) -> None:
    create(town, "t")
    write(town, "t", b"a")
    full = next(node for node in town.labs if node != state(town, "t").leader)
    lab = town.labs[full]
    lab.fail = no_room
    began = town.mono
    assert write(town, "t", b"b").error_code == 0
    assert town.mono - began < 1_000 * MS
    assert full not in state(town, "t").isr


def test_where_no_disk_has_room_leaders_stay_and_records_can_be_read(town: LabCluster) -> None:
    create(town, "t")
    write(town, "t", b"a")
    for lab in town.labs.values():
        lab.fail = no_room
        lab.act(lambda now, out, lab=lab: lab.node.store.committer.fullness.begin(now, out))
    town.run(3_000)
    leader = state(town, "t").leader
    assert leader in town.labs
    assert read_all(town.client(leader), "t") == [b"a"]


def test_a_node_with_a_full_disk_fetches_metadata_again_but_not_all_the_time(town: LabCluster) -> None:
    create(town, "t")
    lab = town.labs[next(node for node in town.labs if node != town.controller)]
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    town.client(town.controller).send(creation("u"))
    town.run(1_000)
    assert 0 < sum(note.text.startswith("appends undone") for note in lab.notes) < 100
    lab.fail = lambda effect: None
    assert town.run(1_000, lambda: "u" in lab.node.broker.topics)


def test_a_leader_whose_records_no_follower_takes_looks_at_them_and_hands_over(town: LabCluster) -> None:
    create(town, "t")
    write(town, "t", b"a")
    leader, late = state(town, "t").leader, state(town, "t").isr[-1]
    town.kill(late)
    assert town.run(SESSION_MS, lambda: late not in state(town, "t").isr)
    write(town, "t", b"b")
    write(town, "t", b"c")
    (file,) = [name for name in town.files[leader] if name.endswith(".log") and not name.startswith(METADATA_LOG)]
    town.files[leader][file][-1] ^= 1

    town.up(late)

    assert town.run(SESSION_MS, lambda: len(state(town, "t").isr) == 3 and state(town, "t").leader != leader)
    for node in town.labs:
        assert town.files[node][file][-1] == town.files[late][file][-1]
    assert read_all(town.client(state(town, "t").leader), "t") == [b"a", b"b", b"c"]
    refused = [note for note in town.labs[late].notes if note.text == "records of the leader not appended"]
    assert len(refused) == 1, "it is said once"
    assert town.labs[leader].noted("log quarantined")
