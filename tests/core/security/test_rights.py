"""Every API in every version, with and without each right of the table."""

import pytest

from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.requests.versions import served_range
from odradek.core.security.acl import Permission, ResourceType
from odradek.core.security.rights import Without
from odradek.core.wire.fetch import ReplicaState
from odradek.core.wire.registry import APIS
from odradek.sim.clients.contents import filled
from tests.support.secured import CODELESS, SETTINGS, acl, as_user, codes, grant, revoking
from tests.support.talk import create, find
from tests.support.town import Town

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
IN_OTHER_TESTS = (Without.HIDDEN, Without.NO_SETTINGS)
"""These need state to hide, as tokens do: see `test_guard.py` and the tests of tokens."""

EVERY = [(key, False) for key in CLIENT_APIS] + [(key, True) for key in CONTROLLER_APIS]

OF_MEMBERS = [(20002, RIGHTS[20002][0])] + [(key, need) for key in (69, 77, 78, 79, 88, 89) for need in RIGHTS[key][1:]]
"""They need a group with members: see the tests of their handlers; or a mirrored topic."""


def entry(operation, resource, **more):
    return acl(f"{operation.name} {resource.name} {'' if resource is ResourceType.CLUSTER else '*'}", **more)


@pytest.mark.parametrize(("key", "at_controller"), [one for one in EVERY if one[0] not in (17, 36, 38, 41)])
def test_a_request_is_denied_exactly_without_its_rights(key, at_controller):
    town = Town(2, roles={2: "broker"}, **SETTINGS, offsets_topic_replication_factor="1")
    assert town.run(20_000, lambda: town.ready)
    town.kill(2)
    town.run(20_000)
    root = town.client(1)
    find(root, "x")
    topics = root.lab.node.broker.topics

    def denials(version, values, *acls):
        root.ask(revoking())
        grant(root, *acls)
        topic_id = topics["x"].id if "x" in topics else create(root, "x")
        values = {"topic_id": topic_id, "acks": 1, "error_code": 0, **values}
        if key == 20:  # A name and an id together are invalid, with any rights.
            values["topic_id"] = bytes(16)
        if "name" in values:
            values["name"] += str(len(topics))
        user = as_user(town.client(1, at_controller))
        user.send(filled(APIS[key].request, version, **values), version)
        assert town.run(70_000, user.answers)
        told = user.take()
        return {31} if (key, version) in CODELESS and not told.results else codes(told) & DENIALS

    for version in range(served_range(key)[0], served_range(key)[1] + 1):
        needs = [one for one in (AT_CONTROLLERS if at_controller else RIGHTS)[key] if version in one.versions]
        least = [entry(*one[:2]) for one in needs]
        assert denials(version, {}, *least) == set(), version
        for need in (one for one in needs if one.without not in IN_OTHER_TESTS and (key, one) not in OF_MEMBERS):
            values = CASES.get(need.when and need.when.text, {})
            but = [entry(*need[:2], permission=Permission.DENY), *least]
            assert denials(version, values, *but) == {need.error}, (version, need)
            assert denials(version, values, *least) == set(), (version, need)
            if need.instead is not None:
                assert denials(version, values, entry(need.instead, ResourceType.CLUSTER), *but) == set()
