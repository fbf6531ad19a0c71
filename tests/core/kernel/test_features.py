"""A node loads a feature at its first use, and calls the hooks of a feature that it does not know by name."""

from importlib import import_module

import pytest

from odradek.core import node
from odradek.core.features.feature import Feature
from odradek.core.features.installed import INSTALLED
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.kernel.features import ReplicaHooks
from odradek.core.replica.leader import Leader
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from tests.support.exchanges import booted, commit, create, find


class RecordingFeature(Feature[list], ReplicaHooks):
    """A feature whose state is the list of the hooks that were called."""

    name = "recording"
    apis = ()

    def load(self, broker):
        return []

    def before_role(self, broker, change, now, out):
        self.of(broker).append(("before_role", change.partition in broker.replicas.by_partition))

    def after_role(self, broker, change, replica, now, out):
        self.of(broker).append(("after_role", type(replica)))

    def dropped(self, broker, partition):
        self.of(broker).append(("dropped", partition in broker.replicas.by_partition))

    def topic_deleted(self, broker, topic, now, out):
        self.of(broker).append(("topic_deleted", topic.name))


def test_topics_and_groups_load_no_other_feature():
    lab, client = booted()
    create(client, "t")
    find(client, "g")
    commit(client, "g", "t", 0)

    assert list(lab.node.broker.features.loaded) == ["groups"]


def test_each_node_has_one_state_of_a_feature_from_its_first_use_on():
    broker, other = booted()[0].node.broker, booted()[0].node.broker
    assert TRANSACTIONS.if_loaded(broker) is None

    transactions = TRANSACTIONS.of(broker)

    assert TRANSACTIONS.of(broker) is TRANSACTIONS.if_loaded(broker) is transactions
    assert TRANSACTIONS.if_loaded(other) is None


@pytest.mark.parametrize(
    "feature",
    [installed_feature for installed_feature in INSTALLED if installed_feature.name != "audit"],
    ids=lambda feature: feature.name,
)
def test_the_key_of_a_package_finds_the_state_that_its_feature_loads(feature):
    key = getattr(import_module(f"odradek.core.features.{feature.name}.key"), feature.name.upper())
    broker = booted()[0].node.broker

    assert key.of(broker) is feature.if_loaded(broker) is not None


def test_a_feature_that_is_added_to_the_list_sees_the_life_of_a_replica(monkeypatch):
    recording = RecordingFeature()
    monkeypatch.setattr(node, "INSTALLED", (*INSTALLED, recording))
    lab, client = booted()

    create(client, "t", 1)
    client.request(DeleteTopicsRequest(topics=(DeleteTopicState(name="t"),), timeout_ms=1000))

    calls = [("before_role", False), ("after_role", Leader), ("dropped", False), ("topic_deleted", "t")]
    assert recording.of(lab.node.broker) == calls
