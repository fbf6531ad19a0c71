"""A group that has an offset in a topic begins at offset 0 in the partitions that are added to it."""

import attrs
import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard import commits
from odradek.core.features.groups.shard.first_offsets import NO_SPACE
from odradek.core.features.groups.stored.memory_budget import GROUP_OVERHEAD
from odradek.core.features.groups.stored.schema import NO_PARTITION_COUNT
from odradek.core.limits import Limits
from odradek.core.wire.commits import OffsetDeleteRequest, OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.scripted import requests
from tests.core.features.groups.test_namesakes import CONTROLLER, ONE_SHARD, Cluster
from tests.support import exchanges as x
from tests.support.lab import Lab
from tests.support.transacting import with_producer
from tests.support.trash import restore


class Node:
    """One node with the topic `t` of two partitions. The group `g` has the offset 7 in the first of them."""

    def __init__(self, **limits):
        self.limits = attrs.evolve(Limits(), **limits)
        self.lab, self.client = x.booted(config=ONE_SHARD, limits=self.limits)
        x.create(self.client, "t", 2)
        x.find(self.client, "g")
        assert x.commit(self.client, "g", "t", 7) == 0

    def grow(self, count):
        assert not codes(self.client.request(requests.topic_growth("t", count)))

    def restart(self):
        self.lab = Lab(self.lab.stop(), ONE_SHARD, self.limits).boot()
        self.client = self.lab.connect()

    def stored(self, group="g"):
        return stored(self.lab, group)

    def fetched(self, group="g"):
        request = OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id=group, topics=None),))
        topics = self.client.request(request, 9).groups[0].topics
        return {part.partition_index: part.committed_offset for topic in topics for part in topic.partitions}

    def delete_offset(self, partition):
        request = filled(OffsetDeleteRequest, 0, group_id="g", name="t", partition_index=partition)
        assert not codes(self.client.request(request))


def stored(lab, group="g"):
    """Return the group's offsets in the log by partition, once the coordinator has had time to write them."""
    lab.sleep(100)
    offsets = GROUPS.of(lab.node.broker).host_of(group).shard.stored_groups.offsets_of(group)
    return {partition: value.offset for (_, partition), value in offsets.items()}


def test_an_added_partition_gets_offset_0_and_an_older_one_without_a_commit_gets_none():
    node = Node()

    node.grow(4)

    assert (node.stored(), node.fetched()) == ({0: 7}, {0: 7, 2: 0, 3: 0})
    node.restart()
    assert (node.stored(), node.fetched()) == ({0: 7}, {0: 7, 2: 0, 3: 0})


def test_a_group_without_an_offset_in_the_topic_gets_none():
    node = Node()
    x.create(node.client, "other")
    assert x.commit(node.client, "elsewhere", "other", 5) == 0

    node.grow(3)
    assert x.commit(node.client, "later", "t", 1) == 0

    node.restart()
    assert (node.stored("elsewhere"), node.stored("later")) == ({0: 5}, {0: 1})


def test_the_next_commit_stores_the_offsets():
    node = Node()
    node.grow(4)

    assert x.commit(node.client, "g", "t", 8) == 0

    assert node.stored() == {0: 8, 2: 0, 3: 0}


@pytest.mark.parametrize("is_stored", [True, False])
def test_a_deleted_offset_does_not_come_back(is_stored):
    node = Node()
    node.grow(4)
    if is_stored:
        assert x.commit(node.client, "g", "t", 7) == 0

    node.delete_offset(2)
    node.restart()

    assert node.fetched() == node.stored() == {0: 7, 3: 0}


