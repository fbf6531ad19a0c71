"""What a node reports about itself."""

import json

from odradek.core.errors import ErrorCode
from odradek.core.events import CertificateLoaded, SpaceMeasured
from odradek.core.wire.node_state import DescribeNodeStateRequest
from tests.support.exchanges import booted
from tests.support.secured import secured


def test_a_node_reports_its_quorum_its_disk_and_its_newest_certificates():
    lab, client = booted()
    for event in (SpaceMeasured(100, 60), CertificateLoaded("OUT", 1, 2), CertificateLoaded("OUT", 3, 4)):
        lab.feed(event)

    state = json.loads(bytes(client.request(DescribeNodeStateRequest()).state))

    me = lab.node.broker.config.node_id
    assert (state["node"], state["leader"], [node for node, _ in state["voters"]]) == (me, me, [me])
    assert (state["disk"][1:], state["disk_full"], state["quarantined"]) == ([100, 60], False, [])
    assert state["certificates"] == [["OUT", 3, 4]]


def test_it_needs_a_right_on_the_cluster():
    *_, app = secured()
    response = app.request(DescribeNodeStateRequest())
    assert (response.error_code, len(response.state)) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, 0)
