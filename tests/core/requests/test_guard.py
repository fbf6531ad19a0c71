"""What a client with some rights gets, and what it learns of the rest."""

import pytest

from odradek.core.base.notes import ACCESS_DENIED
from odradek.core.security.authorizer import NOT_LOADED
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.metadata import DescribeTopicPartitionsRequest, MetadataRequest, MetadataRequestTopic
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.registry import APIS, NAMES
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.io.broker.logs.warning_rate import WARNINGS_MAX
from odradek.sim.clients.contents import filled
from tests.support.default_log import default_log
from tests.support.exchanges import (
    batch,
    commit,
    committed,
    coordinating,
    creation,
    fetch,
    fetched,
    fetching,
    offset_fetching,
    produce,
    request_metadata,
    values,
)
from tests.support.lab_cluster import LabCluster
from tests.support.secured import SETTINGS, acl, as_user, codes, grant, granting, revoking, secured


def test_a_hidden_topic_looks_like_an_absent_one():
    lab, root, app = secured("mine", "other")
    grant(root, "READ TOPIC mine")
    for name in ("other", "absent"):
        (told,) = request_metadata(app, name, create_missing=True).topics
        assert (told.error_code, told.partitions, told.topic_id) == (29, (), bytes(16))
        assert fetch(app, name, 0).error_code == produce(app, name, batch(b"a")).error_code == 29
    by_id = MetadataRequestTopic(name=None, topic_id=lab.node.broker.topics["other"].id)
    assert [(topic.error_code, topic.name) for topic in app.request(MetadataRequest(topics=(by_id,))).topics] == [
        (29, None)
    ]
    assert [topic.name for topic in request_metadata(app).topics] == ["mine"]
    assert [topic.name for topic in app.request(DescribeTopicPartitionsRequest()).topics] == ["mine"]
    assert "absent" not in lab.node.broker.topics


def test_a_name_and_an_id_of_two_topics_delete_neither():
    lab, root, app = secured("mine", "other")
    grant(root, "DELETE TOPIC mine")
    topics = lab.node.broker.topics
    for name, other in (("mine", "other"), ("other", "mine")):
        assert codes(app.request(DeleteTopicsRequest(topics=(DeleteTopicState(name=name, topic_id=topics[other].id),))))
    assert {"mine", "other"} <= set(topics)


def test_a_waiting_fetch_of_a_session_gets_nothing_after_its_right_is_revoked():
    _, root, app = secured("t")
    grant(root, "READ TOPIC t")
    session = app.request(fetching("t", (0, 0), session=(0, 0)), 12).session_id
    app.send(fetching("t", session=(session, 1), wait_ms=5_000), 12)
    root.request(revoking())
    produce(root, "t", batch(b"secret"))

    told = fetched(app.take())
    assert (told.error_code, values(told), told.high_watermark) == (29, [], -1)


def test_groups_and_offsets_of_others_are_left_out():
    _, root, app = secured("mine", "other")
    assert [commit(root, *pair, 5) for pair in (("g", "mine"), ("g", "other"), ("h", "mine"))] == [0, 0, 0]
    grant(root, "READ GROUP g", "READ TOPIC mine")
    everything = offset_fetching("g", "")
    everything.groups[0].topics = None

    assert [topic.name for topic in app.request(everything, 9).groups[0].topics] == ["mine"]
    assert (committed(app, "g", "other").error_code, committed(app, "g", "other").committed_offset) == (29, -1)
    assert [group.group_id for group in app.request(ListGroupsRequest()).groups] == ["g"]
    grant(root, "DESCRIBE CLUSTER")
    assert len(app.request(ListGroupsRequest()).groups) == 2


def test_the_history_of_a_group_needs_the_right_to_describe_it():
    _, root, app = secured("mine")
    assert commit(root, "g", "mine", 5) == 0
    request = DescribeGroupHistoryRequest(group_id="g")

    denied = app.request(request)
    assert (denied.error_code, bool(denied.history)) == (30, False)
    grant(root, "DESCRIBE GROUP g")
    allowed = app.request(request)
    assert (allowed.error_code, bool(allowed.history)) == (0, True)


