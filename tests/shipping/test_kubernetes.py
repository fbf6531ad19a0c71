"""The chart and the built image, under Kubernetes' own API server and controllers.

One node, and in a second series three nodes, are installed with the chart of 0.11.0. They then go through a series of
changes under load, while the names of pods lag as long as real ones do.
"""

import json
import re
from contextlib import closing
from pathlib import Path
from urllib.error import HTTPError

import pytest
from confluent_kafka import Producer

from odradek.core.types import VERSION
from tests.shipping import images
from tests.shipping.containers import HOST, private_network
from tests.shipping.control_plane import POD_WAIT, ControlPlane
from tests.shipping.kubelet import port_number
from tests.shipping.load import TOPIC, under_load
from tests.shipping.programs import CommandFailed, output_of, program
from tests.shipping.release import Release
from tests.support import seaweed
from tests.support.pki import Authority
from tests.support.releases import PREVIOUS_CODE, PREVIOUS_FORMAT, unpack
from tests.support.waiting import wait_until

PASSWORDS = {"admin": "a,b]c$(HOME)'\\@:/%ü\n", "shop": 'with "quotes"', "writer": "constant"}
DNS_LAG_S = 25
NODES = ("odradek-0", "odradek-1", "odradek-2")

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    images.present()  # Nothing can be downloaded in the private network.
    program("helm")
    seaweed.program()
    with private_network(tmp_path_factory.mktemp("kubernetes")) as network:
        plane = ControlPlane(network)
        define_prometheus_resources(plane)
        yield plane


def json_lines(text):
    return [json.loads(line) for line in text.splitlines()]


def test_a_node_without_a_volume_has_its_topics_again_when_it_is_ready(plane):
    with closing(Release(plane, "single")) as release:
        release.apply({"persistence": {"enabled": False}, "topics": [{"name": "orders", "partitions": 2}]})
        release.kubelet.events.clear()
        release.evict("odradek-0")
        wait_until(lambda: ("odradek-0", "ready") in release.kubelet.events, "the new pod", **POD_WAIT)

        assert len(json_lines(release.odradek("partition", "list", "orders", "--json", "-b", "localhost:19092"))) == 2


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


def key_pair(authority, names=()):
    """Return the content of a secret with a new certificate."""
    pem = Path(authority.issue("odradek", host=HOST, dns_names=names)).read_text()
    return dict(zip(("tls.key", "tls.crt"), re.split("(?=-----BEGIN CERTIFICATE)", pem), strict=True))


class SecuredRelease(Release):
    """A release with every feature of the chart. Its values are at first valid for the chart of 0.11.0."""

    def __init__(self, plane, home, replicas, bucket_port):
        super().__init__(plane, f"secured-{replicas}", DNS_LAG_S)
        self.authority = Authority(home, "first")
        self.next_authority = Authority(home, "next")
        self.public_authority = Authority(home, "public")
        self.trusted = home / "trusted.pem"
        self.trusted.write_text(Path(self.authority.file).read_text() + Path(self.next_authority.file).read_text())
        services = ("odradek", "*.odradek-nodes", "odradek-registry", "odradek-console")
        self.names = [f"{service}.{self.domain}" for service in services]
        self.passwords = dict(PASSWORDS)
        self.create_secret(
            "tls", key_pair(self.authority, self.names) | {"ca.crt": Path(self.authority.file).read_text()}
        )
        self.create_secret("public", key_pair(self.public_authority))
        self.create_secret("users", self.passwords)
        self.create_secret("bucket", {"id": seaweed.KEY_ID, "secret": seaweed.KEY_SECRET})
        plane.network.forward(9000 + replicas, ("127.0.0.1", bucket_port))
        users = [{"name": "shop", "produce": ["ord*"]}, {"name": "writer", "produce": [TOPIC]}]
        self.values = {
            "replicas": replicas,
            "config": {
                "remote.log.manager.task.interval.ms": 500,
                "remote.storage.upload.interval.ms": 500,
                "offsets.topic.num.partitions": 2,
            },
            "tls": {"existingSecret": "tls"},
            "sasl": {"existingSecret": "users", "acls": True, "users": users},
            "topics": [{"name": TOPIC, "partitions": 3}, {"name": "old", "config": {"remote.storage.enable": True}}],
            "external": {"enabled": True, "type": "NodePort", "firstNodePort": 30000 + 10 * replicas},
            "bucket": {
                "url": f"s3://{seaweed.BUCKET}/chart",
                "endpoint": f"http://{HOST}:{9000 + replicas}",
                "existingSecret": "bucket",
            },
        }

    def update(self, change, values):
        """Upgrade under load. Three nodes must restart in turn, and keep enough replicas in sync."""
        had_three = self.values["replicas"] == 3
        self.values |= values
        with self.under_load(change) as log:
            self.apply(self.values)
        if had_three:
            assert self.node_events() == [(node, event) for node in reversed(NODES) for event in ("exit 0", "ready")]
            assert "Not enough in-sync replicas" not in log.read_text()

    def client_settings(self, user):
        login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": self.passwords[user]}
        return login | {"security.protocol": "SASL_SSL", "ssl.ca.location": str(self.trusted)}

    def under_load(self, change):
        self.kubelet.events.clear()
        return under_load(self, self.client_settings("writer") | {"reconnect.backoff.max.ms": 1000}, change)

    def node_events(self):
        return list(dict.fromkeys(event for event in self.kubelet.events if event[0] in NODES))

    def curl(self, user, server, path, *options):
        login = ("--user", f"{user}:{self.passwords[user].strip()}") if user else ()
        url = f"https://odradek-{server}.{self.domain}:{8081 if server == 'registry' else 8080}{path}"
        command = ("curl", "-fsS", "--max-time", "60", "--cacert", self.authority.file, *login, *options, url)
        return output_of(*self.plane.network.with_names(*command))

    def wait_for_web_servers(self, subject):
        """Wait until a user can register a schema, and the console shows it."""
        schema = ("--json", json.dumps({"schema": '"string"'}))
        wait_until(
            lambda: self.curl("shop", "registry", f"/subjects/{subject}/versions", *schema), "the registry", **POD_WAIT
        )
        wait_until(
            lambda: subject in self.curl("admin", "console", "/schemas"), "the subject in the console", **POD_WAIT
        )


