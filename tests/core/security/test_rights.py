"""The terms in which rights are declared.  `tests/core/requests/test_declarations.py` tries the rights of each API."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Operation
from odradek.core.security.rights import is_from_replica, on_cluster
from odradek.core.wire.fetch import FetchRequest, ReplicaState


def test_a_denial_has_the_error_of_its_resource_unless_another_is_declared():
    need = on_cluster(Operation.CLUSTER_ACTION)
    assert need.error == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert need._replace(code=ErrorCode.TOPIC_AUTHORIZATION_FAILED).error == ErrorCode.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.parametrize(("replica_id", "expected"), [(-2, False), (-1, False), (0, True), (2, True)])
def test_a_fetch_is_from_a_replica_if_it_names_a_node_in_the_field_of_its_version(replica_id, expected):
    assert is_from_replica(FetchRequest(replica_id=replica_id, replica_state=None)) is expected
    assert is_from_replica(FetchRequest(replica_state=ReplicaState(replica_id=replica_id))) is expected