def test_transactions_and_their_topics_are_shown_only_with_the_rights():
    _, root, app = secured("x")
    root.request(coordinating("x", 4, 1), 4)
    producer = root.request(InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=9_000), 4).producer_id
    assert not codes(root.request(filled(APIS[24].request, 3, v3_and_below_producer_id=producer), 3))

    def shown():
        (described,) = app.request(filled(APIS[65].request, 0)).transaction_states
        return len(app.request(APIS[66].request()).transaction_states), described.error_code, len(described.topics)

    assert shown() == (0, 53, 0)
    grant(root, "DESCRIBE TRANSACTIONAL_ID x")
    assert shown() == (1, 0, 0)
    grant(root, "DESCRIBE TOPIC x")
    assert shown() == (1, 0, 1)


def test_authorized_operations_are_those_of_the_client():
    _, root, app = secured("t")
    commit(root, "g", "t", 0)
    grant(root, "READ TOPIC t", "DELETE GROUP g", "CREATE CLUSTER")

    def told(client):
        topics = client.request(MetadataRequest(topics=None, include_topic_authorized_operations=True)).topics
        (group,) = client.request(DescribeGroupsRequest(groups=("g",), include_authorized_operations=True)).groups
        whole = client.request(DescribeClusterRequest(include_cluster_authorized_operations=True))
        return topics[-1].topic_authorized_operations, group.authorized_operations, whole.cluster_authorized_operations

    assert (told(root), told(app)) == ((3576, 3400, 8096), (2**3 + 2**8, 2**6 + 2**8, 0))


def test_a_denial_is_logged_once_and_a_flood_is_cut():
    lab, _, app = secured("t")
    for name in ["t"] * 5 + [f"t{number}" for number in range(2 * WARNINGS_MAX)]:
        fetch(app, name, 0)
    first, *others = [list(line.values())[3:] for line in default_log(lab, ACCESS_DENIED)]
    assert first == ["User:app", "127.0.0.1", "t", "needs READ on TOPIC"]
    assert (first in others, len(others)) == (False, WARNINGS_MAX - 1)


def test_a_forwarded_request_is_judged_as_its_client_on_every_node():
    town = LabCluster(**SETTINGS)
    assert town.run(20_000, lambda: town.ready)
    assert not codes(town.request(1, granting(acl("CREATE TOPIC mine", pattern_type=4, host="127.0.0.1"))))
    for node in (1, 2, 3):
        app, request = as_user(town.client(node)), creation("other")
        request.topics += creation(f"mine{node}").topics
        app.send(request)
        assert town.run(5_000, app.responses_waiting)
        assert {topic.name: topic.error_code for topic in app.take().topics} == {f"mine{node}": 0, "other": 29}


def test_nodes_that_are_no_super_users_say_why_they_form_no_cluster():
    town = LabCluster(**SETTINGS | {"super.users": "", "allow.everyone.if.no.acl.found": "true"})
    assert not town.run(10_000, lambda: town.ready)
    assert any(note.fields.get("why") == NOT_LOADED for note in town.labs[1].notes)
    assert [lab.halted for lab in town.labs.values()] == [None] * 3


@pytest.mark.parametrize(
    ("api", "values", "message"),
    [
        ("AlterClientQuotas", {}, "Cluster authorization failed. This needs ALTER_CONFIGS on CLUSTER."),
        ("CreatePartitions", {}, "Topic authorization failed. This needs ALTER on TOPIC."),
        ("CreateTopics", {}, "Authorization failed. This needs CREATE on TOPIC."),
        ("FindCoordinator", {}, "Group authorization failed. This needs DESCRIBE on GROUP."),
        ("FindCoordinator", {"key_type": 1}, "Transactional Id authorization failed. This needs DESCRIBE on"),
    ],
)
def test_a_denial_begins_with_the_words_of_kafka(api, values, message):
    _, _, user = secured()
    version = NAMES[api].settled

    assert f"'{message}" in repr(user.request(filled(NAMES[api].request, version, **values), version))