def test_an_offset_of_an_earlier_release_counts_from_the_load_of_its_shard(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(commits, "count_to_store", lambda *_: NO_PARTITION_COUNT)
        node = Node()
    node.restart()
    assert node.stored() == {0: 7}

    node.grow(3)

    assert node.fetched() == {0: 7, 2: 0}


def test_the_offsets_of_a_restored_topic_follow_its_growth():
    node = Node()
    assert not codes(node.client.request(x.deletion("t")))
    node.lab.sleep(100)
    assert restore(node.lab, "t").error_code == 0

    node.grow(3)

    assert node.fetched() == {0: 7, 2: 0}


@pytest.mark.parametrize("has_committed_before", [True, False])
def test_an_open_transaction_keeps_its_offset(has_committed_before):
    lab, producer = with_producer()
    x.find(producer.client, "g")
    count = len(lab.node.broker.topics["t"].leaders)
    if has_committed_before:
        assert x.commit(producer.client, "g", "t", 3) == 0
    assert producer.offset(7) == 0

    assert not codes(producer.client.request(requests.topic_growth("t", count + 1)))
    lab.sleep(100)
    assert producer.end() == 0

    assert [x.committed(producer.client, "g", "t", index).committed_offset for index in (0, count)] == [7, 0]


def test_an_aborted_transaction_in_an_added_partition_leaves_offset_0():
    lab, producer = with_producer()
    x.find(producer.client, "g")
    count = len(lab.node.broker.topics["t"].leaders)
    assert x.commit(producer.client, "g", "t", 3) == 0
    assert not codes(producer.client.request(requests.topic_growth("t", count + 1)))
    assert producer.offset(7, count) == 0

    assert x.commit(producer.client, "g", "t", 4) == 0
    assert producer.end(False) == 0

    assert x.committed(producer.client, "g", "t", count).committed_offset == 0


@pytest.mark.parametrize("limit", [{"offsets_per_group": 3}, {"group_bytes_total": 3 * GROUP_OVERHEAD}])
def test_offsets_that_would_take_the_room_of_clients_stay_derived(limit):
    node = Node(**limit)
    node.grow(40)

    assert x.commit(node.client, "g", "t", 8) == x.commit(node.client, "g", "t", 1, 1) == 0
    assert x.commit(node.client, "new", "t", 1) == 0

    assert node.stored() == {0: 8, 1: 1}
    assert node.fetched() == {0: 8, 1: 1} | dict.fromkeys(range(2, 40), 0)


def test_a_deletion_that_has_no_room_for_the_other_offsets_causes_a_warning():
    node = Node(offsets_per_group=2)
    node.grow(4)

    node.delete_offset(2)

    assert node.fetched() == {0: 7}
    assert node.lab.noted(NO_SPACE)


def test_a_commit_that_the_log_has_rejected_loses_no_offset():
    node = Node()
    node.grow(3)
    committer = node.lab.node.broker.store.committer
    committer.refusal = "for a moment"

    assert x.commit(node.client, "g", "t", 8) != 0

    committer.refusal = ""
    assert node.fetched() == {0: 7, 2: 0}


def grow(cluster):
    growth = requests.topic_growth("t", 2)
    growth.timeout_ms = 100
    assert not codes(cluster.nodes.request(cluster.healthy, growth))


def offset_of_added(cluster, node):
    (group,) = cluster.nodes.request(node, x.offset_fetching("g", "t", 1), 9).groups
    return ErrorCode(group.error_code).name if group.error_code else group.topics[0].partitions[0].committed_offset


def test_the_next_coordinator_shows_the_offset_if_the_topic_grew_while_the_last_one_hung():
    cluster = Cluster()
    hung = cluster.coordinator()
    cluster.cut(hung, {1, 2, 3, 4} - {hung})

    grow(cluster)
    cluster.nodes.run(12_000)

    assert cluster.coordinator() != hung
    assert offset_of_added(cluster, cluster.coordinator()) == 0


def test_a_coordinator_that_has_missed_the_growth_does_not_report_that_there_is_no_offset():
    cluster = Cluster()
    cluster.cut(lagging := cluster.coordinator(), [CONTROLLER])

    grow(cluster)

    assert offset_of_added(cluster, lagging) == "COORDINATOR_LOAD_IN_PROGRESS"
    cluster.heal(lagging)
    assert offset_of_added(cluster, cluster.coordinator()) == 0


def test_a_partition_that_the_coordinator_does_not_know_has_offset_0_only_if_a_member_was_assigned_it():
    node = Node()
    first_response = node.client.request(x.joining("g"), 5)
    node.client.send(x.joining("g", first_response.member_id), 5)
    node.lab.sleep(3_000)
    assignment = consumer_protocol.assignment([("t", 0), ("t", 1), ("t", 2)])
    assert not codes(node.client.request(requests.classic_sync("g", node.client.take(), assignment), 3))

    assert [x.committed(node.client, "g", "t", index).committed_offset for index in range(4)] == [7, -1, 0, -1]
