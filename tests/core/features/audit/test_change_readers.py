"""Each audited API logs its resources, with their old and new values, and no secret."""

import json

import pytest

from odradek.core.config.authentication import AUTHENTICATION
from odradek.core.config.broker import BROKER
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.topics.settings import APPEND
from odradek.core.features.audit.change_readers import CHANGE_READERS
from odradek.core.features.installed import ALL_APIS
from odradek.core.requests.declaration import Audited
from odradek.core.requests.versions import served_range
from odradek.core.security.acl import Operation
from odradek.core.wire import tokens
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS
from odradek.sim.clients.contents import filled
from tests.support.audited import AUDITING, audited_node, new_lines
from tests.support.exchanges import alter, altering, commit, join_alone
from tests.support.lab_cluster import LabCluster
from tests.support.logins import guarded, log_in
from tests.support.sharing import queue

AUDITED_KEYS = [api.key for api in ALL_APIS if isinstance(api.audit, Audited)]
VALUES = "resource old new"


def request_of(key, **values):
    """Build a request with one entry in each list, in which every text is `t`."""
    return filled(APIS[key].request, APIS[key].highest, lambda field: "t", **values)


def test_exactly_the_audited_apis_have_change_readers():
    assert sorted(CHANGE_READERS) == sorted(AUDITED_KEYS)


def test_an_api_that_needs_a_right_to_change_something_is_audited():
    changing = (Operation.ALTER, Operation.ALTER_CONFIGS, Operation.CREATE, Operation.DELETE)
    keys = {api.key for api in ALL_APIS if any(need.operation in changing for need in api.needs)}
    create_topics_automatically = {ApiKey.METADATA, ApiKey.STREAMS_GROUP_HEARTBEAT}
    change_nothing = {ApiKey.ALTER_REPLICA_LOG_DIRS, ApiKey.DESCRIBE_CLUSTER, ApiKey.DESCRIBE_TRASH}
    assert keys - {*AUDITED_KEYS} == create_topics_automatically | change_nothing | {ApiKey.APPEND_MIRRORS}


@pytest.mark.parametrize("key", AUDITED_KEYS, ids=lambda key: key.name)
def test_every_version_of_an_audited_api_logs_a_request_with_arbitrary_values(key):
    lab, client = audited_node()
    lowest, highest = served_range(key)
    if key == ApiKey.LEAVE_GROUP:
        lowest = 3  # Earlier versions have no instance ids.
    for version in range(lowest, highest + 1):
        client.send(filled(APIS[key].request, version, member_id=""), version)
        lab.sleep(1000)
        lines = json.loads(json.dumps(new_lines(lab, "action old new")))
        assert APIS[key].name in [action for action, _, _ in lines], version


def test_an_invalid_entry_does_not_hide_the_deletion_of_the_same_topic():
    lab, client = audited_node()
    topic_id = lab.node.broker.topics["t"].id
    request = request_of(ApiKey.DELETE_TOPICS, topic_id=topic_id)
    request.topics += request_of(ApiKey.DELETE_TOPICS, name=None, topic_id=topic_id).topics
    client.request(request)
    assert new_lines(lab, "resource outcome") == [("t", "failure"), ("t", "success")]


def test_an_appended_value_is_logged_as_the_whole_list():
    lab, client = audited_node()
    request = altering(TOPIC_RESOURCE, "t", cleanup_policy="compact")
    request.resources[0].configs[0].config_operation = APPEND
    client.request(request)
    assert new_lines(lab, VALUES) == [("t", {"cleanup.policy": None}, {"cleanup.policy": "delete,compact"})]


def test_replacing_all_settings_logs_which_are_removed_and_which_are_kept():
    lab, client = audited_node()
    alter(client, TOPIC_RESOURCE, "t", durability="sync")
    new_lines(lab, VALUES)
    client.request(request_of(ApiKey.ALTER_CONFIGS, resource_type=TOPIC_RESOURCE, configs=()))
    kept = {"durability": "sync"}
    assert new_lines(lab, VALUES) == [("t", kept | {"retention.ms": "-1"}, kept | {"retention.ms": None})]


def test_no_value_that_may_be_a_secret_is_logged():
    lab, client = audited_node()
    names = [*AUTHENTICATION, "plugin.token", "listener.name.x.plain.sasl.jaas.config", "ssl.key.pasword"]
    for name in names + [name for name, setting in BROKER.items() if setting.sensitive or name.endswith("url")]:
        alter(client, BROKER_RESOURCE, "0", **{name: "hunter2"})
        alter(client, TOPIC_RESOURCE, "t", **{name: "hunter2"})
        lab.sleep(10_000)
    alter(client, BROKER_RESOURCE, "0", plugin_token=None)
    lines = new_lines(lab, "reason old new")
    assert lines[-1] == (None, {"plugin.token": "[hidden]"}, {"plugin.token": None})
    assert "hunter2" not in str(lines)


def test_a_token_is_logged_by_its_id():
    client = log_in(guarded(AUDITING).connect())
    token = client.request(tokens.CreateDelegationTokenRequest())
    client.request(tokens.ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1))
    expiry = {"expiry_timestamp_ms": token.expiry_timestamp_ms}
    assert new_lines(client.lab, VALUES) == [
        (token.token_id, None, {"owner": "User:alice", "renewers": [], **expiry}),
        (token.token_id, expiry, {"expiry_timestamp_ms": client.lab.wall}),
    ]


def test_a_member_commits_without_a_line():
    lab, client = audited_node()
    member, generation = join_alone(client, "g")
    assert commit(client, "g", "t", 1, member=member, generation=generation) == 0
    assert new_lines(lab, VALUES) == []


def test_a_reassignment_and_an_election_are_logged_for_their_partition():
    cluster = LabCluster(2, **AUDITING)
    assert cluster.run(20_000, lambda: cluster.ready)
    for request in (
        request_of(ApiKey.CREATE_TOPICS, num_partitions=-1, replication_factor=-1, broker_ids=(1, 2), configs=()),
        request_of(ApiKey.ALTER_PARTITION_REASSIGNMENTS, replicas=(2, 1)),
        request_of(ApiKey.ELECT_LEADERS, topic_partitions=None),
        request_of(ApiKey.ELECT_LEADERS),
    ):
        cluster.request(1, request)
    assert new_lines(cluster.labs.values(), VALUES)[1:] == [
        ("t-0", {"replicas": [1, 2]}, {"replicas": [2, 1]}),
        ("t-0", {"leader": 1}, {"leader": 2, "election": "preferred"}),
    ]


def test_a_deletion_of_the_offsets_of_a_share_group_has_the_outcome_of_each_topic():
    lab, client, member = queue(1, config=AUDITING)
    member.take()
    member.leave()
    lab.notes.clear()
    request = request_of(ApiKey.DELETE_SHARE_GROUP_OFFSETS, group_id="g")
    request.topics += request_of(ApiKey.DELETE_SHARE_GROUP_OFFSETS, topic_name="missing").topics
    client.request(request)
    assert new_lines(lab, "new outcome") == [({"t": None}, "success"), ({"missing": None}, "failure")]
