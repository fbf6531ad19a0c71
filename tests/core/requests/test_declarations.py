"""Every API keeps the rules that it declares: it is denied without its rights, and delayed over its quota.
The requests are made from the declarations, so a new API is tested without a change here."""

import pytest

from odradek.core.connections.throttling import Exempt, Meter
from odradek.core.errors import ErrorCode
from odradek.core.events import Spent
from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.requests.declaration import Listeners, PartitionQuota
from odradek.core.requests.node_traffic import ANY_FORM, node_form
from odradek.core.requests.versions import served_range
from odradek.core.security.acl import Permission, ResourceType
from odradek.core.security.rights import IfDenied, is_from_replica
from odradek.core.types import MS
from odradek.core.wire.fetch import ReplicaState
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.registry import APIS
from odradek.core.wire.schema import shape
from odradek.sim.clients.contents import filled
from tests.support.exchanges import booted, create, creation, deletion, find
from tests.support.lab_cluster import LabCluster
from tests.support.secured import CODELESS, SETTINGS, acl, as_user, codes, grant, limit, limiting, revoking, secured
from tests.support.trash import restoring

RIGHTS = {key: api.needs for key, api in (CONTROLLER_APIS | CLIENT_APIS).items()}
AT_CONTROLLERS = {key: api.needs for key, api in CONTROLLER_APIS.items()}
DENIALS = {29, 30, 31, 53}
CASES = {
    "to attach": {"operation": 0},
    "to reset": {"operation": 1},
    "to promote": {"operation": 2},
    "without a transactional id": {"transactional_id": None},
    "by a replica": {"replica_id": 2, "replica_state": ReplicaState(replica_id=2)},
    "of a topic": {"resource_type": 2},
    "of a group": {"resource_type": 32},
    "of anything else": {"resource_type": 4},
    "of a share partition": {"key_type": 2},
    "of a transaction": {"key_type": 1},
    "to create a missing topic": {"name": "new", "topic_id": bytes(16)},
}
IN_OTHER_TESTS = (IfDenied.HIDE_ENTRY, IfDenied.HIDE_SETTINGS)
"""These need state to hide, as tokens do: see `test_guard.py` and the tests of tokens."""

EVERY = [(key, False) for key in CLIENT_APIS] + [(key, True) for key in CONTROLLER_APIS]

OF_MEMBERS = [(key, need) for key in (15, 69, 77, 78, 79, 88, 89, 20011, 20020, 20031) for need in RIGHTS[key][1:]]
OF_MEMBERS += [(20002, RIGHTS[20002][0])]
OF_MEMBERS += [(key, need) for key in (20040, 20041) for need in RIGHTS[key] if need.if_denied is IfDenied.BY_HANDLER]
"""They need a group with members, a note, or a deleted, mirrored or tiered topic: see
`test_hidden_topics.py`, `test_visible_notes.py`, and the tests of their handlers."""


def versions(key):
    lowest, highest = served_range(key)
    return range(lowest, highest + 1)


def entry(operation, resource, **more):
    return acl(f"{operation.name} {resource.name} {'' if resource is ResourceType.CLUSTER else '*'}", **more)


@pytest.mark.parametrize(
    ("key", "at_controller"),
    [declared_version for declared_version in EVERY if declared_version[0] not in (17, 36, 38, 41)],
)
def test_a_request_is_denied_exactly_without_its_rights(key, at_controller):
    cluster = LabCluster(2, roles={2: "broker"}, **SETTINGS, offsets_topic_replication_factor="1")
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.kill(2)
    cluster.run(20_000)
    root = cluster.client(1)
    find(root, "x")
    topics = root.lab.node.broker.topics

    def denials(version, values, *acls):
        root.request(revoking())
        grant(root, *acls)
        topic_id = topics["x"].id if "x" in topics else create(root, "x")
        values = {"topic_id": topic_id, "acks": 1, "error_code": 0, **values}
        if key == 20:  # A name and an id together are invalid, with any rights.
            values["topic_id"] = bytes(16)
        if key == 20040:  # With a name, it asks about groups instead.
            values["readers_of"] = ""
        if key == 20041:  # Without a right on the cluster, only a topic that is in the trash can be named.
            values["deleted_id"] = topic_id
            root.request(deletion("x"))
        if "name" in values:
            values["name"] += str(len(topics))
        user = as_user(cluster.client(1, at_controller))
        user.send(filled(APIS[key].request, version, **values), version)
        assert cluster.run(70_000, user.responses_waiting)
        told = user.take()
        return {31} if (key, version) in CODELESS and not told.results else codes(told) & DENIALS

    for version in versions(key):
        needs = [
            declaration
            for declaration in (AT_CONTROLLERS if at_controller else RIGHTS)[key]
            if version in declaration.versions
        ]
        least = [entry(*needed[:2]) for needed in needs]
        assert denials(version, {}, *least) == set(), version
        for need in (
            needed for needed in needs if needed.if_denied not in IN_OTHER_TESTS and (key, needed) not in OF_MEMBERS
        ):
            values = CASES.get(need.when and need.when.text, {})
            but = [entry(*need[:2], permission=Permission.DENY), *least]
            assert denials(version, values, *but) == {need.error}, (version, need)
            assert denials(version, values, *least) == set(), (version, need)
            if need.or_on_cluster is not None:
                assert denials(version, values, entry(need.or_on_cluster, ResourceType.CLUSTER), *but) == set()


