"""What a node reports about itself."""

import json

from odradek.core.errors import ErrorCode
from odradek.core.events import CertificateLoaded, SpaceMeasured
from odradek.core.types import NODE_STATE
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.node_state import DescribeNodeStateRequest
from tests.support.exchanges import booted
from tests.support.secured import secured


def asking(*keys):
    resource = DescribeConfigsResource(resource_type=4, resource_name="", configuration_keys=keys or None)
    return DescribeConfigsRequest(resources=(resource,))


def test_a_node_reports_its_quorum_its_disk_and_its_newest_certificates():
    lab, client = booted()
    for event in (SpaceMeasured(100, 60), CertificateLoaded("OUT", 1, 2), CertificateLoaded("OUT", 3, 4)):
        lab.feed(event)

    state = json.loads(client.request(asking(NODE_STATE)).results[0].configs[0].value)

    me = lab.node.broker.config.node_id
    assert (state["node"], state["leader"], [node for node, _ in state["voters"]]) == (me, me, [me])
    assert (state["disk"][1:], state["disk_full"], state["quarantined"]) == ([100, 60], False, [])
    assert state["certificates"] == [["OUT", 3, 4]]


def test_the_state_is_not_among_the_settings():
    _, client = booted()
    for request in (asking(), asking(NODE_STATE, "log.retention.ms")):
        assert NODE_STATE not in [config.name for config in client.request(request).results[0].configs]


def test_it_needs_a_right_on_the_cluster():
    *_, app = secured()
    (result,) = app.request(asking(NODE_STATE)).results
    assert (result.error_code, len(result.configs)) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, 0)


def test_the_api_and_the_setting_of_release_0_3_give_the_same_state():
    _, client = booted()
    as_setting = client.request(asking(NODE_STATE)).results[0].configs[0].value

    assert bytes(client.request(DescribeNodeStateRequest()).state).decode() == as_setting
