"""The chart and the built image, under Kubernetes' own API server and controllers."""

import json
import re
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.error import HTTPError

import pytest
from confluent_kafka import Producer

from odradek.core.types import VERSION
from tests.shipping import images
from tests.shipping.containers import HOST, private_network
from tests.shipping.control_plane import ControlPlane, wait_for
from tests.shipping.kubelet import port_number
from tests.shipping.programs import ROOT, CommandFailed, output_of, program
from tests.shipping.release import Release
from tests.support import seaweed
from tests.support.pki import Authority

PASSWORDS = {"admin": "a,b]c$(HOME)'\\@:/%ü\n", "shop": 'with "quotes"'}


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    images.present()  # Nothing can be downloaded in the private network.
    program("helm")
    seaweed.program()
    with private_network(tmp_path_factory.mktemp("kubernetes")) as network:
        yield ControlPlane(network)


def json_lines(text):
    return [json.loads(line) for line in text.splitlines()]


def test_one_node_keeps_its_records_and_follows_changed_values(plane):
    with closing(Release(plane, "single")) as release:
        release.apply({"topics": [{"name": "orders", "partitions": 2}]})
        release.odradek("produce", "orders", stdin="tea\n")

        topic = {"name": "orders", "partitions": 3, "replicas": 1, "config": {"retention.ms": 86400000}}
        release.apply({"topics": [topic], "config": {"auto.create.topics.enable": False}})

        assert ("odradek-0", "exit 0") in release.kubelet.events
        assert release.odradek("consume", "orders", "-e", "-b", "localhost:19092") == "tea\n"
        assert len(json_lines(release.odradek("partition", "list", "orders", "--json"))) == 3
        assert "86400000" in release.odradek("topic", "describe", "orders")
        with pytest.raises(CommandFailed, match="a rolling update cannot change"):
            release.apply({"replicas": 3})


def test_a_rolling_upgrade_from_0_3_0_loses_no_record_and_fails_no_write(plane, tmp_path):
    values = {"replicas": 3, "topics": [{"name": "orders", "partitions": 6}]}
    with closing(Release(plane, "rolling")) as release, ExitStack() as stack:
        archive = ROOT / "tests/released/format-3/release.tar.xz"
        release.images["odradek:0.3.0"] = images.of_release(archive, tmp_path / "release")
        release.apply(values | {"image": {"tag": "0.3.0"}})
        assert release.odradek("--version").startswith("odradek 0.3.0")
        wait_for(lambda: not release.odradek("partition", "list", "--under-replicated", "--json"), "all replicas")
        servers = f"odradek.{release.domain}:9092"
        command = plane.network.with_names(
            sys.executable, "-P", Path(__file__).with_name("writer.py"), servers, "orders"
        )
        log = stack.enter_context(open(tmp_path / "writer.log", "w"))
        writer = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        )
        stack.callback(writer.kill)
        wait_for(lambda: "delivered" in Path(log.name).read_text(), "the first write")
        release.kubelet.events.clear()

        release.apply(values)
        release.odradek("cluster", "upgrade")
        assert writer.poll() is None
        outcome = json.loads(writer.communicate(timeout=200)[0])

        events = list(dict.fromkeys(event for event in release.kubelet.events if "setup" not in event[0]))
        assert events == [(f"odradek-{node}", event) for node in (2, 1, 0) for event in ("exit 0", "ready")]
        assert (outcome["failed"], outcome["unsent"]) == ([], 0)
        assert "Not enough in-sync replicas" not in Path(log.name).read_text()
        assert sorted(release.odradek("consume", "orders", "-e").split()) == sorted(outcome["acknowledged"])
        nodes = json_lines(release.odradek("version", "--json", "-b", servers))
        assert [node["release"] for node in nodes] == [VERSION] * 3
        print(f"{len(outcome['acknowledged'])} records were written during the upgrade")