def is_exempt(api, request, version):
    """Whether the request is part of a login, or one that no client sends."""
    if api.key is ApiKey.FETCH:
        return is_from_replica(request)
    return isinstance(api.quota, Exempt) or node_form(api, version, Listeners.CLIENTS) is ANY_FORM


def has_records(message_type):
    return any(
        field.kind == "records" or (field.kind == "array" and isinstance(field.of, type) and has_records(field.of))
        for field in shape(message_type).fields
    )


@pytest.mark.parametrize("key", CLIENT_APIS)
def test_a_client_over_its_request_time_is_delayed_unless_the_request_is_exempt(key):
    lab, root = booted(config={"offsets.topic.num.partitions": "1"})
    limit(root, {"user": "app"}, request_percentage=1)
    first = as_user(lab.connect())
    find(first, "x")
    lab.feed(Spent(first.conn, 500 * MS))

    for version in versions(key):
        for replica_id in (-1, 2):
            replica = {"replica_id": replica_id, "replica_state": ReplicaState(replica_id=replica_id)}
            request = filled(APIS[key].request, version, acks=1, **replica)
            user = as_user(lab.connect())
            user.send(request, version)
            assert (user.conn in lab.paused) != is_exempt(CLIENT_APIS[key], request, version), version


@pytest.mark.parametrize("is_broker", [False, True])
def test_the_requests_of_brokers_are_exempt_only_for_a_sender_with_their_right(is_broker):
    lab, root, _ = secured()
    limit(root, {"user": "app"}, request_percentage=1)
    if is_broker:
        grant(root, "CLUSTER_ACTION CLUSTER")
    first = as_user(lab.connect())
    first.request(MetadataRequest(topics=()))
    lab.feed(Spent(first.conn, 500 * MS))

    delayed = {}
    for key, api in CLIENT_APIS.items():
        version = versions(key)[-1]
        request = filled(APIS[key].request, version, **CASES["by a replica"])
        if api.needs and is_exempt(api, request, version):
            user = as_user(lab.connect())
            user.send(request, version)
            delayed[api.key.name] = user.conn in lab.paused

    assert {"FETCH", "ADD_PARTITIONS_TO_TXN", "WRITE_SHARE_GROUP_STATE"} <= delayed.keys()
    assert delayed == dict.fromkeys(delayed, not is_broker)


@pytest.mark.parametrize("key", CLIENT_APIS)
def test_an_api_that_carries_records_declares_a_quota_on_bytes(key):
    meter = getattr(CLIENT_APIS[key].quota, "meter", None)
    assert (meter is Meter.PRODUCED_BYTES) == has_records(APIS[key].request)
    assert (meter is Meter.FETCHED_BYTES) == has_records(APIS[key].response)


@pytest.mark.parametrize("key", [key for key in CLIENT_APIS if has_records(APIS[key].request)])
def test_a_client_that_sends_too_many_bytes_of_records_is_delayed(key):
    lab, root = booted()
    limit(root, {"user": "app"}, producer_byte_rate=100)
    user, version = as_user(lab.connect()), versions(key)[-1]

    response = user.request(filled(APIS[key].request, version, acks=1, records=bytes(3000)), version)

    assert 20_000 < response.throttle_time_ms < 22_000
    assert lab.paused == {user.conn}


@pytest.mark.parametrize("key", [key for key, api in CLIENT_APIS.items() if isinstance(api.quota, PartitionQuota)])
def test_changed_partitions_are_charged_and_then_rejected_until_the_quota_allows_more(key):
    cluster = LabCluster(1)
    assert cluster.run(20_000, lambda: cluster.ready)
    names = ("a", "b")
    if APIS[key].name in ("DeleteTopics", "CreatePartitions", "RestoreTopics"):
        for name in names:
            assert not codes(cluster.request(1, creation(name, 20)))
    if APIS[key].name == "RestoreTopics":
        for name in names:
            cluster.request(1, deletion(name))
    assert not codes(cluster.request(1, limiting({"user": None}, controller_mutation_rate=1)))
    topic = {"num_partitions": 20, "count": 40, "replication_factor": 1, "assignments": (), "configs": ()}
    if APIS[key].name == "CreatePartitions":
        topic["assignments"] = None
    mirror = {"owner": b"o" * 16, "partitions": ()}
    first, second = (filled(APIS[key].request, versions(key)[-1], name=name, **topic, **mirror) for name in names)
    if APIS[key].name == "RestoreTopics":
        first, second = (restoring(cluster, name, position) for position, name in enumerate(names))

    response = cluster.request(1, first)
    assert (codes(response), response.throttle_time_ms) == (set(), 9_000)
    assert codes(cluster.request(1, second)) == {ErrorCode.THROTTLING_QUOTA_EXCEEDED}
    cluster.run(10_000)
    assert codes(cluster.request(1, second)) == set()
