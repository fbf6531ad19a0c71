import pytest

from odradek.core.controller.brokers.features import GROUP_VERSION
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.metrics import TABLES
from tests.support import consumers
from tests.support.consumers import Consumer, Scene
from tests.support.exchanges import commit, coordinating, creation, deletion
from tests.support.readings import readings
from tests.support.secured import SETTINGS, as_user, grant
from tests.support.two_clusters import ready_cluster


def test_the_protocol_is_refused_with_advice_if_the_settings_leave_it_out():
    member = Consumer(scene := Scene(group_coordinator_rebalance_protocols="classic"), "a")

    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "group.protocol=classic" in member.response.error_message


def test_the_protocol_is_refused_with_advice_until_its_feature_is_raised():
    member = Consumer(scene := Scene(), "a")
    del scene.lab.node.broker.metadata.image.features[GROUP_VERSION]

    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "odradek cluster upgrade" in member.response.error_message


def test_a_topic_that_the_client_may_not_describe_fails_its_heartbeat_and_the_description():
    scene = Scene(**SETTINGS)
    member, root = scene.joined("a"), scene.client
    scene.client = as_user(scene.lab.connect())
    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED

    grant(root, "READ GROUP g")
    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert scene.described().members == ()

    grant(root, "DESCRIBE TOPIC t")
    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.NONE


def test_the_metrics_count_groups_by_type_and_state():
    scene = Scene()
    scene.joined("a")

    found = {name: value for name, value in readings(scene.lab, TABLES).items() if "group" in name and value}

    assert found == {
        "kafka_server_group_coordinator_metrics_group_count{protocol=consumer}": 1,
        "kafka_server_group_coordinator_metrics_consumer_group_count{state=stable}": 1,
        "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count": 1,
        "kafka_server_group_coordinator_metrics_consumer_group_rebalance_rate": 1,
    }


class Travelling:
    """A `Scene` in a cluster of three nodes.  Each request takes a new connection to the coordinator."""

    def __init__(self):
        self.cluster, self.client = ready_cluster(3, **consumers.SETTINGS), self
        self.names = {bytes(self.cluster.request(1, creation("t", 4)).topics[0].topic_id): "t"}
        self.cluster.request(1, coordinating("g", 4))
        self.cluster.run(1_000)

    @property
    def node(self):
        return next(node for node, lab in self.cluster.labs.items() if GROUPS.of(lab.node.broker).hosts)

    def request(self, body, version):
        return self.cluster.request(self.node, body, version)

    def elect_another(self):
        node = self.node
        self.cluster.stop(node)
        assert self.cluster.run(30_000, lambda: self.cluster.labs[node].halted is not None)
        self.cluster.kill(node)
        self.cluster.run(1_000)


def test_a_heartbeat_from_before_a_fail_over_and_back_frees_no_partition():
    scene = Travelling()
    cluster, home = scene.cluster, scene.node
    first, second, old = Consumer(scene, "a"), Consumer(scene, "b"), cluster.client(home)
    delayed = first.heartbeat_request()
    cluster.cut = {pair for node in cluster.labs for pair in ((home, node), (node, home))}
    cluster.run(20_000)
    cluster.cut.clear()
    cluster.disconnect(home)
    cluster.run(10_000)
    assert scene.node != home
    assert first.beat() == second.beat() == ErrorCode.NONE
    scene.elect_another()
    assert scene.node == home

    old.send(delayed, 1)
    cluster.run(100)
    second.poll()

    assert (first.numbers, second.numbers) == ([0, 1, 2, 3], [])
    for member in (first, first, second):
        member.poll()
    assert len(first.numbers) == len(second.numbers) == 2


def test_static_members_that_restart_with_another_assignor_get_its_target():
    scene = Scene(3)
    scene.create("u", 3)
    both = {"subscribed_topic_names": ("t", "u")}
    members = [scene.joined(name, instance_id=name, server_assignor="uniform", **both) for name in "ab"]
    scene.settle(*members)
    assert [len(member.owned) for member in members] == [3, 3]

    for member in members:
        member.leave(-2)
    members = [scene.joined(f"{name}2", instance_id=name, server_assignor="range", **both) for name in "ab"]
    scene.settle(*members)

    assert sorted([len(member.owned) for member in members]) == [2, 4]


@pytest.mark.parametrize(("settings", "new_epochs"), [({"broker_rack": "east"}, 1), ({}, 0)])
def test_a_member_that_changes_its_rack_begins_an_epoch_if_brokers_have_racks(settings, new_epochs):
    scene = Scene(**settings)
    member = scene.joined("a", rack_id="west")
    before = scene.group.epoch

    member.beat(rack_id="east")

    assert scene.group.epoch == before + new_epochs


def test_the_offsets_that_expire_or_lose_their_topic_are_logged():
    scene = Scene(offsets_retention_minutes=1)
    scene.create("u")
    commit(scene.client, "g", "t", 17)
    commit(scene.client, "g", "u", 4)

    scene.client.request(deletion("u"))
    scene.lab.sleep(700_000)

    dropped = [note.fields for note in scene.lab.notes if note.text == "committed offsets dropped"]
    assert [(fields["group"], fields["topic"], fields["offsets"]) for fields in dropped] == [
        ("g", "u", "0:4"),
        ("g", "t", "0:17"),
    ]
