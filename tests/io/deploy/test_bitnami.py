"""The variables and paths of Bitnami's image, with the image's command below a temporary root."""

import re
import subprocess
from pathlib import Path
from random import Random

import pytest

from odradek.core.config import jaas
from odradek.core.config.setting import ConfigError
from odradek.io import deploy
from odradek.io.broker.startup.environment import variables
from odradek.io.broker.storage.datadir import MARKER
from odradek.io.deploy import bitnami, image
from tests.io.deploy.test_deploy import ready
from tests.support.pki import Authority

SASL = {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}
SHOP = {"KAFKA_CLIENT_USERS": "shop", "KAFKA_CLIENT_PASSWORDS": "secret"}
PLAIN_LOGINS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"


def settings_of(root, environment):
    return variables(bitnami.Translation(root, environment, None).environment)


def test_prefixed_variables_become_settings_and_win(tmp_path):
    environment = {
        "KAFKA_CFG_NUM_PARTITIONS": "3",
        "KAFKA_NUM_PARTITIONS": "2",
        "KAFKA_CFG_LISTENER_NAME_SASL_SSL_SCRAM_SHA_256_SASL_JAAS_CONFIG": "x",
        "KAFKA_NODE_ID_COMMAND": "echo $((3 + 4))",
        "KAFKA_ENABLE_KRAFT": "yes",
    }

    assert settings_of(tmp_path, environment) == {
        "num.partitions": "3",
        "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": "x",
        "node.id": "7",
        "listeners": "PLAINTEXT://:9092",
    }


def test_any_password_for_plain_survives(tmp_path):
    rng = Random(1)
    for _ in range(100):
        password = "".join(rng.choices("an\\\"'=:#!$ü/*", k=6))
        environment = SASL | {"KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_CLIENT_PASSWORDS": password}

        assert jaas.parse(settings_of(tmp_path, environment)[PLAIN_LOGINS])[1] == {"user_user": password}


def test_a_second_password_for_one_user_gets_a_warning(tmp_path, capsys):
    nodes = {"KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT", "KAFKA_INTER_BROKER_PASSWORD": "other"}
    settings_of(tmp_path, SASL | SHOP | nodes | {"KAFKA_INTER_BROKER_USER": "shop"})
    assert "KAFKA_INTER_BROKER_PASSWORD is not used" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("environment", "variable"),
    [
        ({}, "KAFKA_CLIENT_PASSWORDS"),
        ({"KAFKA_CLIENT_USERS": "shop", "KAFKA_CLIENT_PASSWORDS": ""}, "KAFKA_CLIENT_PASSWORDS"),
        (SHOP | {"KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT"}, "KAFKA_INTER_BROKER_PASSWORD"),
        (
            {
                "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
                "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            },
            "KAFKA_CONTROLLER_PASSWORD",
        ),
    ],
)
def test_a_password_that_a_listener_needs_must_be_set(tmp_path, environment, variable, capsys):
    with pytest.raises(ConfigError, match="is public") as refused:
        settings_of(tmp_path, SASL | environment)
    assert refused.value.name == variable

    assert '="bitnami"' in str(settings_of(tmp_path, SASL | environment | {variable: "bitnami"}))
    assert "default password" in capsys.readouterr().err


def test_passwords_that_no_listener_needs_may_be_missing(tmp_path):
    assert jaas.parse(settings_of(tmp_path, SASL | SHOP)[PLAIN_LOGINS])[1] == {"user_shop": "secret"}