@pytest.fixture(scope="module", params=[1, 3], ids="from-{}".format)
def secured(plane, request, tmp_path_factory):
    """Three nodes that were installed with the chart and the code of 0.11.0, as one node or as three."""
    home = tmp_path_factory.mktemp("secured")
    unpack((PREVIOUS_FORMAT / "chart.tar.xz").read_bytes(), home)
    with seaweed.seaweed(warm=False) as port, closing(SecuredRelease(plane, home, request.param, port)) as release:
        release.images["odradek:0.11.0.dev0"] = images.of_release(PREVIOUS_CODE, home / "release")
        release.apply(release.values, home / "chart")
        release.odradek("produce", TOPIC, stdin="first\n")
        assert release.odradek("consume", TOPIC, "--group", "readers", "-n", "1") == "first\n"
        features = {
            "external": release.values["external"] | {"tls": {"existingSecret": "public"}},
            "topics": [*release.values["topics"], {"name": "orders", "partitions": 3}],
            "registry": {"enabled": True},
            "console": {"enabled": True},
            "alerts": {"enabled": True},
        }
        release.update("the upgrade", {})
        release.odradek("cluster", "upgrade")
        release.update("three nodes with all features", features | {"replicas": 3})
        yield release


def test_three_nodes_of_this_release_have_the_earlier_records_and_offsets(secured):
    nodes = json_lines(secured.odradek("version", "--json", "-b", f"odradek-0.odradek-nodes.{secured.domain}:9092"))
    topics = {topic["topic"]: topic for topic in json_lines(secured.odradek("topic", "describe", "--json"))}

    assert [node["release"] for node in nodes] == [VERSION] * 3
    assert {topics[name]["replication_factor"] for name in (TOPIC, "old", "_schemas", "__consumer_offsets")} == {3}
    assert topics[TOPIC]["configs"]["min.insync.replicas"] == "2"
    assert "first" in secured.odradek("consume", TOPIC, "-e").split()
    assert TOPIC in secured.odradek("group", "describe", "readers")


def test_changes_that_an_update_cannot_make_are_refused(secured):
    for values, message in (
        ({"replicas": 1}, "cannot shrink"),
        ({"tls": {}}, "a rolling update cannot change"),
        ({"persistence": {"size": "9Gi"}}, "cascade=orphan"),
    ):
        with pytest.raises(CommandFailed, match=message):
            secured.apply(secured.values | values)


