"""Each change, denial and failed login gives one line in the whole cluster, also on a bad day."""

import pytest

from odradek.core import effects as ef
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.features.audit.change_readers import CHANGE_READERS
from odradek.core.features.audit.lines import LINES_PER_SOURCE
from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.registry import APIS
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import commit_request
from odradek.sim.clients.contents import filled
from tests.support.audited import AUDITING, audited_node, new_lines
from tests.support.exchanges import altering, batch, booted, committed, create, creation, deletion, fetch, produce
from tests.support.lab_cluster import LabCluster
from tests.support.logins import SCRAM, guarded, log_in
from tests.support.secured import SETTINGS, as_user, grant


@pytest.fixture
def cluster():
    cluster = LabCluster(3, **SETTINGS, **AUDITING)
    assert cluster.run(20_000, lambda: cluster.ready)
    return cluster


def send(cluster, request, forwarded=True, user="root", client_id="tool"):
    node = next(node for node in cluster.labs if (node != cluster.controller) == forwarded)
    client = as_user(cluster.client(node), user)
    client.send(request, client_id=client_id)
    return client


@pytest.mark.parametrize("forwarded", [False, True])
@pytest.mark.parametrize("client_id", ["tool", "node-1"])
@pytest.mark.parametrize(
    "body",
    [creation("t"), MetadataRequest(topics=(MetadataRequestTopic(name="t"),), allow_auto_topic_creation=True)],
    ids=["requested", "automatic"],
)
def test_a_change_has_one_line_with_its_client(cluster, body, forwarded, client_id):
    assert cluster.run(5000, send(cluster, body, forwarded, client_id=client_id).responses_waiting)
    assert new_lines(cluster.labs.values(), "principal address client_id action resource outcome") == [
        ("User:root", "127.0.0.1", client_id, "CreateTopics", "t", "success")
    ]


def test_a_creation_that_is_forwarded_again_shows_that_the_topic_existed(cluster):
    forwarder = next(node for node in cluster.labs if node != cluster.controller)
    assert cluster.run(5000, send(cluster, creation("opens-the-connection")).responses_waiting)
    new_lines(cluster.labs.values(), "old")
    cluster.cut = {(cluster.controller, forwarder)}
    client = send(cluster, creation("t"))
    cluster.run(100)
    cluster.cut.clear()
    cluster.disconnect(forwarder)

    assert cluster.run(5000, client.responses_waiting)
    lines = new_lines(cluster.labs.values(), "outcome old")
    assert sorted((outcome, old is None) for outcome, old in lines) == [("success", False), ("success", True)]


def test_only_the_active_controller_logs_a_request_to_the_listeners_of_the_quorum(cluster):
    for node in cluster.labs:
        cluster.request(node, creation("t"), among_nodes=True)
    assert new_lines(cluster.labs.values(), "node outcome") == [(cluster.controller, "success")]


def test_a_denied_change_has_one_line(cluster):
    assert cluster.run(5000, send(cluster, deletion("t"), user="app").responses_waiting)
    assert new_lines(cluster.labs.values(), "principal action outcome") == [("User:app", "DeleteTopics", "denied")]


@pytest.mark.parametrize("forwarded", [False, True])
def test_a_client_that_disconnects_at_once_is_logged(cluster, forwarded):
    send(cluster, creation("t"), forwarded).close()
    cluster.run(2000)
    assert new_lines(cluster.labs.values(), "resource outcome") == [("t", "success")]


def test_a_controller_that_loses_the_quorum_does_not_claim_an_outcome(cluster):
    deposed = cluster.controller
    cluster.cut |= {pair for node in cluster.labs for pair in ((deposed, node), (node, deposed))}
    client = send(cluster, creation("t"), forwarded=False)
    cluster.run(10_000)
    assert new_lines(cluster.labs.values(), "node outcome") == [(deposed, "unknown")]
    cluster.cut.clear()
    assert cluster.run(30_000, client.responses_waiting)
    assert new_lines(cluster.labs.values(), "resource outcome") == [("t", "success")]


def test_the_old_value_includes_a_change_that_is_not_committed_yet():
    lab, _ = audited_node()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for value in "12":
        lab.connect().send(altering(TOPIC_RESOURCE, "t", retention_ms=value))
    assert new_lines(lab, "old new") == []
    lab.hold = lambda effect: False
    lab.release()
    values = [(old["retention.ms"], new["retention.ms"]) for old, new in new_lines(lab, "old new")]
    assert values == [("-1", "1"), ("1", "2")]


def test_a_request_that_is_dropped_with_its_connection_has_an_unknown_outcome():
    lab, client = audited_node()
    produce(client, "t", batch(b"x"))
    lab.notes.clear()
    lab.hold = lambda effect: True
    client.send(filled(APIS[ApiKey.DELETE_RECORDS].request, 2, name="t", offset=1, timeout_ms=60_000))
    client.close()
    lab.sleep(5000)
    assert new_lines(lab, "resource outcome") == [("t-0", "unknown")]


def test_a_node_that_halts_logs_its_requests_in_progress():
    lab, client = audited_node()
    lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Sync) else None
    client.send(deletion("t"))
    assert new_lines(lab, "resource outcome") == [("t", "unknown")]