@pytest.mark.parametrize(
    "environment",
    [
        SASL | {"ODRADEK_ADD_SCRAM": "SCRAM-SHA-512=[name=a,password=b]"},
        SASL | {"KAFKA_OPTS": "-Djava.security.auth.login.config=jaas.conf"},
        {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_CFG_NUM_PARTITIONS": "3"},
    ],
)
def test_a_node_with_users_of_its_own_gets_no_default_user(tmp_path, environment):
    assert "bitnami" not in str(bitnami.Translation(tmp_path, environment, None).environment)


@pytest.mark.parametrize(
    ("environment", "message"),
    [
        ({"KAFKA_CLIENT_USERS": "a,b", "KAFKA_CLIENT_PASSWORDS": "x"}, "1 passwords for the 2 users"),
        ({"KAFKA_CLIENT_PASSWORDS_FILE": "missing"}, "cannot read missing"),
        ({"KAFKA_CLIENT_PASSWORDS_FILE": "/dev/null"}, "is empty"),
        ({"KAFKA_CLIENT_PASSWORDS": 'a"b'}, "double quote"),
        ({"KAFKA_NODE_ID_COMMAND": "exit 3"}, "exit code 3"),
    ],
)
def test_a_wrong_variable_is_refused(tmp_path, environment, message):
    with pytest.raises(ConfigError, match=message):
        settings_of(tmp_path, SASL | environment)


def test_existing_data_is_used_whichever_variables_are_set(tmp_path):
    assert image.data_directory(tmp_path, for_bitnami=True) == tmp_path / bitnami.DATA
    (tmp_path / deploy.DATA).mkdir(parents=True)
    (tmp_path / deploy.DATA / MARKER).touch()

    assert image.data_directory(tmp_path, for_bitnami=True) == tmp_path / deploy.DATA


def test_a_mounted_file_is_read_and_init_scripts_run_once(container, address, tmp_path):
    (tmp_path / bitnami.MOUNTED_CONFIG).mkdir(parents=True)
    (tmp_path / bitnami.MOUNTED_CONFIG / "server.properties").write_text(f"listeners=PLAINTEXT://{address()}\n")
    (tmp_path / bitnami.INIT_SCRIPTS).mkdir()
    (tmp_path / bitnami.INIT_SCRIPTS / "first.sh").write_text(f"echo ran >>{tmp_path}/runs")

    line = ready(container(tmp_path, {"KAFKA_KRAFT_CLUSTER_ID": "mine"}, "entrypoint.sh", tmp_path / "run.sh"))
    bitnami.run_init_scripts(tmp_path)

    assert re.search(f"{bitnami.DATA}.*cluster id mine", line)
    assert (tmp_path / "runs").read_text() == "ran\n"


def test_two_nodes_with_tls_sasl_and_initial_controllers_serve_kafkas_tools(container, address, tmp_path):
    authority = Authority(tmp_path)
    key, certificate = re.split("(?=-----BEGIN CERTIFICATE)", Path(authority.issue("node")).read_text())
    (tmp_path / "certs").mkdir()
    (tmp_path / "certs/kafka.keystore.key").write_text(key)
    (tmp_path / "certs/kafka.keystore.pem").write_text(certificate)
    (tmp_path / "passwords").write_bytes(b"one,two\r\n")
    controllers = [address(), address()]
    clients = [address(), address()]
    shared = {
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
        "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": ",".join(controllers),
        "KAFKA_INITIAL_CONTROLLERS": f"0@{controllers[0]}:{'b' * 21}A,1@{controllers[1]}:{'c' * 21}A",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
        "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_SSL",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-256",
        "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR": "2",
        "KAFKA_CFG_MIN_INSYNC_REPLICAS": "2",
        "KAFKA_CONTROLLER_PASSWORD": "three",
        "KAFKA_INTER_BROKER_PASSWORD": "four",
        "KAFKA_CLIENT_USERS": "shop,bank",
        "KAFKA_CLIENT_PASSWORDS_FILE": str(tmp_path / "passwords"),
        "KAFKA_CLIENT_LISTENER_NAME": "SASL_SSL",
        "KAFKA_MOUNTED_CONF_DIR": str(tmp_path),
        "KAFKA_TLS_TYPE": "PEM",
        "KAFKA_TLS_TRUSTSTORE_FILE": authority.file,
    }
    nodes = []
    for node in (0, 1):
        listeners = f"SASL_SSL://{clients[node]},CONTROLLER://{controllers[node]}"
        own = {"KAFKA_CFG_NODE_ID": str(node), "KAFKA_CFG_LISTENERS": listeners}
        nodes.append(container(tmp_path / str(node), shared | own))
    for process in nodes:
        assert any("ready on" in line for line in process.stdout), process.stderr.read()

    def tool(name, *options, stdin=b""):
        home = tmp_path / "0/opt/bitnami/kafka"
        command = [home / f"bin/kafka-console-{name}.sh", f"--{name}.config", home / f"config/{name}.properties"]
        command += ["--bootstrap-server", clients[0], "--topic", "orders", *options]
        return subprocess.check_output(command, input=stdin, timeout=120)

    tool("producer", stdin=b"tea\n")
    assert tool("consumer", "--partition", "0", "--offset", "0", "--max-messages", "1") == b"tea\n"