def test_new_passwords_and_a_certificate_of_a_new_authority_apply_without_a_restart_of_a_node(secured):
    def list_brokers(node, *options):
        address = f"{node}.odradek-nodes.{secured.domain}:9092"
        return secured.kubelet.containers[node].execute("odradek", "broker", "list", "-b", address, *options)

    with secured.under_load("new passwords and certificates"):
        secured.passwords |= {"admin": 'new "and" \\ longer', "shop": "new"}
        secured.change_secret("users", secured.passwords)
        secured.authority = secured.next_authority
        secured.change_secret(
            "tls", key_pair(secured.authority, secured.names) | {"ca.crt": secured.trusted.read_text()}
        )

        secured.wait_for_web_servers("orders.renewed-value")
        wait_until(
            lambda: all("certificates renewed" in secured.kubelet.containers[node].log() for node in NODES),
            "TLS",
            **POD_WAIT,
        )
        wait_until(
            lambda: list_brokers("odradek-1", "-Xsasl.username=shop", "-Xsasl.password=new"),
            "the user's login",
            **POD_WAIT,
        )
        wait_until(lambda: all(map(list_brokers, NODES)), "the admin's login", **POD_WAIT)

    with pytest.raises(CommandFailed, match="invalid user name or password"):
        list_brokers("odradek-0", f"-Xsasl.password={PASSWORDS['admin'].strip()}")
    assert [event for _, event in secured.node_events() if event != "ready"] == []


def test_a_user_outside_sees_its_own_certificate_on_every_node_and_writes_only_to_its_topics(secured):
    secured.kubelet.open_node_ports()
    port = secured.values["external"]["firstNodePort"]
    outside = {"bootstrap.servers": f"{HOST}:{port}", "ssl.ca.location": secured.public_authority.file}
    errors = []
    with closing(Producer(secured.client_settings("shop") | outside)) as producer:
        for partition in range(3):
            producer.produce("orders", b"tea", partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(120)
        metadata = producer.list_topics("old", 60)

    assert errors == [None] * 3
    assert {broker.id: broker.port for broker in metadata.brokers.values()} == {0: port, 1: port + 1, 2: port + 2}
    assert metadata.topics["old"].error.name() == "TOPIC_AUTHORIZATION_FAILED"


def test_the_console_shows_the_registry_and_both_require_a_login(secured):
    secured.wait_for_web_servers("orders-value")

    for user, server, path in ((None, "registry", "/subjects"), (None, "console", "/")):
        with pytest.raises(CommandFailed, match="401"):
            secured.curl(user, server, path)
    assert "orders-value" in secured.curl("shop", "console", "/schemas")
    assert "orders-value" not in secured.curl("writer", "registry", "/subjects")


def test_records_reach_the_bucket(secured):
    secured.odradek("produce", "old", stdin="tea\n")

    wait_until(
        lambda: json_lines(secured.odradek("topic", "size", "old", "--json"))[0]["remote_bytes"],
        "the upload",
        **POD_WAIT,
    )


def test_the_scrape_targets_serve_metrics(secured):
    retries = ("--retry", "7", "--retry-all-errors")  # The monitor restarts after a new password.
    pages = {}
    for monitor in secured.items("monitoring.coreos.com", "podmonitors"):
        selector = ",".join(f"{name}={value}" for name, value in monitor["spec"]["selector"]["matchLabels"].items())
        pod = secured.kubelet.items(f"pods?labelSelector={selector}")[0]
        for endpoint in monitor["spec"]["podMetricsEndpoints"]:
            url = f"http://{pod['status']['podIP']}:{port_number(pod, endpoint['port'])}{endpoint['path']}"
            pages[endpoint["relabelings"][0]["replacement"]] = output_of("curl", "-fsS", *retries, url)

    assert "odradek_disk_full" in pages["odradek"]
    assert "odradek_health_node_answers" in pages["odradek-health"]
    assert "kafka_brokers" in pages["odradek-lag"]


def test_only_one_node_is_evicted_at_a_time_and_it_returns_although_its_volume_is_lost(secured):
    wait_until(
        lambda: secured.items("policy", "poddisruptionbudgets")[0]["status"]["disruptionsAllowed"],
        "the budget",
        **POD_WAIT,
    )
    secured.kubelet.lost_claims.add("data-odradek-0")
    with secured.under_load("a lost volume"):
        secured.evict("odradek-0")

        with pytest.raises(HTTPError, match="429"):
            secured.evict("odradek-2")
        wait_until(lambda: ("odradek-0", "ready") in secured.kubelet.events, "the evicted node", **POD_WAIT)
        wait_until(
            lambda: not secured.odradek("partition", "list", "--under-replicated", "--json"), "all replicas", **POD_WAIT
        )
    assert "first" in secured.odradek("consume", TOPIC, "-e").split()
