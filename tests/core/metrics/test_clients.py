"""Figures of topics, requests and connections."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.metrics.clients import TABLES
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import batch, booted, create, deletion, fetch, fetching, produce, produced, production
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings

TOPIC = "kafka_server_brokertopicmetrics"


def of_topic(lab: Lab, name: str) -> dict[str, int]:
    """The counters of one topic that are not 0, or those of all topics."""
    ending = f"_total{{topic={name}}}" if name else "_total"
    found = readings(lab, TABLES).items()
    return {
        key[len(TOPIC) + 1 : -len(ending)]: value
        for key, value in found
        if key.startswith(TOPIC) and key.endswith(ending) and value
    }


def test_what_clients_write_and_read_is_counted_by_topic_and_for_all() -> None:
    lab, client = booted()
    first, second = batch(b"a", b"b"), batch(b"c")
    for name in ("one", "two"):
        create(client, name)
    produce(client, "one", first)
    produce(client, "two", second)
    fetch(client, "one", 0)

    assert of_topic(lab, "two") == {"messagesin": 1, "bytesin": len(second), "totalproducerequests": 1}
    assert of_topic(lab, "") == {
        "messagesin": 3,
        "bytesin": len(first) + len(second),
        "bytesout": len(first),
        "totalproducerequests": 2,
        "totalfetchrequests": 1,
    }


def test_sums_of_all_topics_do_not_fall_when_one_is_deleted() -> None:
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a"))
    before = of_topic(lab, "")
    client.request(deletion("t"))
    assert (of_topic(lab, "t"), of_topic(lab, "")) == ({}, before)


def test_only_unexpected_refusals_are_failed_requests() -> None:
    lab, client = booted()
    create(client, "t", max_message_bytes="100")
    large = batch(bytes(200))
    assert produce(client, "t", large).error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert produce(client, "t", batch(b"a", ts=2**45)).error_code == ErrorCode.INVALID_TIMESTAMP
    assert of_topic(lab, "t") == {"totalproducerequests": 2, "failedproducerequests": 1, "bytesrejected": len(large)}


def test_requests_are_counted_by_api_and_version_and_fetches_also_by_sender(town: LabCluster, leader: int) -> None:
    data = batch(b"a")
    town.request(leader, production("t", data), 9)
    town.request(leader, fetching("t", (0, 0)), 12)
    found = readings(town.labs[leader], TABLES)
    requests = {key.partition("{request=")[2][:-1]: value for key, value in found.items() if "{request=" in key}
    assert (requests["Produce,version=9"], requests["Fetch,version=12"], requests["FetchConsumer,version=12"]) == (
        1,
        1,
        1,
    )
    assert requests["FetchFollower,version=18"] == requests["Fetch,version=18"] > 4


def test_bytes_of_replicas_are_kept_apart_from_those_of_clients(town: LabCluster, leader: int) -> None:
    data = batch(b"a")
    town.request(leader, production("t", data), 9)
    copied = {node: readings(lab, TABLES) for node, lab in town.labs.items()}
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


@pytest.mark.parametrize(("wait_ms", "waiting"), [(0, {}), (500, {"Fetch": 1})])
def test_requests_that_wait_are_counted_by_what_they_are(wait_ms: int, waiting: dict[str, int]) -> None:
    lab, client = booted()
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=wait_ms), 12)
    found = readings(lab, TABLES)
    parked = {key.partition("=")[2][:-1]: value for key, value in found.items() if "purgatorysize" in key}
    assert (parked, found["odradek_parked_requests"]) == (waiting, sum(waiting.values()))


def test_an_unused_topic_has_no_counters() -> None:
    lab, client = booted()
    create(client, "t")
    assert not [key for key in readings(lab, TABLES) if "topic=t" in key]
    assert produced(client.request(production("t", batch(b"a")), 9)).error_code == 0
    assert [key for key in readings(lab, TABLES) if "topic=t" in key]
