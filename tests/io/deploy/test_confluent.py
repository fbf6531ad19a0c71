"""The scripts of Confluent's image below a temporary root, used in the ways of Testcontainers' modules."""

import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from odradek.io import deploy
from odradek.io.deploy import image
from odradek.io.testing import held_port
from tests.support.waiting import wait_until

ID = "4L6g3nShT-eMCtK--X86sw"
EDIT = """
sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {scripts}/configure
echo 'kafka-storage format --ignore-formatted -c {root}/etc/kafka/kafka.properties {options}' >> {scripts}/configure
"""
STEPS = ". {scripts}/bash-config\n{scripts}/configure\n{scripts}/launch\n"
ZOOKEEPER = "zookeeper-server-start zookeeper.properties &\nexport KAFKA_ZOOKEEPER_CONNECT=localhost:2181\n"

MODULES = {
    "python": ("sh", ZOOKEEPER + STEPS, "", r"\[KafkaServer id=1\] started"),
    "python with KRaft": ("sh", EDIT + STEPS, f"-t {ID}", "Kafka Server started"),
    "go": ("bash", EDIT + "echo > {scripts}/ensure\n" + STEPS, '-t "$(kafka-storage random-uuid)"', "RECOVERY to RUN"),
    "node": ("bash", "{scripts}/run\n", "", f"ready on .*cluster id {ID}"),
    "node with a user": (
        "bash",
        EDIT + "echo > {scripts}/ensure\n{scripts}/run\n",
        f'-t {ID} --add-scram "SCRAM-SHA-512=[name=app,password=word]"',
        f"ready on .*cluster id {ID}",
    ),
}
"""The shell, the start script, the options with which it formats, and the text that it waits for."""


def variables(clients: str, brokers: str, quorum: str, kraft: bool) -> dict[str, str]:
    found = {
        "KAFKA_BROKER_ID": "1",
        "KAFKA_LISTENERS": f"PLAINTEXT://{clients},BROKER://{brokers}",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{clients},BROKER://{brokers}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
        "KAFKA_REST_BOOTSTRAP_SERVERS": clients,
        "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false",
    }
    if kraft:
        found["KAFKA_LISTENERS"] += f",CONTROLLER://{quorum}"
        found |= {"CLUSTER_ID": ID, "KAFKA_NODE_ID": "1", "KAFKA_PROCESS_ROLES": "broker,controller"}
        found |= {"KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{quorum}"}
    return found


@pytest.mark.skipif(sys.platform != "linux", reason="the scripts use GNU sed")
@pytest.mark.parametrize("module", MODULES)
def test_a_module_starts_a_node(odradek, tmp_path, module):
    shell, script, options, awaited = MODULES[module]
    assert image.install(tmp_path) == 0
    script = script.format(scripts=tmp_path / deploy.CONFLUENT, root=tmp_path, options=options)
    with ExitStack() as stack:
        addresses = [f"127.0.0.1:{stack.enter_context(held_port()).getsockname()[1]}" for _ in range(3)]
        given = {"PATH": f"{tmp_path}/opt/kafka/bin:{os.defpath}", **variables(*addresses, kraft=module != "python")}
        log = stack.enter_context(open(tmp_path / "log", "wb"))
        process = stack.enter_context(
            subprocess.Popen([shell, "-c", script], env=given, stdout=log, stderr=log, start_new_session=True)
        )
        stack.callback(os.killpg, process.pid, signal.SIGKILL)

        wait_until(lambda: re.search(awaited, (tmp_path / "log").read_text()) or process.poll() is not None, "the node")
        assert process.poll() is None, (tmp_path / "log").read_text()
        odradek.ok("produce", "t", "-b", addresses[0], stdin=b"x")
        assert ("app" in odradek.ok("user", "list", "-b", addresses[0]).out) == ("user" in module)
    assert (tmp_path / "etc/kafka/kafka.properties").stat().st_mode & 0o077 == 0
