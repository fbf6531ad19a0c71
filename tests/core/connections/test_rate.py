"""New connections wait for max.connection.creation.rate."""

import pytest

from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.core.errors import ErrorCode
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.exchanges import alter, booted, greeting, request_metadata
from tests.support.lab_cluster import LabCluster
from tests.support.secured import limit

RATE = "max.connection.creation.rate"
OWN = f"listener.name.plaintext.{RATE}"


@pytest.mark.parametrize("name", [RATE, OWN])
def test_connections_beyond_the_rate_are_served_late_and_in_order(name):
    lab, _ = booted(config={name: "2"})
    clients = [lab.connect() for _ in range(19 + 4)]
    late = [client.conn for client in clients[19:]]
    for served in range(5):
        assert lab.paused == set(late[served:])
        lab.sleep(500)
    assert not lab.closed
    assert request_metadata(clients[-1]).brokers


@pytest.mark.parametrize("name", [RATE, OWN])
def test_the_rate_changes_while_connections_wait(name):
    lab, admin = booted()
    assert alter(admin, 4, "0", **{name: "0"}).error_code == 0
    clients = [greeting(lab.connect()) for _ in range(50)]
    clients[1].close()
    lab.sleep(1_000)
    assert lab.paused - {clients[1].conn} == {client.conn for client in clients[3:]}
    asked = DescribeConfigsResource(resource_type=4, resource_name="0", configuration_keys=(name,))
    assert [
        config.value for config in admin.request(DescribeConfigsRequest(resources=(asked,))).results[0].configs
    ] == ["0"]

    assert alter(admin, 4, "0", **{name: None}).error_code == 0
    lab.sleep(1_000)
    assert lab.paused <= {clients[1].conn}


def test_the_rate_of_another_listener_does_not_count():
    lab, _ = booted(config={f"listener.name.other.{RATE}": "0"})
    for _ in range(30):
        lab.connect()
    assert not lab.paused


def test_the_quota_of_an_address_counts_after_the_wait():
    lab, admin = booted()
    limit(admin, {"ip": "127.0.0.2"}, connection_creation_rate=1)
    alter(admin, 4, "", **{RATE: "1"})
    for _ in range(9):
        lab.connect()
    conns = [greeting(lab.connect("127.0.0.2")).conn for _ in range(3)]
    assert lab.paused == set(conns[1:])
    lab.sleep(2_000)
    assert not lab.paused | lab.closed


def test_the_quorum_does_not_wait_for_the_rate_of_the_node():
    cluster = LabCluster(3, max_connection_creation_rate="0")
    assert cluster.run(20_000, lambda: cluster.ready)
    lab = cluster.labs[1]
    assert not {greeting(cluster.client(1, True)).conn for _ in range(20)} & lab.paused
    assert {greeting(cluster.client(1)).conn for _ in range(20)} & lab.paused


@pytest.mark.parametrize("name", [RATE, OWN])
def test_a_rate_must_be_valid(name):
    with pytest.raises(ConfigError, match="at least 0"):
        parse_broker({name: "-1"})
    _, admin = booted()
    assert alter(admin, 4, "", **{name: "x"}).error_code == ErrorCode.INVALID_REQUEST
