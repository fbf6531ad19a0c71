"""A request that waits gets nothing after its right was deleted."""

from odradek.core.errors import ErrorCode
from odradek.core.wire.fetch import ReplicaState
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from tests.support.exchanges import batch, fetched, fetching, joining, produce
from tests.support.lab_cluster import LabCluster
from tests.support.secured import SETTINGS, as_user, grant, granting, revoking, secured
from tests.support.sharing import Sharer, fill, queue


def test_a_share_fetch_locks_no_record_without_the_right_on_its_group():
    lab, root, member = queue(config=SETTINGS)
    grant(root, "READ GROUP g", "READ TOPIC t")
    as_user(member.client).send(member.fetching(max_wait_ms=10_000), 2)
    root.request(revoking())
    grant(root, "READ TOPIC t")
    fill(root, 1)

    response = member.client.take()
    assert (response.error_code, response.responses) == (ErrorCode.GROUP_AUTHORIZATION_FAILED, ())
    assert Sharer(lab, member.topic_id, "b").take() == [(0, 0, 1)]


def test_a_joining_member_does_not_learn_of_the_others():
    lab, root, app = secured()
    grant(root, "READ GROUP g")
    lab.connect().send(joining("g"), 3)
    app.send(joining("g"), 3)
    root.request(revoking())
    lab.sleep(100_000)

    response = app.take()
    assert (response.error_code, response.leader) == (ErrorCode.GROUP_AUTHORIZATION_FAILED, "")


def test_a_fetch_as_a_replica_gets_no_records():
    cluster = LabCluster(**SETTINGS)
    assert cluster.run(20_000, lambda: cluster.ready)
    topic = CreatableTopic(name="t", num_partitions=1, replication_factor=3)
    cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5000))
    cluster.request(1, granting("CLUSTER_ACTION CLUSTER"))
    cluster.run(1000)
    leader, follower, _ = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions[0].replicas
    app = as_user(cluster.client(leader))
    request = fetching("t", (0, 0))
    request.max_wait_ms, request.min_bytes = 30_000, 1
    request.replica_state = ReplicaState(replica_id=follower, replica_epoch=cluster.labs[follower].node.broker.epoch)
    request.topics[0].topic_id = cluster.labs[leader].node.broker.topics["t"].id
    request.topics[0].partitions[0].current_leader_epoch = 0
    app.send(request, 15)
    cluster.request(leader, revoking())
    cluster.run(1000)
    assert not app.responses_waiting()
    produce(cluster.client(leader), "t", batch(b"secret"), acks=1)
    assert cluster.run(1000, app.responses_waiting)

    partition = fetched(app.take())
    assert (partition.error_code, bytes(partition.records or b"")) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, b"")
