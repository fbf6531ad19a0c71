"""Real nodes, observed as an operator does."""

import json
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import confluent_kafka
import pytest
from kafka import KafkaAdminClient, KafkaProducer
from kafka.admin import ConfigResource

from odradek.io.testing import SERVE, Broker, BrokerFailed, Cluster, held_port
from tests.support.scraping import get, http_port, scrape, status_under
from tests.support.waiting import wait_until


def test_the_metrics_show_what_a_client_did_and_a_crash():
    with Broker(command=(*SERVE, "--http", "0"), durability="sync", config={"num.partitions": "300"}) as broker:
        port = http_port(broker.ready_line)
        with closing(KafkaProducer(bootstrap_servers=broker.bootstrap_servers)) as producer:
            for _ in range(5):
                producer.send("t", b"value", partition=7).get(60)
        with ThreadPoolExecutor(3) as pool:
            pages = list(pool.map(scrape, [port] * 3))
        found = scrape(port)

        assert [page["kafka_log_log_logendoffset{topic=t,partition=7}"] for page in pages] == [5] * 3
        assert found["kafka_server_brokertopicmetrics_messagesin_total{topic=t}"] == 5
        assert found["odradek_fsync_seconds_count{thread=commit}"] >= 5
        assert found["odradek_scrape_slice_seconds_count"] > len(pages)
        assert "kafka_network_requestmetrics_totaltimems{request=Produce,quantile=0.99}" in found
        queue, local, total = (
            found[f"kafka_network_requestmetrics_{part}timems_mean{{request=Produce}}"]
            for part in ("requestqueue", "local", "total")
        )
        assert (
            0 < queue < queue + local < total <= found["kafka_network_requestmetrics_totaltimems_max{request=Produce}"]
        )
        assert found["kafka_network_requestmetrics_localtimems_max{request=FetchFollower}"] == 0
        assert found["kafka_log_logflushstats_logflushrateandtimems_count"] >= 5
        assert found["kafka_log_logflushstats_logflushrateandtimems{quantile=0.999}"] > 0
        assert 0 < found["kafka_network_socketserver_networkprocessoravgidle_percent"] < 1.001
        assert found["odradek_recoveries_total"] == 0
        wait_until(lambda: scrape(port)["odradek_hub_delay_seconds_count"], "a measured delay")

        broker.kill()
        broker.start()
        assert scrape(http_port(broker.ready_line))["odradek_recoveries_total"] == 1


def test_a_node_answers_only_under_addresses_and_allowed_names():
    with Broker(command=(*SERVE, "--http", "0"), config={"http.allowed.hosts": "node-1,proxy.example"}) as broker:
        hosts = ("127.0.0.1", "localhost:9404", "proxy.example:443", "rebound.example")
        assert [status_under(host, http_port(broker.ready_line)) for host in hosts] == [200, 200, 200, 403]


def test_a_real_client_pushes_the_metrics_of_a_subscription():
    name = "org_apache_kafka_producer_connection_creation_total{client_id=till,"
    with Broker(command=(*SERVE, "--http", "0")) as broker:
        subscription = ["--entity-type", "client-metrics", "--entity-name", "producers", "--alter", "--add-config"]
        subscription += ["metrics=org.apache.kafka.producer.,interval.ms=100,match=[client_id=til+]"]
        tool = [sys.executable, "-P", "-m", "odradek.io.shims.tools", "kafka-configs"]
        subprocess.run([*tool, "--bootstrap-server", broker.bootstrap_servers, *subscription], check=True, timeout=60)
        producers = [
            confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap_servers, "client.id": group_name})
            for group_name in ("other", "till")
        ]
        for producer in producers:
            producer.produce("t", b"value")
            assert producer.flush(60) == 0
        port = http_port(broker.ready_line)

        wait_until(lambda: any(key.startswith(name) for key in scrape(port)), "a push")
        assert not [key for key in scrape(port) if "client_id=other" in key]
        del producers, producer


def test_a_node_that_waits_for_its_quorum_is_alive_and_says_why_it_is_not_ready():
    with held_port() as held, Cluster(2) as cluster:
        port, (first, second) = held.getsockname()[1], cluster.nodes
        first.kill()
        second.kill()
        first.config["http.listener"] = str(port)
        first.launch()

        wait_until(
            lambda: get(port, "/readyz") == (503, "not ready: no controller leads the cluster\n"),
            "the reason why the node is not ready",
        )
        assert get(port, "/healthz") == (200, "ok\n")
        assert scrape(port)["kafka_server_kafkaserver_brokerstate"] == 1

        second.launch()
        wait_until(lambda: get(port, "/readyz") == (200, "ready\n"), "the node to be ready")


def test_an_admin_client_changes_the_level_of_a_json_log():
    with Broker(command=(*SERVE, "--log-format", "json")) as broker:
        with closing(KafkaAdminClient(bootstrap_servers=broker.bootstrap_servers)) as admin:
            admin.alter_configs([ConfigResource("BROKER_LOGGER", "0", {"root": "DEBUG"})])
        wait_until(lambda: "connection closed" in broker.log(), "a debug line")
        broker.stop()
        first, *later = map(json.loads, broker.log().splitlines())

    assert (first["message"], first["to"]) == ("log level changed", "debug")
    assert "debug" in {line["level"] for line in later}


@pytest.mark.interpreted
def test_nothing_of_http_is_loaded_unless_it_is_asked_for():
    with Broker(command=(sys.executable, "-X", "importtime", *SERVE[1:])) as broker:
        loaded = {line.rpartition("|")[2].strip() for line in broker.log().splitlines()}
        assert "metrics at" not in broker.ready_line
    watched = {
        "h11",
        "odradek.io.broker.metrics",
        "odradek.core.features.metric_tables",
        "odradek.io.broker.network.net",
    }
    assert loaded & watched == {"odradek.io.broker.network.net"}


def test_an_address_that_cannot_be_used_is_a_clear_error():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for address, error in (("yes", "--http 'yes' is not PORT"), (taken.getsockname()[1], "address with --http")):
            with (
                closing(Broker(command=(*SERVE, f"--http={address}"))) as broker,
                pytest.raises(BrokerFailed, match=error),
            ):
                broker.start()
