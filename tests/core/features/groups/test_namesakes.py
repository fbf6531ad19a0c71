"""A committed offset belongs to one topic, and not to another that gets the same name."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.key import GROUPS
from odradek.core.types import NO_TOPIC_ID
from tests.support import exchanges as x
from tests.support.lab import Lab
from tests.support.lab_cluster import with_dedicated_controller
from tests.support.transacting import with_producer
from tests.support.trash import request, restore, restoring

ONE_SHARD = {"offsets.topic.num.partitions": "1"}
CONTROLLER = 1


class Cluster:
    """Three brokers and a dedicated controller. The group `g` has the offset 70 in the topics `t` and `other`."""

    def __init__(self):
        settings = ONE_SHARD | {"offsets.topic.replication.factor": "3", "min.insync.replicas": "2"}
        self.nodes = with_dedicated_controller(3, settings, settings)
        self.healthy = 2
        self.coordinator()
        self.nodes.run(1_000)
        self.healthy, self.third = sorted({2, 3, 4} - {self.coordinator()})
        for name in ("t", "other"):
            self.create(name)
            self.commit(name, 70)

    def coordinator(self):
        return self.nodes.request(self.healthy, x.coordinating("g", 4), 4).coordinators[0].node_id

    def create(self, name):
        creation = x.creation(name)
        creation.topics[0].replication_factor = 3
        creation.timeout_ms = 100
        assert self.nodes.request(self.healthy, creation).topics[0].error_code == 0

    def delete(self, name):
        deletion = x.deletion(name)
        deletion.timeout_ms = 100
        assert self.nodes.request(self.healthy, deletion).responses[0].error_code == 0

    def commit(self, name, offset, expected=ErrorCode.NONE):
        response = self.nodes.request(self.coordinator(), x.committing("g", name, offset), 9)
        assert response.topics[0].partitions[0].error_code == expected

    def offset(self, name):
        """Return the committed offset, or the name of the error."""
        (group,) = self.nodes.request(self.coordinator(), x.offset_fetching("g", name), 9).groups
        return ErrorCode(group.error_code).name if group.error_code else group.topics[0].partitions[0].committed_offset

    def cut(self, node, others):
        self.nodes.cut = {pair for other in others for pair in ((node, other), (other, node))}

    def heal(self, node):
        self.nodes.cut = set()
        self.nodes.disconnect(node)
        self.nodes.run(5_000)


def test_a_topic_that_is_recreated_while_the_coordinator_hangs_begins_at_0_and_the_old_one_keeps_its_own():
    cluster = Cluster()
    hung = cluster.coordinator()
    cluster.cut(hung, {1, 2, 3, 4} - {hung})

    cluster.delete("t")
    cluster.create("t")
    cluster.nodes.run(12_000)

    assert cluster.coordinator() != hung
    assert (cluster.offset("t"), cluster.offset("other")) == (0, 70)
    cluster.heal(hung)
    assert restore(cluster.nodes, "old").error_code == 0
    assert (cluster.offset("t"), cluster.offset("old")) == (0, 70)


def test_a_coordinator_that_has_missed_a_deletion_shows_no_offset_until_it_has_caught_up():
    cluster = Cluster()
    cluster.cut(lagging := cluster.coordinator(), [CONTROLLER])

    cluster.delete("t")
    cluster.create("t")

    assert cluster.offset("t") == "COORDINATOR_LOAD_IN_PROGRESS"
    cluster.heal(lagging)
    assert (cluster.offset("t"), cluster.offset("other")) == (0, 70)


def test_a_coordinator_that_has_missed_a_deletion_does_not_acknowledge_a_commit_for_the_new_topic():
    cluster = Cluster()
    cluster.cut(lagging := cluster.coordinator(), [CONTROLLER])
    cluster.delete("t")
    cluster.create("t")

    cluster.commit("t", 5, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)

    cluster.heal(lagging)
    cluster.commit("t", 5)
    assert cluster.offset("t") == 5


@pytest.mark.parametrize(("pause_ms", "offset", "is_checked"), [(0, 81, False), (0, 5, True), (10_100, 81, True)])
def test_only_the_steady_commits_of_a_connection_skip_the_check(pause_ms, offset, is_checked):
    cluster = Cluster()
    client = cluster.nodes.client(lagging := cluster.coordinator())
    client.send(x.committing("g", "t", 80), 9)
    assert cluster.nodes.run(1000, client.responses_waiting)
    client.take()
    cluster.nodes.run(pause_ms)
    cluster.cut(lagging, [CONTROLLER])
    cluster.delete("other")

    client.send(x.committing("g", "t", offset), 9)

    assert bool(cluster.nodes.run(100, client.responses_waiting)) != is_checked


def test_a_coordinator_that_catches_up_during_a_commit_fails_only_the_topic_that_was_replaced():
    cluster = Cluster()
    cluster.cut(lagging := cluster.coordinator(), [CONTROLLER])
    cluster.delete("t")
    cluster.create("t")
    commit = x.committing("g", "t", 5)
    commit.topics += x.committing("g", "other", 80).topics
    client = cluster.nodes.client(lagging)
    client.send(commit, 9)
    assert not cluster.nodes.run(100, client.responses_waiting)

    cluster.heal(lagging)

    codes = [topic.partitions[0].error_code for topic in client.take().topics]
    assert codes == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.NONE]
    assert (cluster.offset("t"), cluster.offset("other")) == (0, 80)


def test_a_coordinator_that_has_missed_a_restore_does_not_claim_that_the_topic_has_no_offset():
    cluster = Cluster()
    cluster.delete("t")
    cluster.nodes.run(1_000)
    restoration = restoring(cluster.nodes, "t")
    cluster.cut(lagging := cluster.coordinator(), [CONTROLLER])

    assert request(cluster.nodes, restoration, cluster.healthy).topics[0].error_code == 0

    assert cluster.offset("t") == "COORDINATOR_LOAD_IN_PROGRESS"
    cluster.heal(lagging)
    assert cluster.offset("t") == 70


def test_a_coordinator_that_has_missed_a_recreation_does_not_claim_that_the_topic_has_no_offset():
    cluster = Cluster()
    cluster.delete("t")
    cluster.nodes.run(1_000)
    cluster.cut(cluster.coordinator(), [CONTROLLER])

    cluster.create("t")

    assert cluster.offset("t") == "COORDINATOR_LOAD_IN_PROGRESS"


def test_a_coordinator_that_has_missed_only_other_changes_shows_and_takes_offsets():
    cluster = Cluster()
    cluster.delete("other")
    cluster.cut(cluster.coordinator(), [CONTROLLER])

    cluster.create("new")

    assert cluster.offset("t") == 70
    cluster.commit("t", 71)


def test_replicas_that_copied_an_offset_before_they_knew_its_topic_neither_delay_nor_drop_it():
    cluster = Cluster()
    first = cluster.coordinator()
    lagging = [cluster.healthy, cluster.third]
    cluster.healthy = first
    cluster.cut(CONTROLLER, lagging)
    cluster.delete("t")
    cluster.create("t")
    cluster.commit("t", 5)
    assert cluster.offset("t") == 5

    cluster.nodes.kill(first)
    cluster.healthy = lagging[0]
    cluster.heal(CONTROLLER)

    assert cluster.offset("t") == 5


def shard_of(lab):
    return GROUPS.of(lab.node.broker).hosts[0].shard


def stored(lab):
    return shard_of(lab).stored_groups.offsets_of("g")["t", 0]


@pytest.mark.parametrize(("version", "retention_ms"), [(2, 60_000), (2, -1), (9, -1)])
def test_a_commit_by_name_stores_the_id_and_keeps_its_expiry_time(version, retention_ms):
    lab, client = x.booted(config=ONE_SHARD)
    x.create(client, "t")
    x.find(client, "g")
    commit = x.committing("g", "t", 70)
    commit.retention_time_ms = retention_ms

    client.request(commit, version)

    value = stored(Lab(lab.files, ONE_SHARD).boot())
    assert value.topic_id == lab.node.broker.topics["t"].id
    assert value.expire_timestamp == (value.commit_timestamp + retention_ms if retention_ms > 0 else -1)


def test_an_offset_that_is_stored_without_an_id_gets_it_at_the_load_and_keeps_its_age(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(ClusterView, "id_to_store", lambda view, name: NO_TOPIC_ID)
        lab, client = x.booted(config=ONE_SHARD)
        x.create(client, "t")
        x.find(client, "g")
        x.commit(client, "g", "t", 70)
    before = stored(lab)
    assert before.topic_id == NO_TOPIC_ID

    lab = Lab(lab.files, ONE_SHARD).boot()
    lab.sleep(1_000)

    after = stored(lab)
    assert (after.offset, after.commit_timestamp) == (70, before.commit_timestamp)
    assert after.topic_id == lab.node.broker.topics["t"].id


@pytest.mark.parametrize("reloads", [False, True])
@pytest.mark.parametrize(("commits", "expected"), [(True, 70), (False, 10)])
def test_an_offset_in_an_open_transaction_stays_with_the_deleted_topic(commits, expected, reloads):
    lab, producer = with_producer(config=ONE_SHARD)
    client = lab.connect()
    x.find(client, "g")
    x.commit(client, "g", "t", 10)
    assert producer.offset(70) == 0

    client.request(x.deletion("t"))
    x.create(client, "t")
    if reloads:
        lab.act(GROUPS.of(lab.node.broker).hosts[0].load)
    lab.sleep(100)
    assert x.committed(client, "g", "t").committed_offset == 0
    assert producer.end(commits) == 0

    assert x.committed(client, "g", "t").committed_offset == 0
    assert restore(lab, "old").error_code == 0
    lab.sleep(100)
    assert x.committed(client, "g", "old").committed_offset == expected
    assert not shard_of(lab).misplaced_offsets.groups


def test_a_transaction_of_the_deleted_topic_does_not_replace_a_commit_for_the_new_one():
    lab, producer = with_producer(config=ONE_SHARD)
    client = lab.connect()
    x.find(client, "g")
    assert producer.offset(70) == 0
    client.request(x.deletion("t"))
    x.create(client, "t")
    lab.sleep(100)

    assert x.commit(client, "g", "t", 5) == 0
    assert producer.end() == 0

    lab.sleep(100)
    assert x.committed(client, "g", "t").committed_offset == 5
    assert not shard_of(lab).misplaced_offsets.groups
