"""The image that buildah builds from the Dockerfile, run as process 1 by an unprivileged user."""

import json

import pytest

from tests.shipping import images
from tests.shipping.containers import Container, private_network
from tests.shipping.control_plane import wait_for
from tests.shipping.programs import output_of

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
        wait_for(lambda: "Kafka Server started" in container.log() or container.process.poll(), "the node")
        assert container.process.poll() is None, container.log()
        return container

    with private_network(tmp_path) as network:
        yield started


@pytest.mark.parametrize(
    ("path", "tools", "options"),
    [
        pytest.param("/var/lib/kafka/data", "/opt/kafka/bin", {}, id="defaults"),
        pytest.param("/var/lib/kafka/data", "/usr/bin", {"user": (54321, 0), "read_only": True}, id="openshift"),
        pytest.param("/bitnami", "/opt/bitnami/kafka/bin", {"variables": BITNAMI}, id="bitnami"),
        pytest.param("/bitnami/kafka", "/usr/bin", {"variables": BITNAMI, "user": (1001, 0)}, id="bitnami-user"),
        pytest.param("/var/lib/kafka/data", "/usr/bin", {"variables": BITNAMI}, id="bitnami-with-apaches-volume"),
    ],
)
def test_records_survive_a_new_container_and_sigterm_exits_with_0(start, tmp_path, path, tools, options):
    output_of("cp", "-a", f"{images.present().files}{path}", tmp_path / "volume")  # As Docker fills a new volume.
    first = start(volumes={path: tmp_path / "volume"}, **options)
    first.execute("odradek", "produce", "orders", stdin="tea\n")
    assert int(first.execute("ps", "-o", "uid=", "1")) >= 1000
    assert first.stop() == 0
    assert "ignored" not in first.log()

    second = start(volumes={path: tmp_path / "volume"}, **options)

    assert second.execute("odradek", "consume", "orders", "-e") == "tea\n"
    assert second.execute(f"{tools}/kafka-topics.sh", "--bootstrap-server", "localhost:9092", "--list") == "orders\n"


def test_the_variable_for_a_service_of_gitlab_is_enough(start):
    container = start(variables={"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"})

    container.execute("odradek", "produce", "orders", "-b", "kafka:9092", stdin="tea\n")

    assert container.execute("odradek", "consume", "orders", "-e", "-b", "kafka:9092") == "tea\n"


@pytest.mark.parametrize("command", ["/etc/kafka/docker/run", "/etc/confluent/docker/run", "/run.sh"])
def test_the_command_of_each_other_image_runs_the_compiled_code(start, command):
    libraries = start(command).execute("cat", "/proc/1/maps")

    assert "/core/records/compiled" in libraries
    assert ("/prebuilt/" in libraries) == ("ODRADEK_BUILD=full" in images.ARGUMENTS)


def test_the_image_has_its_extras(start):
    packages = json.loads(
        start().execute("/opt/odradek/bin/pip", "list", "--format=json", "--disable-pip-version-check")
    )
    names = {package["name"].lower() for package in packages}

    assert {"jinja2", "obstore"} <= names
    assert ({"duckdb", "pyiceberg"} <= names) == ("EXTRAS=all" in images.ARGUMENTS)
