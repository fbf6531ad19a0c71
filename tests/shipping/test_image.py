"""The image that buildah builds from the Dockerfile, run as process 1 by an unprivileged user."""

from pathlib import Path

import pytest

from tests.shipping import images
from tests.shipping.containers import Container, private_network
from tests.shipping.control_plane import POD_WAIT
from tests.shipping.programs import output_of
from tests.support.waiting import wait_until

BITNAMI = {
    "KAFKA_CFG_NODE_ID": "0",
    "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
    "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9093",
    "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092",
    "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
}


@pytest.fixture
def start(tmp_path):
    """A function that starts a container with the name `kafka`, and waits until its node is ready."""
    image = images.present()

    def started(*command, **options):
        container = Container(network, image, command, **options)
        network.publish([(container.address, f"{container.hostname} kafka")])
        wait_until(
            lambda: "Kafka Server started" in container.log() or container.process.poll(), "the node", **POD_WAIT
        )
        assert container.process.poll() is None, container.log()
        return container

    with private_network(tmp_path) as network:
        yield started


GITLAB = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092", "KAFKA_EMULATE_KAFKA": "true"}
APACHE_DATA = "/var/lib/kafka/data"
CONTAINERS = {
    "gitlab": (APACHE_DATA, "/opt/kafka/bin", [], {"variables": GITLAB}),
    "bitnami-user": ("/bitnami/kafka", "/usr/bin", [], {"variables": BITNAMI, "user": (1001, 0)}),
    "openshift": (APACHE_DATA, "/usr/bin", [], {"user": (54321, 0), "read_only": True}),
    "bitnami-with-apaches-volume": (APACHE_DATA, "/usr/bin", [], {"variables": BITNAMI}),
    "bitnami": ("/bitnami", "/opt/bitnami/kafka/bin", ["/run.sh"], {"variables": BITNAMI}),
    "defaults": (APACHE_DATA, "/opt/kafka/bin", [], {}),
    "relative-paths": (APACHE_DATA, "./opt/kafka/bin", ["/__cacert_entrypoint.sh", "etc/kafka/docker/run"], {}),
    "confluent": (APACHE_DATA, "/usr/bin", ["/etc/confluent/docker/run"], {}),
}
"""Ways to run the image: the path of the volume, the folder of the tools, the command, and the container's options."""


@pytest.mark.parametrize("name", CONTAINERS)
def test_compiled_code_runs_records_survive_a_new_container_and_sigterm_exits_with_0(start, tmp_path, name):
    path, tools, command, options = CONTAINERS[name]
    volume = tmp_path / "volume"
    output_of("cp", "-a", f"{images.present().files}{path}", volume)  # As Docker fills a new volume.
    (volume / "clusterID").write_text("of a start script")
    first = start(*command, volumes={path: volume}, **options)
    first.execute("odradek", "produce", "orders", "-b", "kafka:9092", stdin="tea\n")
    libraries = first.execute("cat", "/proc/1/maps")
    assert "/core/records/compiled" in libraries
    assert ("/prebuilt/" in libraries) == ("ODRADEK_BUILD=full" in images.ARGUMENTS)
    assert int(first.execute("ps", "-o", "uid=", "1")) >= 1000
    assert first.stop() == 0
    assert "ignored" not in first.log()

    second = start(*command, volumes={path: volume}, **options)

    assert second.execute("odradek", "consume", "orders", "-e") == "tea\n"
    assert second.execute(f"{tools}/kafka-topics.sh", "--bootstrap-server", "localhost:9092", "--list") == "orders\n"
    assert (volume / "clusterID").read_text() == "of a start script"


def test_the_image_has_the_page_that_health_names(start):
    page = start().execute("odradek", "manual", "docs/operating/health.md#a-node-is-down")

    assert page.startswith("### A node is down\n")


def test_the_image_has_its_extras():
    names = {path.name for path in Path(f"{images.present().files}{images.PACKAGE}").parent.iterdir()}

    assert {"jinja2", "obstore"} <= names
    assert ({"duckdb", "pyiceberg"} <= names) == ("EXTRAS=all" in images.ARGUMENTS)
