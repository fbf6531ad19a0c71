"""What compose files call in the images that ours replaces either works, or says what to do."""

import subprocess

import pytest

from odradek.io import deploy
from odradek.io.base.properties import read_properties
from odradek.io.deploy import image, layout


def shell(root, script):
    variables = {"PATH": f"{root / deploy.TOOLS}:/usr/bin:/bin"}
    directory = root / layout.WORKING_DIRECTORY
    return subprocess.run(
        ["sh", "-c", script], cwd=directory, env=variables, capture_output=True, text=True, timeout=300, check=False
    )


def test_a_file_for_zookeeper_starts_with_the_setting_that_its_refusal_names(container, address, tmp_path):
    broker = address()
    given = {"KAFKA_LISTENERS": f"PLAINTEXT://{broker}", "KAFKA_ZOOKEEPER_CONNECT": address(), "CLUSTER_ID": "'abc'"}
    assert "KAFKA_SINGLE_BROKER=true" in container(tmp_path, given).communicate(timeout=100)[1]

    steps = [f". {tmp_path}/etc/kafka/docker/{name}" for name in ("configureDefaults", "configure", "launch")]
    container(tmp_path, given | {"KAFKA_SINGLE_BROKER": "true"}, "__cacert_entrypoint.sh", "sh", "-ec", ";".join(steps))
    waited = shell(tmp_path, f"cub kafka-ready -b {broker} 1 100 && dub wait {broker.replace(':', ' ')} 100")

    assert waited.returncode == 0, waited.stderr
    assert "'abc'" in shell(tmp_path, f"./opt/kafka/bin/kafka-cluster.sh cluster-id -b {broker}").stdout
    assert "has 1 of 2 brokers" in shell(tmp_path, f"ub kafka-ready 2 3 -b {broker}").stderr


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("cub kafka-ready -z 127.0.0.1:{port} 1 20", "replace -z by -b"),
        ("cub kafka-ready -b 127.0.0.1:{port} 1 0", "Timed out waiting"),
        ("cub sr-ready 127.0.0.1 {port} 0", "connection refused"),
        ("wait-for-port --host 127.0.0.1 --timeout 0 {port}", "not ready"),
        ("dub ensure BROKERS", "BROKERS is required"),
        ("dub template a b", "keep Confluent's image"),
        ("connect-distributed.sh worker.properties", "keep Kafka's image"),
        (". opt/bitnami/scripts/libkafka.sh", "set KAFKA_CFG_"),
    ],
)
def test_what_cannot_work_fails_and_says_why(tmp_path, address, script, message):
    layout.write_layout(tmp_path)

    result = shell(tmp_path, script.format(port=address().partition(":")[2]))

    assert result.returncode != 0
    assert message in result.stderr


def test_default_files_name_kafkas_data_directory_but_the_command_uses_the_volume(tmp_path):
    layout.write_layout(tmp_path)

    assert "log.dirs" not in read_properties(tmp_path / deploy.BUILT_IN), "released scripts must find their data"
    for name in ("etc/kafka/server.properties", "opt/kafka/config/kraft/server.properties"):
        assert read_properties(tmp_path / name)["log.dirs"] == f"{tmp_path}/tmp/kraft-combined-logs"
    assert f"--override=log.dirs={tmp_path / deploy.DATA}" in image.arguments(tmp_path, {})