def test_each_entry_of_a_long_request_has_its_own_outcome():
    lab, root = audited_node()
    grant(root, "CREATE TOPIC u", "CREATE TOPIC t")
    lab.notes.clear()
    request = creation("u")
    request.topics += tuple(creation(name).topics[0] for name in (*map(str, range(300)), "t"))
    as_user(lab.connect()).send(request)
    lab.sleep(11_000)
    lines = new_lines(lab, "resource outcome count")
    assert [line for line in lines if line[1] != "denied"] == [("u", "success", 1), ("t", "failure", 1)]
    assert sum(count for _, _, count in lines) == 302


def test_denied_reads_and_writes_are_logged():
    lab, root = audited_node()
    grant(root, "READ GROUP g")
    app = as_user(lab.connect())
    produce(app, "t", batch(b"x"))
    fetch(app, "t", 0)
    committed(app, "g", "t")
    assert new_lines(lab, "action reason")[1:] == [
        ("Produce", "needs WRITE on TOPIC"),
        ("Fetch", "needs READ on TOPIC"),
        ("OffsetFetch", "needs DESCRIBE on TOPIC"),
    ]


def test_a_failed_login_has_the_claimed_user():
    lab = guarded(AUDITING)
    with pytest.raises(LoginFailed):
        log_in(lab.connect(), SCRAM, "alice", "wrong")
    assert new_lines(lab, "principal client_id action outcome") == [("User:alice", "lab", "Login", "failure")]


def test_without_the_setting_nothing_is_logged_or_loaded():
    lab, client = booted()
    create(client, "t")
    assert new_lines(lab, "action") == []
    assert "audit" not in lab.node.broker.features.loaded


def test_a_reset_and_a_deletion_keep_all_old_offsets_while_another_group_floods_the_log():
    lab, client = audited_node()
    create(client, "wide", 120)
    partitions = [TopicPartition("wide", number) for number in range(120)]
    for offset in range(30):
        client.request(commit_request("busy", {partitions[0]: offset}), 9)
    assert len(new_lines(lab, "resource")) == 1 + LINES_PER_SOURCE
    client.request(commit_request("g", dict.fromkeys(partitions, 7)), 9)

    def old_offsets(request, version):
        lab.notes.clear()
        client.request(request, version)
        return {name: offset for (old,) in new_lines(lab, "old") for name, offset in old.items()}

    assert old_offsets(commit_request("g", dict.fromkeys(partitions, 900)), 9) == dict.fromkeys(map(str, partitions), 7)
    assert old_offsets(DeleteGroupsRequest(groups_names=("g",)), 2) == dict.fromkeys(map(str, partitions), 900)


def test_a_purge_that_deletes_nothing_has_no_line():
    lab, client = audited_node()
    produce(client, "t", batch(b"x"))
    lab.notes.clear()
    for _ in range(3):
        client.request(filled(APIS[ApiKey.DELETE_RECORDS].request, 2, name="t", offset=1, timeout_ms=60_000))
    assert new_lines(lab, "new") == [({"log_start_offset": 1},)]


def test_a_denial_has_the_right_to_grant_and_the_requested_value_without_secrets():
    lab, _ = audited_node()
    app = as_user(lab.connect())
    app.request(deletion("t"))
    app.request(altering(TOPIC_RESOURCE, "t", retention_ms="1"))
    app.request(altering(BROKER_RESOURCE, "", ssl_key_password="hunter2"))
    assert new_lines(lab, "reason new") == [
        ("needs DELETE on TOPIC", None),
        ("needs ALTER_CONFIGS on TOPIC", {"retention.ms": "1"}),
        ("needs ALTER_CONFIGS on CLUSTER", {"ssl.key.password": "[hidden]"}),
    ]


def test_every_audited_api_can_be_denied_by_a_node_that_has_only_one_role():
    cluster = LabCluster(2, {1: "controller", 2: "broker"}, **SETTINGS, **AUDITING)
    assert cluster.run(20_000, lambda: cluster.ready)
    for node, served in ((1, CONTROLLER_APIS), (2, CLIENT_APIS)):
        for key in sorted(CHANGE_READERS.keys() & served.keys()):
            app = as_user(cluster.client(node, among_nodes=node == 1))
            app.send(filled(APIS[key].request, APIS[key].highest))
            assert cluster.run(5000, app.responses_waiting), key
    assert ("CreateAcls", "denied") in new_lines(cluster.labs.values(), "action outcome")


def automatic_creation():
    return MetadataRequest(topics=(MetadataRequestTopic(name="t"),), allow_auto_topic_creation=True)


def test_a_topic_that_several_brokers_create_automatically_has_one_line(cluster):
    for node in cluster.labs:
        as_user(cluster.client(node), "root").send(automatic_creation())
    cluster.run(2000)
    assert new_lines(cluster.labs.values(), "resource outcome") == [("t", "success")]


def test_an_automatic_creation_whose_response_is_lost_has_an_unknown_outcome(cluster):
    broker = next(node for node in cluster.labs if node != cluster.controller)
    assert cluster.run(5000, send(cluster, creation("opens-the-connection")).responses_waiting)
    new_lines(cluster.labs.values(), "outcome")
    cluster.cut |= {(node, broker) for node in cluster.labs}

    send(cluster, automatic_creation())
    cluster.run(40_000)

    assert "t" in cluster.labs[cluster.controller].node.broker.topics
    assert new_lines(cluster.labs.values(), "node resource outcome") == [(broker, "t", "unknown")]
