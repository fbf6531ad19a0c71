"""A restored topic goes on with the state that other features had for it."""

import pytest

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.kernel.discards import FORGOTTEN
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from tests.io.tools.offline.test_recover_quorum import recover
from tests.support import tiers
from tests.support.exchanges import alter, batch, deletion, fetch, production
from tests.support.lab_cluster import LabCluster
from tests.support.mirrored import TOPIC, ScriptedMirror, source_batch
from tests.support.sharing import Sharer, queue
from tests.support.transacting import with_producer
from tests.support.trash import items, restore

ACCEPT = 1


@pytest.mark.parametrize("restart", [False, True])
def test_a_tiered_topic_keeps_its_objects_and_goes_on_uploading(restart):
    lab, client = tiers.filled(60)
    assert tiers.log_of(lab).start > 0
    assert alter(client, BROKER_RESOURCE, "", log_trash_ms=str(4 * tiers.GARBAGE_MS)).error_code == 0
    client.request(deletion("t"))
    if restart:
        lab, _ = tiers.restarted(lab)
    lab.sleep(3 * tiers.GARBAGE_MS)

    (outcome,) = restore(lab, "t").partitions
    lab.sleep(1_000)
    tiers.fill(lab, lab.connect(), range(60, 80))
    lab.sleep(2 * tiers.GARBAGE_MS)

    assert (outcome.first_offset, outcome.end_offset, outcome.gap) == (0, 60, "")
    assert tiers.log_of(lab).tier.end > 60
    assert tiers.read_from(lab, lab.connect(), 0) == list(map(tiers.value, range(80)))

    lab.connect().request(deletion("t"))
    lab.sleep(8 * tiers.GARBAGE_MS)
    assert not tiers.stored(lab)


def test_a_mirrored_topic_keeps_its_name_and_its_mirror():
    mirror = ScriptedMirror()
    mirror.append(0, source_batch(0, 1))
    mirror.request(deletion(TOPIC))
    assert restore(mirror.cluster, "other").error_code == ErrorCode.INVALID_REQUEST
    restore(mirror.cluster, TOPIC)
    assert (mirror.append(2, source_batch(2)).error_code, mirror.offsets()) == (0, [0, 1, 2])


def test_a_share_group_gets_only_the_records_that_it_had_not_finished():
    lab, client, member = queue(3)
    member.take()
    assert member.ack((0, 1, ACCEPT)) == 0
    topic_id = client.request(deletion("t")).responses[0].topic_id
    member.beat()
    lab.sleep(900_000)
    restore(lab, "t")
    assert [taken[:2] for taken in Sharer(lab, topic_id, "b").join().take()] == [(2, 2)]


def test_a_transaction_that_outlasts_the_deletion_commits_whole():
    lab, producer = with_producer(v2=True)
    producer.write(b"before")
    producer.client.request(deletion("t"))
    restore(lab, "t")
    producer.write(b"after")
    assert producer.end() == 0
    data = fetch(producer.client, "t", 0, isolation=1)
    assert (data.last_stable_offset, data.aborted_transactions or ()) == (3, ())


def test_the_next_transaction_cannot_commit_records_that_were_aborted_while_the_topic_was_deleted():
    lab, producer = with_producer(v2=True)
    producer.write(b"aborted")
    producer.client.request(deletion("t"))
    assert producer.end(commit=False) == 0
    lab.sleep(5_000)
    restore(lab, "t")

    assert producer.produce(b"next") == ErrorCode.TRANSACTION_ABORTABLE
    assert producer.end(commit=False) == 0
    producer.write(b"next")
    assert producer.end() == 0
    assert [txn.first_offset for txn in fetch(producer.client, "t", 0, isolation=1).aborted_transactions] == [0]


def test_a_topic_that_a_recovered_quorum_has_forgotten_is_not_taken_for_deleted(tmp_path):
    cluster = LabCluster(log_trash_ms="0")
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(1_000)
    cluster.kill(1)
    cluster.run(10_000)
    replicas = (CreatableReplicaAssignment(partition_index=0, broker_ids=(2,)),)
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=replicas)
    cluster.request(2, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    cluster.request(2, production("t", batch(b"only copy")), 9)
    cluster.kill(2)
    cluster.kill(3)

    recover(cluster, 1, tmp_path)
    cluster.dynamic = True
    for node in (1, 2):
        cluster.up(node)
        assert cluster.run(60_000, lambda: cluster.ready)

    assert [note.fields["topic"] for note in cluster.labs[2].notes if note.text == FORGOTTEN] == ["t"]
    cluster.kill(2)
    cluster.up(2)  # Its own metadata no longer has the name.
    assert cluster.run(60_000, lambda: cluster.ready)
    assert ("t", "forgotten") in [(item.summary.topic, item.summary.reason) for item in items(cluster)]
    (outcome,) = restore(cluster, "t").partitions
    assert (outcome.leader_id, outcome.end_offset) == (2, 1)
