"""Figures of topics, requests and connections."""

from odradek.core.metrics.clients import TABLES
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import batch, booted, fetching, production
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings

TOPIC = "kafka_server_brokertopicmetrics"


def test_requests_are_counted_by_api_and_version_and_fetches_also_by_sender(cluster: LabCluster, leader: int) -> None:
    data = batch(b"a")
    cluster.request(leader, production("t", data), 9)
    cluster.request(leader, fetching("t", (0, 0)), 12)
    found = readings(cluster.labs[leader], TABLES)
    requests = {key.partition("{request=")[2][:-1]: value for key, value in found.items() if "{request=" in key}
    assert (requests["Produce,version=9"], requests["Fetch,version=12"], requests["FetchConsumer,version=12"]) == (
        1,
        1,
        1,
    )
    assert requests["FetchFollower,version=18"] == requests["Fetch,version=18"] > 4


def test_bytes_of_replicas_are_kept_apart_from_those_of_clients(cluster: LabCluster, leader: int) -> None:
    data = batch(b"a")
    cluster.request(leader, production("t", data), 9)
    copied = {node: readings(lab, TABLES) for node, lab in cluster.labs.items()}
    assert copied[leader][f"{TOPIC}_replicationbytesout_total"] == 2 * len(data)
    for node, found in copied.items():
        is_leader = node == leader
        assert found[f"{TOPIC}_replicationbytesin_total"] == (0 if is_leader else len(data))
        assert found["odradek_topic_replication_bytes_in_total{topic=t}"] == (0 if is_leader else len(data))
        assert found["odradek_topic_replication_bytes_out_total{topic=t}"] == (2 * len(data) if is_leader else 0)
        assert found[f"{TOPIC}_bytesin_total"] == (len(data) if is_leader else 0)
        assert found[f"{TOPIC}_bytesout_total"] == 0


def test_connections_are_counted_by_listener_and_client_library() -> None:
    lab, client = booted()
    client.request(ApiVersionsRequest(client_software_name="kcat", client_software_version="1.7"))
    lab.connect().close()
    found = {
        key.removeprefix("kafka_server_socket_server_metrics_"): value for key, value in readings(lab, TABLES).items()
    }
    at = "listener=PLAINTEXT,networkProcessor=0}"
    assert found[f"connection_count{{{at}"] == 1
    assert found[f"connections_software{{clientSoftwareName=kcat,clientSoftwareVersion=1.7,{at}"] == 1
    assert (found[f"connection_creation_rate{{{at}"], found[f"connection_close_rate{{{at}"]) == (2, 1)
