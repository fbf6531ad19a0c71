"""The variables of Kafka's image, and the image's command below a temporary root."""

import re
import select
import subprocess
from pathlib import Path
from random import Random

import pytest
import yaml

from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.io import deploy
from odradek.io.base.properties import read_properties
from odradek.io.broker.startup import environment
from odradek.io.broker.startup.environment import variables, with_environment
from odradek.io.deploy import image
from tests.support.waiting import wait_until

DEPLOY = Path(__file__).parents[3] / "io" / "deploy"


def ready(process):
    assert select.select([process.stdout], [], [], 60)[0]
    lines = [process.stdout.readline() for _ in range(3)]
    assert "Transitioning from RECOVERY to RUNNING" in lines[1], process.stderr.read()
    return lines[0]


def test_the_nodes_of_the_compose_file_form_a_cluster(odradek, container, address, tmp_path):
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text("utf-8"))["services"]
    nodes = {name: service for name, service in services.items() if "healthcheck" in service}
    moved = {f"{name}:{port}": address() for name in nodes for port in (9092, 9093, 9094)}
    for name, node in nodes.items():
        _, outer, inner = node["ports"][0].split(":")
        moved[f"localhost:{outer}"] = moved[f"{name}:{inner}"]

    def here(name, value):
        text = str(value).replace("://:", f"://{name}:").replace("localhost:9092", f"{name}:9092")
        return re.sub(r"[\w-]+:\d+", lambda found: moved[found[0]], text)

    started = {
        name: container(tmp_path / name, {key: here(name, value) for key, value in node["environment"].items()})
        for name, node in nodes.items()
    }
    for name, process in started.items():
        assert f"data in {tmp_path / name / deploy.DATA}" in ready(process)
        _, tool, *words = (here(name, word) for word in nodes[name]["healthcheck"]["test"])
        assert deploy.CLUSTER_ID.encode() in subprocess.check_output([tmp_path / name / "opt/kafka/bin" / tool, *words])
    odradek.ok("produce", "t", "-b", moved["localhost:19092"], stdin=b"x")
    wait_until(lambda: odradek("consume", "t", "-e", "-b", moved["kafka-3:9092"]).out == "x\n", "the record")


def test_two_empty_volumes_of_the_compose_file_found_no_cluster():
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text("utf-8"))["services"]
    for name in ("kafka-1", "kafka-2", "kafka-3"):
        settings = variables({key: str(value) for key, value in services[name]["environment"].items()})
        assert parse_broker(settings).controller_quorum_founding_requires_all_voters


def test_a_node_as_testcontainers_starts_it_keeps_its_cluster_id(odradek, container, address, tmp_path):
    clients, brokers, quorum = address(), address(), address()
    given = {
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": f"PLAINTEXT://{clients},BROKER://{brokers},CONTROLLER://{quorum}",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{clients},BROKER://{brokers}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{quorum}",
        "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
        "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
    }
    process = container(tmp_path, given)
    assert given["CLUSTER_ID"] in ready(process)
    odradek.ok("produce", "t", "-b", clients, stdin=b"x")
    process.terminate()
    assert process.wait(60) == 0
    assert "belongs to the cluster 4L6" in container(tmp_path, given | {"CLUSTER_ID": "x"}).communicate(timeout=60)[1]


def test_a_mounted_file_variables_and_a_jaas_file_go_together(odradek, container, address, tmp_path):
    at, jaas, mounted = address(), tmp_path / "jaas.conf", tmp_path / deploy.MOUNTED
    mounted.parent.mkdir(parents=True)
    mounted.write_text(f"listeners=SASL_PLAINTEXT://{at}\nsasl.enabled.mechanisms=PLAIN\nnum.partitions=2\n")
    jaas.write_text(
        "/* { */ KafkaServer {\n  org.apache.kafka.common.security.plain.PlainLoginModule required // users;\n"
        '  user_app="a//b;}";\n};\nClient {};\n'
    )
    given = {"KAFKA_NUM_PARTITIONS": "5", "KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={jaas}"}
    ready(container(tmp_path, given))

    login = ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=app", "sasl.password=a//b;}")
    rows = odradek.ok("broker", "describe", "-o", "json", "-b", at, *(f"-X{item}" for item in login)).objects
    assert [row["value"] for row in rows if row["name"] == "num.partitions"] == ["5"]