def define_prometheus_resources(plane):
    """Let the API server store the Prometheus Operator's kinds.  These definitions check no fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ("PodMonitor", "PrometheusRule"):
        spec = {
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": f"{kind.lower()}s"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        }
        definition = {"metadata": {"name": f"{kind.lower()}s.monitoring.coreos.com"}, "spec": spec}
        plane.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    plane.run("kubectl", "wait", "--for=condition=Established", "--timeout=120s", "--all", "crd")


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def secured(plane, authority):
    """Three nodes with every feature of the chart."""
    define_prometheus_resources(plane)
    with seaweed.seaweed(warm=False) as bucket_port, closing(Release(plane, "secured")) as release:
        plane.network.forward(9000, ("127.0.0.1", bucket_port))
        names = [
            f"{name}.{release.domain}" for name in ("odradek", "*.odradek-nodes", "odradek-registry", "odradek-console")
        ]
        pem = Path(authority.issue("odradek", host=HOST, dns_names=names)).read_text()
        key, certificate = re.split("(?=-----BEGIN CERTIFICATE)", pem)
        release.create_secret(
            "tls", {"tls.key": key, "tls.crt": certificate, "ca.crt": Path(authority.file).read_text()}
        )
        release.create_secret("users", PASSWORDS)
        release.create_secret("bucket", {"id": seaweed.KEY_ID, "secret": seaweed.KEY_SECRET})
        values = {
            "replicas": 3,
            "config": {"remote.log.manager.task.interval.ms": 500, "remote.storage.upload.interval.ms": 500},
            "tls": {"existingSecret": "tls"},
            "sasl": {"existingSecret": "users", "acls": True, "users": [{"name": "shop", "produce": ["ord*"]}]},
            "topics": [{"name": "orders", "partitions": 3}, {"name": "old", "config": {"remote.storage.enable": True}}],
            "external": {"enabled": True, "type": "NodePort"},
            "bucket": {
                "url": f"s3://{seaweed.BUCKET}/chart",
                "endpoint": f"http://{HOST}:9000",
                "existingSecret": "bucket",
            },
            "registry": {"enabled": True, "users": ["shop"]},
            "console": {"enabled": True},
            "alerts": {"enabled": True},
        }
        release.apply(values)
        yield release


def test_a_user_outside_writes_to_every_node_but_only_to_its_topics(secured, authority):
    secured.kubelet.open_node_ports()
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": PASSWORDS["shop"]}
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": authority.file}
    errors = []
    with closing(Producer({"bootstrap.servers": f"{HOST}:30094", **tls, **login})) as producer:
        for partition in range(3):
            producer.produce("orders", b"tea", partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(120)
        metadata = producer.list_topics("old", 60)

    assert errors == [None] * 3
    assert {broker.id: broker.port for broker in metadata.brokers.values()} == {0: 30094, 1: 30095, 2: 30096}
    assert metadata.topics["old"].error.name() == "TOPIC_AUTHORIZATION_FAILED"


def test_the_console_shows_the_registry_and_both_require_a_login(secured, authority):
    def curl(user, url, *options):
        login = ("--user", f"{user}:{PASSWORDS[user].strip()}") if user else ()
        command = ("curl", "-fsS", "--retry", "5", "--cacert", authority.file, *login, *options, url)
        return output_of(*secured.plane.network.with_names(*command))

    registry = f"https://odradek-registry.{secured.domain}:8081"
    console = f"https://odradek-console.{secured.domain}:8080"
    curl("shop", f"{registry}/subjects/orders-value/versions", "--json", json.dumps({"schema": '"string"'}))

    wait_for(lambda: "orders-value" in curl("admin", f"{console}/schemas"), "the subject in the console")
    for user, url in ((None, f"{registry}/subjects"), (None, console), ("shop", console)):
        with pytest.raises(CommandFailed, match="401"):
            curl(user, url)


def test_records_reach_the_bucket(secured):
    secured.odradek("produce", "old", stdin="tea\n")

    wait_for(lambda: json_lines(secured.odradek("topic", "size", "old", "--json"))[0]["remote_bytes"], "the upload")


def test_the_scrape_targets_serve_metrics(secured):
    pages = {}
    for monitor in secured.items("monitoring.coreos.com", "podmonitors"):
        selector = ",".join(f"{name}={value}" for name, value in monitor["spec"]["selector"]["matchLabels"].items())
        pod = secured.kubelet.items(f"pods?labelSelector={selector}")[0]
        for endpoint in monitor["spec"]["podMetricsEndpoints"]:
            url = f"http://{pod['status']['podIP']}:{port_number(pod, endpoint['port'])}{endpoint['path']}"
            pages[endpoint["relabelings"][0]["replacement"]] = output_of("curl", "-fsS", url)

    assert "odradek_disk_full" in pages["odradek"]
    assert "odradek_health_node_answers" in pages["odradek-health"]
    assert "kafka_brokers" in pages["odradek-lag"]


def test_only_one_node_is_evicted_at_a_time_and_it_returns(secured):
    wait_for(lambda: secured.items("policy", "poddisruptionbudgets")[0]["status"]["disruptionsAllowed"], "the budget")
    secured.kubelet.events.clear()
    secured.evict("odradek-1")

    with pytest.raises(HTTPError, match="429"):
        secured.evict("odradek-2")
    wait_for(lambda: ("odradek-1", "ready") in secured.kubelet.events, "the evicted node")