def test_the_two_commands_of_kafkas_quick_start(container, address, tmp_path):
    at, path = address(), tmp_path / "server.properties"
    path.write_text(f"log.dirs={tmp_path}/data\n")
    assert container(tmp_path, {}, "opt/kafka/bin/kafka-storage.sh", "format", "-t", "mine", "-c", path).wait(60) == 0

    node = container(
        tmp_path, {}, "opt/kafka/bin/kafka-server-start.sh", path, "--override", f"listeners=PLAINTEXT://{at}"
    )
    assert re.search(f"{at}.*cluster id mine", ready(node))
    node.terminate()
    assert node.wait(60) == 0


def test_the_defaults_of_the_image(tmp_path):
    image.install(tmp_path)
    assert f"--config={tmp_path / deploy.BUILT_IN}" in image.arguments(tmp_path, {"KAFKA_HEAP_OPTS": "-Xmx1g"})
    assert parse_broker(read_properties(tmp_path / deploy.BUILT_IN)).alone
    assert "--override=listeners=PLAINTEXT://:9092" in image.arguments(tmp_path, {"KAFKA_NODE_ID": "3"})
    (tmp_path / "tmp/kafka-logs").mkdir(parents=True)
    assert f"--override=log.dirs={tmp_path}/tmp/kafka-logs" in image.arguments(tmp_path, {})


def test_variables_with_a_meaning_of_their_own(tmp_path, monkeypatch):
    monkeypatch.setattr(environment, "SECRETS", str(tmp_path))
    (tmp_path / "word").write_bytes(b"secret\r\n")
    given = {
        **dict.fromkeys(("KAFKA_PORT", "KAFKA_PORT_9092_TCP_ADDR", "KAFKA_SERVICE_HOST"), "tcp://127.0.0.1:9092"),
        "KAFKA_JMX_PORT": "9101",
        "KAFKA_ADVERTISED_LISTENERS": "A://kafka:1,B://[::1]:2",
        "KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN",
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.p12",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "word",
    }
    assert with_environment({}, given) == {
        "advertised.listeners": "A://kafka:1,B://[::1]:2",
        "listeners": "A://0.0.0.0:1,B://0.0.0.0:2",
        "logger.level": "warning",
        "ssl.keystore.location": f"{tmp_path}/node.p12",
        "ssl.keystore.password": "secret",
    }
    with pytest.raises(ConfigError, match="cannot read"):
        with_environment({}, {"KAFKA_SSL_KEY_CREDENTIALS": "missing"})


def test_any_name_survives_as_a_variable():
    rng = Random(1)
    for _ in range(500):
        name = "a" + "".join(rng.choice("._-") + rng.choice(("b", "256")) for _ in range(rng.randrange(5)))
        variable = name.upper().replace("_", "__").replace("-", "___").replace(".", "_")
        assert variables({f"KAFKA_{variable}": "x = \\\n  y"}) == {name: "x = y"}


@pytest.fixture
def root(tmp_path, capfd):
    assert image.install(tmp_path) == 0
    capfd.readouterr()
    return tmp_path


def test_an_edited_default_file_of_apache_applies_and_keeps_the_data_on_the_volume(root, capfd):
    assert f"--config={root / deploy.BUILT_IN}" in image.arguments(root, {})
    file = root / deploy.APACHES_DEFAULT
    file.write_text(f"{file.read_text()}num.partitions=3\n")

    assert image.arguments(root, {})[2:] == [f"--config={file}", f"--override=log.dirs={root / deploy.DATA}"]
    assert capfd.readouterr().err == ""


def test_apaches_default_file_chooses_the_directory_only_of_a_node_without_data(root, capfd):
    (root / deploy.APACHES_DEFAULT).write_text(f"log.dirs={root / 'other'}\n")
    assert "log.dirs" not in " ".join(image.arguments(root, {}))

    (root / deploy.DATA / image.MARKER).touch()

    assert f"--override=log.dirs={root / deploy.DATA}" in image.arguments(root, {})
    assert "has its data in" in capfd.readouterr().err


def test_apaches_default_file_is_named_if_variables_replace_it(root, capfd):
    (root / deploy.APACHES_DEFAULT).write_text("node.id=\\u7\n")

    assert "--config" not in " ".join(image.arguments(root, {"KAFKA_NODE_ID": "1"}))
    assert "docker/server.properties is ignored" in capfd.readouterr().err
